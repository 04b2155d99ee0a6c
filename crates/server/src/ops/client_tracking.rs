//! CLIENT TRACKING, CACHING, GETREDIR and TRACKINGINFO: <https://redis.io/docs/latest/commands/client-tracking/>

use super::ServerCall;
use redoubt_commands::CommandError;
use redoubt_engine::client::flag;
use redoubt_engine::session::{OpResult, RunStatus, TrackingMode, TrackingState};
use redoubt_forwarding::redirects;
use redoubt_ha::NodeId;
use std::sync::Arc;

const SWITCH: &str =
    "before disabling tracking for this client, and then re-enabling it with a different mode.";

fn refused(text: &str) -> CommandError {
    CommandError::owned(format!("ERR {text}"))
}

/// Parsed options of CLIENT TRACKING: REDIRECT, PREFIX, BCAST, OPTIN, OPTOUT and NOLOOP.
#[derive(Default)]
struct TrackingOptions {
    redirect: u64,
    prefixes: Vec<Vec<u8>>,
    broadcast: bool,
    opt_in: bool,
    opt_out: bool,
    no_loop: bool,
}

impl TrackingOptions {
    /// Reads the options. With `may_be_remote`, the target of REDIRECT need not be a client of this node.
    fn parse(call: &ServerCall<'_, '_>, may_be_remote: bool) -> Result<TrackingOptions, CommandError> {
        let mut options = TrackingOptions::default();
        let mut cursor = call.args.cursor(3);
        while !cursor.is_done() {
            if cursor.remaining() > 1 && cursor.token("REDIRECT") {
                if options.redirect != 0 {
                    return Err(refused("A client can only redirect to a single other client"));
                }
                options.redirect = u64::try_from(cursor.int()?).unwrap_or(0);
                if options.redirect == 0
                    || !(may_be_remote || call.shared.clients.contains_key(&options.redirect))
                {
                    return Err(refused("The client ID you want redirect to does not exist"));
                }
            } else if cursor.remaining() > 1 && cursor.token("PREFIX") {
                options.prefixes.push(cursor.word()?.to_vec());
            } else if cursor.token("BCAST") {
                options.broadcast = true;
            } else if cursor.token("OPTIN") {
                options.opt_in = true;
            } else if cursor.token("OPTOUT") {
                options.opt_out = true;
            } else if cursor.token("NOLOOP") {
                options.no_loop = true;
            } else {
                return Err(CommandError::Syntax);
            }
        }
        Ok(options)
    }

    /// Validates the options and merges them with the client's current tracking state, if any.
    fn join(self, before: Option<&TrackingState>) -> Result<TrackingState, CommandError> {
        let wanted = before.map(|state| state.wanted);
        if !self.broadcast && !self.prefixes.is_empty() {
            return Err(refused("PREFIX option requires BCAST mode to be enabled"));
        }
        if wanted.is_some_and(|wanted| (wanted == TrackingMode::Broadcast) != self.broadcast) {
            return Err(refused(&format!("You can't switch BCAST mode on/off {SWITCH}")));
        }
        if self.broadcast && (self.opt_in || self.opt_out) {
            return Err(refused("OPTIN and OPTOUT are not compatible with BCAST"));
        }
        if self.opt_in && self.opt_out {
            return Err(refused("You can't specify both OPTIN mode and OPTOUT mode"));
        }
        if (self.opt_in && wanted == Some(TrackingMode::OptOut))
            || (self.opt_out && wanted == Some(TrackingMode::OptIn))
        {
            return Err(refused(&format!("You can't switch OPTIN/OPTOUT mode {SWITCH}")));
        }
        let mut prefixes = before.map(|state| state.prefixes.clone()).unwrap_or_default();
        check_prefixes(&prefixes, &self.prefixes)?;
        prefixes.extend(self.prefixes);
        if self.broadcast && prefixes.is_empty() {
            prefixes.push(Vec::new());
        }
        let wanted = match self {
            TrackingOptions { broadcast: true, .. } => TrackingMode::Broadcast,
            TrackingOptions { opt_in: true, .. } => TrackingMode::OptIn,
            TrackingOptions { opt_out: true, .. } => TrackingMode::OptOut,
            _ => TrackingMode::Read,
        };
        let (no_loop, redirect) = (self.no_loop, self.redirect);
        Ok(TrackingState { wanted, no_loop, redirect, prefixes, is_told: false })
    }
}

/// Fails if a new tracking prefix overlaps another of the client's prefixes, since a key would then be reported twice.
fn check_prefixes(known: &[Vec<u8>], new: &[Vec<u8>]) -> Result<(), CommandError> {
    let overlap = |one: &[u8], other: &[u8]| one.starts_with(other) || other.starts_with(one);
    let error = |one: &[u8], other: &[u8], what: &str| {
        let [one, other] = [one, other].map(String::from_utf8_lossy);
        refused(&format!(
            "Prefix '{one}' overlaps with {what} prefix '{other}'. Prefixes for a single client must not overlap."
        ))
    };
    for (at, one) in new.iter().enumerate() {
        if let Some(other) = known.iter().find(|other| overlap(one, other)) {
            return Err(error(one, other, "an existing"));
        }
        if let Some(other) = new[at + 1..].iter().find(|other| overlap(one, other)) {
            return Err(error(one, other, "another provided"));
        }
    }
    Ok(())
}

/// Runs CLIENT TRACKING. If other nodes have to be asked for the target of REDIRECT, it runs again with their answers.
pub(super) fn tracking(call: &mut ServerCall<'_, '_>) -> OpResult {
    if call.session.is_sentinel() {
        // A Sentinel has no keys to track. Libraries ask on every connection, and give up after an error.
        call.reply().ok();
        return Ok(RunStatus::Done);
    }
    let answers = call.forwarding.answers.take().map(|answers| answers.lock().concat());
    call.session.job_done().transpose()?;
    let shared = call.shared;
    let remote = answers
        .as_ref()
        .and_then(|id| shared.ha.as_ref()?.view().endpoint(NodeId(str::from_utf8(id).ok()?.parse().ok()?)));
    // A transaction cannot wait.
    let may_ask = answers.is_none()
        && shared.ha.is_some()
        && call.batch.ctx.may_block
        && call.forwarding.forwards(call.client(), call.batch.values);
    let options = TrackingOptions::parse(call, may_ask || remote.is_some())?;
    let target = options.redirect;
    if may_ask && target != 0 && !shared.clients.contains_key(&target) {
        let (context, answers) = (
            Arc::clone(&shared.node()?.forwarding),
            Arc::clone(call.forwarding.answers.insert(Arc::default())),
        );
        return Ok(call.session.wait_for("clients", move || {
            *answers.lock() = redirects::find_client(&context, target);
            Ok(())
        }));
    }
    if call.args.is(2, "ON") && call.batch.values.ha.is_witness {
        return Err(CommandError::text(
            "ERR a witness does not learn of changed keys: track them on a server",
        ));
    } else if call.args.is(2, "ON") {
        let state = options.join(call.session.tracking().options())?;
        call.session.track(Some(state));
        call.await_news(redoubt_forwarding::listening::NodeNews::Keys);
        if let Some(node) = remote {
            redirects::redirect(&shared.node()?.forwarding, call.client(), (node, target));
        }
    } else if call.args.is(2, "OFF") {
        call.session.track(None);
    } else {
        return Err(CommandError::Syntax);
    }
    call.reply().ok();
    Ok(RunStatus::Done)
}

/// Runs `NodeCommand::Redirect`, whose client id is the word at index `at`.
pub(super) fn run_for_node(call: &mut ServerCall<'_, '_>, at: usize) -> OpResult {
    let (shared, args) = (call.shared, call.args);
    let target = args.int(at)? as u64;
    if args.is(at + 1, "FIND") {
        let ha = shared
            .ha
            .as_ref()
            .filter(|_| shared.clients.get(&target).is_some_and(|client| !client.has(flag::NODE)));
        call.reply().bulk(ha.map(|ha| ha.view().me.node.0.to_string()).unwrap_or_default().as_bytes());
    } else {
        let exists =
            redirects::receive(shared, call.forwarding, target, args.get(at + 1), args.rest(at + 2))?;
        call.reply().int(exists.into());
    }
    Ok(RunStatus::Done)
}

pub(super) fn caching(call: &mut ServerCall<'_, '_>) -> Result<(), CommandError> {
    let yes = call.args.is(2, "YES");
    if call.session.tracking().options().is_some() && !yes && !call.args.is(2, "NO") {
        return Err(CommandError::Syntax);
    }
    call.session.tracking_mut().tell_caching(yes)?;
    call.reply().ok();
    Ok(())
}

pub(super) fn redirection(call: &mut ServerCall<'_, '_>) {
    let redirect = call.session.tracking().options().map_or(-1, |state| state.redirect as i64);
    call.reply().int(redirect);
}

pub(super) fn info(call: &mut ServerCall<'_, '_>) {
    let state = call.session.tracking().options().cloned();
    let mut flags = vec![if state.is_some() { "on" } else { "off" }];
    if let Some(state) = &state {
        flags.extend(match (state.wanted, state.is_told) {
            (TrackingMode::Read, _) => &[][..],
            (TrackingMode::Broadcast, _) => &["bcast"],
            (TrackingMode::OptIn, false) => &["optin"],
            (TrackingMode::OptIn, true) => &["optin", "caching-yes"],
            (TrackingMode::OptOut, false) => &["optout"],
            (TrackingMode::OptOut, true) => &["optout", "caching-no"],
        });
        if state.no_loop {
            flags.push("noloop");
        }
        if call.client().has(flag::BROKEN_REDIRECT) {
            flags.push("broken_redirect");
        }
    }
    let mut reply = call.reply();
    reply.map(3);
    reply.bulk(b"flags");
    reply.set(flags.len());
    flags.iter().for_each(|flag| reply.bulk(flag.as_bytes()));
    reply.int_field("redirect", state.as_ref().map_or(-1, |state| state.redirect as i64));
    reply.bulk(b"prefixes");
    let prefixes = state.map(|state| state.prefixes).unwrap_or_default();
    reply.bulk_array(&prefixes);
}
