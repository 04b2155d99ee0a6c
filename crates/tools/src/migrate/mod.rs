//! `redoubt-server migrate`: moves a running Redis here without stopping its clients. It looks before it acts; interrupted at any
//! step, the old server serves on, and the same command goes on where it was.

mod changes;
mod copy;
mod durability;
mod fence;
mod identity;
pub(crate) mod indexes;
pub(crate) mod libraries;
pub(crate) mod nodes;
mod plan;
mod profile;
mod report;
pub(crate) mod requirements;
mod sentinels;
mod server;
mod steps;
mod way_back;

use crate::connection::{InfoFacts, LoginArgs, RemoteServer};
use crate::encryption::TlsArgs;
use crate::error::ToolError;
use plan::CheckedMigration;
use redoubt_server::config::Source;
use sentinels::SentinelPrimary;
use steps::{CutoverStage, ServerMigration};

/// Policy for switching a migration over to the new server: after confirmation, automatically, or never.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Cutover {
    /// After the operator confirms.
    Ask,
    /// As soon as it has everything.
    Auto,
    /// Not by this command.
    Never,
}

/// Options of `migrate`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct MigrateOptions {
    /// The old server: redis://user:password@host:port, rediss:// with TLS, or sentinel://host:port/name
    #[arg(long, value_name = "URL")]
    from: Source,
    /// The new server, or any node of the new deployment that holds data
    #[arg(long, value_name = "URL", required_unless_present = "check")]
    to: Option<Source>,
    /// Only report what a move would take
    #[arg(long)]
    check: bool,
    /// The moment at which the new server takes over
    #[arg(long, value_name = "WHEN", default_value = "ask")]
    cutover: Cutover,
    /// Delete the data that the new server has
    #[arg(long = "replace")]
    replaces: bool,
    /// Go on although the check has found a problem
    #[arg(long = "force")]
    forced: bool,
    /// Copy key by key, for clusters and for services that allow no replicas
    #[arg(long = "copy")]
    copies: bool,
    /// Leave out keys of types that the new server does not know
    #[arg(long = "skip-unknown")]
    skips_unknown: bool,
    #[command(flatten)]
    login: LoginArgs,
    #[command(flatten)]
    tls: TlsArgs,
}

/// Checks the old server, and migrates its data if a new one is named. The error says what failed, and how to go on.
pub(crate) fn run(mut options: MigrateOptions) -> Result<(), ToolError> {
    options.tls.install(options.to.iter().chain([&options.from]))?;
    options.to.take_if(|_| options.check);
    options.to.iter_mut().chain([&mut options.from]).for_each(|server| options.login.complete(server));
    migrate(&options).map_err(ToolError::Transfer)
}

fn migrate(options: &MigrateOptions) -> Result<(), String> {
    let options = &MigrateOptions { from: source_address(options)?, ..options.clone() };
    let profile = profile::inspect(&options.from)?;
    if let Some(to) = &options.to
        && steps::has_moved(&options.from, to, &profile)?
    {
        steps::finish(&RemoteServer::new(&options.from), &RemoteServer::new(to))?;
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
    let used = profile.info.number("used_memory").unwrap_or(0);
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
    let ha = from.info("ha")?;
    let nodes =
        Vec::from_iter(ha.members().iter().filter(|node| !node.down).map(|node| from.at_member(node)));
    if let Some(mut to) = options.to.as_ref().filter(|_| !nodes.is_empty()).map(RemoteServer::new) {
        to.open()?;
        for mut node in [from].into_iter().chain(nodes) {
            if to.is_set_to_follow(&node)? && node.belongs_to(ha.get("ha_cluster_id")) {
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
        let primary = || {
            SentinelPrimary::connect(&mut RemoteServer::new(&options.from))
                .map(|one| one.map(|one| one.run_id))
        };
        let first = primary()?;
        copy::run(plan, move || ServerMigration::await_cutover(cutover))?;
        if primary()? != first {
            return Err(
                "the Sentinels have chosen another primary during the copy, which may lack its writes".into(),
            );
        }
        println!("{} has everything that {} told of.", to.shown(), options.from.shown());
        return Ok(());
    }
    let mut all = ServerMigration::begin(plan)?;
    match all.stage {
        CutoverStage::TakenOver => return all.demote(&[]),
        CutoverStage::LastStep => return all.switch(),
        CutoverStage::Follows => {}
    }
    println!("{} is set to follow {}.", to.shown(), options.from.shown());
    all.catch_up()?;
    if options.cutover == Cutover::Never || !ServerMigration::await_cutover(options.cutover) {
        println!("{} goes on following. The same command with --cutover auto lets it take over.", to.shown());
        return Ok(());
    }
    all.await_users()?;
    all.switch()
}
