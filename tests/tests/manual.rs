//! The manual is right: what its code blocks say is done, page by page.

use redoubt_tests::manual::{PageRunner, blocks, pages, root};
use std::fs;
use std::path::Path;

macro_rules! pages {
    ($($name:ident: $page:literal;)*) => {
        $(#[test]
        fn $name() {
            follow($page);
        })*

        /// A page with code that has no test is not looked at.
        #[test]
        fn every_page_with_code_is_here() {
            // procedures.rs follows the first.
            let followed = ["docs/standby.md", $($page),*];
            for page in pages().into_iter().filter(|page| !blocks(page).is_empty()) {
                assert!(followed.contains(&page.as_str()), "{page}: tests/tests/manual.rs does not name this page");
            }
        }
    };
}

pages! {
    architecture: "ARCHITECTURE.md";
    arrays: "docs/arrays.md";
    contributing: "CONTRIBUTING.md";
    readme: "README.md";
    deploy: "deploy/README.md";
    chart: "deploy/helm/redoubt/README.md";
    cluster: "docs/cluster.md";
    embedding: "docs/embedding.md";
    failover: "docs/failover.md";
    getting_started: "docs/getting-started.md";
    json: "docs/json.md";
    limits: "docs/limits.md";
    migration: "docs/migration.md";
    operations: "docs/operations.md";
    performance: "docs/performance.md";
    persistence: "docs/persistence.md";
    scripting: "docs/scripting.md";
    search: "docs/search.md";
    security: "docs/security.md";
    sketches: "docs/sketches.md";
    time_series: "docs/time-series.md";
    vector_sets: "docs/vector-sets.md";
    sentinel: "docs/sentinel.md";
}

fn follow(page: &str) {
    let Some(mut reader) = PageRunner::new() else { return };
    let mut wrong = Vec::new();
    // procedures.rs runs the blocks that need more than three nodes.
    for block in blocks(page).into_iter().filter(|block| {
        page != "docs/operations.md"
            || !(block.text.contains(" d.example") || block.text.contains("/d.example"))
    }) {
        if let Err(why) = reader.follow(&block) {
            wrong.push(format!("{}: {why}", block.place()));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n\n"));
}

/// All our source, with texts of several lines put together.
fn source(folder: &Path, text: &mut String) {
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            source(&path, text);
        } else if path.extension().is_some_and(|end| end == "rs") {
            let file = fs::read_to_string(path).unwrap();
            let mut parts = file.split("\\\n");
            text.push_str(parts.next().unwrap_or_default());
            parts.for_each(|part| text.push_str(part.trim_start()));
        }
    }
}

/// The fixed parts of a line as the manual shows it: between `...`, `<node>` and numbers.
fn fixed(line: &str) -> Vec<String> {
    let mut parts = vec![String::new()];
    let mut is_name = false;
    for letter in line.replace("...", "0").chars() {
        is_name = letter == '<' || (is_name && letter != '>');
        match letter {
            _ if is_name => parts.push(String::new()),
            '0'..='9' | '>' => parts.push(String::new()),
            _ => parts.last_mut().unwrap().push(letter),
        }
    }
    // What comes after something that changes is a text of its own, perhaps.
    let parts = parts.iter().map(|part| part.trim_start_matches(": ").to_owned());
    parts.filter(|part| part.trim().contains(' ')).collect()
}

/// Neither the line in the manual nor the one in the code can change alone.
#[test]
fn lines_of_the_log_that_ask_for_action_exist() {
    let page = fs::read_to_string(root().join("docs/operations.md")).unwrap();
    let (_, table) = page.split_once("\n## What the log asks for\n").unwrap();
    let mut code = String::new();
    for folder in redoubt_tests::crate_folders() {
        source(&folder.join("src"), &mut code);
    }
    let cells = table.lines().filter_map(|line| line.strip_prefix("| `")?.split(" | ").next());
    let lines: Vec<&str> = cells.flat_map(|cell| cell.split('`').step_by(2)).collect();
    assert!(lines.len() > 7, "{lines:?}");
    for line in lines {
        let parts = fixed(line);
        let missing: Vec<&String> = parts.iter().filter(|part| !code.contains(part.as_str())).collect();
        assert!(
            !parts.is_empty() && missing.is_empty(),
            "docs/operations.md: '{line}': the code has no {missing:?}"
        );
    }
}
