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

pub use redoubt_effort::cases;

/// A runner that draws from the seed of this run, and keeps no failures in files. Also returns the seed.
pub fn seeded_runner(config: Config) -> (TestRunner, u64) {
    let seed = redoubt_effort::seed();
    let mut bytes = [0; 32];
    bytes[..8].copy_from_slice(&seed.to_le_bytes());
    let config = Config { failure_persistence: None, ..config };
    (TestRunner::new_with_rng(config, TestRng::from_seed(RngAlgorithm::ChaCha, &bytes)), seed)
}
