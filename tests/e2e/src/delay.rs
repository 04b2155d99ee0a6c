//! Delayed links, on kernels without netem too: a node's network ends in a TAP device, and threads carry its frames to the bridge.

use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::AsRawFd;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

/// Frames that a link holds. It drops further ones, as a router does.
const FRAMES_MAX: usize = 20_000;

/// Creates a TAP device, which lasts as long as the file.
fn open_tap(name: &str) -> io::Result<File> {
    let file = File::options().read(true).write(true).open("/dev/net/tun")?;
    // `struct ifreq`: the name, and the flags.
    let mut request = [0u8; 40];
    request[..name.len().min(15)].copy_from_slice(&name.as_bytes()[..name.len().min(15)]);
    request[16..18].copy_from_slice(&((libc::IFF_TAP | libc::IFF_NO_PI) as u16).to_ne_bytes());
    // SAFETY: the file is open, and `request` has the size of the structure that this call reads and writes.
    #[allow(unsafe_code)]
    let outcome = unsafe { libc::ioctl(file.as_raw_fd(), libc::TUNSETIFF, request.as_mut_ptr()) };
    if outcome == 0 { Ok(file) } else { Err(io::Error::last_os_error()) }
}

/// Creates two devices that are joined like a veth pair. Frames from `inner` take half of `round_trip` microseconds, and up to
/// a tenth more or less, unless they are for the hardware address `undelayed`. The threads end with the devices.
pub(crate) fn join(
    inner: &str,
    outer: &str,
    round_trip: Arc<AtomicU64>,
    undelayed: [u8; 6],
) -> io::Result<()> {
    let (inner, outer) = (Arc::new(open_tap(inner)?), Arc::new(open_tap(outer)?));
    let (line, due) = mpsc::sync_channel::<(Instant, Vec<u8>)>(FRAMES_MAX);
    let (from, to) = (Arc::clone(&outer), Arc::clone(&inner));
    std::thread::spawn(move || each_frame(&from, |frame| send(&to, frame)));
    let to = Arc::clone(&outer);
    std::thread::spawn(move || {
        each_frame(&inner, |frame| match round_trip.load(Relaxed) / 2 {
            delay if delay == 0 || frame.starts_with(&undelayed) => send(&to, frame),
            delay => {
                let delay = Duration::from_micros(fastrand::u64(delay * 9 / 10..=delay * 11 / 10));
                let _ = line.try_send((Instant::now() + delay, frame.to_vec()));
            }
        });
    });
    std::thread::spawn(move || {
        for (at, frame) in due {
            std::thread::sleep(at.saturating_duration_since(Instant::now()));
            send(&outer, &frame);
        }
    });
    Ok(())
}

fn each_frame(mut device: &File, mut take: impl FnMut(&[u8])) {
    let mut frame = vec![0; 1 << 16];
    while let Ok(length) = device.read(&mut frame) {
        take(&frame[..length]);
    }
}

fn send(mut device: &File, frame: &[u8]) {
    // A device that is down loses frames.
    let _ = device.write(frame);
}
