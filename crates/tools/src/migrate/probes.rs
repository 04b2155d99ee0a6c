//! The commands that the steps of a migration send, each with a harmless probe of its right and of its existence. `--check` and the
//! real run both go through this list, before anything changes.

use super::command_probe::CommandProbe::{self, Call, Queued};
use super::command_probe::{CONFIG_GET, CONFIG_SET, FENCE, REPLICAOF, STREAM, refusal};
use super::fence::{CopyMark, MAX_LAG, MIN_REPLICAS, is_fence};
use super::nodes::primaries;
use super::report::{FindingWeight, MigrationFinding};
use super::server::can_follow;
use super::{Cutover, MigrateOptions, durability, replicas, sentinels};
use crate::connection::{InfoFacts, RemoteServer};

/// The facts that decide which steps a server takes part in.
struct StepFacts {
    is_old: bool,
    copies: bool,
    takes_over: bool,
    is_deployment: bool,
    /// True if the old server is recent enough to follow the new one.
    has_way_back: bool,
    /// For the new server: the command that stores its data.
    stores_by: Option<&'static str>,
}

/// A step of a migration at one server.
struct MigrationStep {
    is_taken: fn(&StepFacts) -> bool,
    probes: &'static [CommandProbe],
    weight: FindingWeight,
    /// The effect of a refusal, and the remedy.
    effect: &'static str,
}

const UNSTORED: &str = "It must store its data before the old server gives them up.";
const STEPS: [MigrationStep; 14] = [
    MigrationStep {
        is_taken: |at| !at.is_deployment,
        probes: &[Call(&["PUBSUB", "NUMSUB"])],
        weight: FindingWeight::Note,
        effect: "Sentinels that watch it cannot be found. Make sure that there are none, or that its address names them.",
    },
    MigrationStep {
        is_taken: |at| at.is_old && !at.copies,
        probes: &STREAM,
        weight: FindingWeight::Fatal,
        effect: "Replicas cannot be attached, as with managed services. --copy reads the keys one by one instead.",
    },
    MigrationStep {
        is_taken: |at| at.is_old && !at.copies,
        probes: &[CONFIG_GET],
        weight: FindingWeight::Fatal,
        effect: "Its writes cannot be stopped at the takeover. Allow the command, or use --copy and stop the clients yourself.",
    },
    MigrationStep {
        is_taken: |at| at.is_old && !at.copies && at.takes_over,
        probes: &[CONFIG_SET],
        weight: FindingWeight::Fatal,
        effect: "Its writes cannot be stopped at the takeover. Allow the command, or use --copy and stop the clients yourself.",
    },
    MigrationStep {
        is_taken: |at| at.is_old && !at.copies && at.has_way_back && !at.is_deployment,
        probes: &[REPLICAOF],
        weight: FindingWeight::Note,
        effect: "After the takeover it keeps its data as they are then, and refuses writes: there is no way back with later ones.",
    },
    MigrationStep {
        is_taken: |at| at.is_old && at.takes_over && !at.is_deployment,
        probes: &[Queued(&["CONFIG", "REWRITE"])],
        weight: FindingWeight::Note,
        effect: "After the takeover a restart would make it take writes again.",
    },
    MigrationStep {
        is_taken: |at| at.is_old && at.copies,
        probes: &[
            Call(&["SCAN", "no-cursor"]),
            Call(&["TYPE", "redoubt:probe"]),
            Call(&["PTTL", "redoubt:probe"]),
            Call(&["DUMP", "redoubt:probe"]),
        ],
        weight: FindingWeight::Fatal,
        effect: "Its keys cannot be read.",
    },
    MigrationStep {
        is_taken: |at| at.is_old && at.copies,
        probes: &STREAM,
        weight: FindingWeight::Note,
        effect: "The copy follows keyspace events instead of its replication stream, so the takeover may pause writes for longer.",
    },
    MigrationStep {
        is_taken: |at| at.is_old && at.copies && at.takes_over,
        probes: &FENCE,
        weight: FindingWeight::Note,
        effect: "Its writes cannot be stopped from here, and it goes on taking them after the copy. Stop the clients yourself.",
    },
    MigrationStep {
        is_taken: |at| !at.is_old && !at.copies,
        probes: &[CONFIG_GET, CONFIG_SET, REPLICAOF],
        weight: FindingWeight::Fatal,
        effect: "It cannot be made to follow and to take over.",
    },
    MigrationStep {
        is_taken: |at| at.takes_over && at.stores_by == Some("BGSAVE"),
        probes: &[Queued(&["BGSAVE"])],
        weight: FindingWeight::Fatal,
        effect: UNSTORED,
    },
    MigrationStep {
        is_taken: |at| at.takes_over && at.stores_by == Some("BGREWRITEAOF"),
        probes: &[Queued(&["BGREWRITEAOF"])],
        weight: FindingWeight::Fatal,
        effect: UNSTORED,
    },
    MigrationStep {
        is_taken: |at| !at.is_old && !at.copies && at.takes_over && at.has_way_back,
        probes: &STREAM,
        weight: FindingWeight::Risk,
        effect: "The old server could not follow it after the takeover, so the way back would not be open.",
    },
    MigrationStep {
        is_taken: |at| !at.is_old && at.copies,
        probes: &[
            Call(&["RESTORE", "redoubt:probe", "no-ttl", ""]),
            Queued(&["DEL", "redoubt:probe"]),
            Call(&["SCAN", "no-cursor"]),
        ],
        weight: FindingWeight::Fatal,
        effect: "It cannot be given the keys.",
    },
];

/// Returns a finding if a single new server would have too few replicas to take writes. The old one counts if it `follows`.
fn lack_of_replicas(new: &mut RemoteServer, follows: bool) -> Result<Option<MigrationFinding>, String> {
    let replicas = new.info("replication")?.number("connected_slaves").unwrap_or(0) + u64::from(follows);
    // The takeover lifts a fence.
    let wanted = new
        .setting(MIN_REPLICAS)
        .ok()
        .filter(|count| !is_fence(count))
        .and_then(|count| count.parse().ok())
        .unwrap_or(0);
    let lacks = replicas < wanted && new.setting(MAX_LAG)? != "0";
    let text = || {
        format!(
            "After the takeover {} refuses writes: NOREPLICAS. It needs {wanted} replicas, and will have {replicas}. Lower its \
             min-replicas-to-write.",
            new.shown()
        )
    };
    Ok(lacks.then(|| MigrationFinding::new(FindingWeight::Risk, text())))
}

/// Returns what the Sentinels of either side would do to the migration.
fn about_sentinels(
    options: &MigrateOptions,
    old: &mut RemoteServer,
) -> Result<Vec<MigrationFinding>, String> {
    let (copies, mut findings) = (options.copies, Vec::new());
    let fatal = |why| MigrationFinding::new(FindingWeight::Fatal, format!("Sentinels: {why}."));
    if (copies || options.cutover != Cutover::Never) && !old.is_deployment()? {
        findings.extend(sentinels::check(&options.from, !copies).err().map(fatal));
    }
    let Some(mut new) = options.to.as_ref().map(RemoteServer::new) else { return Ok(findings) };
    let remedy = match copies {
        // A deployment does not obey them.
        _ if new.is_deployment()? => None,
        true if new.address.sentinel.is_some() => {
            findings.extend(sentinels::check(&new.address, false).err().map(fatal));
            None
        }
        true => (sentinels::count(&mut new)? > 0).then_some(
            "and may replace it during the copy. Name them, so that they are asked: --to sentinel://host:26379/name",
        ),
        false => sentinels::watch_target(old, &mut new)?.then_some(
            "and would replace it while it follows, which loses writes. Send each SENTINEL REMOVE now and SENTINEL MONITOR after the \
             takeover, or use --copy with --to sentinel://host:26379/name",
        ),
    };
    let risk = |remedy| {
        MigrationFinding::new(FindingWeight::Risk, format!("Sentinels watch {}, {remedy}.", new.shown()))
    };
    findings.extend(remedy.map(risk));
    Ok(findings)
}

/// Returns the findings about the fences of a primary of the old side, and about those that its replicas are to get.
fn about_fences(old: &mut RemoteServer, fences_replicas: bool) -> Result<Vec<MigrationFinding>, String> {
    let mut findings = Vec::new();
    if CopyMark::Unfinished.is_on(old)? {
        let text =
            format!("{} is the target of a copy that has not finished, and may lack data.", old.shown());
        findings.push(MigrationFinding::new(FindingWeight::Risk, text));
    }
    for why in
        if fences_replicas { replicas::list(old)? } else { Vec::new() }.into_iter().filter_map(Result::err)
    {
        let text = format!(
            "An old replica cannot be fenced: {why}. Stop it after the copy, or it takes writes if it is promoted."
        );
        findings.push(MigrationFinding::new(FindingWeight::Note, text));
    }
    Ok(findings)
}

/// Returns what the steps of this migration would meet at the old server, at the new one if it is named, and at their Sentinels.
pub(super) fn findings(options: &MigrateOptions) -> Result<Vec<MigrationFinding>, String> {
    let (copies, takes_over) = (options.copies, options.cutover != Cutover::Never);
    let mut old = RemoteServer::primary_of(&options.from);
    let mut findings = about_sentinels(options, &mut old)?;
    let has_way_back = takes_over && can_follow(old.major()?, super::report::OURS);
    let new = options.to.as_ref().map(|to| (RemoteServer::primary_of(to), false));
    for (mut side, is_old) in [(old, true)].into_iter().chain(new) {
        for mut server in if copies { primaries(&mut side)? } else { vec![side] } {
            let facts = StepFacts {
                is_old,
                copies,
                takes_over,
                is_deployment: server.is_deployment()?,
                has_way_back,
                // A refusal of CONFIG GET is a finding of its own.
                stores_by: (!is_old && !copies)
                    .then(|| durability::method(&mut server).ok()?)
                    .flatten()
                    .map(|method| method.command),
            };
            if is_old {
                findings.extend(about_fences(&mut server, copies && takes_over)?);
            } else if !copies && takes_over && !facts.is_deployment {
                findings.extend(lack_of_replicas(&mut server, has_way_back)?);
            }
            for step in STEPS.iter().filter(|step| (step.is_taken)(&facts)) {
                let why = refusal(&mut server, step.probes)?;
                findings.extend(
                    why.map(|why| MigrationFinding::new(step.weight, format!("{why}. {}", step.effect))),
                );
            }
        }
    }
    Ok(findings)
}
