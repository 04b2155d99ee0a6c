//! The manual is right: what its code blocks say is done, page by page.

use redoubt_tests::manual::{PageRunner, blocks, pages};

macro_rules! pages {
    ($($name:ident: $page:literal;)*) => {
        $(#[test]
        fn $name() {
            follow($page);
        })*

        /// A page with code that has no test is not looked at.
        #[test]
        fn every_page_with_code_is_here() {
            // procedures.rs follows the first, and outputs.rs the second.
            let followed = ["docs/standby.md", "docs/output.md", $($page),*];
            for page in pages().into_iter().filter(|page| !blocks(page).is_empty()) {
                assert!(followed.contains(&page.as_str()), "{page}: tests/tests/manual.rs does not name this page");
            }
        }
    };
}

pages! {
    architecture: "ARCHITECTURE.md";
    arrays: "docs/arrays.md";
    backup: "docs/backup.md";
    contributing: "CONTRIBUTING.md";
    readme: "README.md";
    deploy: "deploy/README.md";
    chart: "deploy/helm/redoubt/README.md";
    cluster: "docs/cluster.md";
    embedding: "docs/embedding.md";
    failover: "docs/failover.md";
    getting_started: "docs/getting-started.md";
    guarantees: "docs/guarantees.md";
    json: "docs/json.md";
    limits: "docs/limits.md";
    migration: "docs/migration.md";
    monitoring: "docs/monitoring.md";
    performance: "docs/performance.md";
    production: "docs/production.md";
    recovery: "docs/recovery.md";
    repair: "docs/repair.md";
    restarts: "docs/restarts.md";
    scaling: "docs/scaling.md";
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
        page != "docs/scaling.md" || !(block.text.contains(" d.example") || block.text.contains("/d.example"))
    }) {
        if let Err(why) = reader.follow(&block) {
            wrong.push(format!("{}: {why}", block.place()));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n\n"));
}
