//! Moving: the new server follows the old one, takes over when told, and the old one follows it then.

use super::fence::{
    FENCES, FormerSettings, MIN_REPLICAS, fence, fence_of, former_settings, is_fence, is_fenced, is_takeover,
    lift_fence, wait_for_running_writes,
};
use super::plan::CheckedMigration;
use super::profile::ServerProfile;
use super::sentinels::SentinelPrimary;
use super::server::{ENCRYPTS, READ_ONLY, can_follow};
use super::{Cutover, command_probe, durability, replicas, sentinels, skipped_writes, way_back};
use crate::connection::{InfoFacts, RemoteServer, for_sentinels};
use redoubt_config::Source;
use std::io::{self, IsTerminal, Write};
use std::time::{Duration, Instant};

/// Time between two looks, and two lines where nobody watches.
const LOOK: Duration = Duration::from_millis(200);
const LINE: Duration = Duration::from_secs(5);
/// Bytes that the new server may lack when the writes at the old one are held up.
const LAG_BYTES_MAX: u64 = 1 << 20;
/// Longest pause of writes on the old server, which resumes by itself afterwards.
const PAUSE_MS: &str = "5000";
/// Timeout for a standby to copy the users.
const USERS_TIMEOUT: Duration = Duration::from_secs(20);
/// Time in all for which the new server may neither follow nor copy. A failover of the old side takes less, and so does the pause
/// after a failed sync.
const IDLE_MAX: Duration = Duration::from_secs(75);
/// Timeout for the last bytes to arrive; well within the pause.
const LAST_BYTES: Duration = Duration::from_millis(2500);

/// True if the old server follows the new one: an earlier run has finished the migration, or nearly so.
pub(super) fn has_moved(from: &Source, to: &Source, facts: &ServerProfile) -> Result<bool, String> {
    let (host, port) = RemoteServer::new(to).host_and_port()?;
    let is = |name: &str, value: &str| facts.info.is(name, value);
    let follows = is("role", "slave") && is("master_host", &host) && is("master_port", &port.to_string());
    let mut from = RemoteServer::primary_of(from);
    let follows = follows || (facts.info.has("ha_follows") && from.follows(&RemoteServer::new(to))?);
    if follows && !is("master_link_status", "up") && RemoteServer::new(to).stored_keys()? < facts.info.keys()
    {
        return Err(format!(
            "{} is a replica of {}, but its link is down and that server has fewer keys. REPLICAOF NO ONE at the replica keeps them",
            from.address.shown(),
            to.shown()
        ));
    }
    Ok(follows)
}

/// Takes the steps that an earlier run may have left after `has_moved`.
pub(super) fn complete_move(from: &Source, to: &Source) -> Result<(), String> {
    let mut old = RemoteServer::primary_of(from);
    old.make_read_only()?;
    if is_fenced(&mut old)? {
        lift_fence(&mut old, &[])?;
    }
    // Nothing is paused there if this is refused.
    let _ = old.call(&["CLIENT", "UNPAUSE"]);
    old.keep_refusing()?;
    finish(&RemoteServer::new(from), &RemoteServer::new(to))
}

/// Checks the outcome of a takeover: only the new server takes writes, and the old one has copied it.
fn finish(old: &RemoteServer, new: &RemoteServer) -> Result<(), String> {
    old.data_node().require_refusal(0)?;
    new.await_writes().and_then(|()| way_back::await_open(old, new))
}

/// Replication progress of the new server in a migration: the key counts of both servers, and the bytes it lags behind.
struct CatchUpProgress {
    keys: u64,
    of: u64,
    /// Bytes of the stream that it lacks; nothing while a snapshot comes.
    lacks: Option<u64>,
}

/// Stage of a migration between two servers.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum CutoverStage {
    /// The new server follows the old one, which takes writes.
    Follows,
    /// An earlier call was interrupted when the old server took no more writes. There is no way back from here: what that call had sent last
    /// may have the new server take over at any moment.
    LastStep,
    /// The new server has taken over; the old one has yet to follow.
    TakenOver,
}

/// A migration by replication in progress: the old and the new server, the stage reached, and the new server's former
/// settings.
pub(super) struct ServerMigration {
    pub(super) from: RemoteServer,
    pub(super) to: RemoteServer,
    /// The new server is a deployment of Redoubt's.
    is_deployment: bool,
    /// The old server follows even a new one without persistence.
    is_forced: bool,
    pub(super) stage: CutoverStage,
    /// Settings of the new server that are others while it follows, as they were; none if an earlier call changed them.
    login: FormerSettings,
    /// True if `login` has the settings that hide the new server from Sentinels.
    has_hidden: bool,
}

impl ServerMigration {
    /// Returns the migration at the stage that it has reached, and true if the new server has yet to follow. Changes nothing, and fails
    /// if the new server has data that would be lost, unless `--replace` allows that.
    pub(super) fn check(plan: &CheckedMigration<'_>) -> Result<(ServerMigration, bool), String> {
        let ((from, mut to), is_forced) = (plan.servers(), plan.options().forced);
        let is_deployment = to.is_deployment()?;
        let mut all = ServerMigration {
            from,
            to,
            is_deployment,
            is_forced,
            stage: CutoverStage::Follows,
            login: Vec::new(),
            has_hidden: false,
        };
        let setting = all.from.setting(MIN_REPLICAS)?;
        let is_fenced = is_takeover(&setting);
        // The fence of a copy marks no move that could go on, so it binds the old server to no target.
        if is_fenced
            && setting.parse().map(|fence: u32| fence % FENCES) != Ok(fence_of(&mut all.to)? % FENCES)
        {
            return Err(format!(
                "{} is in the last step of a move to another server: call this with the same --to as then",
                all.from.address.shown()
            ));
        }
        let follows = all.to.follows(&all.from)?;
        if is_fenced && !follows {
            all.refuse_unknown_source()?;
            all.refuse_restarted()?;
            if all.to.data_node().keys()? == 0 && all.from.keys()? > 0 {
                return Err(format!(
                    "{} has lost its data since: {} still has them, and takes writes again after CONFIG SET {MIN_REPLICAS} 0",
                    all.to.address.shown(),
                    all.from.address.shown()
                ));
            }
            all.stage = CutoverStage::TakenOver;
        } else if is_fenced {
            all.stage = CutoverStage::LastStep;
        } else if !follows {
            if !can_follow(all.to.major()?, all.from.major()?) {
                return Err(format!(
                    "{} is too old to follow {}: it has to be version 7.0 at least",
                    all.to.address.shown(),
                    all.from.address.shown()
                ));
            }
            plan.allow_full_sync()?;
        }
        if plan.options().skips_unknown && !all.to.is_redoubt()? {
            return Err(format!(
                "{} cannot leave keys out of a snapshot: --skip-unknown needs --copy",
                all.to.shown()
            ));
        }
        if follows && !is_forced {
            skipped_writes::refuse_counted(&all.from, &mut all.to)?;
        }
        if all.to.info("ha")?.is("ha_role", "witness") {
            return Err(format!("{} is a witness: name a node that holds data", all.to.address.shown()));
        }
        Ok((all, !is_fenced && !follows))
    }

    /// Starts a migration by making the new server a replica of the old one, or resumes an interrupted one at its stage.
    pub(super) fn begin(plan: &CheckedMigration<'_>) -> Result<ServerMigration, String> {
        let (mut all, is_new) = ServerMigration::check(plan)?;
        if all.stage == CutoverStage::TakenOver {
            println!("{} has taken over already.", all.to.address.shown());
            // The takeover of the interrupted run may still be in progress. The reply comes when writes are accepted.
            all.to.order(&["REPLICAOF", "NO", "ONE"])?;
        }
        // This cannot wait for the takeover: after a full sync the new server does not list its replicas for a while.
        if is_fenced(&mut all.to)? {
            replicas::lift_fences(&mut all.to)?;
        }
        all.prepare_target(plan.options().skips_unknown)?;
        if is_new {
            all.follow()?;
        }
        Ok(all)
    }

    /// Warns if the new server has no persistence, and tells it to leave out unknown types if that was asked for.
    fn prepare_target(&mut self, skips_unknown: bool) -> Result<(), String> {
        if durability::method(&mut self.to.data_node())?.is_none() {
            println!(
                "{} has no persistence (appendonly, save): after a restart it is empty, and so is each server that follows it.",
                self.to.address.shown()
            );
        }
        if skips_unknown {
            self.to.order(&["CONFIG", "SET", "load-skip-unknown", "yes"])?;
            println!(
                "{} leaves out what it does not know (load-skip-unknown), and names it in its log. Keep that setting until the \
                 append-only file has been rewritten after the takeover: it has the old server's commands.",
                self.to.address.shown()
            );
        }
        Ok(())
    }

    /// Fails if the new server has restarted since the old one took its last write: it may have loaded older data.
    fn refuse_restarted(&mut self) -> Result<(), String> {
        let fence: u32 = self.from.setting(MIN_REPLICAS)?.parse().unwrap_or(0);
        if fence / FENCES == 1 || fence == fence_of(&mut self.to)? {
            return Ok(());
        }
        let (from, to) = (self.from.address.shown(), self.to.address.shown());
        Err(format!(
            "{to} has restarted during the takeover, and may lack writes. {from} has all from before the takeover. To begin \
             again from these and discard the later writes at {to}, run CONFIG SET {MIN_REPLICAS} 0 at {from} and add --replace"
        ))
    }

    /// Fails if the new server still follows a server. That may be the old one under another address, and the last writes may
    /// not have arrived.
    fn refuse_unknown_source(&mut self) -> Result<(), String> {
        let Some(source) = self.to.followed_address()? else { return Ok(()) };
        let (from, to) = (self.from.address.shown(), self.to.address.shown());
        Err(format!(
            "{to} follows {source}, and may lack the last writes of {from}. If both addresses lead to the same data, repeat \
             the command with the --from of the interrupted run, or first make {to} follow {from}"
        ))
    }

    /// Makes the new server a replica of the old one.
    fn follow(&mut self) -> Result<(), String> {
        if self.is_deployment {
            return Ok(self.to.set("ha-follow", &self.from.address_to_follow()?)?);
        }
        if sentinels::watch(&mut self.from)? {
            self.login.extend(sentinels::hide(&mut self.to)?);
            self.has_hidden = true;
        }
        let (host, port) = self.from.host_and_port()?;
        let login = [("masteruser", &self.from.address.user), ("masterauth", &self.from.address.password)];
        for (name, value) in login {
            let before = self.to.setting(name)?;
            self.login.push((name, before));
            self.to.order(&["CONFIG", "SET", name, value.as_deref().unwrap_or_default()])?;
        }
        self.login.extend(self.to.make_read_only()?.map(|before| (READ_ONLY, before)));
        if let Some(before) = self.to.encrypt_replication(self.from.address.tls)? {
            self.login.push((ENCRYPTS, before));
        }
        Ok(self.to.order(&["REPLICAOF", &host, &port.to_string()])?)
    }

    /// Returns the new server's offset in the old one's replication stream; `None` until it has the stream with this id.
    fn reached(&mut self, id: Option<&str>) -> Result<Option<u64>, String> {
        let reached = self.to.offset_in(id)?;
        if reached.is_none() && self.to.followed_address()?.is_none() {
            return Err(format!("{} does not follow {} any more", self.to.shown(), self.from.shown()));
        }
        Ok(reached)
    }

    fn progress(&mut self) -> Result<CatchUpProgress, String> {
        let (id, end) = self.from.stream_end()?;
        let reached = self.reached(id.as_deref())?;
        if reached.is_none()
            && let Some(why) = self.to.data_node().info("ha")?.field("ha_follow_stopped")
        {
            return Err(format!("{}: {why}", self.to.address.shown()));
        }
        Ok(CatchUpProgress {
            keys: self.to.keys()?,
            of: self.from.keys()?,
            lacks: reached.map(|reached| end.saturating_sub(reached)),
        })
    }

    /// Points the new server to the primary that the Sentinels name now, unless it asks them itself. They do that only for replicas that
    /// they had found before the failover.
    fn follow_failover(&mut self) -> Result<(), String> {
        let asks = self.is_deployment && for_sentinels(&self.from.address) == self.from.address;
        if asks || self.from.address.sentinel.is_none() || self.to.is_set_to_follow(&self.from)? {
            return Ok(());
        }
        SentinelPrimary::connect(&mut self.from)?;
        if self.is_deployment {
            return self.follow();
        }
        let (host, port) = self.from.host_and_port()?;
        Ok(self.to.order(&["REPLICAOF", &host, &port.to_string()])?)
    }

    /// Waits until the new server has nearly everything, and shows how that goes.
    pub(super) fn catch_up(&mut self) -> Result<(), String> {
        let (began, watched) = (Instant::now(), io::stdout().is_terminal());
        let (mut told, mut trouble): (Option<Instant>, _) = (None, String::new());
        let mut idle = Duration::ZERO;
        loop {
            let (looked, progress) = (Instant::now(), self.progress()?);
            if progress.lacks.is_none() {
                self.follow_failover()?;
            }
            let why = if progress.lacks.is_none() { self.to.link_trouble()? } else { String::new() };
            if !why.is_empty() && why != trouble {
                println!("The copy was interrupted, and begins again: {why}");
            }
            trouble = why;
            let is_there = progress.lacks.is_some_and(|lacks| lacks <= LAG_BYTES_MAX);
            if is_there || watched || told.is_none_or(|told| told.elapsed() >= LINE) {
                told = Some(Instant::now());
                let line = describe(&progress, began.elapsed());
                print!(
                    "{}{line}{}",
                    if watched { "\r\x1b[K" } else { "" },
                    if watched && !is_there { "" } else { "\n" }
                );
                // Nobody reads it any more: the work goes on.
                let _ = io::stdout().flush();
            }
            if is_there {
                return Ok(());
            }
            std::thread::sleep(LOOK);
            if progress.lacks.is_none() && !way_back::is_copying(&mut self.to.data_node(), &mut self.from)? {
                idle += looked.elapsed();
            }
            if idle > IDLE_MAX {
                let (from, to, why) = (
                    self.from.shown(),
                    self.to.shown(),
                    if trouble.is_empty() { "see its log" } else { &trouble },
                );
                return Err(format!(
                    "{to} does not copy {from} ({why}). It has to reach that address, log in there and load its snapshot"
                ));
            }
        }
    }

    /// Waits until a standby has copied the present users of the old deployment.
    pub(super) fn await_users(&mut self) -> Result<(), String> {
        if self.is_forced
            || !self.to.copies_users_of(&mut self.from)?
            || self.to.call(&["ACL", "LIST"])? == self.from.call(&["ACL", "LIST"])?
        {
            return Ok(());
        }
        let (mut primary, began) = (self.to.data_node(), Instant::now());
        // The copy that ends next may have begun too early.
        let wanted = primary.info("ha")?.number("ha_follow_user_syncs").unwrap_or(0) + 2;
        while primary.info("ha")?.number("ha_follow_user_syncs").unwrap_or(0) < wanted {
            if began.elapsed() > USERS_TIMEOUT {
                return Err(format!(
                    "{} has not copied the users: see 'redoubt-server status' there, or add --force",
                    primary.address.shown()
                ));
            }
            std::thread::sleep(LOOK);
        }
        Ok(())
    }

    /// Waits for the operator to confirm the cutover. Returns false if it is not to happen now.
    pub(super) fn await_cutover(cutover: Cutover) -> bool {
        match cutover {
            Cutover::Auto => return true,
            Cutover::Never => return false,
            Cutover::Ask => {}
        }
        println!("\nThe new server follows. Press Enter when it is to take over.");
        let mut line = String::new();
        io::stdin().read_line(&mut line).is_ok_and(|bytes| bytes > 0)
    }

    /// Performs the cutover: stops writes on the old server, waits until the new one has them all, promotes the new
    /// one, and makes the old one its replica.
    pub(super) fn switch(&mut self) -> Result<(), String> {
        // A pause and an offset count only at the primary, which may have changed since the copy began.
        let watched = SentinelPrimary::connect(&mut self.from)?;
        self.catch_up()?;
        // After a snapshot, Redis can hold its stream back for a second. Clients need not wait for that.
        self.arrived()?;
        let primary = self.from.require_primary()?;
        let began = Instant::now();
        let is_fenced = self.stage == CutoverStage::LastStep;
        // Versions before 6.2 cannot hold writes up: they refuse them from the beginning.
        let waits = !is_fenced && self.from.order(&["CLIENT", "PAUSE", PAUSE_MS, "WRITE"]).is_ok();
        let mut arrived = if waits { self.arrived() } else { Ok(true) };
        let mut before = FormerSettings::new();
        if matches!(arrived, Ok(true)) {
            before = former_settings(&mut self.from)?;
            fence(&mut self.from, fence_of(&mut self.to)?)?;
            // The fence has to outlast a restart of the old server, or both servers would take writes.
            self.from.keep_settings()?;
            // The pause may have run out if a node was away meanwhile. The fence does not.
            arrived = wait_for_running_writes(&mut self.from).and_then(|()| self.arrived());
            arrived = arrived.and_then(|arrived| {
                watched.iter().try_for_each(SentinelPrimary::confirm)?;
                match arrived.then(|| skipped_writes::refuse_any(&mut self.from, &mut self.to)) {
                    Some(Err(why)) if self.is_forced => println!("{why}."),
                    outcome => outcome.unwrap_or(Ok(()))?,
                }
                Ok(arrived
                    && self.from.primary_id()? == primary
                    && is_takeover(&self.from.setting(MIN_REPLICAS)?))
            });
        }
        if is_fenced && !matches!(arrived, Ok(true)) {
            arrived?;
            return Err(format!(
                "the last writes did not arrive in time, and {} takes no more until they have",
                self.from.address.shown()
            ));
        }
        if !matches!(arrived, Ok(true)) {
            if !before.is_empty() {
                lift_fence(&mut self.from, &before)?;
                self.from.keep_settings()?;
            }
            // Nothing is paused there if it was refused.
            let _ = self.from.call(&["CLIENT", "UNPAUSE"]);
            arrived?;
            return Err(
                "the last writes did not arrive in time: the old server serves on, and the new one follows. Try again".into()
            );
        }
        // They would make a single server a replica again, which loses its writes. A deployment does not obey them, and may still ask them.
        if !self.is_deployment {
            self.dismiss_sentinels()?;
        }
        self.to.order(&["REPLICAOF", "NO", "ONE"])?;
        for (name, before) in std::mem::take(&mut self.login) {
            self.to.order(&["CONFIG", "SET", name, &before])?;
        }
        // It may have a file that says whom it followed. Without one there is nothing to forget.
        self.to.keep_settings()?;
        println!(
            "{} has taken over after {} ms without writes.",
            self.to.address.shown(),
            began.elapsed().as_millis()
        );
        self.demote(&before)
    }

    /// Makes the Sentinels of the old server forget it, if its address names any. From then on it is called by its own address.
    fn dismiss_sentinels(&mut self) -> Result<(), String> {
        if self.from.address.sentinel.is_none() || self.from.is_deployment()? {
            return Ok(());
        }
        let primary = self.from.at(self.from.host_and_port()?);
        println!("The Sentinels are told to forget {}.", primary.shown());
        sentinels::dismiss(&std::mem::replace(&mut self.from, primary).address)
    }

    /// Has the new server store its data. Returns the reason why the old server must not follow it, if there is one.
    fn secure(&mut self) -> Result<Option<&'static str>, String> {
        let mut node = self.to.data_node();
        let method = durability::method(&mut node)?;
        if let Some(method) = &method {
            println!("Waiting until {} has its data on disk.", node.address.shown());
            method.store(&mut node)?;
        }
        // INFO comes first: it reconnects if the connection has timed out meanwhile.
        let is_too_old = !can_follow(self.from.major()?, self.to.major()?);
        self.refuse_restarted()?;
        Ok(if is_too_old {
            Some("is too old to follow it")
        } else if !self.from.is_deployment()?
            && command_probe::refusal(&mut self.from, &[command_probe::REPLICAOF])?.is_some()
        {
            Some("refuses REPLICAOF, so it cannot follow it")
        } else if method.is_none() && !self.is_forced && durability::method(&mut self.from)?.is_some() {
            Some("has the only copy on disk, and follows a server without persistence only with --force")
        } else {
            None
        })
    }

    /// Makes the old server a replica of the new one, which has taken over, once that has stored the data.
    pub(super) fn demote(&mut self, before: &[(&str, String)]) -> Result<(), String> {
        // On the way back, the new server may still have the mark of the move away from it.
        if is_fence(&self.to.setting(MIN_REPLICAS)?) {
            lift_fence(&mut self.to, &[])?;
            self.to.keep_settings()?;
        }
        if !self.is_deployment && !self.has_hidden {
            sentinels::show(&mut self.to)?;
        }
        self.dismiss_sentinels()?;
        if let Some(reason) = self.secure()? {
            // The fence stays.
            self.release(&format!(
                "{reason}. It keeps the data of that moment, and refuses writes ({MIN_REPLICAS})"
            ))?;
            self.from.require_refusal(0)?;
            return self.to.await_writes();
        }
        if self.from.is_deployment()? {
            // Its nodes have a login of their own in the settings.
            self.from.order(&["CONFIG", "SET", "ha-follow", &self.to.address.to_string()])?;
        } else {
            let (host, port) = self.to.host_and_port()?;
            let login = &self.to.address;
            for (name, value) in [("masteruser", &login.user), ("masterauth", &login.password)] {
                // Old versions have no users, and without a password there need not be such a setting.
                let _ = self.from.call(&["CONFIG", "SET", name, value.as_deref().unwrap_or_default()]);
            }
            self.from.encrypt_replication(self.to.address.tls)?;
            self.from.make_read_only()?;
            self.from.order(&["REPLICAOF", &host, &port.to_string()])?;
        }
        lift_fence(&mut self.from, before)?;
        self.release("is set to follow it, so clients that still write there get READONLY")?;
        let old = self.from.at(self.from.host_and_port()?);
        finish(&old, &self.to)?;
        println!("{} has copied it: the way back is open.", old.shown());
        Ok(())
    }

    /// Ends the pause of the old server, prints its `state`, and has it save its settings.
    fn release(&mut self, state: &str) -> Result<(), String> {
        // Nothing is paused there if it was refused.
        let _ = self.from.call(&["CLIENT", "UNPAUSE"]);
        println!("{} {state}.", self.from.address.shown());
        self.from.keep_refusing()
    }

    /// Waits until the new server has all earlier writes. False on timeout.
    fn arrived(&mut self) -> Result<bool, String> {
        let ((id, end), until) = (self.from.stream_end()?, Instant::now() + LAST_BYTES);
        while self.reached(id.as_deref())?.is_none_or(|reached| reached < end) {
            if Instant::now() > until {
                return Ok(false);
            }
            std::thread::sleep(Duration::from_millis(1));
        }
        Ok(true)
    }
}

fn describe(progress: &CatchUpProgress, since: Duration) -> String {
    let CatchUpProgress { keys, of, lacks } = progress;
    let share = if *of == 0 { 100 } else { (keys * 100 / of).min(100) };
    match lacks {
        Some(lacks) => format!("{keys} of {of} keys, {lacks} bytes of changes to come"),
        None if *keys > 0 && keys < of => {
            let left = since.as_secs_f64() * (*of as f64 / *keys as f64 - 1.0);
            format!("{keys} of {of} keys ({share}%), about {left:.0} seconds left")
        }
        None => format!("{keys} of {of} keys ({share}%)"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_is_told_in_words() {
        let told = |keys, of, lacks| describe(&CatchUpProgress { keys, of, lacks }, Duration::from_secs(10));
        assert_eq!(told(0, 100, None), "0 of 100 keys (0%)");
        assert_eq!(told(25, 100, None), "25 of 100 keys (25%), about 30 seconds left");
        assert_eq!(told(100, 100, Some(7)), "100 of 100 keys, 7 bytes of changes to come");
        assert_eq!(told(0, 0, None), "0 of 0 keys (100%)");
    }
}
