//! The files persistence writes to, over `std::fs`.

use redoubt_fsync::{private_file, private_folder};
use redoubt_persistence::disk::{File, Folder, Source, Syncer};
use std::fs::{self, OpenOptions};
use std::io::{Result, Write};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

/// A folder of the file system.
///
/// The same folder also when somebody renames it, as the working directory of `redis-server` is. If it is removed, it is made
/// again where it was.
#[derive(Clone, Debug)]
pub struct DiskFolder {
    path: PathBuf,
    opened: Arc<OpenFolder>,
    /// Names that lead to it from the open folder.
    below: PathBuf,
}

/// The configured path of a folder and, if it existed, an open handle that still finds it after a rename.
#[derive(Debug)]
struct OpenFolder {
    path: PathBuf,
    handle: Option<fs::File>,
}

impl OpenFolder {
    /// Returns the current path of the folder, following a rename on Linux. If the folder was deleted, creates it again
    /// at its original path.
    fn place(&self) -> PathBuf {
        let Some(handle) = &self.handle else { return self.path.clone() };
        if handle.metadata().is_ok_and(|folder| folder.nlink() == 0) {
            // Whoever uses it next says so if this fails.
            let _ = fs::create_dir_all(&self.path);
            return self.path.clone();
        }
        // Only Linux tells. Elsewhere it is where it was.
        let now = fs::read_link(format!("/proc/self/fd/{}", handle.as_raw_fd()));
        now.ok().filter(|now| now.is_dir()).unwrap_or_else(|| self.path.clone())
    }
}

impl DiskFolder {
    /// The folder at `path`; whether it exists shows when it is used.
    pub fn new(path: impl Into<PathBuf>) -> DiskFolder {
        let path = path.into();
        let opened = OpenFolder { path: path.clone(), handle: fs::File::open(&path).ok() };
        DiskFolder { path, opened: Arc::new(opened), below: PathBuf::new() }
    }

    /// Path of the folder when it was opened.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Present path of the folder.
    pub fn place(&self) -> PathBuf {
        self.opened.place().join(&self.below)
    }

    fn file(&self, name: &str) -> PathBuf {
        self.place().join(name)
    }
}

/// An open file of the real file system, behind the file traits of `persistence`. It shares its descriptor with the thread that syncs it,
/// so a process that has no free descriptor goes on writing its open files.
struct DiskFile(Arc<fs::File>);

impl Write for DiskFile {
    fn write(&mut self, buf: &[u8]) -> Result<usize> {
        (&*self.0).write(buf)
    }

    fn write_vectored(&mut self, slices: &[std::io::IoSlice<'_>]) -> Result<usize> {
        (&*self.0).write_vectored(slices)
    }

    fn flush(&mut self) -> Result<()> {
        Ok(())
    }
}

impl File for DiskFile {
    fn sync(&mut self) -> Result<()> {
        self.0.sync_data()
    }

    fn truncate(&mut self, len: u64) -> Result<()> {
        self.0.set_len(len)?;
        // One that was not opened to append goes on where it stood.
        std::io::Seek::seek(&mut &*self.0, std::io::SeekFrom::Start(len)).map(drop)
    }

    fn syncer(&self) -> Result<Box<dyn Syncer>> {
        Ok(Box::new(DiskFile(Arc::clone(&self.0))))
    }

    fn overwrite(&mut self, bytes: &[u8]) -> Result<()> {
        self.0.write_all_at(bytes, 0)
    }
}

impl Syncer for DiskFile {
    fn sync(&self) -> Result<()> {
        self.0.sync_data()
    }
}

/// A locked file. It is unlocked on drop, since a child process may have a copy of its descriptor.
struct LockedFile(fs::File);

impl Drop for LockedFile {
    fn drop(&mut self) {
        // Closing it releases the lock too.
        let _ = self.0.unlock();
    }
}

impl Folder for DiskFolder {
    fn lock(&self, name: &str) -> Result<Box<dyn Send + Sync>> {
        let file = private_file().append(true).create(true).open(self.file(name))?;
        match file.try_lock() {
            Ok(()) => {}
            Err(fs::TryLockError::Error(error)) => {
                tracing::warn!("The file system cannot lock {name} against other servers: {error}")
            }
            Err(taken) => return Err(taken.into()),
        }
        Ok(Box::new(LockedFile(file)))
    }

    fn create(&self, name: &str) -> Result<Box<dyn File>> {
        Ok(Box::new(DiskFile(
            private_file().write(true).create(true).truncate(true).open(self.file(name))?.into(),
        )))
    }

    fn append(&self, name: &str) -> Result<Box<dyn File>> {
        let file = private_file().append(true).create(true).open(self.file(name))?;
        Ok(Box::new(DiskFile(file.into())))
    }

    #[cfg_attr(not(target_os = "linux"), allow(unused_variables))]
    fn open_in_place(&self, name: &str, reserved: u64) -> Result<Box<dyn File>> {
        let file = private_file().write(true).create(true).truncate(false).open(self.file(name))?;
        // Not every file system can do that, and the identity then says so.
        #[cfg(target_os = "linux")]
        let _ = rustix::fs::fallocate(&file, rustix::fs::FallocateFlags::KEEP_SIZE, 0, reserved);
        file.sync_all()?;
        Ok(Box::new(DiskFile(file.into())))
    }

    fn identity(&self, name: &str) -> Result<(u64, u64, u64)> {
        let metadata = fs::metadata(self.file(name))?;
        // Not every file system knows the time.
        let created = metadata.created().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
        Ok((metadata.ino(), created.map_or(0, |since| since.as_nanos() as u64), metadata.blocks() * 512))
    }

    fn free_bytes(&self) -> Result<u64> {
        let space = rustix::fs::statvfs(self.place())?;
        // Some file systems in user space report no size at all.
        if space.f_blocks == 0 {
            return Err(std::io::ErrorKind::Unsupported.into());
        }
        Ok(space.f_bavail.saturating_mul(space.f_frsize))
    }

    fn read(&self, name: &str) -> Result<Box<dyn Source>> {
        Ok(Box::new(fs::File::open(self.file(name))?))
    }

    fn rename(&self, from: &str, to: &str) -> Result<()> {
        fs::rename(self.file(from), self.file(to))
    }

    fn move_into(&self, name: &str, subfolder: &str) -> Result<()> {
        fs::rename(self.file(name), self.file(subfolder).join(name))
    }

    fn remove(&self, name: &str) -> Result<()> {
        fs::remove_file(self.file(name))
    }

    fn truncate(&self, name: &str, len: u64) -> Result<()> {
        OpenOptions::new().write(true).open(self.file(name))?.set_len(len)
    }

    fn len(&self, name: &str) -> Result<u64> {
        Ok(fs::metadata(self.file(name))?.len())
    }

    fn modified(&self, name: &str) -> Result<Option<SystemTime>> {
        // Not every file system knows.
        Ok(fs::metadata(self.file(name))?.modified().ok())
    }

    fn names(&self) -> Result<Vec<String>> {
        let entries = fs::read_dir(self.place())?;
        // Names that are no text are none of ours.
        let names = entries.map(|entry| Ok(entry?.file_name().into_string().ok()));
        names.filter_map(Result::transpose).collect()
    }

    fn exists(&self, name: &str) -> Result<bool> {
        self.file(name).try_exists()
    }

    fn sync(&self) -> Result<()> {
        redoubt_fsync::sync_folder(self.place())
    }

    fn subfolder(&self, name: &str) -> Result<Arc<dyn Folder>> {
        if !fs::metadata(self.file(name))?.is_dir() {
            return Err(std::io::ErrorKind::NotADirectory.into());
        }
        let (path, below) = (self.path.join(name), self.below.join(name));
        Ok(Arc::new(DiskFolder { path, below, opened: Arc::clone(&self.opened) }))
    }

    fn make_subfolder(&self, name: &str) -> Result<Arc<dyn Folder>> {
        match private_folder().create(self.file(name)) {
            Err(error) if error.kind() != std::io::ErrorKind::AlreadyExists => Err(error),
            _ => self.subfolder(name),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use redoubt_persistence::disk::replace;

    /// The same calls as on the double of the tests, with the same outcome.
    #[test]
    fn it_does_what_the_trait_says() {
        let path = std::env::temp_dir().join(format!("redoubt-disk-{}", std::process::id()));
        fs::create_dir_all(&path).expect("a folder for the test");
        let root = DiskFolder::new(&path);
        let text = |folder: &dyn Folder, name: &str| {
            let mut text = String::new();
            folder.read(name).expect("a file").read_to_string(&mut text).expect("text");
            text
        };
        let sub = root.make_subfolder("d").expect("a new folder");
        assert!(root.make_subfolder("d").is_ok() && root.subfolder("e").is_err());
        replace(&root, "f", "temp-f", b"one").expect("room");
        let mut file = root.append("f").expect("it is there");
        file.write_all(b"two").expect("room");
        file.syncer().expect("a handle").sync().expect("a disk");
        root.truncate("f", 4).expect("it is there");
        file.write_all(b"!").expect("room");
        assert_eq!((text(&root, "f").as_str(), root.len("f").expect("it is there")), ("onet!", 5));
        root.move_into("f", "d").expect("it is there");
        sub.rename("f", "g").expect("it is there");
        assert!(!root.exists("f").expect("a folder") && sub.exists("g").expect("a folder"));
        assert_eq!(sub.names().expect("a folder"), ["g"]);
        sub.remove("g").expect("it is there");
        sub.sync().expect("a folder");
        assert_eq!(sub.names().expect("a folder"), Vec::<String>::new());
        fs::remove_dir_all(&path).expect("made above");
    }

    /// An administrator moves the folder, or removes it, while the server runs.
    #[test]
    fn it_stays_the_same_folder_under_another_name() {
        let at =
            |name: &str| std::env::temp_dir().join(format!("redoubt-disk-{name}-{}", std::process::id()));
        let (old, new) = (at("old"), at("new"));
        fs::create_dir_all(&old).expect("a folder for the test");
        let root = DiskFolder::new(&old);
        let sub = root.make_subfolder("d").expect("a new folder");
        fs::rename(&old, &new).expect("nobody is in the way");
        root.create("f").and(sub.create("g")).expect("a folder");
        assert!(new.join("f").exists() && new.join("d/g").exists() && !old.exists());
        fs::remove_dir_all(&new).expect("made above");
        root.create("f").expect("a folder is there again");
        assert!(old.join("f").exists() && sub.create("g").is_err());
        fs::remove_dir_all(&old).expect("made above");
    }
}
