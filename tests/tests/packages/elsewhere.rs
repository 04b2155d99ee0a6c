//! Finished packages on an old distribution, and those for ARM64 in an emulator. `cargo xtask check-dist` gives what they need.

use super::{package, package_for, run};
use redoubt_tests::data::TestDir;
use redoubt_tests::needs::{TestNeed, require};
use redoubt_tests::process::keeps_data;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Runs a command in another root, which has the folder as /mnt.
const INSIDE: &str = r#"
mount --make-rprivate / && mount --bind "$1" "$0/mnt" && mount -t proc proc "$0/proc" && root=$0 && shift && exec chroot "$root" "$@"
"#;

fn root(name: &str) -> Option<PathBuf> {
    let need = format!("{name}, which `cargo xtask check-dist` sets");
    require(std::env::var_os(name).map(PathBuf::from), TestNeed::Other(&need))
}

#[test]
fn the_tarball_and_the_wheel_run_on_an_old_distribution() {
    let Some(root) = root("REDOUBT_OLD_ROOT") else { return };
    let folder = TestDir::empty();
    let inside = |words: &[&str]| {
        let mut command = Command::new("unshare");
        command.args(["--mount", "sh", "-ec", INSIDE]).arg(&root).arg(folder.path()).args(words);
        command
    };
    let tarball = package(".tar.gz").unwrap();
    run(Command::new("tar").arg("xzf").arg(tarball).args(["--strip-components=1", "-C", folder.path()]));
    keeps_data(|| inside(&["/mnt/redoubt-server"]), "/mnt");

    let wheel = package(".whl").unwrap();
    let name = wheel.file_name().unwrap().to_str().unwrap();
    fs::copy(&wheel, folder.0.join(name)).unwrap();
    run(&mut inside(&["pip3", "install", "--no-index", "--target", "/mnt/wheel", &format!("/mnt/{name}")]));
    keeps_data(|| inside(&["/mnt/wheel/bin/redoubt-server"]), "/mnt/wheel");
}

#[test]
fn the_packages_for_arm64_serve_and_fail_over() {
    let Some(root) = root("REDOUBT_ARM64_ROOT") else { return };
    let folder = TestDir::empty();
    let into = |name: &str| folder.0.join(name);
    let of = |end| package_for(&["aarch64", "arm64"], end).unwrap();
    fs::create_dir(into("tarball")).unwrap();
    run(Command::new("tar")
        .arg("xzf")
        .arg(of(".tar.gz"))
        .args(["--strip-components=1", "-C"])
        .arg(into("tarball")));
    run(Command::new("dpkg-deb").arg("--extract").arg(of(".deb")).arg(into("debian")));
    let python = std::env::var_os("REDOUBT_PYTHON").unwrap();
    let other = ["--platform", "manylinux_2_17_aarch64", "--only-binary", ":all:", "--no-index", "--target"];
    run(Command::new(python).args(["-m", "pip", "install"]).args(other).arg(into("wheel")).arg(of(".whl")));
    fs::create_dir(into("npm")).unwrap();
    run(Command::new("tar").arg("xzf").arg(of(".tgz")).arg("-C").arg(into("npm")));

    let emulated = |program: &Path| {
        let mut command = Command::new("qemu-aarch64");
        command.arg("-L").arg(&root).arg(program);
        command
    };
    let programs = [
        "tarball/redoubt-server",
        "debian/usr/bin/redoubt-server",
        "wheel/bin/redoubt-server",
        "npm/package/programs/arm64/redoubt-server",
    ];
    for program in programs.map(into) {
        keeps_data(|| emulated(&program), folder.path());
    }

    // Tests of a deployment, whose nodes are this script.
    let script = format!(
        "#!/bin/sh\nexec qemu-aarch64 -L {} {}/{} \"$@\"\n",
        root.display(),
        folder.path(),
        programs[0]
    );
    let server = into("redoubt-server");
    fs::write(&server, script).unwrap();
    fs::set_permissions(&server, Permissions::from_mode(0o755)).unwrap();
    let mut tests = Command::new(std::env::current_exe().unwrap());
    let failover = "deployment::config_set_on_any_node_reaches_all_and_is_not_lost_on_failover";
    assert!(run(tests.args(["--exact", failover]).env("REDOUBT_SERVER", server)).contains("1 passed"));
}
