//! Both ends of a link, over a narrow pipe.

use super::*;
use proptest::prelude::*;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::mpsc;
use tokio::task::{JoinHandle, LocalSet, spawn_local};

fn run(test: impl Future<Output = ()>) {
    LocalSet::new().block_on(&tokio::runtime::Builder::new_current_thread().build().unwrap(), test);
}

/// Returns the near end, its task, and the sessions that the far end accepts.
fn connect(pipe: usize) -> (Rc<NodeLink>, JoinHandle<io::Result<()>>, mpsc::UnboundedReceiver<LinkSession>) {
    let ((near, far), (accepted, sessions)) = (tokio::io::duplex(pipe), mpsc::unbounded_channel());
    spawn_local(async move {
        LinkDriver::default()
            .run(&mut Socket::Memory(far), BookedBytes::default(), |one| drop(accepted.send(one)))
            .await
    });
    let driver = LinkDriver::default();
    (
        Rc::clone(&driver.0),
        spawn_local(async move { driver.run(&mut Socket::Memory(near), BookedBytes::default(), drop).await }),
        sessions,
    )
}

fn pattern(length: usize) -> Vec<u8> {
    (0..length).map(|at| ((at + length) % 251) as u8).collect()
}

#[test]
fn a_session_that_nobody_reads_holds_up_no_other_and_loses_nothing() {
    run(async {
        let (link, _task, mut sessions) = connect(100_000);
        let (mut stuck, mut quick) = (link.open(), link.open());
        let writing = spawn_local(async move { stuck.write_all(&pattern(3 * WINDOW)).await });
        let (mut far_stuck, mut far_quick) = (sessions.recv().await.unwrap(), sessions.recv().await.unwrap());
        for byte in 0..=255 {
            quick.write_u8(byte).await.unwrap();
            assert_eq!(far_quick.read_u8().await.unwrap(), byte);
        }
        assert!(!writing.is_finished());
        assert_eq!(far_stuck.buffers.borrow().input.len(), WINDOW);
        let mut received = Vec::new();
        far_stuck.read_to_end(&mut received).await.unwrap();
        assert!(received == pattern(3 * WINDOW));
    });
}

#[test]
fn a_lost_link_gives_out_its_replies_but_no_requests() {
    run(async {
        let (link, task, mut sessions) = connect(1000);
        let (mut near, mut replies) = (link.open(), Vec::new());
        near.write_all(b"request").await.unwrap();
        let mut far = sessions.recv().await.unwrap();
        far.write_all(b"reply").await.unwrap();
        while !(near.has_unread() && far.has_unread()) {
            tokio::task::yield_now().await;
        }
        task.abort();
        assert!(sessions.recv().await.is_none() && far.read_u8().await.is_err());
        while std::future::poll_fn(|cx| near.poll_take(cx, &mut replies)).await {}
        assert_eq!(replies, b"reply");
    });
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(8))]

    #[test]
    fn each_session_gets_its_own_bytes(lengths in prop::collection::vec(0..2 * WINDOW, 1..12), pipe in 5_000..400_000usize) {
        run(async {
            let (link, _task, mut sessions) = connect(pipe);
            for (mut session, length) in lengths.iter().map(|length| (link.open(), *length)) {
                spawn_local(async move {
                    let mut shared = Bytes::from(pattern(length)).split_off(length / 3);
                    session.write_all(&pattern(length)[..length / 3]).await.unwrap();
                    while !shared.is_empty() {
                        let count = std::future::poll_fn(|cx| session.poll_write_shared(cx, &shared)).await;
                        shared = shared.split_off(count.unwrap());
                    }
                });
            }
            for length in lengths {
                let (mut received, mut session) = (Vec::new(), sessions.recv().await.unwrap());
                if length % 2 == 0 {
                    session.read_to_end(&mut received).await.unwrap();
                } else {
                    while std::future::poll_fn(|cx| session.poll_take(cx, &mut received)).await {}
                }
                assert!(received == pattern(length));
            }
        });
    }
}
