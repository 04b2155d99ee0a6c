//! The torture's comparison of `status` with what clients see, once and short.

use redoubt_e2e::E2eOptions;
use redoubt_e2e::deployment::E2eDeployment;
use redoubt_e2e::verdicts::{VerdictWatch, compared};
use redoubt_tests::server::our_program;
use redoubt_tests::wait::until;

#[test]
fn status_agrees_with_clients_while_writes_run_and_while_they_fail() {
    let deployment =
        E2eDeployment::start(&E2eOptions::default().with("ha-node-timeout", "2000")).unwrap().unwrap();
    let _watch = VerdictWatch::start(our_program(), deployment.addresses());
    until("each node has judged writes that run", || compared().unwrap()[0] >= 3);
    deployment.nodes[0].client().run("CONFIG SET maxmemory 1");
    until("each node has judged writes that fail", || compared().unwrap()[1] >= 3);
}
