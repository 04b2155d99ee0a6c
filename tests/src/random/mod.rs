//! Random command sequences: what they are made of, and how two servers are compared on them.

pub mod compare;
pub mod current;
pub mod families;
pub mod json;
pub mod modules;
pub mod scripts;
pub mod state;
pub mod template;

use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};

/// The number of cases to run: `REDOUBT_CASES`, or `default`.
pub fn cases(default: u32) -> u32 {
    std::env::var("REDOUBT_CASES").ok().and_then(|text| text.parse().ok()).unwrap_or(default)
}

/// A runner that draws from the seed `REDOUBT_SEED`, or 1, and keeps no failures in files. Also returns the seed.
pub fn seeded_runner(config: Config) -> (TestRunner, u64) {
    let seed: u64 = std::env::var("REDOUBT_SEED").ok().and_then(|text| text.parse().ok()).unwrap_or(1);
    let mut bytes = [0; 32];
    bytes[..8].copy_from_slice(&seed.to_le_bytes());
    let config = Config { failure_persistence: None, ..config };
    (TestRunner::new_with_rng(config, TestRng::from_seed(RngAlgorithm::ChaCha, &bytes)), seed)
}
