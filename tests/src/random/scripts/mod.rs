//! Random Lua scripts: trees grown from the grammar, how they are sent, and how they are made smaller.

pub mod compare;

use proptest::prelude::RngExt;
use proptest::strategy::{NewTree, Strategy, ValueTree};
use proptest::test_runner::{TestRng, TestRunner};
use std::collections::HashMap;
use std::sync::LazyLock;

/// Expressions in expressions.
const DEPTH_MAX: u32 = 4;
/// Lines before the last one.
const LINES_MAX: usize = 5;

/// The KEYS of every script; `compare::FILL` gives their values.
pub const KEYS: [&str; 8] = ["str", "num", "list", "ints", "zset", "hash", "stream", "none"];
/// The ARGV of every script.
pub const ARGS: [&str; 3] = ["a1", "7", ""];

/// Tells values apart that a reply would not: fractions, numbers in texts, tables with holes.
const SHOW: &str = "local function show(v, d) d = d or 0 \
    if type(v) == 'number' then return string.format('%.17g', v) end \
    if type(v) ~= 'table' then return type(v) .. (type(v) == 'string' and ':' .. v or v == true and '+' or '') end \
    if d > 6 then return 'deep' end \
    local keys = {} for k in pairs(v) do keys[#keys + 1] = k end \
    table.sort(keys, function(x, y) return type(x) .. tostring(x) < type(y) .. tostring(y) end) \
    for i, k in ipairs(keys) do keys[i] = show(k, d + 1) .. '=' .. show(v[k], d + 1) end \
    return '{' .. table.concat(keys, ' ') .. '}' end";

/// The command with which a script is run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScriptInvocation {
    /// EVAL.
    Eval,
    /// SCRIPT LOAD and EVALSHA.
    Sha,
    /// EVAL with flags in the first line.
    Flags(&'static str),
    /// EVAL_RO.
    ReadOnly,
    /// FUNCTION LOAD and FCALL.
    Function,
    /// The same with FCALL_RO and `no-writes`.
    ReadOnlyFunction,
}

const WAYS: [ScriptInvocation; 12] = [
    ScriptInvocation::Eval,
    ScriptInvocation::Eval,
    ScriptInvocation::Eval,
    ScriptInvocation::Eval,
    ScriptInvocation::Eval,
    ScriptInvocation::Sha,
    ScriptInvocation::Flags(""),
    ScriptInvocation::Flags(" flags=no-writes"),
    ScriptInvocation::Flags(" flags=allow-oom,allow-stale"),
    ScriptInvocation::ReadOnly,
    ScriptInvocation::Function,
    ScriptInvocation::ReadOnlyFunction,
];

/// A piece of Lua: a template of the grammar and what stands in its holes.
#[derive(Clone, Debug, PartialEq)]
struct LuaFragment {
    class: &'static str,
    template: &'static str,
    holes: Vec<LuaFragment>,
}

/// A template's texts, and the classes of the holes between them.
type TemplateParts = (Vec<&'static str>, Vec<&'static str>);

/// Templates of a class with and without holes.
struct Choices {
    all: Vec<(&'static str, TemplateParts)>,
    leaves: Vec<&'static str>,
}

static GRAMMAR: LazyLock<HashMap<&'static str, Choices>> = LazyLock::new(|| {
    let mut grammar = HashMap::new();
    let mut class = "";
    for line in include_str!("grammar.txt").lines().filter(|line| !line.starts_with("--")) {
        if let Some(name) = line.strip_prefix('[').and_then(|line| line.strip_suffix(']')) {
            class = name;
            grammar.insert(class, Choices { all: Vec::new(), leaves: Vec::new() });
        }
        let templates = line.split("  ").filter(|template| !template.is_empty() && !line.starts_with('['));
        for template in templates {
            let choices = grammar.get_mut(class).expect("templates follow the name of their class");
            let parts = parts(template);
            if parts.1.is_empty() {
                choices.leaves.push(template);
            }
            choices.all.push((template, parts));
        }
    }
    grammar
});

/// Takes a template apart at its `$class`.
fn parts(template: &'static str) -> TemplateParts {
    let mut pieces = template.split('$');
    let mut texts = vec![pieces.next().unwrap_or_default()];
    let mut holes = Vec::new();
    for piece in pieces {
        let end = piece.find(|c: char| !c.is_ascii_lowercase()).unwrap_or(piece.len());
        holes.push(&piece[..end]);
        texts.push(&piece[end..]);
    }
    (texts, holes)
}

fn choices(class: &str) -> &'static Choices {
    GRAMMAR.get(class).unwrap_or_else(|| panic!("the grammar has no class {class}"))
}

impl LuaFragment {
    fn grow(class: &'static str, depth: u32, rng: &mut TestRng) -> LuaFragment {
        let choices = choices(class);
        if depth == 0 && !choices.leaves.is_empty() {
            let template = choices.leaves[rng.random_range(0..choices.leaves.len())];
            return LuaFragment { class, template, holes: Vec::new() };
        }
        let (template, (_, holes)) = &choices.all[rng.random_range(0..choices.all.len())];
        let holes = holes.iter().map(|hole| LuaFragment::grow(hole, depth.saturating_sub(1), rng)).collect();
        LuaFragment { class, template, holes }
    }

    fn write(&self, out: &mut String) {
        let (texts, _) = parts(self.template);
        out.push_str(texts[0]);
        for (hole, text) in self.holes.iter().zip(&texts[1..]) {
            hole.write(out);
            out.push_str(text);
        }
    }

    /// This one with a smaller piece somewhere: a piece of the same class from within, or one without holes.
    fn smaller(&self) -> Vec<LuaFragment> {
        let mut all: Vec<LuaFragment> = Vec::new();
        self.within(self.class, &mut all);
        if !self.holes.is_empty() {
            let leaf =
                |template: &&'static str| LuaFragment { class: self.class, template, holes: Vec::new() };
            all.extend(choices(self.class).leaves.iter().take(4).map(leaf));
        }
        for (at, hole) in self.holes.iter().enumerate() {
            for smaller in hole.smaller() {
                let mut holes = self.holes.clone();
                holes[at] = smaller;
                all.push(LuaFragment { holes, ..*self });
            }
        }
        all
    }

    fn within(&self, class: &str, found: &mut Vec<LuaFragment>) {
        for hole in &self.holes {
            if hole.class == class {
                found.push(hole.clone());
            } else {
                hole.within(class, found);
            }
        }
    }
}

/// A random script and how it is run.
#[derive(Clone, Debug, PartialEq)]
pub struct RandomScript {
    /// The command with which the script is run.
    pub way: ScriptInvocation,
    /// On a connection in RESP3.
    pub resp3: bool,
    /// Commands name keys as KEYS[...], and not by their names.
    declared: bool,
    lines: Vec<LuaFragment>,
}

impl RandomScript {
    fn grow(first: &'static str, rng: &mut TestRng) -> RandomScript {
        let mut lines: Vec<LuaFragment> =
            (0..rng.random_range(0..=LINES_MAX)).map(|_| LuaFragment::grow(first, DEPTH_MAX, rng)).collect();
        let last = if first == "write" { first } else { "last" };
        lines.push(LuaFragment::grow(last, DEPTH_MAX, rng));
        let way = WAYS[rng.random_range(0..WAYS.len())];
        RandomScript { way, resp3: rng.random(), declared: rng.random(), lines }
    }

    /// Returns the script's body, without the wrapper that its invocation adds.
    #[must_use]
    pub fn text(&self) -> String {
        let mut text = String::new();
        for line in &self.lines {
            line.write(&mut text);
            text.push('\n');
        }
        if !self.declared {
            for (at, key) in KEYS.iter().enumerate() {
                text = text.replace(&format!("KEYS[{}]", at + 1), &format!("'{key}'"));
            }
        }
        let uses = |name: &str| text.contains(name);
        let mut before = String::new();
        if uses("show(") {
            before += SHOW;
            before.push('\n');
        }
        if ["a", "b", "c"].iter().any(|name| uses(&format!("{name} = "))) || uses("{a, b, c}") {
            before += "local a, b, c = 1, 'x', {}\n";
        }
        before + text.trim_end()
    }

    fn smaller(&self) -> Vec<RandomScript> {
        let mut all = Vec::new();
        for at in 0..self.lines.len() - 1 {
            let mut lines = self.lines.clone();
            lines.remove(at);
            all.push(RandomScript { lines, ..self.clone() });
        }
        all.push(RandomScript { way: ScriptInvocation::Eval, ..self.clone() });
        all.push(RandomScript { resp3: false, ..self.clone() });
        all.push(RandomScript { declared: false, ..self.clone() });
        all.retain(|smaller| smaller != self);
        for (at, line) in self.lines.iter().enumerate() {
            for smaller in line.smaller() {
                let mut lines = self.lines.clone();
                lines[at] = smaller;
                all.push(RandomScript { lines, ..self.clone() });
            }
        }
        all
    }
}

/// Scripts whose lines are of a class of the grammar.
#[derive(Clone, Copy, Debug)]
pub struct ScriptStrategy(pub &'static str);

impl Strategy for ScriptStrategy {
    type Tree = Shrinking;
    type Value = RandomScript;

    fn new_tree(&self, runner: &mut TestRunner) -> NewTree<Self> {
        let now = RandomScript::grow(self.0, runner.rng());
        Ok(Shrinking { now, failed: None, tries: Vec::new().into_iter() })
    }
}

/// A script that fails, on its way to a small one.
#[derive(Clone, Debug)]
pub struct Shrinking {
    now: RandomScript,
    /// The smallest that is known to fail, while `now` is a try.
    failed: Option<RandomScript>,
    tries: std::vec::IntoIter<RandomScript>,
}

impl ValueTree for Shrinking {
    type Value = RandomScript;

    fn current(&self) -> RandomScript {
        self.now.clone()
    }

    fn simplify(&mut self) -> bool {
        self.tries = self.now.smaller().into_iter();
        self.failed = Some(self.now.clone());
        self.complicate()
    }

    fn complicate(&mut self) -> bool {
        let next = self.tries.next();
        let found = next.is_some();
        if let Some(script) = next.or_else(|| self.failed.take()) {
            self.now = script;
        }
        found
    }
}
