//! The one scenario on a real Kubernetes that is part of `cargo xtask test --all`.

use redoubt_tests::needs;
use redoubt_tests::process::printed;
use redoubt_tests::server::our_program;
use std::process::Command;

#[test]
fn a_release_without_persistence_keeps_its_data_through_a_rollout_and_a_scale_down() {
    let programs = ["buildah", "helm", "kubelet", "nft", "ip", "openssl"];
    if !needs::root() || programs.into_iter().any(|program| needs::program(program).is_none()) {
        return;
    }
    let check = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/cluster.sh"))
        .args(["check", "."])
        .output()
        .unwrap();
    if needs::has(check.status.success(), printed(&check).lines().last().unwrap_or_default()) {
        let mut run = Command::new(env!("CARGO_BIN_EXE_redoubt-kubernetes"));
        let output = run.arg("--server").arg(our_program()).arg("short").output().unwrap();
        assert!(output.status.success(), "{}", printed(&output));
    }
}
