//! Commands that no test can run, because they build this repository, install something, or need a cluster or a Docker daemon. What they name
//! is looked at: subcommands, flags, files, packages, values of the chart.

use super::root;
use std::fs;

/// Says what is wrong with the words after a program's name.
type Check = fn(&[&str]) -> Result<(), String>;

/// Programs whose commands are looked at and not run.
const PROGRAMS: [(&str, Check); 11] = [
    // It compiles for minutes.
    ("cargo", cargo),
    // They need a cluster.
    ("helm", helm),
    ("kubectl", files),
    // It needs its daemon, and images from elsewhere.
    ("docker", docker),
    // A variable for one of these commands.
    ("export", no_files),
    // They change the machine.
    ("apt", no_files),
    ("install", no_files),
    ("systemctl", unit),
    // They publish.
    ("npm", no_files),
    ("twine", no_files),
    // It needs a release build. The package has a test of its own.
    ("deploy/debian/build.sh", files),
];

/// Checks a command that cannot be run; `None` if it can be run.
pub(super) fn look_at(line: &str) -> Option<Result<(), String>> {
    let is_assignment =
        |word: &&str| word.split_once('=').is_some_and(|(name, _)| !name.contains(['(', '"', '-']));
    let line = line.split(" #").next().unwrap_or_default();
    let words: Vec<&str> =
        line.split_whitespace().skip_while(|word| is_assignment(word) || *word == "sudo").collect();
    let (program, rest) = words.split_first()?;
    let (_, check) = PROGRAMS.iter().find(|(name, _)| name == program)?;
    Some(check(rest))
}

fn exists(path: &str) -> Result<(), String> {
    if root().join(path).exists() { Ok(()) } else { Err(format!("there is no {path}")) }
}

fn no_files(_: &[&str]) -> Result<(), String> {
    Ok(())
}

/// Every word that looks like a path of this repository is one.
fn files(words: &[&str]) -> Result<(), String> {
    let ours = ["deploy/", "docker/", "crates/", "docs/", "tests/"];
    let mut paths = words.iter().filter(|word| ours.iter().any(|folder| word.starts_with(folder)));
    paths.try_for_each(|path| exists(path))
}

fn unit(words: &[&str]) -> Result<(), String> {
    let name = words.last().ok_or("systemctl of what?")?;
    exists(&format!("deploy/systemd/{name}.service"))
}

fn after<'a>(words: &[&'a str], flag: &str) -> Option<&'a str> {
    words.iter().position(|word| *word == flag).and_then(|at| words.get(at + 1)).copied()
}

fn docker(words: &[&str]) -> Result<(), String> {
    files(words)?;
    let Some(stage) = after(words, "--target") else { return Ok(()) };
    let file = after(words, "-f").ok_or("--target without -f")?;
    let text = fs::read_to_string(root().join(file)).map_err(|error| error.to_string())?;
    let is_there = text.lines().any(|line| line.to_lowercase().ends_with(&format!(" as {stage}")));
    if is_there { Ok(()) } else { Err(format!("{file} has no stage {stage}")) }
}

/// The chart is there, and has the values that are set.
fn helm(words: &[&str]) -> Result<(), String> {
    files(words)?;
    let chart = words.iter().find(|word| word.starts_with("deploy/")).ok_or("which chart?")?;
    let values =
        fs::read_to_string(root().join(chart).join("values.yaml")).map_err(|error| error.to_string())?;
    for set in
        words.iter().enumerate().filter(|(_, word)| **word == "--set").filter_map(|(at, _)| words.get(at + 1))
    {
        let path = set.split('=').next().unwrap_or_default();
        let mut lines = values.lines();
        for (depth, name) in path.split('.').enumerate() {
            let line = format!("{}{name}:", "  ".repeat(depth));
            if !lines.any(|value| value.starts_with(&line)) {
                return Err(format!("{chart} has no value {path}"));
            }
        }
    }
    Ok(())
}

fn cargo(words: &[&str]) -> Result<(), String> {
    let words: Vec<&str> = words.iter().copied().skip_while(|word| word.starts_with('+')).collect();
    files(&words)?;
    if let Some(package) = after(&words, "-p") {
        let named = |folder: &str| {
            fs::read_to_string(root().join(folder).join("Cargo.toml"))
                .is_ok_and(|text| text.contains(&format!("\nname = \"{package}\"\n")))
        };
        let mut crates = crate::crate_folders().into_iter().map(|folder| folder.display().to_string());
        let others = ["tests", "tests/e2e", "tests/programs", "benches", "fuzz"];
        if !crates.any(|folder| named(&folder)) && !others.iter().any(|folder| named(folder)) {
            return Err(format!("there is no package {package}"));
        }
    }
    match words.as_slice() {
        ["xtask", rest @ ..] => xtask(rest),
        ["build" | "run" | "install" | "test" | "bench" | "miri" | "publish", ..] => Ok(()),
        ["fuzz", "run", rest @ ..] => {
            let targets = fs::read_to_string(root().join("fuzz/Cargo.toml")).unwrap_or_default();
            let is_target = |word: &&str| targets.contains(&format!("name = \"{word}\"\npath"));
            rest.iter().any(is_target).then_some(()).ok_or_else(|| "there is no such fuzz target".into())
        }
        _ => Err("an unknown command of cargo".into()),
    }
}

/// The subcommand is a variant in the `main.rs` of xtask, and its flags are named in the files that declare its options.
fn xtask(words: &[&str]) -> Result<(), String> {
    let (command, rest) = words.split_first().ok_or("which command?")?;
    let sources: &[&str] = match *command {
        "bench" => &["benches/servers/src/options.rs"],
        "dist" => &["crates/dev/xtask/src/dist/mod.rs"],
        "sim" => &["crates/dev/sim/src/main.rs"],
        "soak" => &["crates/dev/xtask/src/soak.rs"],
        "test" => &["crates/dev/xtask/src/test.rs"],
        "test-kubernetes" => &["crates/dev/xtask/src/kubernetes.rs"],
        "torture" => &["tests/e2e/src/main.rs", "tests/e2e/src/torture/mod.rs"],
        _ => &["crates/dev/xtask/src/main.rs"],
    };
    let read = |file: &&str| fs::read_to_string(root().join(file)).unwrap_or_default().to_lowercase();
    let options: String = sources.iter().map(read).collect();
    let known = |flag: &str| {
        let mut words = options.split(|letter: char| !letter.is_alphanumeric() && letter != '-');
        flag == "--help" || words.any(|word| word == flag || word == &flag[2..])
    };
    let variant = format!("xtaskcommand::{}", command.replace('-', ""));
    let main = read(&"crates/dev/xtask/src/main.rs");
    if *command != "help" && !main.split([' ', '(']).any(|word| word == variant) {
        return Err(format!("cargo xtask has no {command}"));
    }
    match rest.iter().take_while(|word| **word != "--").find(|word| word.starts_with("--") && !known(word)) {
        Some(flag) => Err(format!("cargo xtask {command} has no {flag}")),
        None => Ok(()),
    }
}
