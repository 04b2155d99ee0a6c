//! A picture of one failover: the writes that clients of the two replicas get acknowledged while the primary is killed.

use super::BOTH_CORES;
use super::nodes::NodeGroup;
use super::server::Contender;
use anyhow::{Context, Result, ensure};
use redoubt_tests::process::StopGuard;
use redoubt_tests::{TestClient, TestReply};
use std::net::SocketAddr;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

const WRITERS: usize = 8;
/// Time of writes before the picture begins.
const WARM_UP: Duration = Duration::from_millis(500);
/// The time in the picture before the kill and after it, and that of one step of its line, in milliseconds.
const BEFORE_MS: f64 = 1000.0;
const AFTER_MS: f64 = 2000.0;
const STEP_MS: f64 = 10.0;
/// The edges of the plot, in pixels.
const LEFT: f64 = 72.0;
const RIGHT: f64 = 780.0;
const TOP: f64 = 84.0;
const BOTTOM: f64 = 280.0;
/// Colours that are readable on white and on dark pages.
const GREY: &str = "#76808b";
const BLUE: &str = "#2f81f7";
const RED: &str = "#e5484d";

/// The key and the time of each write that was acknowledged to one writer, and the number of the others.
#[derive(Default)]
struct WriterLog {
    acknowledged: Vec<(String, Instant)>,
    errors: usize,
}

/// Causes the failover, and writes the picture into an SVG file.
pub(super) fn draw(ours: &Contender, file: &Path) -> Result<()> {
    let mut group = NodeGroup::three(ours, BOTH_CORES, true, &[])?;
    let (mut primary, is_over) = (group.nodes.remove(0), &AtomicBool::new(false));
    let (killed, logs) = std::thread::scope(|scope| {
        let stop = StopGuard(is_over);
        let writers = Vec::from_iter((0..WRITERS).map(|writer| {
            let address = group.nodes[writer % 2].address();
            scope.spawn(move || write(address, writer, is_over))
        }));
        std::thread::sleep(WARM_UP + Duration::from_secs_f64(BEFORE_MS / 1e3));
        let killed = Instant::now();
        primary.kill();
        std::thread::sleep(Duration::from_secs_f64(AFTER_MS / 1e3));
        drop(stop);
        let logs = writers.into_iter().map(|writer| writer.join().expect("a writer does not panic"));
        (killed, logs.collect::<Result<Vec<_>>>())
    });
    let logs = logs?;
    group.find_primary();
    let writes = Vec::from_iter(logs.iter().flat_map(|log| &log.acknowledged));
    let (mut client, mut lost) = (group.nodes[0].client(), 0);
    for some in writes.chunks(1000) {
        let call = Vec::from_iter(["MGET"].into_iter().chain(some.iter().map(|(key, _)| key.as_str())));
        let values = client.call(&call).list();
        let is_kept = |(value, key): &(&TestReply, &&str)| **value == TestReply::Bulk(key.as_bytes().into());
        lost += some.len() - values.iter().zip(&call[1..]).filter(is_kept).count();
    }
    // One of the two differences is zero.
    let since_kill = |at: Instant| ((at - killed).as_secs_f64() - (killed - at).as_secs_f64()) * 1e3;
    let mut times = Vec::from_iter(writes.iter().map(|(_, at)| since_kill(*at)));
    times.sort_by(f64::total_cmp);
    let gaps = times.windows(2).map(|pair| (pair[0], pair[1])).filter(|gap| gap.1 > 0.0);
    let pause = gaps.max_by(|one, other| (one.1 - one.0).total_cmp(&(other.1 - other.0)));
    let pause =
        pause.filter(|_| times[times.len() - 1] > AFTER_MS - 100.0).context("writes have not resumed")?;
    let errors: usize = logs.iter().map(|log| log.errors).sum();
    let counts = format!("Acknowledged writes: {}. Lost: {lost}. Errors: {errors}.", writes.len());
    println!("Writes paused for {:.0} ms. {counts}\n", pause.1 - pause.0);
    std::fs::write(file, picture(&times, pause, &counts)).with_context(|| file.display().to_string())?;
    ensure!(lost == 0, "{lost} acknowledged writes were lost");
    Ok(())
}

/// Writes one new key after another, with its name as its value, and never repeats a write.
fn write(address: SocketAddr, writer: usize, is_over: &AtomicBool) -> Result<WriterLog> {
    let (mut client, mut log) = (TestClient::connect(address)?, WriterLog::default());
    for key in (0..).map(|number: u64| format!("{writer}:{number}")).take_while(|_| !is_over.load(Relaxed)) {
        match client.try_call(&["SET", &key, &key]) {
            Ok(reply) if !reply.is_error() => log.acknowledged.push((key, Instant::now())),
            Ok(_) => log.errors += 1,
            Err(_) => (client, log.errors) = (TestClient::connect(address)?, log.errors + 1),
        }
    }
    Ok(log)
}

/// Returns the pixel of a time since the kill.
fn x(ms: f64) -> f64 {
    (LEFT + (ms + BEFORE_MS) / (BEFORE_MS + AFTER_MS) * (RIGHT - LEFT)).round()
}

fn text(x: f64, y: f64, style: &str, text: &str) -> String {
    format!("<text x='{x}' y='{y}' {style}>{text}</text>")
}

fn line(path: String, style: &str) -> String {
    format!("<path d='{path}' fill='none' {style}/>")
}

/// Returns the SVG document. Times are milliseconds since the kill.
fn picture(times: &[f64], (paused, resumed): (f64, f64), counts: &str) -> String {
    let mut steps = vec![0.0; ((BEFORE_MS + AFTER_MS) / STEP_MS) as usize];
    for time in times.iter().filter(|time| (-BEFORE_MS..AFTER_MS).contains(*time)) {
        steps[((time + BEFORE_MS) / STEP_MS) as usize] += 1.0;
    }
    let highest = steps.iter().copied().fold(1.0, f64::max);
    let mut ticks = (0..).flat_map(|power| [1.0, 2.0, 5.0].map(|factor| factor * 10f64.powi(power)));
    let tick = ticks.find(|tick| highest <= 5.0 * tick).expect("the ticks have no end");
    let lines = (highest / tick).ceil();
    let y = |count: f64| (BOTTOM - count / (lines * tick) * (BOTTOM - TOP)).round();
    let (middle, centred) = (f64::midpoint(LEFT, RIGHT), "text-anchor='middle'");
    let title = format!(
        "Three nodes with default settings, and {WRITERS} clients that write through the two replicas"
    );
    let mut parts = vec![
        format!("<title>{title}</title>"),
        text(LEFT, 22.0, "font-size='15' font-weight='bold'", &title),
        text(LEFT, 43.0, "", counts),
        text(middle, BOTTOM + 42.0, centred, "seconds since the kill"),
        text(
            -f64::midpoint(TOP, BOTTOM),
            22.0,
            &format!("{centred} transform='rotate(-90)'"),
            &format!("acknowledged writes per {STEP_MS} ms"),
        ),
    ];
    for count in (0..=lines as u32).map(|line| f64::from(line) * tick) {
        parts.push(line(
            format!("M{LEFT} {}H{RIGHT}", y(count)),
            &format!("stroke='{GREY}' stroke-opacity='.3'"),
        ));
        parts.push(text(LEFT - 8.0, y(count) + 4.0, "text-anchor='end'", &count.to_string()));
    }
    for ms in (-BEFORE_MS as i32..=AFTER_MS as i32).step_by(500).map(f64::from) {
        parts.push(line(format!("M{} {BOTTOM}v5", x(ms)), &format!("stroke='{GREY}'")));
        parts.push(text(x(ms), BOTTOM + 20.0, centred, &(ms / 1e3).to_string()));
    }
    let step =
        |(at, count): (usize, &f64)| format!("V{}H{}", y(*count), x((at + 1) as f64 * STEP_MS - BEFORE_MS));
    let steps = String::from_iter(steps.iter().enumerate().map(step));
    let (kill, from, to, level) = (x(0.0), x(paused), x(resumed), f64::midpoint(TOP, BOTTOM));
    parts.extend([
        format!("<path d='M{LEFT} {BOTTOM}{steps}V{BOTTOM}z' fill='{BLUE}' fill-opacity='.75'/>"),
        line(format!("M{kill} {}V{BOTTOM}", TOP - 8.0), &format!("stroke='{RED}' stroke-width='2'")),
        text(
            kill,
            TOP - 14.0,
            &format!("{centred} fill='{RED}' font-weight='bold'"),
            "kill -9 of the primary",
        ),
        line(
            format!("M{from} {level}H{to}m-6 -4l6 4l-6 4M{from} {level}m6 -4l-6 4l6 4"),
            &format!("stroke='{GREY}'"),
        ),
        text(
            f64::midpoint(from, to),
            level - 10.0,
            &format!("{centred} font-weight='bold'"),
            &format!("{:.0} ms", resumed - paused),
        ),
        text(f64::midpoint(from, to), level + 19.0, centred, "pause"),
    ]);
    let frame =
        "xmlns='http://www.w3.org/2000/svg' width='800' height='332' viewBox='0 0 800 332' role='img'";
    format!(
        "<svg {frame} font-family='sans-serif' font-size='13' fill='{GREY}'>\n{}\n</svg>\n",
        parts.join("\n")
    )
}
