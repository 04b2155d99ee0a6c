//! The memory and the threads of an embedded server, beside those of its program.

use crate::config_of;
use redoubt_server::{Handle, QueryError, Server, words};
use redoubt_tests::wait::{field_in, until};
use std::hint::black_box;
use tikv_jemalloc_ctl::{epoch, stats};

const MB: usize = 1 << 20;

fn start(more: &[(&str, &str)]) -> Handle {
    let settings = [&[("port", "0"), ("save", ""), ("io-threads", "2")], more].concat();
    Server::builder().config(config_of(&settings)).start().unwrap()
}

fn used_memory(server: &Handle) -> usize {
    field_in(&server.query::<String>(["INFO", "memory"]).unwrap(), "used_memory").unwrap().parse().unwrap()
}

#[test]
fn maxmemory_counts_neither_the_program_nor_another_server() {
    let (cache, other) = (start(&[("maxmemory", "50mb"), ("maxmemory-policy", "allkeys-lru")]), start(&[]));
    let writes = || (0..10_000).map(|key| words!["SET", key, [b'v'; 100]]);
    cache.client().unwrap().query_pipeline::<()>(writes()).unwrap();
    let _own = black_box((vec![1_u8; 100 * MB], Vec::from_iter((0..500_000).map(|_| vec![1_u8; 100]))));
    other.query::<()>(words!["SETRANGE", "large", 60 * MB, "x"]).unwrap();
    until("the other server counts its value", || used_memory(&other) > 60 * MB);
    // A change of the limit measures anew.
    cache.configure("maxmemory", "49mb").unwrap();
    cache.client().unwrap().query_pipeline::<()>(writes()).unwrap();
    assert!(used_memory(&cache) < 20 * MB, "{}", used_memory(&cache));
    assert_eq!(cache.query(["DBSIZE"]), Ok(10_000));
}

/// Each call has a client of its own, whose buffers the program allocates and the server frees.
#[test]
fn all_data_count_whatever_the_size_of_their_requests() {
    for size in [300, 1000, 4000, 14_000] {
        let (server, count) = (start(&[]), 3000);
        let before = used_memory(&server);
        (0..count).for_each(|key| server.query(words!["SET", key, vec![b'v'; size]]).unwrap());
        until("the data count", || used_memory(&server) >= before + count * size);
    }
}

#[test]
fn maxmemory_holds_when_each_write_has_a_client_of_its_own() {
    for size in [5000, 50_000] {
        let server = start(&[("maxmemory", "20mb")]);
        let is_stored = |key: &usize| server.query::<()>(words!["SET", *key, vec![b'v'; size]]).is_ok();
        let bytes = (0..100 * MB / size).take_while(is_stored).count() * size;
        assert!((10 * MB..20 * MB).contains(&bytes), "{bytes} bytes in values of {size}");
    }
}

#[test]
fn close_frees_everything_while_the_program_keeps_its_handles() {
    let usage = || {
        epoch::advance().unwrap();
        (std::fs::read_dir("/proc/self/task").unwrap().count(), stats::allocated::read().unwrap())
    };
    let before = usage();
    let mut kept = Vec::from_iter((0..10).map(|_| {
        let server = start(&[]);
        server.query::<()>(words!["SETRANGE", "large", 20 * MB, "x"]).unwrap();
        server.query::<()>(["EVAL", "return 1", "0"]).unwrap();
        let others = (server.subscribe(["news"]).unwrap(), server.role_changes(), server.term().unwrap());
        let client = server.client().unwrap();
        server.close().unwrap();
        (server, client, others)
    }));
    until("no thread and no data are left", || usage().0 <= before.0 && usage().1 < before.1 + 15 * MB);
    for (server, client, (news, roles, term)) in &mut kept {
        assert_eq!(client.query::<()>(["PING"]), Err(QueryError::ServerEnded));
        assert_eq!((news.events().next(), roles.next(), term.has_ended()), (None, None, true));
        assert_eq!((server.close(), server.wait_for_term().is_some()), (Ok(()), false));
    }
}
