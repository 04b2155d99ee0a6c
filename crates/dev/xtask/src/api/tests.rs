//! Changes of a small library, and whether the check takes them for a break.

use super::*;

const RELEASED: &str = "
    pub mod inner {
        #[derive(Clone)]
        pub struct Place { pub offset: u64 }
        pub struct Closed(pub u8);
        pub struct Open { pub count: u8, private: u8 }
        trait Inner {} impl Inner for Open {}
        pub enum Step { End, Learn(u8) }
        #[non_exhaustive]
        pub enum Cause { Crash }
        pub trait Watcher { fn moved(&self); }
        impl Open { #[doc(hidden)] pub fn place(&self, skip: u8) -> Place { loop {} } }
    }
    mod private { pub struct Unnamed; impl Unnamed { pub fn leave(&self) {} } }
    pub fn unnamed() -> private::Unnamed { loop {} }
    pub use inner::*;";

/// Describes a crate with this source, and the crate `below` that it uses, if any.
fn crates_of(source: &str, below: Option<&str>) -> Vec<Value> {
    let name = format!("redoubt-api-{}-{:?}", std::process::id(), std::thread::current().id());
    let folder = std::env::temp_dir().join(name);
    fs::create_dir_all(&folder).unwrap();
    let describe = |(name, source): (&str, &str)| {
        let file = folder.join(format!("{name}.rs"));
        fs::write(&file, source).unwrap();
        let run = |command: &mut Command| {
            command
                .args(["--edition=2024", "--crate-type=lib", "--extern=below", "-L"])
                .args([&folder, &file]);
            output(command.env("REDOUBT_API_FOLDER", &folder).current_dir(root())).unwrap();
        };
        if name == "below" {
            run(Command::new("rustc").args(["--emit=metadata", "--out-dir"]).arg(&folder));
        }
        run(Command::new(root().join(".cargo/rustdoc-for-api")).arg("--test"));
        serde_json::from_slice(&fs::read(file.with_extension("json")).unwrap()).unwrap()
    };
    let crates = below
        .map(|source| ("below", source))
        .into_iter()
        .chain([("library", source)])
        .map(describe)
        .collect();
    fs::remove_dir_all(folder).unwrap();
    crates
}

fn changed<'t>(changes: impl IntoIterator<Item = (&'t str, &'t str)>) -> String {
    changes.into_iter().fold(RELEASED.to_owned(), |source, (old, new)| {
        assert!(source.contains(old), "{old}");
        source.replace(old, new)
    })
}

fn baseline() -> String {
    Vec::from_iter(facts::list(&ApiIndex::new(&crates_of(RELEASED, None), &BTreeSet::new()))).join("\n")
}

#[test]
fn each_kind_of_break_is_named() {
    let breaks = [
        ("offset: u64", "offset: u64, pub epoch: u64", "Place has only the fields {offset}"),
        ("Closed(pub u8)", "Closed(pub u8, u8)", "Closed has only the fields {0}"),
        ("count: u8", "count: u32", "Open::count field: u8"),
        ("#[derive(Clone)]", "", "Place impl Clone for Place"),
        ("private: u8", "private: std::rc::Rc<u8>", "Open impl Send for Open"),
        ("End,", "End, Vote,", "Step has only the variants {End, Learn}"),
        ("Learn(u8)", "Learn(u8, u8)", "Step::Learn has only the fields {0}"),
        ("moved(&self);", "moved(&self); fn lost(&self);", "Watcher requires only {moved}"),
        ("skip: u8", "skip: u16", "Open::place fn(self: &Self, u8) -> Place"),
        ("pub fn leave", "fn leave", "Unnamed::leave fn(self: &Self)"),
        ("pub mod inner", "mod inner", "library::inner::Place is library::Place"),
    ];
    let baseline = baseline();
    let broken = broken_facts(&baseline, &crates_of(&changed(breaks.map(|(old, new, _)| (old, new))), None));
    for (_, _, fact) in breaks {
        assert!(broken.iter().any(|line| line.ends_with(fact)), "{fact}: {broken:#?}");
    }
}

#[test]
fn additions_moves_and_renames_with_an_alias_are_no_break() {
    let source = changed([
        ("private: u8", "other: u8, pub more: u8"),
        ("Crash", "Crash, Stop"),
        ("moved(&self);", "moved(&self); fn lost(&self) {}"),
        ("skip: u8", "count: u8"),
        ("#[derive(Clone)]\n        pub struct Place { pub offset: u64 }", "pub type Place = below::Spot;"),
        ("-> Place", "-> below::Spot"),
        ("trait Inner {} impl Inner for Open {}", ""),
    ]);
    let below =
        "mod moved { #[derive(Clone, Debug)] pub struct Spot { pub offset: u64 } } pub use moved::Spot;";
    assert_eq!(broken_facts(&baseline(), &crates_of(&source, Some(below))), [""; 0]);
}
