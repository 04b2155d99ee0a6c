//! Settings: clients and protocol.
//!
//! Meaning of each: <https://redis.io/docs/latest/operate/oss_and_stack/management/config/>

use super::*;

pub(super) const GROUP: Group = Group { title: "Clients and protocol", rows: ROWS };

const ROWS: &[Setting] = &[
    Setting::new("maxclients", int(1, 4_294_967_295), "10000").about("the most connections at once"),
    Setting::new("client-query-buffer-limit", memory(1_048_576, I64), "1073741824").about("a client is disconnected when its unprocessed input exceeds this size"),
    Setting::new(
        "client-output-buffer-limit",
        ValueKind::OutputLimits,
        "normal 0 0 0 slave 268435456 67108864 60 pubsub 33554432 8388608 60",
    ).about("a client is disconnected when its unsent replies exceed the hard limit, or stay above the soft limit for the given seconds; 0: no limit"),
    Setting::new("proto-max-bulk-len", memory(1_048_576, I64), "536870912").about("the maximum size of one argument of a request, and of a string value"),
    Setting::new("maxmemory-clients", ValueKind::MemoryOrPercent, "0").about("the memory limit for the buffers of all clients together. Above it, the clients with the largest buffers are disconnected; 0: no limit"),
    Setting::new("tracking-table-max-keys", int(0, i64::MAX), "1000000").about("how many keys client-side caching tracks before it invalidates some; 0: no limit"),
    Setting::new("announce-version", ValueKind::Text, "").verified(version).about(
        "the Redis version that INFO and HELLO report. Set it, for example to 8.8.0, if your client uses newer commands only on newer versions. [Some replies](clients.md#the-announced-version) change with it; empty: 7.4.2",
    ),
];

/// Checks that a version consists of three numbers, as clients expect.
fn version(text: &str) -> Result<(), String> {
    let numbers = text.split('.').filter(|number| number.len() <= 5 && number.parse::<u32>().is_ok());
    match text.is_empty() || text.split('.').count() == 3 && numbers.count() == 3 {
        true => Ok(()),
        false => Err(format!("'{text}' is no version such as 8.8.0")),
    }
}
