//! `redoubt-server migrate`: moves a running Redis here without stopping its clients. It looks before it acts; interrupted at any
//! step, the old server serves on, and the same command goes on where it was.

mod changes;
mod copy;
mod durability;
mod identity;
pub(crate) mod indexes;
pub(crate) mod info;
pub(crate) mod libraries;
pub(crate) mod nodes;
mod plan;
mod primary;
mod profile;
mod report;
pub(crate) mod requirements;
mod sentinels;
pub(crate) mod server;
mod steps;

use crate::check::SKIP_UNKNOWN;
use crate::encryption;
use info::members;
use plan::CheckedMigration;
use redoubt_server::config::Source;
use redoubt_server::remote::Encryption;
use server::RemoteServer;
use steps::{CutoverStage, ServerMigration};

/// Policy for switching a migration over to the new server: after confirmation, automatically, or never.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Cutover {
    /// After the operator confirms.
    #[default]
    Ask,
    /// As soon as it has everything.
    Auto,
    /// Not by this command.
    Never,
}

/// Command-line options of `migrate`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct MigrateOptions {
    from: Source,
    /// The new server; `None` if `from` is only checked.
    to: Option<Source>,
    cutover: Cutover,
    /// Data that the new server has may go.
    replaces: bool,
    /// True to proceed despite blocking findings.
    forced: bool,
    /// Keys are read one by one, where no replica can be attached.
    copies: bool,
    /// Keys of types that the new server does not know are left out.
    skips_unknown: bool,
    /// For servers with TLS.
    files: Encryption,
}

/// Understands what follows `migrate`. The error is for the operator.
pub(crate) fn parse(args: &[String]) -> Result<MigrateOptions, String> {
    let (mut from, mut to, mut checks) = (None, None, false);
    let (mut cutover, mut replaces, mut forced, mut copies) = (Cutover::default(), false, false, false);
    let mut skips_unknown = false;
    let (args, files) = encryption::split(args)?;
    let mut args = args.iter();
    while let Some(arg) = args.next() {
        let mut value = || args.next().ok_or_else(|| format!("{arg} needs a value: see --help"));
        match arg.as_str() {
            "--check" => checks = true,
            "--replace" => replaces = true,
            "--force" => forced = true,
            "--copy" => copies = true,
            SKIP_UNKNOWN => skips_unknown = true,
            "--from" => from = Some(value()?.parse()?),
            "--to" => to = Some(value()?.parse()?),
            "--cutover" => {
                cutover = match value()?.as_str() {
                    "ask" => Cutover::Ask,
                    "auto" => Cutover::Auto,
                    "never" => Cutover::Never,
                    other => return Err(format!("--cutover is ask, auto or never, not '{other}'")),
                }
            }
            other => return Err(format!("migrate does not know '{other}': see --help")),
        }
    }
    let from = from.ok_or("migrate needs --from redis://[[user]:password@]host[:port]")?;
    if to.is_none() && !checks {
        return Err(
            "migrate needs --to redis://[[user]:password@]host[:port], or --check to look only".into()
        );
    }
    Ok(MigrateOptions {
        from,
        to: to.filter(|_| !checks),
        cutover,
        replaces,
        forced,
        copies,
        skips_unknown,
        files,
    })
}

/// Checks the old server, and migrates its data if a new one is named. The error says what failed, and how to go on.
pub(crate) fn run(options: &MigrateOptions) -> Result<(), String> {
    encryption::use_files(&options.files);
    let options = &MigrateOptions { from: source_address(options)?, ..options.clone() };
    let profile = profile::inspect(&options.from)?;
    if let Some(to) = &options.to
        && steps::has_moved(&options.from, to, &profile)?
    {
        println!("{} follows {} already: nothing is left to do.", options.from.shown(), to.shown());
        return Ok(());
    }
    let own = match &options.to {
        Some(to) => profile::settings(&mut RemoteServer::new(to))?,
        None => profile::defaults(),
    };
    let findings = report::findings(&profile, options, &own);
    println!("{}", report::summary(&options.from.shown(), &profile));
    for finding in &findings {
        println!("{finding}");
    }
    let obstacles = findings.iter().filter(|finding| finding.blocks).count();
    let verdict = match obstacles {
        0 => "Nothing stands in the way.".to_owned(),
        1 => "One thing stands in the way.".to_owned(),
        count => format!("{count} things stand in the way."),
    };
    let Some(to) = &options.to else {
        println!();
        return if obstacles == 0 {
            println!("{verdict}");
            Ok(())
        } else {
            Err(verdict)
        };
    };
    if obstacles > 0 && !options.forced {
        return Err(format!("\n{verdict} With --force the data are moved all the same."));
    }
    let limit: u64 = RemoteServer::new(to).setting("maxmemory")?.parse().unwrap_or(0);
    let used: u64 = profile.info.get("used_memory").and_then(|used| used.parse().ok()).unwrap_or(0);
    if limit != 0 && used > limit && !options.forced {
        return Err(format!(
            "{} may use {limit} bytes of memory (maxmemory), and the old server uses {used}: raise it, or add --force",
            to.shown()
        ));
    }
    let plan = CheckedMigration::check(options, to).map_err(|why| format!("{why}. Nothing was changed"))?;
    move_to(&plan, to).map_err(|error| {
        format!(
            "{error}\nThe old server serves on, unless it says READONLY or NOREPLICAS. The same command goes on from here."
        )
    })
}

/// Returns the address that the new server is to follow. In a deployment that is the one which an earlier run has chosen, although
/// roles may have changed and a balancer may lead elsewhere now; or else one that leads to the primary.
fn source_address(options: &MigrateOptions) -> Result<Source, String> {
    if options.from.sentinel.is_some() {
        return Ok(options.from.clone());
    }
    let mut from = RemoteServer::new(&options.from);
    // This comes first because it does not wait for a server that is not there.
    let leading = from.leading_address()?;
    let nodes: Vec<_> = members(&from.info("ha")?, ",down=0").map(|node| from.at(node)).collect();
    if let Some(mut to) = options.to.as_ref().filter(|_| !nodes.is_empty()).map(RemoteServer::new) {
        to.open()?;
        let deployment = from.info("ha")?.remove("ha_cluster_id");
        for mut node in [from].into_iter().chain(nodes) {
            if to.follows(&node)? && node.belongs_to(deployment.as_ref()) {
                return Ok(node.address);
            }
        }
    }
    Ok(leading)
}

fn move_to(plan: &CheckedMigration<'_>, to: &Source) -> Result<(), String> {
    let options = plan.options();
    if options.copies {
        let cutover = options.cutover;
        copy::run(plan, move || {
            // Whatever the answer is, what was written until then is copied.
            ServerMigration::await_cutover(cutover);
        })?;
        println!("{} has everything that {} told of.", to.shown(), options.from.shown());
        return Ok(());
    }
    let mut all = ServerMigration::begin(plan)?;
    match all.stage {
        CutoverStage::TakenOver => return all.demote(None),
        CutoverStage::LastStep => {
            all.catch_up()?;
            return all.switch();
        }
        CutoverStage::Follows => {}
    }
    println!("{} follows {}.", to.shown(), options.from.shown());
    all.catch_up()?;
    if options.cutover == Cutover::Never || !ServerMigration::await_cutover(options.cutover) {
        println!("{} goes on following. The same command with --cutover auto lets it take over.", to.shown());
        return Ok(());
    }
    all.catch_up()?;
    all.switch()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_is_understood() {
        let parse = |line: &str| parse(&line.split(' ').map(str::to_owned).collect::<Vec<_>>());
        assert_eq!(parse("--check --from redis://old --to redis://new").unwrap().to, None);
        let all = parse("--from redis://old --to redis://new --cutover auto --replace").unwrap();
        assert!(all.to.is_some() && all.cutover == Cutover::Auto && all.replaces && !all.forced);
        assert!(
            !all.skips_unknown && parse("--check --skip-unknown --from redis://old").unwrap().skips_unknown
        );
        for (line, why) in [
            ("--check", "needs --from"),
            ("--from redis://old", "needs --to"),
            ("--check --from", "--from needs a value"),
            ("--check --from redis://old --now", "does not know '--now'"),
            ("--check --from old:6379", "redis://"),
            ("--from redis://old --to redis://new --cutover soon", "not 'soon'"),
        ] {
            assert!(parse(line).unwrap_err().contains(why), "{line}");
        }
    }
}
