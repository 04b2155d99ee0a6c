//! docs/config.md, made from the table of settings.

use super::table::{Change, Effect, GROUPS, Scope, Setting};
use std::fmt::Write;

const HEAD: &str = "\
# Configuration

<!-- Made by `cargo xtask docs` from crates/data/config/src/table; edit there. -->

`redoubt-server [file] [--name value ...]` reads a `redis.conf` (`-`: standard input), then the options of the command
line, which override it. Without either, the defaults below hold. An unknown setting or an invalid value stops the start
with an error that names the file and line. CONFIG SET changes settings while the server runs, and CONFIG REWRITE writes
them to the file.

Files hold one setting per line: `name value`, `#` before comments, values with blanks in quotes (`\"...\"` with escapes
such as `\\n` and `\\x41`, or `'...'`). Sizes take units: `1k` = 1000, `1kb` = 1024, and so on with `m` and `g`. Also in files:

- `include path`: reads another file here; `*`, `?` and `[...]` in the path match several files, in order of name.
- `rename-command NAME new-name`: the command answers to its new name only; `\"\"` removes it.
- `user name rules`: a user and its rights, as `ACL LIST` shows them. If `requirepass` and the line of `user default` name different
  passwords, the server does not start.
- `loadmodule` is refused.

A comment needs a line of its own. Files may be in UTF-8 or UTF-16, with line ends of Unix, Windows or old Macs. The files that
Redis and Valkey ship, and those they have rewritten, work unchanged.

Where failover is built in (`ha-enabled`), CONFIG SET on any node changes a setting of the whole deployment: the nodes agree
on it, all apply it, and it survives restarts until [its line is edited](security.md#files-and-commands). Settings marked *by node*
stay that node's own.

Every setting of Redis 8.8 and Valkey 9.1 is known. Those marked *no effect* are accepted, kept and printed by CONFIG GET, so that
existing files work, but nothing here reads them: one line of the log names those that were given another value than their
default. A few settings, such as `rdma-port`, accept only their default, because ignoring another value would mislead you. They
are marked *other values are refused*.

";

/// The page: every setting with its values, default, when it may change, and what it does here, as Markdown.
pub fn docs_table() -> String {
    let mut page = String::from(HEAD);
    for group in GROUPS {
        let _ = writeln!(page, "## {}\n", group.title);
        page.push_str("| Setting | Values | Default | CONFIG SET | Effect |\n|---|---|---|---|---|\n");
        for setting in group.rows {
            row(&mut page, setting);
        }
        page.push('\n');
    }
    page.truncate(page.trim_end().len());
    page.push('\n');
    page
}

fn row(page: &mut String, setting: &Setting) {
    let aliases: String = setting.aliases.iter().map(|alias| format!("<br>also `{alias}`")).collect();
    let default = match setting.default {
        "" => "none".into(),
        "cores" => "the cores available less one, at least 1".into(),
        super::WITH_MAXMEMORY => "`yes` with `maxmemory`, else `no`".into(),
        text => format!("`{text}`"),
    };
    let change = match setting.change {
        Change::Runtime if setting.scope == Scope::Node => "yes, by node",
        Change::Runtime => "yes",
        Change::AtStart => "no",
        Change::Protected => "if `enable-protected-configs`",
    };
    let effect = match setting.effect {
        Effect::Applied => setting.about.into(),
        Effect::NoEffect(why) => format!("*no effect*: {why}"),
        Effect::Refused(why) => format!("*other values are refused*: {why}"),
    };
    let values = setting.kind.describe();
    let _ = writeln!(page, "| `{}`{aliases} | {values} | {default} | {change} | {effect} |", setting.name);
}
