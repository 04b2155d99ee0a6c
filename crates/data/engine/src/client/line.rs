//! A client in one line, as CLIENT LIST, ACL LOG and log lines have it.

use crate::client::{Client, flag};
use redoubt_commands::table;
use std::fmt::Write;
use std::sync::atomic::Ordering::Relaxed;

/// Flags as CLIENT LIST prints them.
pub fn flags(client: &Client) -> String {
    const LETTERS: [(u32, char); 16] = [
        (flag::PRIMARY, 'M'),
        (flag::REPLICA, 'S'),
        (flag::MONITOR, 'O'),
        (flag::PUBSUB, 'P'),
        (flag::MULTI, 'x'),
        (flag::BLOCKED, 'b'),
        (flag::HELD, 'b'),
        (flag::IMPORT_SOURCE, 'I'),
        (flag::TRACKING, 't'),
        (flag::BROKEN_REDIRECT, 'R'),
        (flag::BROADCAST, 'B'),
        (flag::DIRTY, 'd'),
        (flag::CLOSING, 'c'),
        (flag::UNIX, 'U'),
        (flag::NO_EVICT, 'e'),
        (flag::NO_TOUCH, 'T'),
    ];
    let letters: String =
        LETTERS.iter().filter(|(flag, _)| client.has(*flag)).map(|(_, letter)| letter).collect();
    if letters.is_empty() { "N".to_owned() } else { letters }
}

/// A client's line in CLIENT LIST, without the line's end: <https://redis.io/docs/latest/commands/client-list/>
pub fn describe(client: &Client, now_ms: i64) -> String {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let command = match client.last_command.load(Relaxed) {
        0 => "NULL",
        id => table::table().by_id(id - 1).full_name,
    };
    let pending = client.output_bytes.load(Relaxed) + client.inbox.waiting_bytes();
    let [channels, patterns, shards] = &client.subscriptions;
    let mut line = String::with_capacity(400);
    let _ = write!(
        line,
        "id={} addr={} laddr={} fd={} name={} age={} idle={} flags={} db={} sub={} psub={} ssub={} multi={} watch={}",
        client.id,
        client.shown_addr(),
        client.laddr,
        client.fd,
        text(&client.name.lock()),
        (now_ms - client.created_ms).max(0) / 1000,
        (now_ms - client.active_ms.load(Relaxed)).max(0) / 1000,
        flags(client),
        client.db.load(Relaxed),
        channels.load(Relaxed),
        patterns.load(Relaxed),
        shards.load(Relaxed),
        client.multi.load(Relaxed),
        client.watch.load(Relaxed),
    );
    let _ = write!(
        line,
        " qbuf={} qbuf-free={} argv-mem={} multi-mem={} rbs={pending} rbp={pending} obl={pending} oll=0 omem={pending} tot-mem={} events={} cmd={command} user={} redir={} resp={} lib-name={} lib-ver={}",
        client.query_bytes.load(Relaxed),
        client.query_room.load(Relaxed),
        client.argv_bytes.load(Relaxed),
        client.multi_memory.load(Relaxed),
        client.memory_bytes(),
        if pending > 0 { "rw" } else { "r" },
        if client.has(flag::PRIMARY) { "(superuser)".into() } else { text(&client.user.lock()) },
        client.redirect.load(Relaxed),
        client.resp.load(Relaxed),
        text(&client.lib_name.lock()),
        text(&client.lib_version.lock()),
    );
    let _ = write!(
        line,
        " tot-net-in={} tot-net-out={} tot-cmds={}",
        client.net_in.load(Relaxed),
        client.net_out.load(Relaxed),
        client.commands.load(Relaxed),
    );
    line
}
