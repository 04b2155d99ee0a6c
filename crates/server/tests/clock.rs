//! Waits last as long as they say, whoever sets the clock meanwhile.

use super::alone::alone;
use crate::common::{LOCAL, config_of};
use redoubt_clock::SET_BY_MS;
use redoubt_server::Server;
use redoubt_tests::data::TestDir;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

/// Runs in its own process, because all tests of a process share the clock.
#[test]
fn waits_do_not_follow_a_clock_that_is_set() {
    alone("clock::waits_do_not_follow_a_clock_that_is_set", wait_while_the_clock_is_set);
}

fn wait_while_the_clock_is_set() {
    let folder = TestDir::empty();
    let config = config_of(&[LOCAL, &[("dir", folder.path())]]);
    let server = Server::builder().config(config).start().expect("a free port");
    for (call, answer) in [
        ("BLPOP none 0.5", "*-1"),
        ("XREAD BLOCK 500 STREAMS none $", "*-1"),
        ("WAIT 1 500", ":0"),
        ("CLIENT PAUSE 500", "+OK"),
        ("PING", "+PONG"),
    ] {
        let mut stream = TcpStream::connect(server.addresses()[0]).expect("it listens");
        stream.set_read_timeout(Some(Duration::from_secs(10))).expect("set");
        let began = Instant::now();
        stream.write_all(format!("{call}\r\n").as_bytes()).expect("sent");
        std::thread::sleep(Duration::from_millis(50));
        SET_BY_MS.fetch_sub(20_000, Relaxed);
        let mut line = String::new();
        BufReader::new(stream).read_line(&mut line).expect("an answer in time");
        assert_eq!(line.trim_end(), answer, "{call}");
        assert!(began.elapsed() < Duration::from_secs(8), "{call}");
    }
}
