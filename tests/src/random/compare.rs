//! Runs one sequence on two servers and says where they differ.

use super::state;
use super::template::CallWords;
use crate::client::TestClient;
use crate::reply::TestReply;
use crate::words;
use anyhow::{Context, Result};
use std::fmt::Write;

/// Tolerated difference between two servers' readings of one expiry, in the unit of the reply.
const TIME_TOLERANCE: i64 = 5000;

/// The rule for comparing two servers' replies to a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CompareRule {
    Exact,
    /// The same elements in any order.
    Unordered,
    /// The same pairs in any order; a flat array.
    Pairs,
    /// A cursor and elements: compared in any order, when both went through in one call.
    Scan,
    /// As `Scan`, with pairs.
    ScanPairs,
    /// Times that passed between two calls do not count.
    Time,
    /// Pending entries: the third of each four is a time that passed.
    Pending,
    /// The reply of EXEC: each element by its own command's rule.
    Exec,
}

fn rule(call: &CallWords) -> CompareRule {
    let name = String::from_utf8_lossy(&call[0]).to_uppercase();
    let with = |word: &str| call.iter().any(|argument| argument.eq_ignore_ascii_case(word.as_bytes()));
    match name.as_str() {
        "SMEMBERS" | "SINTER" | "SUNION" | "SDIFF" | "SPOP" | "SRANDMEMBER" | "HKEYS" | "HVALS" | "KEYS" => {
            CompareRule::Unordered
        }
        // Ties have no order of their own.
        "SORT" | "SORT_RO" if with("BY") => CompareRule::Unordered,
        "HGETALL" => CompareRule::Pairs,
        "HRANDFIELD" | "ZRANDMEMBER" if with("WITHVALUES") || with("WITHSCORES") => CompareRule::Pairs,
        "HRANDFIELD" | "ZRANDMEMBER" => CompareRule::Unordered,
        "SCAN" | "SSCAN" => CompareRule::Scan,
        "HSCAN" | "ZSCAN" => CompareRule::ScanPairs,
        "XPENDING" if call.len() > 3 => CompareRule::Pending,
        "TTL" | "PTTL" | "EXPIRETIME" | "PEXPIRETIME" => CompareRule::Time,
        "HTTL" | "HPTTL" | "HEXPIRETIME" | "HPEXPIRETIME" => CompareRule::Time,
        "EXEC" => CompareRule::Exec,
        _ => CompareRule::Exact,
    }
}

/// Runs the calls on both, each emptied before, and compares every reply and the keyspace at the end. None when they
/// agree, else the sequence as a conversation file with the differences as comments.
///
/// # Errors
/// When a server stops answering.
pub fn difference(
    ours: &mut TestClient,
    reference: &mut TestClient,
    calls: &[CallWords],
) -> Result<Option<String>> {
    let calls = &Vec::from_iter(calls.iter().map(lasting));
    let ((left, left_dirty), (right, right_dirty)) = if calls.iter().flatten().any(|word| is_payload(word)) {
        exchange(ours, reference, calls)?
    } else {
        (replies(ours, calls)?, replies(reference, calls)?)
    };
    let mut queued: Vec<CompareRule> = Vec::new();
    let mut text = String::new();
    let mut differs = false;
    for ((call, left), right) in calls.iter().zip(&left).zip(&right) {
        let rule = rule(call);
        let same =
            if rule == CompareRule::Exec { same_exec(&queued, left, right) } else { same(rule, left, right) };
        match (left, call[0].to_ascii_uppercase().as_slice()) {
            (_, b"EXEC" | b"DISCARD") => queued.clear(),
            (TestReply::Status(status), _) if status == b"QUEUED" => queued.push(rule),
            _ => {}
        }
        writeln!(text, "> {}\n{right}", words::join(call))?;
        if !same {
            differs = true;
            writeln!(text, "# ours: {}", left.to_string().replace('\n', "\n#       "))?;
            break;
        }
    }
    if differs {
        return Ok(Some(text));
    }
    // Modules count calls, whether they have changed something or not.
    let counts_calls = calls.iter().any(|call| call[0].contains(&b'.'));
    // A node that forwards counts the changes that it replicates.
    let forwards = ours.try_call(&["ROLE"])?.list()[0].text() != "master";
    // Redis counts no change when XDELEX only removes the references to an entry that is gone.
    let is_uncounted = |call: &CallWords| call[0] == b"XDELEX" && call.iter().any(|word| word == b"DELREF");
    let counts_less = right_dirty < left_dirty && calls.iter().any(is_uncounted);
    let may_count = left_dirty..=left_dirty + stores_over_expired_keys(calls);
    if !may_count.contains(&right_dirty) && !counts_calls && !forwards && !counts_less {
        let differs = format!("# ours counts {left_dirty} changes, the reference {right_dirty}\n");
        return Ok(Some(text + &differs));
    }
    let (left, right) = (state::read(ours)?, state::read(reference)?);
    Ok(state::difference(&left, &right).map(|difference| format!("{text}# final state: {difference}\n")))
}

/// Counts the calls that store a result and name a key which an earlier SET has made with a past expiry. If the result is empty, Redis
/// counts the removal of that key as a change, unless its expiry cycle has come first.
fn stores_over_expired_keys(calls: &[CallWords]) -> i64 {
    let (mut expired, mut count) = (Vec::new(), 0);
    for call in calls {
        let is_past = |pair: &[Vec<u8>]| matches!(&pair[0][..], b"EXAT" | b"PXAT") && pair[1] == b"1";
        let stores = |word: &Vec<u8>| word == b"BITOP" || word.ends_with(b"STORE") || word == b"STOREDIST";
        if call[0] == b"SET" && call.windows(2).any(is_past) {
            expired.push(&call[1]);
        } else if call.iter().any(stores) && call.iter().any(|word| expired.contains(&word)) {
            count += 1;
        }
    }
    count
}

/// Empties all databases and sends all calls at once; one reply for each, and the number of changes the server counted.
fn replies(client: &mut TestClient, calls: &[CallWords]) -> Result<SequenceReplies> {
    empty(client)?;
    let before = changes(client)?;
    for call in calls {
        client.send(call)?;
    }
    let replies: Result<Vec<TestReply>> = calls.iter().map(|_| client.read()).collect();
    let replies = replies?;
    client.try_call(&["DISCARD"])?;
    Ok((replies, changes(client)? - before))
}

/// Replies, and the number of changes the server counted.
type SequenceReplies = (Vec<TestReply>, i64);

fn empty(client: &mut TestClient) -> Result<()> {
    for reset in [["DISCARD", ""], ["UNWATCH", ""], ["FLUSHALL", "SYNC"]] {
        let words: Vec<&str> = reset.into_iter().filter(|word| !word.is_empty()).collect();
        client.try_call(&words)?;
    }
    Ok(())
}

/// True if a word is a placeholder for one server's DUMP of a key: `ours:` or `theirs:` and the key.
fn is_payload(word: &[u8]) -> bool {
    word.first() == Some(&0)
}

/// As `replies` on both, call by call, so that what one server dumps is what both restore.
fn exchange(
    ours: &mut TestClient,
    reference: &mut TestClient,
    calls: &[CallWords],
) -> Result<(SequenceReplies, SequenceReplies)> {
    let (mut left, mut right) = (Vec::new(), Vec::new());
    empty(ours)?;
    empty(reference)?;
    let before = (changes(ours)?, changes(reference)?);
    for call in calls {
        let (mut to_ours, mut to_reference) = (call.clone(), call.clone());
        for at in (0..call.len()).filter(|at| is_payload(&call[*at])) {
            let [mine, theirs] = [dump(ours, &call[at])?, dump(reference, &call[at])?];
            let chosen = if call[at].starts_with(b"\0ours") { &mine } else { &theirs };
            // A server of before does not read what a later one writes.
            to_reference[at] =
                if version(chosen) > version(&theirs) { theirs.clone() } else { chosen.clone() };
            to_ours[at] = chosen.clone();
        }
        left.push(ours.try_call(&to_ours)?);
        right.push(reference.try_call(&to_reference)?);
    }
    let dirty = (changes(ours)? - before.0, changes(reference)? - before.1);
    Ok(((left, dirty.0), (right, dirty.1)))
}

/// The call with a time to live that outlasts the sequence: one server's milliseconds are not the other's.
fn lasting(call: &CallWords) -> CallWords {
    let mut call = call.clone();
    let restores = call[0].to_ascii_uppercase().starts_with(b"RESTORE");
    let is_absolute = call.iter().any(|word| word.eq_ignore_ascii_case(b"ABSTTL"));
    if restores && !is_absolute && call.get(2).is_some_and(|ttl| matches!(**ttl, [b'1'..=b'9', ..])) {
        call[2].extend_from_slice(b"00000");
    }
    if call.iter().any(|word| matches!(&word[..], b"PX" | b"PSETEX" | b"PEXPIRE" | b"HPEXPIRE")) {
        call.iter_mut().filter(|word| *word == b"100").for_each(|word| word.extend_from_slice(b"000"));
    }
    call
}

/// Returns the server's DUMP of the key that the word names, or a dummy if the key is missing.
fn dump(client: &mut TestClient, word: &[u8]) -> Result<Vec<u8>> {
    let key = word.rsplit(|byte| *byte == b':').next().context("a key")?;
    Ok(match client.try_call(&[b"DUMP", key])? {
        TestReply::Bulk(payload) => payload,
        _ => b"x".to_vec(),
    })
}

/// Version of the format of a payload.
fn version(payload: &[u8]) -> u16 {
    match payload {
        [.., low, high, _, _, _, _, _, _, _, _] => u16::from_le_bytes([*low, *high]),
        _ => 0,
    }
}

/// `rdb_changes_since_last_save`.
fn changes(client: &mut TestClient) -> Result<i64> {
    let info = client.try_call(&["INFO", "persistence"])?.text();
    let line = info.lines().find_map(|line| line.strip_prefix("rdb_changes_since_last_save:"));
    line.context("INFO has no number of changes")?.trim().parse().context("a number")
}

fn same_exec(queued: &[CompareRule], left: &TestReply, right: &TestReply) -> bool {
    match (left, right) {
        (TestReply::Array(left), TestReply::Array(right))
            if left.len() == queued.len() && right.len() == queued.len() =>
        {
            queued.iter().zip(left.iter().zip(right)).all(|(rule, (left, right))| same(*rule, left, right))
        }
        _ => left == right,
    }
}

fn same(rule: CompareRule, left: &TestReply, right: &TestReply) -> bool {
    if left == right {
        return true;
    }
    match (rule, left, right) {
        (CompareRule::Unordered, TestReply::Array(left), TestReply::Array(right)) => {
            same_groups(left, right, 1)
        }
        (CompareRule::Pairs, TestReply::Array(left), TestReply::Array(right)) => same_groups(left, right, 2),
        (CompareRule::Scan | CompareRule::ScanPairs, TestReply::Array(left), TestReply::Array(right)) => {
            let size = if rule == CompareRule::Scan { 1 } else { 2 };
            match (left.as_slice(), right.as_slice()) {
                ([left_cursor, TestReply::Array(left)], [right_cursor, TestReply::Array(right)]) => {
                    let complete = |cursor: &TestReply| *cursor == TestReply::Bulk(b"0".to_vec());
                    !(complete(left_cursor) && complete(right_cursor)) || same_groups(left, right, size)
                }
                _ => false,
            }
        }
        (CompareRule::Time, TestReply::Array(left), TestReply::Array(right)) => {
            left.len() == right.len() && left.iter().zip(right).all(|(left, right)| same(rule, left, right))
        }
        (CompareRule::Pending, TestReply::Array(left), TestReply::Array(right)) => {
            let timeless = |list: &[TestReply]| list.iter().map(without_time).collect::<Vec<_>>();
            timeless(left) == timeless(right)
        }
        (CompareRule::Time, TestReply::Int(left), TestReply::Int(right)) => {
            *left > 0 && *right > 0 && left.abs_diff(*right) < TIME_TOLERANCE as u64
        }
        _ => false,
    }
}

/// A row of XPENDING without the time that passed since.
fn without_time(row: &TestReply) -> Vec<TestReply> {
    let fields = row.list().into_iter().enumerate();
    fields.filter(|(index, _)| *index != 2).map(|(_, field)| field).collect()
}

fn same_groups(left: &[TestReply], right: &[TestReply], size: usize) -> bool {
    let sorted = |list: &[TestReply]| {
        let mut groups: Vec<String> = list.chunks(size).map(|group| format!("{group:?}")).collect();
        groups.sort();
        groups
    };
    left.len() == right.len() && sorted(left) == sorted(right)
}
