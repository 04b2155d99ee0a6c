//! The parts of a machine that a test can spoil while its node runs: the reader of the log, the clock, and the supply of threads.

use anyhow::{Result, ensure};
use std::fs::File;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, Condvar, Mutex};

/// Compiles `sickness.c` into a folder, and returns the library.
///
/// # Errors
/// When there is no C compiler.
pub fn compile_library(folder: &Path) -> Result<PathBuf> {
    let (source, library) = (folder.join("sickness.c"), folder.join("sickness.so"));
    std::fs::write(&source, include_str!("sickness.c"))?;
    let status = Command::new("cc")
        .args(["-shared", "-fPIC"])
        .arg(source)
        .arg("-o")
        .arg(&library)
        .arg("-ldl")
        .status()?;
    ensure!(status.success(), "sickness.c does not compile");
    Ok(library)
}

/// The state of the thread that copies a node's log from its pipe to a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reader {
    Reads,
    Waits,
    Ends,
}

/// The surroundings of one node.
#[derive(Debug)]
pub struct Surroundings {
    /// The named pipe that is the node's standard output, as in a container.
    pub log_pipe: PathBuf,
    /// The file that `sickness.c` maps.
    pub sickness_file: PathBuf,
    sickness: File,
    /// The test's own end of the pipe, whose writes never wait.
    filler: File,
    reader: Arc<(Mutex<Reader>, Condvar)>,
}

impl Surroundings {
    /// Makes the files beside a node's log file, and starts to copy the pipe into that.
    ///
    /// # Errors
    /// When a file cannot be made.
    pub fn new(log_file: &Path) -> Result<Surroundings> {
        let [log_pipe, sickness_file] = ["pipe", "sickness"].map(|end| log_file.with_extension(end));
        ensure!(Command::new("mkfifo").arg(&log_pipe).status()?.success(), "mkfifo has failed");
        let pipe = BufReader::new(File::options().read(true).write(true).open(&log_pipe)?);
        let never_waits = rustix::fs::OFlags::NONBLOCK.bits() as i32;
        let filler = File::options().write(true).custom_flags(never_waits).open(&log_pipe)?;
        let sickness = File::create(&sickness_file)?;
        sickness.set_len(16)?;
        let reader = Arc::new((Mutex::new(Reader::Reads), Condvar::new()));
        let (mut log, shared) = (File::options().append(true).open(log_file)?, Arc::clone(&reader));
        std::thread::spawn(move || {
            for line in pipe.split(b'\n').map_while(Result::ok) {
                let state =
                    shared.1.wait_while(shared.0.lock().expect("no panic"), |it| *it == Reader::Waits);
                if *state.expect("no panic") == Reader::Ends {
                    return;
                }
                // Empty lines are the test's own.
                if !line.is_empty() {
                    let _ = log.write_all(&[&line[..], b"\n"].concat());
                }
            }
        });
        Ok(Surroundings { log_pipe, sickness_file, sickness, filler, reader })
    }

    fn tell_reader(&self, state: Reader) {
        *self.reader.0.lock().expect("no panic") = state;
        self.reader.1.notify_all();
    }

    /// Stops reading the log, and fills its pipe. The reader may take one more buffer, so call it repeatedly.
    pub fn block_log(&self) {
        self.tell_reader(Reader::Waits);
        for bytes in [4096, 1] {
            while (&self.filler).write(&vec![b'\n'; bytes]).is_ok() {}
        }
    }

    /// Reads the log again.
    pub fn read_log(&self) {
        self.tell_reader(Reader::Reads);
    }

    /// Sets the seconds by which the machine's clock is ahead.
    ///
    /// # Errors
    /// When the file cannot be written.
    pub fn set_clock_offset(&self, seconds: i64) -> Result<()> {
        Ok(self.sickness.write_all_at(&seconds.to_ne_bytes(), 0)?)
    }

    /// Sets whether the machine refuses new threads.
    ///
    /// # Errors
    /// When the file cannot be written.
    pub fn refuse_threads(&self, refuses: bool) -> Result<()> {
        Ok(self.sickness.write_all_at(&i64::from(refuses).to_ne_bytes(), 8)?)
    }
}

impl Drop for Surroundings {
    fn drop(&mut self) {
        self.tell_reader(Reader::Ends);
        let _ = self.filler.write(b"\n");
    }
}
