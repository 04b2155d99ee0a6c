//! Several workers behave like Redis's one thread.
//!
//! In each round some clients block, one after the other. Then many clients make calls at once through three nodes with four
//! workers each, which yield at random around their locks and commits. Each call leaves a tag in the log. Valkey then gets the same
//! calls one by one in the order of the log, and must give the same replies, the same messages, and the same elements to the blocked clients.

use fastrand::Rng;
use redoubt_tests::client::encode;
use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::node::TestNode;
use redoubt_tests::replication::sync;
use redoubt_tests::wait::{info_field, until};
use redoubt_tests::{ServerKind, TestClient, TestReply, TestServer};
use std::collections::{BTreeMap, HashMap};
use std::io::Read;
use std::net::TcpStream;

const ROUNDS: u32 = 60;
const CLIENTS: usize = 9;
const CALLS: usize = 12;
/// They are in different partitions.
const LISTS: [&str; 4] = ["jobs", "processing", "done", "other"];
const TTL_MS: i64 = 100_000;
const LIBRARY: &str = "#!lua name=counter\nlocal count = 0\n\
    redis.register_function('count', function(keys, args) count = count + 1 redis.call('SET', keys[1], args[1]) return count end)";
/// Holds the partition of a list, often for long enough to leave its worker.
const SLOW_SCRIPT: &str =
    "redis.call('SET', KEYS[2], ARGV[1]) for i = 1, ARGV[2] do end return redis.call('LLEN', KEYS[1])";
const PUSHING_SCRIPT: &str = "return redis.call('RPUSH', KEYS[1], unpack(ARGV))";
const PUBLISHING_SCRIPT: &str = "redis.call('PUBLISH', 'a', ARGV[1]) for i = 1, ARGV[2] do end return redis.call('PUBLISH', 'b', ARGV[1])";

type Request = Vec<String>;

/// One command or transaction.
struct Call {
    /// The word by which the log shows it. A call that only asks about time has none, and is not replayed.
    tag: Option<String>,
    requests: Vec<Request>,
}

fn request(words: &[&str]) -> Request {
    words.iter().map(|word| (*word).to_owned()).collect()
}

fn draw_call(rng: &mut Rng, tag: &str) -> Call {
    let [list, other] = [(); 2].map(|()| LISTS[rng.usize(..LISTS.len())]);
    let (mark, turns) = (format!("{{{list}}}mark"), rng.u32(..400_000).to_string());
    let channel = ["a", "b"][rng.usize(..2)];
    let one = |words: &[&str]| vec![request(words)];
    let transaction = |commands: &[&[&str]]| {
        let mut all = one(&["MULTI"]);
        all.extend(commands.iter().map(|words| request(words)));
        all.extend([request(&["SET", &mark, tag]), request(&["EXEC"])]);
        all
    };
    let requests = match rng.u8(..20) {
        0 | 1 => one(&["RPUSH", list, tag]),
        2 => one(&["EVAL", PUSHING_SCRIPT, "1", list, tag, &format!("{tag}+")]),
        3..=5 => transaction(&[&["RPOP", list]]),
        6 => transaction(&[&["LMOVE", list, other, "LEFT", "RIGHT"]]),
        7 => transaction(&[&["LRANGE", list, "0", "-1"], &["LRANGE", other, "0", "-1"]]),
        8 => one(&["EVAL", SLOW_SCRIPT, "2", list, &mark, tag, &turns]),
        9..=11 => one(&["PUBLISH", channel, tag]),
        12 => transaction(&[&["PUBLISH", "a", tag], &["RPUSH", list, tag], &["PUBLISH", "b", tag]]),
        13 if rng.bool() => one(&["EVAL", PUBLISHING_SCRIPT, "0", tag, &turns]),
        13 => one(&["FCALL", "count", "1", &mark, tag]),
        14 | 15 => one(&["SET", "lock", tag, "PX", &TTL_MS.to_string()]),
        16 => return Call { tag: None, requests: one(&["PTTL", "lock"]) },
        _ => return Call { tag: None, requests: one(&["TS.INCRBY", "{lock}hits", "1"]) },
    };
    Call { tag: Some(tag.into()), requests }
}

fn draw_blocking_call(rng: &mut Rng) -> Request {
    let [list, other] = [(); 2].map(|()| LISTS[rng.usize(..LISTS.len())]);
    match rng.u8(..4) {
        0 => request(&["BLPOP", list, "0"]),
        1 => request(&["BRPOP", list, other, "0"]),
        _ => request(&["BLMOVE", list, other, "RIGHT", "LEFT", "0"]),
    }
}

/// Sends some calls in one pipeline, and returns the last reply of each.
fn run_pipeline(client: &mut TestClient, calls: &[Call]) -> Vec<TestReply> {
    let requests = calls.iter().flat_map(|call| &call.requests);
    client.send_raw(&Vec::from_iter(requests.flat_map(|words| encode(words)))).unwrap();
    calls.iter().map(|call| call.requests.iter().map(|_| client.read().unwrap()).last().unwrap()).collect()
}

/// The clients of one side that only listen or block.
struct Audience {
    operator: TestClient,
    subscribers: Vec<TestClient>,
    /// Each with its id.
    waiters: Vec<(String, TestClient)>,
}

impl Audience {
    fn new(primary: &TestNode, subscribed: [&TestNode; 4]) -> Audience {
        let subscribe = |node: &TestNode| {
            let mut client = node.client();
            client.send(&["SUBSCRIBE", "a", "b"]).unwrap();
            (0..2).for_each(|_| drop(client.read().unwrap()));
            client
        };
        let waiters = (0..6)
            .map(|_| primary.client())
            .map(|mut client| (client.line("CLIENT ID").int().to_string(), client));
        let mut operator = primary.client();
        assert_eq!(operator.call(&["FUNCTION", "LOAD", LIBRARY]).text(), "counter");
        Audience { operator, subscribers: subscribed.map(subscribe).into(), waiters: waiters.collect() }
    }

    /// Empties the lists, and makes one client after the other block.
    fn block(&mut self, calls: &[Request]) {
        self.operator.call(&[&["DEL"][..], &LISTS].concat());
        for (before, (call, (_, waiter))) in calls.iter().zip(&mut self.waiters).enumerate() {
            waiter.send(call).unwrap();
            let blocked = (before + 1).to_string();
            until("the client blocks", || {
                info_field(&mut self.operator, "clients", "blocked_clients") == blocked
            });
        }
    }

    /// Ends a round. Returns the replies of the blocked clients, and the messages that each subscriber has heard.
    fn finish(&mut self, blocked: usize, end: &str) -> (Vec<TestReply>, Vec<Vec<String>>) {
        let operator = &mut self.operator;
        let replies = self.waiters[..blocked].iter_mut().map(|(id, waiter)| {
            operator.call(&["CLIENT", "UNBLOCK", id]);
            waiter.read().unwrap()
        });
        let replies = replies.collect();
        self.operator.call(&["PUBLISH", "a", end]);
        let heard = |subscriber: &mut TestClient| {
            let messages = std::iter::repeat_with(|| subscriber.read().unwrap().list());
            let messages = messages.take_while(|message| message[2].text() != end);
            messages.map(|message| format!("{} {}", message[1].text(), message[2].text())).collect()
        };
        (replies, self.subscribers.iter_mut().map(heard).collect())
    }
}

/// The primary's log, as a replica gets it.
struct LogReader {
    stream: TcpStream,
    unread: Vec<u8>,
}

impl LogReader {
    /// Returns the commands before the one that ends with this word.
    fn read_until(&mut self, end: &str) -> Vec<Request> {
        let (mut commands, mut part) = (Vec::new(), [0; 16384]);
        loop {
            let Some((command, length)) = TestReply::decode(&self.unread, false).unwrap() else {
                let count = self.stream.read(&mut part).unwrap();
                assert!(count > 0, "the primary has closed its stream");
                self.unread.extend_from_slice(&part[..count]);
                continue;
            };
            self.unread.drain(..length);
            let words = Vec::from_iter(command.list().iter().map(TestReply::text));
            if words.last().is_some_and(|last| last == end) {
                return commands;
            }
            commands.push(words);
        }
    }
}

/// The first example of each kind of difference, and the number of rounds that have had one.
#[derive(Default)]
struct Differences(BTreeMap<&'static str, (u32, String)>);

impl Differences {
    fn note(&mut self, kind: &'static str, example: Option<String>) {
        example.into_iter().for_each(|example| self.0.entry(kind).or_insert((0, example)).0 += 1);
    }

    fn compare<T: PartialEq + std::fmt::Debug>(&mut self, kind: &'static str, ours: &T, expected: &T) {
        self.note(kind, (ours != expected).then(|| format!("{ours:?} instead of {expected:?}")));
    }
}

/// Returns an example of a key whose time has gone back, by its expiries in the log or by a reply.
fn time_going_back(log: &[Request], outcomes: &[(&Call, TestReply)]) -> Option<String> {
    let of_lock = log.iter().filter(|words| words.len() == 5 && words[1] == "lock");
    let expiries = Vec::from_iter(of_lock.map(|words| words[4].parse::<i64>().unwrap()));
    let mut untagged = outcomes.iter().filter(|(call, _)| call.tag.is_none());
    let wrong = untagged
        .find(|(call, reply)| reply.is_error() || (call.requests[0][0] == "PTTL" && reply.int() > TTL_MS));
    let wrong = wrong.map(|(call, reply)| format!("{:?} answers {reply}", call.requests));
    wrong.or_else(|| (!expiries.is_sorted()).then(|| format!("the expiries of one key are {expiries:?}")))
}

/// Makes each client's calls at once, in pipelines of drawn lengths. Returns all calls with their replies.
fn run_together<'c>(
    clients: &mut [TestClient],
    calls: &'c [Vec<Call>],
    rng: &mut Rng,
) -> Vec<(&'c Call, TestReply)> {
    std::thread::scope(|scope| {
        let threads = Vec::from_iter(clients.iter_mut().zip(calls).map(|(client, calls)| {
            let pipelines = calls.chunks([1, 1, 3, CALLS][rng.usize(..4)]);
            scope.spawn(move || {
                Vec::from_iter(calls.iter().zip(pipelines.flat_map(|calls| run_pipeline(client, calls))))
            })
        }));
        threads.into_iter().flat_map(|thread| thread.join().unwrap()).collect()
    })
}

#[test]
fn concurrent_calls_give_what_one_thread_gives_in_the_order_of_the_log() {
    let Some(valkey) = TestServer::start(ServerKind::Valkey9, &[]) else { return };
    let mut all =
        TestDeployment::new(3, &[("io-threads", "4"), ("ha-route", "forward"), ("ha-node-timeout", "2000")]);
    all.nodes.iter_mut().for_each(|node| node.environment.push(("REDOUBT_YIELDS", "1".into())));
    all.nodes.iter_mut().for_each(TestNode::start);
    let (primary, replicas) = (&all.nodes[all.wait_ready()], all.others());
    let mut ours = Audience::new(primary, [primary, primary, replicas[0], replicas[1]]);
    let mut expected = Audience::new(&valkey, [&valkey; 4]);
    let mut clients =
        Vec::from_iter((0..CLIENTS).map(|at| replicas.get(at % 5).unwrap_or(&primary).client()));
    let mut log = LogReader { stream: sync(primary).0, unread: Vec::new() };
    let (rng, mut differences) = (&mut Rng::with_seed(redoubt_effort::seed()), Differences::default());
    for round in 0..redoubt_effort::cases(ROUNDS) {
        let blocking = Vec::from_iter((0..rng.usize(..=ours.waiters.len())).map(|_| draw_blocking_call(rng)));
        let mut draw =
            |client| Vec::from_iter((0..CALLS).map(|at| draw_call(rng, &format!("{round}-{client}-{at}"))));
        let (calls, end) = (Vec::from_iter((0..CLIENTS).map(&mut draw)), format!("end-{round}"));
        ours.block(&blocking);
        let outcomes = run_together(&mut clients, &calls, rng);
        let (served, heard) = ours.finish(blocking.len(), &end);
        let logged = log.read_until(&end);
        differences.note("times", time_going_back(&logged, &outcomes));

        expected.block(&blocking);
        let tagged = outcomes.iter().filter_map(|outcome| Some((outcome.0.tag.as_ref()?, outcome)));
        let (mut left, mut wrong) = (HashMap::<_, _>::from_iter(tagged), None);
        for (call, reply) in logged.iter().flatten().filter_map(|word| left.remove(word)) {
            let right = run_pipeline(&mut expected.operator, std::slice::from_ref(*call)).remove(0);
            if *reply != right && wrong.is_none() {
                let kind = if call.requests[0][0] == "FCALL" { "variables of a library" } else { "replies" };
                differences
                    .note(kind, Some(format!("{:?} answers {reply} instead of {right}", call.requests)));
                println!("round {round}: {blocking:?} are served {served:?}, and the log is {logged:?}");
                wrong = Some(kind).filter(|kind| *kind == "replies");
            }
        }
        assert!(left.is_empty(), "the log lacks {:?}", left.keys());
        let (right_served, right_heard) = expected.finish(blocking.len(), &end);
        differences.compare("blocked clients", &(&blocking, served), &(&blocking, right_served));
        differences.compare("messages", &heard, &right_heard);
    }
    let lines = differences
        .0
        .iter()
        .map(|(kind, (count, example))| format!("{kind}, {count} times: {example:.600}\n"));
    assert!(differences.0.is_empty(), "{}", String::from_iter(lines));
}
