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
fn go_is_formatted_and_passes_vet() {
    let Some(go) = needs::variable("REDOUBT_GO") else { return };
    let toolchain = printed(&Command::new(&go).args(["env", "GOROOT"]).output().unwrap());
    let mut format = Command::new(format!("{toolchain}/bin/gofmt"));
    assert_eq!(printed(&format.args(["-d", "tests"]).current_dir(root()).output().unwrap()), "");
    check(Command::new(go).args(["vet", "tests/counters/counter.go"]));
}

#[test]
fn php_has_valid_syntax() {
    let Some(php) = needs::variable("REDOUBT_PHP") else { return };
    check(Command::new(php).args(["-l", "tests/counters/counter.php"]));
}

#[test]
fn ruby_has_valid_syntax_and_no_warnings() {
    let Some(ruby) = needs::variable("REDOUBT_RUBY") else { return };
    let output = Command::new(ruby).args(["-wc", "tests/counters/counter.rb"]).current_dir(root()).output();
    assert_eq!(printed(&output.unwrap()), "Syntax OK");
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
