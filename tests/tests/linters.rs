//! Formatting, the linters of other languages, and the licences and known vulnerabilities of dependencies.

use redoubt_tests::manual::root;
use redoubt_tests::needs;
use redoubt_tests::process::printed;
use redoubt_tests::scripts::{node_interpreter, python_interpreter};
use std::process::Command;

/// Runs a checker in the root of the repository, and fails with what it has printed.
fn check(command: &mut Command) {
    let output = command.current_dir(root()).output().unwrap();
    assert!(output.status.success(), "{command:?}:\n{}", printed(&output));
}

fn cargo_deny(checks: &[&str]) -> Option<Command> {
    let mut command = Command::new(needs::program("cargo-deny")?);
    command.args(["--log-level", "error", "check"]).args(checks).current_dir(root());
    Some(command)
}

#[test]
fn rust_is_formatted() {
    check(Command::new(env!("CARGO")).args(["fmt", "--check", "--all"]));
}

#[test]
fn python_passes_ruff() {
    let Some(mut python) = python_interpreter() else { return };
    check(python.args(["-m", "ruff", "check", "--no-cache"]));
}

#[test]
fn javascript_passes_eslint() {
    let (Some(mut node), Some(modules)) = (node_interpreter(), needs::variable("REDOUBT_NODE_MODULES"))
    else {
        return;
    };
    check(node.arg(modules.join("eslint/bin/eslint.js")).args(["--max-warnings", "0"]));
}

#[test]
fn shell_scripts_pass_shellcheck() {
    let Some(shellcheck) = needs::program("shellcheck") else { return };
    let mut find = Command::new("grep");
    find.args([
        "-rlIE",
        r"^#!.*\b(ba)?sh$",
        "--exclude=*.rs",
        "--exclude=*.md",
        "--exclude-dir=target",
        "--exclude-dir=.git",
    ]);
    let scripts = printed(&find.current_dir(root()).output().unwrap());
    assert!(scripts.contains(".ci/run"), "{scripts}");
    check(Command::new(shellcheck).args(scripts.lines()));
}

#[test]
fn dependencies_have_allowed_licences_and_sources() {
    let Some(mut deny) = cargo_deny(&["bans", "licenses", "sources"]) else { return };
    check(&mut deny);
}

#[test]
fn dependencies_have_no_known_vulnerabilities() {
    let Some(mut deny) = cargo_deny(&["advisories"]) else { return };
    let output = deny.output().unwrap();
    let has_list = !printed(&output).contains("failed to fetch advisory database");
    if needs::has(has_list, "the RustSec advisory database, which cannot be fetched") {
        assert!(output.status.success(), "{}", printed(&output));
    }
}
