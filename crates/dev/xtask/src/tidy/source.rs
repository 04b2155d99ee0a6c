//! Rules about one Rust file: its first line, its length, the length of its functions, `unsafe`, locks, threads, unfinished code.

use syn::spanned::Spanned;
use syn::visit::{self, Visit};
use syn::{
    Attribute, Block, Expr, Field, ImplItemFn, ItemFn, ItemImpl, ItemMod, ItemStruct, ItemTrait, ItemUse,
    Macro, Signature, Stmt, TraitItemFn, UseTree, Visibility,
};

const FILE_LINES_MAX: usize = 800;
const FUNCTION_LINES_MAX: usize = 70;

/// Macros that mark code as not finished.
const UNFINISHED: &[&str] = &["todo", "unimplemented", "dbg"];

/// The only files that may hold `unsafe`: tables, entries and packed strings of the store, which Miri covers, the
/// allocator, the system calls of a daemon, products of vectors for the processor at hand, and where Lua calls in.
const UNSAFE_ALLOWED: &[&str] = &[
    "crates/data/engine/src/background/defrag/hint.rs",
    "crates/data/engine/src/data/memory.rs",
    "tests/e2e/src/delay.rs",
    "crates/redoubt/src/allocator.rs",
    "crates/server/src/arenas.rs",
    "crates/server/src/net/accept.rs",
    "crates/server/src/net/scheduling.rs",
    "crates/data/script/src/readonly.rs",
    "crates/data/script/src/host.rs",
    "crates/data/script/src/send.rs",
    "crates/data/script/src/stack.rs",
    "crates/types/datatype/src/mover.rs",
    "crates/data/store/src/buffer.rs",
    "crates/data/store/src/cut/changes.rs",
    "crates/data/store/src/cut/walk.rs",
    "crates/data/store/src/defrag.rs",
    "crates/data/store/src/entry.rs",
    "crates/data/store/src/field_expiry.rs",
    "crates/data/store/src/inspect.rs",
    "crates/data/store/src/keyspace/database.rs",
    "crates/data/store/src/keyspace/mod.rs",
    "crates/data/store/src/keyspace/owned_entry.rs",
    "crates/data/store/src/labels.rs",
    "crates/data/store/src/prefetch.rs",
    "crates/data/store/src/table.rs",
    "crates/data/store/src/table/bucket.rs",
    "crates/data/store/src/thin.rs",
    "crates/data/store/src/txn/changes.rs",
    "crates/data/store/src/txn/events.rs",
    "crates/data/store/src/txn/mod.rs",
    "crates/data/store/src/txn/reads.rs",
    "crates/data/store/src/waiting.rs",
    "crates/data/store/src/value.rs",
    "crates/data/store/src/databases.rs",
    "crates/io/os/src/process.rs",
    "crates/io/os/src/socket.rs",
    "crates/types/vectors/src/kernel.rs",
];

/// Sources below `crates/` that may use locks whose order is not checked: the check itself, and tools.
const UNCHECKED_LOCKS_ALLOWED: &[&str] = &["crates/base/locks/", "crates/dev/xtask/"];

/// The only file that starts threads.
const THREADS: &str = "crates/base/threads/src/lib.rs";

/// Folders with shared state, where a struct's fields must be all visible to other modules or all private.
const GUARDED: &[&str] = &[
    "crates/data/engine/src/",
    "crates/io/os/src/",
    "crates/io/durability/src/",
    "crates/io/replicator/src/",
    "crates/io/client/src/",
    "crates/deployment/",
    "crates/server/src/",
];

/// Structs that have both all the same: what tests reach through `Handle::shared()`, and what the way of a request
/// reads and writes at every command.
const OPEN_FIELDS_ALLOWED: &[&str] = &[
    "Aof",
    "Batch",
    "Client",
    "CommandStats",
    "Core",
    "Memory",
    "Output",
    "Forwarder",
    "Replicated",
    "Scripts",
    "Sentinel",
    "Series",
    "Shared",
    "Snapshots",
    "Stats",
    "Storage",
];

/// One line per offence of the file `name`.
pub(super) fn check(name: &str, text: &str) -> Vec<String> {
    let mut offences = Vec::new();
    if !text.starts_with("//!") {
        offences.push(format!("{name}:1: a file begins with a `//!` line that says what it is for"));
    }
    let lines = text.lines().count();
    if lines > FILE_LINES_MAX {
        offences.push(format!("{name}: {lines} lines, more than {FILE_LINES_MAX}"));
    }
    if text.lines().any(|line| line.trim_start().starts_with("#[deprecated")) {
        offences
            .push(format!("{name}: delete a deprecated item, and put its upgrade step into CHANGELOG.md"));
    }
    match syn::parse_file(text) {
        Ok(file) => {
            let mut visitor = SourceChecker { name, offences };
            visitor.visit_file(&file);
            visitor.offences
        }
        Err(error) => {
            offences.push(format!("{name}:{}: {error}", error.span().start().line));
            offences
        }
    }
}

/// True if a function's body is a single struct literal, whose length follows from the fields.
fn is_record(block: &Block) -> bool {
    matches!(&block.stmts[..], [Stmt::Expr(Expr::Struct(_), None)])
}

/// A syntax visitor that checks one Rust file against the tidy rules; holds the file's name and the offences found.
struct SourceChecker<'a> {
    name: &'a str,
    offences: Vec<String>,
}

impl SourceChecker<'_> {
    fn add(&mut self, line: usize, what: &str) {
        self.offences.push(format!("{}:{line}: {what}", self.name));
    }

    fn function(&mut self, attributes: &[Attribute], signature: &Signature, block: &Block) {
        let first = signature.span().start().line;
        let lines = block.span().end().line + 1 - first;
        if lines > FUNCTION_LINES_MAX && !is_test(attributes) && !is_record(block) {
            let what = format!("{} has {lines} lines, more than {FUNCTION_LINES_MAX}", signature.ident);
            self.add(first, &what);
        }
        if let syn::Safety::Unsafe(token) = signature.safety {
            self.unsafety(token.span().start().line);
        }
    }

    /// Refuses a path that names a lock of `std` or `parking_lot`.
    fn lock(&mut self, path: &[&syn::Ident]) {
        let is_checked = self.name.starts_with("crates/")
            && self.name.contains("/src/")
            && !UNCHECKED_LOCKS_ALLOWED.iter().any(|folder| self.name.starts_with(folder));
        let is_lock = |name: &&syn::Ident| {
            ["Mutex", "RwLock", "FairMutex", "ReentrantMutex"].iter().any(|lock| *name == lock)
        };
        if let [root, rest @ ..] = path
            && is_checked
            && (*root == "std" || *root == "parking_lot")
            && rest.iter().any(is_lock)
        {
            self.add(root.span().start().line, "take locks from `redoubt_locks`, which checks their order");
        }
    }

    /// Refuses a path that starts a thread, in code that ships.
    fn thread_start(&mut self, path: &[&syn::Ident]) {
        let starts = match path {
            [.., last] if *last == "spawn_blocking" || *last == "new_multi_thread" => true,
            [.., of, last] if *last == "spawn" => *of == "thread" || *of == "scope",
            _ => path.windows(2).any(|pair| pair[0] == "thread" && pair[1] == "Builder"),
        };
        let ships = self.name.starts_with("crates/")
            && self.name.contains("/src/")
            && !self.name.starts_with("crates/dev/")
            && !self.name.contains("test");
        if starts && ships && self.name != THREADS {
            self.add(path[0].span().start().line, "start threads through `redoubt_threads`");
        }
    }

    fn import(&mut self, prefix: &[&syn::Ident], tree: &UseTree) {
        match tree {
            UseTree::Path(path) => self.import(&[prefix, &[&path.ident]].concat(), &path.tree),
            UseTree::Group(group) => group.items.iter().for_each(|item| self.import(prefix, item)),
            UseTree::Name(syn::UseName { ident }) | UseTree::Rename(syn::UseRename { ident, .. }) => {
                self.lock(&[prefix, &[ident]].concat());
                self.thread_start(&[prefix, &[ident]].concat());
            }
            UseTree::Glob(_) => {}
        }
    }

    fn unsafety(&mut self, line: usize) {
        if !UNSAFE_ALLOWED.contains(&self.name) {
            self.add(line, "`unsafe` outside the modules that may hold it");
        }
    }
}

impl<'ast> Visit<'ast> for SourceChecker<'_> {
    fn visit_item_fn(&mut self, item: &'ast ItemFn) {
        self.function(&item.attrs, &item.sig, &item.block);
        visit::visit_item_fn(self, item);
    }

    fn visit_impl_item_fn(&mut self, item: &'ast ImplItemFn) {
        self.function(&item.attrs, &item.sig, &item.block);
        visit::visit_impl_item_fn(self, item);
    }

    fn visit_trait_item_fn(&mut self, item: &'ast TraitItemFn) {
        if let Some(block) = &item.default {
            self.function(&item.attrs, &item.sig, block);
        }
        visit::visit_trait_item_fn(self, item);
    }

    /// Tests inside a file may be as long as they need; the rest of the rules is about code that ships.
    fn visit_item_mod(&mut self, item: &'ast ItemMod) {
        if !is_test(&item.attrs) {
            visit::visit_item_mod(self, item);
        }
    }

    fn visit_expr_unsafe(&mut self, item: &'ast syn::ExprUnsafe) {
        self.unsafety(item.unsafe_token.span().start().line);
        visit::visit_expr_unsafe(self, item);
    }

    fn visit_item_impl(&mut self, item: &'ast ItemImpl) {
        if let Some(token) = item.unsafety {
            self.unsafety(token.span().start().line);
        }
        visit::visit_item_impl(self, item);
    }

    fn visit_item_struct(&mut self, item: &'ast ItemStruct) {
        let is_open = |field: &&Field| match &field.vis {
            Visibility::Inherited => false,
            // A module and its parent are one family.
            Visibility::Restricted(to) => !to.path.is_ident("super"),
            Visibility::Public(_) => true,
        };
        let open = item.fields.iter().filter(is_open).count();
        let closed = item.fields.iter().filter(|field| matches!(field.vis, Visibility::Inherited)).count();
        let is_guarded = GUARDED.iter().any(|folder| self.name.starts_with(folder));
        let is_mixed = open > 0 && closed > 0;
        if is_guarded && is_mixed && !OPEN_FIELDS_ALLOWED.iter().any(|name| item.ident == name) {
            let what = format!("{} has private fields, and others that every module sees", item.ident);
            self.add(item.ident.span().start().line, &what);
        }
        visit::visit_item_struct(self, item);
    }

    fn visit_item_trait(&mut self, item: &'ast ItemTrait) {
        if let Some(token) = item.unsafety {
            self.unsafety(token.span().start().line);
        }
        visit::visit_item_trait(self, item);
    }

    fn visit_item_use(&mut self, item: &'ast ItemUse) {
        self.import(&[], &item.tree);
    }

    fn visit_path(&mut self, path: &'ast syn::Path) {
        let idents = Vec::from_iter(path.segments.iter().map(|segment| &segment.ident));
        self.lock(&idents);
        self.thread_start(&idents);
        visit::visit_path(self, path);
    }

    fn visit_expr_method_call(&mut self, call: &'ast syn::ExprMethodCall) {
        let receiver =
            if let Expr::Path(receiver) = &*call.receiver { receiver.path.get_ident() } else { None };
        self.thread_start(&Vec::from_iter(receiver.into_iter().chain([&call.method])));
        visit::visit_expr_method_call(self, call);
    }

    fn visit_macro(&mut self, item: &'ast Macro) {
        if let Some(name) = UNFINISHED.iter().find(|name| item.path.is_ident(name)) {
            self.add(item.path.span().start().line, &format!("`{name}!` marks unfinished code"));
        }
        visit::visit_macro(self, item);
    }
}

/// `#[test]`, `#[cfg(test)]` and their kin.
pub(super) fn is_test(attributes: &[Attribute]) -> bool {
    attributes.iter().any(|attribute| {
        let is_cfg_test = || attribute.parse_args::<syn::Ident>().is_ok_and(|argument| argument == "test");
        attribute.path().is_ident("test") || (attribute.path().is_ident("cfg") && is_cfg_test())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_good_file_passes() {
        let text = "//! Purpose.\n\nfn f() {}\n\n#[cfg(test)]\nmod tests {\n    fn g() { unsafe {} }\n}\n";
        assert_eq!(check("a.rs", text), Vec::<String>::new());
    }

    #[test]
    fn each_rule_bites() {
        let long = format!("//! P.\nfn long() {{\n{}}}\n", "    f();\n".repeat(FUNCTION_LINES_MAX));
        assert_eq!(check("a.rs", &long), ["a.rs:2: long has 72 lines, more than 70"]);
        let long = long.replace("fn long", "#[test]\nfn long");
        assert!(check("a.rs", &long).is_empty());
        let record =
            format!("//! P.\nfn long() -> T {{ T {{\n{}}} }}\n", "    f: 1,\n".repeat(FUNCTION_LINES_MAX));
        assert!(check("a.rs", &record).is_empty());
        assert_eq!(check("a.rs", "fn f() {}").len(), 1);
        assert_eq!(check("a.rs", &format!("//!\n#[{}]\nfn f() {{}}", "deprecated")).len(), 1);
        assert_eq!(check("a.rs", &format!("//!\n{}", "\n".repeat(FILE_LINES_MAX))).len(), 1);
        assert_eq!(check("a.rs", "//!\nfn f() { unsafe {} }").len(), 1);
        assert!(check("crates/data/store/src/table.rs", "//!\nfn f() { unsafe {} }").is_empty());
        assert_eq!(check("a.rs", concat!("//!\nfn f() { to", "do!() }")).len(), 1);
    }

    #[test]
    fn locks_whose_order_is_not_checked_are_refused() {
        for (item, offences) in [
            ("use std::sync::{Arc, Mutex};", 1),
            ("use parking_lot::RwLock as Lock;", 1),
            ("fn f() { std::sync::Mutex::new(1); }", 1),
            ("use redoubt_locks::Mutex;", 0),
        ] {
            assert_eq!(
                check("crates/io/durability/src/a.rs", &format!("//! P.\n{item}")).len(),
                offences,
                "{item}"
            );
        }
    }

    #[test]
    fn state_is_open_or_private() {
        let name = "crates/data/engine/src/a.rs";
        for (fields, offences) in [
            ("pub a: u8, b: u8", 1),
            ("pub(crate) a: u8, b: u8", 1),
            ("pub(super) a: u8, b: u8", 0),
            ("pub a: u8, pub(crate) b: u8", 0),
            ("a: u8, b: u8", 0),
        ] {
            let text = |name: &str| format!("//! P.\nstruct {name} {{ {fields} }}\n");
            assert_eq!(check(name, &text("Some")).len(), offences, "{fields}");
            assert!(check(name, &text("Core")).is_empty());
            assert!(check("crates/control/ha/src/a.rs", &text("Some")).is_empty());
        }
    }

    #[test]
    fn threads_are_started_in_one_module() {
        for start in [
            "std::thread::spawn(g)",
            "thread::Builder::new()",
            "scope.spawn(g)",
            "runtime.spawn_blocking(g)",
            "use std::thread::{spawn}",
        ] {
            let text = format!("//! P.\nfn f() {{ {start}; }}");
            assert_eq!(check("crates/server/src/a.rs", &text).len(), 1, "{start}");
            assert!(check(THREADS, &text).is_empty());
        }
    }
}
