//! A disk of a node's own: small, so that it can be filled, and one that can be made to hang: a file with a file system in
//! it, frozen and thawed. Needs root, and loop devices.

use anyhow::{Context, Result, ensure};
use redoubt_tests::needs::{self, TestNeed};
use std::fs;
use std::io::{ErrorKind, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Name of the file that fills the disk.
const BALLAST: &str = "ballast";

/// Mounted where a node has its data. Unmounted when dropped.
#[derive(Debug)]
pub struct SmallDisk {
    dir: PathBuf,
}

impl SmallDisk {
    /// Requires the means to make one of so many megabytes, in a file beside the folder, and mounts it there.
    pub fn mount(dir: &Path, megabytes: u32) -> Option<SmallDisk> {
        needs::root().then(|| needs::program("mkfs.ext4"))??;
        let mounted = mount(dir, megabytes).inspect_err(|error| eprintln!("{error:#}"));
        needs::require(mounted.ok(), TestNeed::Other("loop devices"))
            .map(|()| SmallDisk { dir: dir.to_owned() })
    }

    /// Returns the folder, if the disk is mounted there. Otherwise a fault would hit the file system of the computer that runs the test.
    fn mount_point(&self) -> Result<&Path> {
        let (own, parent) = (fs::metadata(&self.dir)?, fs::metadata(self.dir.join(".."))?);
        ensure!(own.dev() != parent.dev(), "no disk is mounted at {}", self.dir.display());
        Ok(&self.dir)
    }

    /// Fills the disk. Concurrent writers may free some space again, so repeat until the node notices.
    ///
    /// # Errors
    /// When something else than the lack of space keeps it from writing.
    pub fn fill(&self) -> Result<()> {
        let mut ballast =
            fs::File::options().create(true).append(true).open(self.mount_point()?.join(BALLAST))?;
        let zeros = vec![0; 1 << 20];
        let mut size = zeros.len();
        while size > 0 {
            match ballast.write(&zeros[..size]) {
                Ok(_) => {}
                Err(error) if error.kind() == ErrorKind::StorageFull => size /= 2,
                Err(error) => return Err(error).context("filling a disk"),
            }
        }
        Ok(())
    }

    /// Gives the space back.
    ///
    /// # Errors
    /// When it cannot.
    pub fn clear(&self) -> Result<()> {
        match fs::remove_file(self.dir.join(BALLAST)) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(error).context("clearing a disk"),
            _ => Ok(()),
        }
    }

    /// Freezes the file system: writes and syncs block, and so does ending a blocked process.
    ///
    /// # Errors
    /// When it cannot be frozen.
    pub fn freeze(&self) -> Result<()> {
        run(Command::new("fsfreeze").arg("-f").arg(self.mount_point()?))
    }

    /// Makes the disk permanently read-only, as after a file system error.
    ///
    /// # Errors
    /// When that cannot be had.
    pub fn fail(&self) -> Result<()> {
        run(Command::new("mount").args(["-o", "remount,abort"]).arg(&self.dir))
    }

    /// Drops what was not synced, as a power cut does. No process may use the disk.
    ///
    /// # Errors
    /// When it cannot be mounted again.
    pub fn cut_power(&self) -> Result<()> {
        self.fail()?;
        self.mount_again()
    }

    /// Mounts a disk anew that has failed. No process may use it.
    ///
    /// # Errors
    /// When it cannot be mounted.
    pub fn mount_again(&self) -> Result<()> {
        run(Command::new("umount").arg(&self.dir))?;
        // The mount namespace of another test may keep the failed file system alive, and the same image would lead to it again.
        let (image, copy) = (self.dir.with_extension("disk"), self.dir.with_extension("copy"));
        run(Command::new("cp").arg("--sparse=always").arg(&image).arg(&copy))?;
        fs::rename(copy, &image)?;
        run(Command::new("mount").args(["-o", "loop"]).arg(image).arg(&self.dir))
    }

    /// Goes on with what waited; nothing, if it is not frozen.
    pub fn thaw(&self) {
        let _ = run(Command::new("fsfreeze").arg("-u").arg(&self.dir));
    }
}

fn mount(dir: &Path, megabytes: u32) -> Result<()> {
    fs::create_dir_all(dir)?;
    let image = dir.with_extension("disk");
    fs::File::create(&image)?.set_len(u64::from(megabytes) << 20)?;
    run(Command::new("mkfs.ext4").args(["-q", "-F", "-m", "0"]).arg(&image))?;
    run(Command::new("mount").args(["-o", "loop"]).arg(&image).arg(dir))
}

fn run(command: &mut Command) -> Result<()> {
    let output = command.output().with_context(|| format!("running {command:?}"))?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{command:?}: {}", stderr.trim());
    Ok(())
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        self.thaw();
        // Lazily: a process that is ending may have a file open.
        let _ = Command::new("umount").arg("-l").arg(&self.dir).output();
    }
}
