//! A program that uses the shared state as the first version of the server crate offered it. `cargo xtask api` checks all other names.
#![allow(clippy::unwrap_used, reason = "a test may")]

use redoubt_server::config::Config;
use redoubt_server::shared::Shared;
use redoubt_server::{Handle, Server};
use std::sync::atomic::Ordering::Relaxed;

fn server() -> Handle {
    let config = Config::new().with("port", "0").unwrap().with("bind", "127.0.0.1").unwrap();
    Server::builder().config(config.with("save", "").unwrap()).start().unwrap()
}

/// Every public field of `Shared`, each used for something.
#[test]
fn the_shared_state_is_reached_as_before() {
    let server = server();
    let shared: &std::sync::Arc<Shared> = server.shared();
    assert_eq!(shared.keyspace.databases(), shared.average_ttl.len());
    assert_eq!(shared.config.read().get(&["save"]).len(), 1);
    assert_eq!(shared.clients.len(), shared.connected.load(Relaxed));
    assert_eq!(usize::from(server.addresses()[0].port()), shared.port.load(Relaxed));
    assert_eq!(shared.run_id.len(), 40);
    assert!(shared.started.elapsed().is_ok() && shared.generation.load(Relaxed) > 0);
    assert!(shared.ha.is_none() && shared.sentinel.is_none() && shared.renamed.is_none());
    assert!(!shared.pause.is_on() && !shared.loading.is_on() && !*shared.stop.borrow());
    assert!(shared.active_expire.load(Relaxed) && shared.memory.used() > 0);
    assert_eq!((shared.lazy_freed.pending.load(Relaxed), shared.log.end()), (0, 0));
    assert_eq!(shared.stats.commands_processed(), 0);
    let _ = (&shared.aof, &shared.refusal, &shared.scripts, &shared.rates, &shared.snapshots, &shared.hub);
    let _ = (&shared.slowlog, &shared.latency, &shared.replication, &shared.forward);
}

/// Every public method of `Shared`.
#[test]
fn the_shared_state_does_what_it_did() {
    let server = server();
    let shared = server.shared();
    shared.publish(&shared.config.read());
    assert_eq!(Shared::eviction_policy(&shared.values()), redoubt_server::store::EvictionPolicy::NoEviction);
    assert!(shared.next_client_id() < shared.next_client_id() && shared.next_order() < shared.next_order());
    assert!(!shared.is_loading() && shared.fsynced_offset().is_none() && shared.failure().is_none());
    let _ = (shared.folder(), shared.totals());
    shared.reset_stats();
    shared.request_stop();
    server.wait();
}
