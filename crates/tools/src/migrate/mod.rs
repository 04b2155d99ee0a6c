//! `redoubt-server migrate`: moves a running Redis here without stopping its clients. It looks before it acts; interrupted at any
//! step, the old server serves on, and the same command goes on where it was.

mod change_events;
mod change_stream;
mod changes;
mod command_probe;
mod copy;
mod definitions;
mod durability;
mod fence;
mod identity;
mod listener;
pub(crate) mod nodes;
mod plan;
mod probes;
mod profile;
mod replicas;
mod report;
pub(crate) mod requirements;
mod sentinels;
mod series_rules;
mod server;
mod skipped_writes;
mod steps;
mod target_gaps;
mod target_guard;
mod way_back;
mod write_stop;

use crate::connection::{InfoFacts, LoginArgs, RemoteServer};
use crate::encryption::TlsArgs;
use crate::error::ToolError;
use copy::EarlierCopy;
use plan::CheckedMigration;
use redoubt_config::Source;
use report::{FindingWeight, MigrationFinding};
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
    /// Only report what a move would take, and what would stop it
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
    /// Be the second process of a copy, which fences the target unless the copy ends
    #[arg(long = "guard-target", hide = true)]
    guards_target: bool,
    #[command(flatten)]
    login: LoginArgs,
    #[command(flatten)]
    tls: TlsArgs,
}

/// Checks the old server, and migrates its data if a new one is named. The error says what failed, and how to go on.
pub(crate) fn run(mut options: MigrateOptions) -> Result<(), ToolError> {
    options.tls.install(options.to.iter().chain([&options.from]))?;
    options.to.iter_mut().chain([&mut options.from]).for_each(|server| options.login.complete(server));
    if options.guards_target {
        target_guard::serve();
        return Ok(());
    }
    migrate(&options).map_err(ToolError::Transfer)
}

/// Returns the error of a check, which comes before all changes.
fn unchanged(why: impl std::fmt::Display) -> String {
    format!("{why}. Nothing was changed")
}

fn migrate(options: &MigrateOptions) -> Result<(), String> {
    let mut options = MigrateOptions { from: source_address(options).map_err(unchanged)?, ..options.clone() };
    let mut profile = profile::inspect(&options.from).map_err(|why| match options.from.sentinel {
        Some(_) => format!("{why}\nIf an earlier run has dismissed the Sentinels, give the address of the old primary as --from."),
        None => why,
    })?;
    let mut own = profile::defaults();
    if let Some(to) = &options.to {
        if steps::has_moved(&options.from, to, &profile).map_err(unchanged)? {
            if !options.check {
                steps::complete_move(&options.from, to)?;
            }
            println!("{} follows {} already: nothing is left to do.", options.from.shown(), to.shown());
            return Ok(());
        }
        match if options.copies {
            EarlierCopy::read(&options.from, to).map_err(unchanged)?
        } else {
            EarlierCopy::None
        } {
            EarlierCopy::None => {}
            EarlierCopy::Unfinished => options.replaces = true,
            EarlierCopy::Finished => {
                let (from, to) = (options.from.shown(), to.shown());
                println!(
                    "{to} has taken over already: nothing is left to do. To copy again, set {} back at {from}.",
                    fence::MIN_REPLICAS
                );
                return Ok(());
            }
        }
        let mut to = RemoteServer::new(to);
        profile.lacking =
            profile::TargetGaps::find(&profile, &RemoteServer::primary_of(&options.from), &mut to)
                .map_err(unchanged)?;
        own = profile::settings(&mut to).map_err(unchanged)?;
        profile::drop_present_users(&mut profile, &mut to).map_err(unchanged)?;
    }
    let options = &options;
    let mut findings = report::findings(&profile, options, &own);
    findings.extend(probes::findings(options).map_err(unchanged)?);
    println!("{}", report::summary(&options.from.shown(), &profile));
    judge(findings, options)?;
    let used = profile.info.number("used_memory").unwrap_or(0);
    let plan = options.to.as_ref().map(|to| {
        let plan = CheckedMigration::check(options, to, used)?;
        if options.copies { Ok(plan) } else { ServerMigration::check(&plan).map(|_| plan) }
    });
    match plan.transpose().map_err(unchanged)? {
        Some(plan) if options.copies && !options.check => copy_to(plan).map_err(|error| {
            format!("{error}\nThe old server has all data. The same command begins the copy again. It needs --replace unless the new server has been fenced.")
        }),
        Some(plan) if !options.check => move_to(&plan).map_err(|error| {
            format!(
                "{error}\nThe old server serves on, unless it says READONLY or NOREPLICAS. The same command goes on from here."
            )
        }),
        _ => {
            println!("\nNothing stands in the way.");
            Ok(())
        }
    }
}

/// Prints the findings, and fails if one of them stops the move.
fn judge(mut findings: Vec<MigrationFinding>, options: &MigrateOptions) -> Result<(), String> {
    findings.sort_by_key(|finding| std::cmp::Reverse(finding.weight));
    findings.iter().for_each(|finding| println!("{finding}"));
    let least = if options.forced { FindingWeight::Fatal } else { FindingWeight::Risk };
    let verdict = match findings.iter().filter(|finding| finding.weight >= least).count() {
        0 => return Ok(()),
        1 => "One thing stands in the way.".to_owned(),
        count => format!("{count} things stand in the way."),
    };
    Err(match findings[0].weight {
        _ if options.check => format!("\n{verdict}"),
        FindingWeight::Fatal => format!("\n{verdict} Nothing was changed."),
        _ => format!("\n{verdict} With --force the data are moved all the same."),
    })
}

/// Returns the address that the new server is to follow. In a deployment that is the one which an earlier run has chosen, although
/// roles may have changed; or else the given one, since the new server may not reach those that the nodes announce.
fn source_address(options: &MigrateOptions) -> Result<Source, String> {
    if options.from.sentinel.is_some() {
        return Ok(sentinels::dismissed_primary(options).unwrap_or_else(|| options.from.clone()));
    }
    let mut from = RemoteServer::new(&options.from);
    // This does not wait for a server that is not there.
    let ha = from.info_once("ha")?;
    let given = if ha.is("ha_role", "witness") { from.leading_address()? } else { options.from.clone() };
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
    Ok(given)
}

fn copy_to(mut plan: CheckedMigration<'_>) -> Result<(), String> {
    let (cutover, (from, to)) = (plan.options().cutover, plan.servers());
    let primary = |side: &RemoteServer| {
        SentinelPrimary::connect(&mut side.reopened()).map(|one| one.map(|one| one.run_id))
    };
    let first = [primary(&from)?, primary(&to)?];
    let confirm = || match [primary(&from)?, primary(&to)?] == first {
        true => Ok(()),
        false => {
            Err("the Sentinels have chosen another primary during the copy, which may lack its writes"
                .to_owned())
        }
    };
    let has_taken_over = copy::run(&mut plan, move || ServerMigration::await_cutover(cutover), confirm)?;
    println!("{} has everything that {} has now.", to.shown(), from.shown());
    plan.end_copy(has_taken_over)
}

fn move_to(plan: &CheckedMigration<'_>) -> Result<(), String> {
    let (options, to) = (plan.options(), plan.servers().1);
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
