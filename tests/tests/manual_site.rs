//! The manual builds as a site, and each link to it leads somewhere: from pages, alerts, messages, values and comments.

use redoubt_tests::data::TestDir;
use redoubt_tests::manual::{files_below, pages, root};
use redoubt_tests::needs;
use redoubt_tests::process::printed;
use std::fs;
use std::path::Path;
use std::process::Command;

/// Links in the charts, packages and alerts of earlier builds.
const RELEASED: [&str; 13] = [
    "docs/cluster.md#fewer-nodes",
    "docs/config.md",
    "docs/failover.md#two-nodes",
    "docs/failover.md#two-servers-and-a-witness",
    "docs/forwarding.md#the-service-port",
    "docs/operations.md#a-series-of-backups",
    "docs/operations.md#before-an-upgrade",
    "docs/operations.md#fewer-nodes",
    "docs/operations.md#health-and-monitoring",
    "docs/operations.md#restore-into-a-deployment",
    "docs/operations.md#stopping-a-node",
    "docs/persistence.md#format",
    "docs/repair.md",
];

/// True if the file that `link` names, relative to the file `from` of the site, exists and has the link's anchor.
fn leads_somewhere(site: &Path, from: &str, link: &str) -> bool {
    let (path, anchor) = link.split_once('#').unwrap_or((link, ""));
    let from = site.join(from);
    let target = if path.is_empty() { from } else { from.with_file_name(path.replace(".md", ".html")) };
    let has_anchor =
        || fs::read_to_string(&target).is_ok_and(|html| html.contains(&format!(" id=\"{anchor}\"")));
    target.is_file() && (anchor.is_empty() || has_anchor())
}

/// Returns the targets of the links and images in the text of a built page, except those on other sites.
fn links_of_page(html: &str) -> Vec<&str> {
    let Some((_, rest)) = html.split_once("<main>") else { return Vec::new() };
    let text = rest.split_once("</main>").unwrap().0;
    let starts = text.split(" href=\"").skip(1).chain(text.split(" src=\"").skip(1));
    starts.filter_map(|rest| rest.split('"').next()).filter(|link| !link.contains("://")).collect()
}

/// Returns the names of pages in a file that is no page, with their anchors and without leading `../`.
fn links_of_source(text: &str) -> Vec<&str> {
    let words = text.split(|letter: char| !letter.is_ascii_alphanumeric() && !"-_./#:".contains(letter));
    let words = words.filter(|word| !word.contains("://")).map(|word| word.trim_matches(['.', '/', ':']));
    words.filter(|word| word.ends_with(".md") || word.contains(".md#")).collect()
}

#[test]
fn the_site_builds_and_all_links_lead_somewhere() {
    let Some(mdbook) = needs::program("mdbook") else { return };
    let folder = TestDir::empty();
    let site = folder.0.join("site");
    let output = Command::new(mdbook).arg("build").arg(root()).arg("--dest-dir").arg(&site).output().unwrap();
    assert!(output.status.success() && !printed(&output).contains("WARN"), "{}", printed(&output));

    let mut broken = Vec::new();
    let pages = pages();
    for link in pages.iter().map(String::as_str).chain(RELEASED) {
        if !leads_somewhere(&site, "index.html", link) {
            broken.push(format!("site/SUMMARY.md or its page lacks {link}"));
        }
    }
    // The page for unknown addresses links to the root of the server.
    let is_page = |file: &String| file.ends_with(".html") && file != "404.html";
    for page in files_below(&site, "").into_iter().filter(is_page) {
        let html = fs::read_to_string(site.join(&page)).unwrap();
        for link in links_of_page(&html) {
            if !leads_somewhere(&site, &page, link) {
                broken.push(format!("{page}: {link}"));
            }
        }
    }
    let sources = ["crates", "deploy", "docker"].into_iter().flat_map(|name| files_below(&root(), name));
    for file in sources.filter(|file| !file.ends_with(".md")) {
        let text = fs::read_to_string(root().join(&file)).unwrap_or_default();
        for link in links_of_source(&text) {
            // The descriptions of settings become a page in docs/.
            let bases = ["index.html", "docs/config.html", file.as_str()];
            if !bases.iter().any(|from| leads_somewhere(&site, from, link)) {
                broken.push(format!("{file}: {link}"));
            }
        }
    }
    assert!(broken.is_empty(), "{broken:#?}");
}

#[test]
fn each_alert_leads_to_the_remedy_that_the_manual_names() {
    let page = fs::read_to_string(root().join("docs/monitoring.md")).unwrap();
    for file in ["rules.yaml", "backup-rules.yaml"] {
        let rules = fs::read_to_string(root().join("deploy/helm/redoubt/files").join(file)).unwrap();
        for rule in rules.split("- alert: ").skip(1) {
            let name = rule.lines().next().unwrap();
            let runbook = rule.split("runbook: \"docs/").nth(1).and_then(|rest| rest.split('"').next());
            let Some(runbook) = runbook else { panic!("{file}: {name} has no runbook") };
            let (name, link) = (format!("`{name}`"), format!("]({runbook})"));
            let is_listed = page.lines().any(|row| row.contains(&name) && row.contains(&link));
            assert!(is_listed, "docs/monitoring.md lacks a row for {name} with a link to {runbook}");
        }
    }
}
