//! Handshakes that must fail, callers that send anything, and calls that get their answers.

use super::handshake::{HandshakeError, HandshakeRefusal};
use super::wire::{Frame, WireError};
use super::*;
use crate::codec::{self, HEADER, RecordKind};
use redoubt_locks::Mutex as SyncMutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

const SHORT: Duration = Duration::from_millis(300);
const LONG: Duration = Duration::from_secs(20);
const PATIENCE: ReadTimeouts = ReadTimeouts { silence: LONG, frame: LONG };

fn times() -> NetworkTimeouts {
    NetworkTimeouts {
        stagger: LONG,
        handshake: LONG,
        pause: Duration::from_millis(5),
        durable: LONG,
        ping: LONG,
        propose: LONG,
        silence: LONG,
        idle: LONG,
        frame: SHORT,
    }
}

fn peer(node: u64, cluster: Option<u128>) -> Peer {
    Peer { node, incarnation: 1, address: format!("node-{node}:1"), cluster }
}

fn key(node: u64) -> KeyPair {
    KeyPair::new(&[node as u8; 32]).unwrap()
}

fn keyring(node: u64, password: &str) -> Keyring {
    Keyring::new(key(node), Secret::derive(password.as_bytes()))
}

fn net(node: u64, cluster: Option<u128>, password: &str) -> Arc<RaftTransport> {
    transport((peer(node, cluster), keyring(node, password)), times())
}

fn transport(me: (Peer, Keyring), times: NetworkTimeouts) -> Arc<RaftTransport> {
    RaftTransport::new(
        me,
        (Arc::default(), FileAge::new(WriteCount::default(), false), LogHistory::default()),
        times,
        Arc::new(Plain),
    )
}

/// Returns a node of deployment 7 that knows the keys of these members.
fn member(node: u64, password: &str, others: &[u64]) -> Arc<RaftTransport> {
    let net = net(node, Some(7), password);
    net.keyring.send_modify(|ring| ring.members = others.iter().map(|id| (*id, key(*id).public)).collect());
    net
}

async fn is_refused(called: &TestListener, caller: &Arc<RaftTransport>) -> bool {
    let node = called.net.me().node;
    caller.learn(node, &called.address, 9);
    let outcome = caller.call(node, vote(1), LONG).await;
    matches!(outcome, Err(RaftCallError::Unreachable(why)) if why.contains("different passwords"))
}

async fn until(mut done: impl AsyncFnMut() -> bool) {
    let end = Instant::now() + LONG;
    while !done().await {
        assert!(Instant::now() < end, "the condition never holds");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// Answers every vote with a refusal that repeats the term, and keeps messages.
#[derive(Default)]
struct Echo {
    messages: SyncMutex<Vec<(Peer, Vec<u8>)>>,
}

impl RpcHandler for Echo {
    fn handle(
        &self,
        _from: Arc<Peer>,
        request: RaftRequest,
    ) -> Pin<Box<dyn Future<Output = RaftResponse> + Send>> {
        Box::pin(async move {
            match request {
                RaftRequest::Vote(vote) => {
                    RaftResponse::Vote(openraft::raft::VoteResponse::new(vote.vote, None, false))
                }
                _ => RaftResponse::Failed("only votes here".into()),
            }
        })
    }

    fn control(&self, from: &Peer, bytes: Vec<u8>) {
        self.messages.lock().push((from.clone(), bytes));
    }
}

struct TestListener {
    address: String,
    service: Arc<Echo>,
    net: Arc<RaftTransport>,
}

async fn called(net: Arc<RaftTransport>) -> TestListener {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let service = Arc::new(Echo::default());
    tokio::spawn(Arc::clone(&net).listen(listener, Arc::clone(&service) as Arc<dyn RpcHandler>));
    TestListener { address, service, net }
}

fn vote(term: u64) -> RaftRequest {
    RaftRequest::Vote(super::Candidacy {
        vote: openraft::Vote::new(term, 1),
        last_log_id: None,
        by_transfer: false,
    })
}

async fn assert_answers(called: &TestListener, caller: &Arc<RaftTransport>) {
    let node = called.net.me().node;
    caller.learn(node, &called.address, 9);
    for term in 1..4 {
        match caller.call(node, vote(term), LONG).await {
            Ok(RaftResponse::Vote(response)) => assert_eq!(response.vote, openraft::Vote::new(term, 1)),
            other => panic!("{other:?}"),
        }
    }
}

#[tokio::test]
async fn a_name_keeps_its_address_when_another_node_answers_there() {
    let (called, caller) = (called(net(2, None, "")).await, net(1, None, ""));
    let at: std::net::SocketAddr = called.address.parse().unwrap();
    let address = format!("localhost:{}", at.port());
    caller.ips.report(wire::AddressReport { address: address.clone(), incarnation: 1, ip: at.ip() }, true);
    caller.learn(3, &address, 1);
    assert!(caller.dial(&LinkTarget::Node(3)).await.is_err());
    assert_eq!(caller.ips.ip_of("localhost"), Some(at.ip()));
}

/// Runs a handshake and returns the results of both sides.
async fn meet(
    caller: &RaftTransport,
    target: Option<u64>,
    answerer: &RaftTransport,
) -> (Result<Introduction, HandshakeError>, Result<Introduction, HandshakeError>) {
    let (mut near, mut far) = tokio::io::duplex(1 << 16);
    let (calls, answers) = (caller.party(PATIENCE).unwrap(), answerer.party(PATIENCE).unwrap());
    let (call, answer) = tokio::join!(calls.call(&mut near, target), answers.answer(&mut far));
    (call.map(|(other, ..)| other), answer.map(|(other, ..)| other))
}

#[tokio::test]
async fn those_that_belong_together_meet() {
    for (mine, theirs) in [(Some(7), Some(7)), (None, Some(7)), (Some(7), None), (None, None)] {
        let (caller, answerer) = (net(1, mine, "secret"), net(2, theirs, "secret"));
        let (call, answer) = meet(&caller, Some(2), &answerer).await;
        assert_eq!(Peer::from(call.unwrap()), answerer.me());
        assert_eq!(Peer::from(answer.unwrap()), caller.me());
    }
}

#[tokio::test]
async fn those_that_do_not_are_refused_and_both_know_why() {
    let mine = net(1, Some(7), "secret");
    let cases = [
        (net(2, None, "another"), Some(2), HandshakeRefusal::Secret),
        (net(2, Some(8), "secret"), Some(2), HandshakeRefusal::Deployment),
        (net(3, Some(7), "secret"), Some(2), HandshakeRefusal::AnotherNode(3)),
    ];
    for (answerer, target, why) in cases {
        let (call, answer) = meet(&mine, target, &answerer).await;
        assert!(matches!(call, Err(HandshakeError::Refused(refusal)) if refusal == why), "{call:?}");
        assert!(matches!(answer, Err(HandshakeError::Refusing(refusal)) if refusal == why), "{answer:?}");
    }
}

#[tokio::test]
async fn nodes_of_different_shapes_both_name_the_setting() {
    let [one, other, witness] = [1, 2, 3].map(|node| net(node, None, "secret"));
    *one.shape.lock() = vec![("databases".into(), "16".into())];
    *other.shape.lock() = vec![("databases".into(), "32".into())];
    let (call, answer) = meet(&one, None, &other).await;
    assert!(call.unwrap_err().to_string().starts_with("'databases' is 32 there and 16 here"));
    assert!(answer.unwrap_err().to_string().starts_with("'databases' is 16 there and 32 here"));
    assert!(matches!(meet(&one, None, &witness).await, (Ok(_), Ok(_))));
}

#[tokio::test]
async fn a_node_of_a_version_that_is_too_old_or_too_new_is_told_the_way() {
    for (protocol, advice) in [(0, "older than commit 93318ed2"), (200, "control format 200")] {
        let (caller, answerer) = (net(1, None, "secret"), net(2, None, "secret"));
        let (mut near, mut far) = tokio::io::duplex(1 << 16);
        let (mut calls, answers) = (caller.party(PATIENCE).unwrap(), answerer.party(PATIENCE).unwrap());
        (calls.me.protocol, calls.me.nonce) = (protocol, [7; 32]);
        let (call, answer) = tokio::join!(calls.call(&mut near, None), answers.answer(&mut far));
        assert!(matches!(call, Err(HandshakeError::Refused(HandshakeRefusal::Protocol(_)))), "{call:?}");
        assert!(answer.unwrap_err().to_string().contains(advice));
    }
}

/// An acceptor without the secret cannot authenticate by echoing the caller.
#[tokio::test]
async fn an_answerer_without_the_secret_is_found_out() {
    let caller = net(1, None, "secret");
    let (mut near, mut far) = tokio::io::duplex(1 << 16);
    let calls = caller.party(PATIENCE).unwrap();
    let impostor = async {
        let hello: handshake::HandshakeStep =
            wire::read(&mut far, RecordKind::Handshake, PATIENCE).await.unwrap();
        let handshake::HandshakeStep::Hello { me, .. } = hello else { panic!("{hello:?}") };
        let challenge =
            codec::encode(RecordKind::Handshake, &handshake::HandshakeStep::Challenge(me)).unwrap();
        far.write_all(&challenge).await.unwrap();
        let proof: handshake::HandshakeStep =
            wire::read(&mut far, RecordKind::Handshake, PATIENCE).await.unwrap();
        let handshake::HandshakeStep::Proof(proof, greeting) = proof else { panic!("{proof:?}") };
        let welcome =
            codec::encode(RecordKind::Handshake, &handshake::HandshakeStep::Welcome(proof, greeting))
                .unwrap();
        far.write_all(&welcome).await.unwrap();
    };
    let (call, ()) = tokio::join!(calls.call(&mut near, None), impostor);
    assert!(matches!(call, Err(HandshakeError::Refusing(HandshakeRefusal::Secret))), "{call:?}");
}

#[tokio::test]
async fn calls_get_their_answers_and_messages_arrive() {
    let called = called(net(2, Some(7), "secret")).await;
    let caller = net(1, Some(7), "secret");
    assert_answers(&called, &caller).await;
    caller.control(2, b"hello".to_vec());
    while called.service.messages.lock().is_empty() {
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    assert_eq!(*called.service.messages.lock(), [(caller.me(), b"hello".to_vec())]);
    // Who is at an address is not known before; messages are lost until there is a connection.
    while called.service.messages.lock().len() < 2 {
        caller.control_to(&called.address, b"who are you".to_vec());
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

#[tokio::test]
async fn a_refused_caller_learns_why() {
    let called = called(net(2, Some(7), "secret")).await;
    for (stranger, expected) in [
        (net(1, Some(7), "another"), "different passwords"),
        (net(1, Some(8), "secret"), "different deployments"),
    ] {
        stranger.learn(2, &called.address, 9);
        let error = stranger.call(2, vote(1), LONG).await.unwrap_err();
        assert!(matches!(&error, RaftCallError::Unreachable(why) if why.contains(expected)), "{error:?}");
    }
    let old = net(1, Some(7), "secret");
    old.learn(3, &called.address, 9);
    let error = old.call(3, vote(1), LONG).await.unwrap_err();
    assert!(matches!(&error, RaftCallError::Unreachable(why) if why.contains("another node")), "{error:?}");
}

/// Reads until the other side has closed.
async fn assert_closed(stream: &mut TcpStream) {
    let mut rest = Vec::new();
    // A reset is as good as an end. The other side itself may wait for `LONG`.
    let _ = tokio::time::timeout(2 * LONG, stream.read_to_end(&mut rest)).await.expect("it closes");
}

#[tokio::test]
async fn garbage_is_closed_and_others_are_served() {
    let called = called(net(2, Some(7), "secret")).await;
    let mut random = fastrand::Rng::with_seed(1);
    for round in 0..40 {
        let mut stream = TcpStream::connect(&called.address).await.unwrap();
        let mut bytes: Vec<u8> = (0..random.usize(1..3000)).map(|_| random.u8(..)).collect();
        if round % 2 == 0 {
            // Begins like a frame of the handshake.
            let head = codec::encode(RecordKind::Handshake, &random.u64(..)).unwrap();
            let length = head.len().min(bytes.len());
            bytes[..length].copy_from_slice(&head[..length]);
        }
        let _ = stream.write_all(&bytes).await;
        assert_closed(&mut stream).await;
    }
    assert_answers(&called, &net(1, Some(7), "secret")).await;
}

#[tokio::test]
async fn who_says_nothing_or_too_little_is_closed() {
    let called = called(net(2, Some(7), "secret")).await;
    let mut silent = TcpStream::connect(&called.address).await.unwrap();
    let mut slow = TcpStream::connect(&called.address).await.unwrap();
    slow.write_all(&[0xa7]).await.unwrap();
    // More than there is room for: the rest is closed at once, and for no longer than the first ones may stay.
    let mut crowd = Vec::new();
    for _ in 0..100 {
        crowd.push(TcpStream::connect(&called.address).await.unwrap());
    }
    for stream in [&mut silent, &mut slow].into_iter().chain(&mut crowd) {
        assert_closed(stream).await;
    }
    assert_answers(&called, &net(1, Some(7), "secret")).await;
}

/// However many connect and say nothing, a node gets in at once.
#[tokio::test]
async fn the_silent_keep_nobody_out() {
    let called = called(net(2, Some(7), "secret")).await;
    let mut crowd = Vec::new();
    for _ in 0..100 {
        crowd.push(TcpStream::connect(&called.address).await.unwrap());
    }
    assert_answers(&called, &net(1, Some(7), "secret")).await;
    // The places of the oldest were taken.
    assert_closed(&mut crowd[0]).await;
}

#[tokio::test]
async fn a_former_password_admits_no_node_and_its_connections_end() {
    let called = called(net(1, Some(7), "old")).await;
    let connected = net(2, Some(7), "old");
    assert_answers(&called, &connected).await;
    called.net.keyring.send_modify(|ring| ring.passwords = vec![Secret::derive(b"new")]);
    assert!(is_refused(&called, &net(3, None, "old")).await);
    until(async || is_refused(&called, &connected).await).await;
    assert_answers(&called, &net(4, None, "new")).await;
}

#[tokio::test]
async fn a_key_admits_its_own_member_until_that_is_removed() {
    let called = called(member(1, "new", &[2, 3])).await;
    let returned = member(2, "old", &[1, 3]);
    assert_answers(&called, &returned).await;
    // The disk of node 2 has the public key of node 3, which is of no use.
    let impostor = transport((peer(3, Some(7)), returned.keyring.borrow().clone()), times());
    assert!(is_refused(&called, &impostor).await);
    called.net.keyring.send_modify(|ring| ring.members.retain(|node, _| *node != 2));
    until(async || is_refused(&called, &returned).await).await;
}

#[tokio::test]
async fn a_node_that_was_away_learns_the_key_of_a_new_member_from_another() {
    let returned = called(member(1, "old", &[2])).await;
    let (known, new) = (member(2, "new", &[1, 3]), member(3, "new", &[1, 2]));
    assert!(is_refused(&returned, &new).await);
    assert_answers(&returned, &known).await;
    until(async || new.call(1, vote(1), LONG).await.is_ok()).await;
}

#[tokio::test]
async fn keys_from_a_node_that_has_proved_only_a_password_are_ignored() {
    let called = called(member(1, "secret", &[2])).await;
    let caller = transport((peer(2, Some(7)), keyring(9, "secret")), times());
    let mut stream = TcpStream::connect(&called.address).await.unwrap();
    caller.party(PATIENCE).unwrap().call(&mut stream, Some(1)).await.unwrap();
    for frame in
        [Frame::Keys { members: [(3, key(3).public)].into(), password: None }, Frame::Control(vec![1])]
    {
        stream.write_all(&codec::encode(RecordKind::Frame, &frame).unwrap()).await.unwrap();
    }
    until(async || !called.service.messages.lock().is_empty()).await;
    assert!(is_refused(&called, &member(3, "another", &[1])).await);
}

#[tokio::test]
async fn a_peer_that_breaks_the_rules_is_closed() {
    let called = called(net(2, Some(7), "secret")).await;
    let caller = net(1, Some(7), "secret");
    let mut oversized = codec::encode(RecordKind::Frame, &Frame::Control(vec![1; 10])).unwrap();
    oversized[4..8].copy_from_slice(&u32::MAX.to_le_bytes());
    let mut damaged = codec::encode(RecordKind::Frame, &Frame::Control(vec![1; 10])).unwrap();
    damaged[HEADER + 3] ^= 1;
    let mut unfinished = codec::encode(RecordKind::Frame, &Frame::Control(vec![1; 10])).unwrap();
    unfinished.pop();
    let answer = Frame::Response { id: 1, response: RaftResponse::NotLeader(None) };
    let answer = codec::encode(RecordKind::Frame, &answer).unwrap();
    for bytes in [oversized, damaged, unfinished, answer, b"GET / HTTP/1.1\r\n\r\n".to_vec()] {
        let mut stream = TcpStream::connect(&called.address).await.unwrap();
        caller.party(PATIENCE).unwrap().call(&mut stream, Some(2)).await.unwrap();
        stream.write_all(&bytes).await.unwrap();
        assert_closed(&mut stream).await;
    }
    assert!(called.service.messages.lock().is_empty());
    assert_answers(&called, &caller).await;
}

#[tokio::test]
async fn a_frame_is_read_whole_or_not_at_all() {
    let bytes = codec::encode(RecordKind::Frame, &Frame::Control(vec![7; 100])).unwrap();
    for end in 0..bytes.len() {
        let mut cut = &bytes[..end];
        let result = wire::read::<_, Frame>(&mut cut, RecordKind::Frame, PATIENCE).await;
        let is_closed = matches!(result, Err(WireError::Closed));
        assert_eq!(is_closed, end == 0, "{result:?}");
        assert!(result.is_err());
    }
    assert!(wire::read::<_, Frame>(&mut bytes.as_slice(), RecordKind::Frame, PATIENCE).await.is_ok());
}

#[tokio::test]
async fn a_node_that_does_not_answer_is_a_timeout_and_one_that_is_not_there_an_error() {
    let caller = net(1, Some(7), "secret");
    caller.learn(2, "127.0.0.1:1", 9);
    assert!(matches!(caller.call(2, vote(1), LONG).await, Err(RaftCallError::Unreachable(_))));
    assert!(matches!(caller.call(3, vote(1), LONG).await, Err(RaftCallError::Unreachable(_))));
    // Accepts and never says a word.
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    caller.learn(4, &silent.local_addr().unwrap().to_string(), 9);
    assert!(matches!(caller.call(4, vote(1), SHORT).await, Err(RaftCallError::Timeout(_))));
}

proptest::proptest! {
    /// Covers input from an authenticated peer: arbitrary bytes in a valid envelope, and valid frames with changed
    /// bytes.
    #[test]
    fn any_body_is_a_frame_or_an_error(
        body in proptest::collection::vec(proptest::prelude::any::<u8>(), 0..300),
        at in proptest::prelude::any::<proptest::sample::Index>(),
    ) {
        let _ = codec::decode::<Frame>(RecordKind::Frame, &codec::seal(RecordKind::Frame, &body).unwrap());
        let _ = codec::decode::<handshake::HandshakeStep>(RecordKind::Handshake, &codec::seal(RecordKind::Handshake, &body).unwrap());
        let request = RaftRequest::Snapshot { vote: openraft::Vote::new(3, 1), meta: Default::default(), facts: body };
        let bytes = codec::encode(RecordKind::Frame, &Frame::Request { id: 1, request }).unwrap();
        let mut inner = bytes[HEADER..].to_vec();
        let at = at.index(inner.len());
        inner[at] = inner[at].wrapping_add(1);
        let _ = codec::decode::<Frame>(RecordKind::Frame, &codec::seal(RecordKind::Frame, &inner).unwrap());
    }
}

#[test]
fn what_a_node_says_of_itself_outlives_what_others_say() {
    let net = net(1, None, "secret");
    net.learn(2, "first:1", 0);
    net.learn(2, "second:1", 5);
    net.learn(2, "stale:1", 4);
    net.learn(1, "me:1", 9);
    net.learn(3, "", 9);
    assert_eq!(net.address(2).as_deref(), Some("second:1"));
    assert_eq!((net.address(1), net.address(3)), (None, None));
}
