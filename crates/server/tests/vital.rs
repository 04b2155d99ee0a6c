//! A server ends with a thread or a task that it cannot do without.
#![allow(clippy::unwrap_used, reason = "a test may")]

use redoubt_config::Config;
use redoubt_engine::core::vital::VitalThread;
use redoubt_server::{Handle, Server};
use std::sync::Arc;

fn server() -> Handle {
    let config = Config::new().with("port", "0").unwrap();
    Server::builder().config(config).start().unwrap()
}

#[test]
fn the_server_ends_with_a_thread_it_cannot_do_without() {
    let server = server();
    let shared = Arc::clone(server.shared());
    let vital = VitalThread::new(&shared, "a test's thread");
    let thread = std::thread::spawn(move || {
        let _vital = vital;
        panic!("on purpose");
    });
    assert!(thread.join().is_err());
    server.wait();
    assert_eq!(shared.failure(), Some("a test's thread has panicked"));
}

#[test]
fn the_same_holds_for_tasks() {
    let server = server();
    let shared = Arc::clone(server.shared());
    let vital = VitalThread::new(&shared, "a test's task");
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    let task = runtime.spawn(async move {
        let _vital = vital;
        tokio::task::yield_now().await;
        panic!("on purpose");
    });
    assert!(runtime.block_on(task).is_err());
    server.wait();
    assert_eq!(shared.failure(), Some("a test's task has panicked"));
}

#[test]
fn whoever_ends_in_peace_ends_nothing() {
    let server = server();
    drop(VitalThread::new(server.shared(), "a test"));
    assert!(!*server.shared().stop.borrow() && server.shared().failure().is_none());
}
