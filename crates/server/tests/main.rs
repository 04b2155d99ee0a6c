//! Servers inside the test's own process. They are one program, because linking each file on its own took longer than running it.

mod alone;
mod aof;
mod apply_streams;
mod clock;
mod common;
mod control_thread;
mod embedding;
mod features;
mod guards;
mod load;
mod log;
mod members;
mod saving;
mod secrets;
mod snapshot;
mod vital;

/// A file that no line above names would not be run.
#[test]
fn all_files_are_here() {
    let folder = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("tests");
    for entry in std::fs::read_dir(folder).expect("this folder") {
        let name = entry.expect("a file").file_name().into_string().expect("a plain name");
        let name = name.trim_end_matches(".rs");
        let line = format!("\nmod {name};\n");
        assert!(
            name == "main" || include_str!("main.rs").contains(&line),
            "crates/server/tests/main.rs lacks{line}"
        );
    }
}
