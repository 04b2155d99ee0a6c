//! A layer over the faulty disk that holds a server's thread at a chosen step, and cuts the server off at a crash.

use redoubt_persistence::disk::faults::Operation;
use redoubt_persistence::disk::{File, Folder, Source, Syncer};
use std::io::{Error, Read, Result, Seek, SeekFrom, Write};
use std::sync::{Arc, Condvar, Mutex, MutexGuard};

/// The step at which a trap holds.
#[derive(Clone, Copy, Debug)]
pub(super) enum TrapPlace {
    /// The change of the disk that comes after so many others.
    Change(u32),
    /// The first step on a file with this in its name. A `crash_point` looks for a file with the name of its step.
    File(&'static str),
    /// The first read of a file's bytes.
    Read,
}

/// The kinds of steps on a disk.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum DiskStep {
    Change(Operation),
    Look,
    Read,
}

/// The state of a process's access to its disk.
#[derive(Clone, Copy, Default, PartialEq)]
pub(super) enum DiskPower {
    #[default]
    On,
    /// Every step waits, so a crashed server that has yet to end confirms nothing.
    Frozen,
    /// Every step fails.
    Off,
}

/// The trap that is set, and the step that it holds with the name of its file.
#[derive(Default)]
struct TrapState {
    power: DiskPower,
    armed: Option<TrapPlace>,
    held: Option<(DiskStep, String)>,
}

/// The traps of one process.
#[derive(Default)]
pub(super) struct DiskTraps {
    state: Mutex<TrapState>,
    changed: Condvar,
}

impl DiskTraps {
    fn lock(&self) -> MutexGuard<'_, TrapState> {
        self.state.lock().expect("no panic")
    }

    /// Lets the held step go on, and sets the next trap.
    pub(super) fn go_on_until(&self, place: Option<TrapPlace>) {
        let mut state = self.lock();
        (state.armed, state.held) = (place, None);
        self.changed.notify_all();
    }

    pub(super) fn held(&self) -> Option<(DiskStep, String)> {
        self.lock().held.clone()
    }

    /// No step is under way when this returns.
    pub(super) fn set_power(&self, power: DiskPower) {
        self.lock().power = power;
        self.changed.notify_all();
    }

    fn pass<T>(&self, step: DiskStep, name: &str, run: impl FnOnce() -> Result<T>) -> Result<T> {
        let mut state = self.lock();
        let is_caught = match (&mut state.armed, step) {
            (Some(TrapPlace::Change(left)), DiskStep::Change(_)) => {
                std::mem::replace(left, left.saturating_sub(1)) == 0
            }
            (Some(TrapPlace::File(part)), _) => name.contains(*part),
            (Some(TrapPlace::Read), DiskStep::Read) => true,
            _ => false,
        };
        let caught = is_caught.then(|| (step, name.to_owned()));
        if is_caught {
            (state.armed, state.held) = (None, caught.clone());
        }
        let waits = |state: &mut TrapState| match state.power {
            DiskPower::On => is_caught && state.held == caught,
            power => power == DiskPower::Frozen,
        };
        let state = self.changed.wait_while(state, waits).expect("no panic");
        if state.power == DiskPower::Off { Err(Error::other("the machine has crashed")) } else { run() }
    }
}

/// A folder or an open file whose steps pass the traps.
pub(super) struct Trapped<T> {
    inner: T,
    name: String,
    traps: Arc<DiskTraps>,
}

impl Trapped<Arc<dyn Folder>> {
    pub(super) fn root(inner: Arc<dyn Folder>, traps: &Arc<DiskTraps>) -> Arc<dyn Folder> {
        Arc::new(Trapped { inner, name: ".".into(), traps: Arc::clone(traps) })
    }

    fn change<T>(&self, operation: Operation, name: &str, run: impl FnOnce() -> Result<T>) -> Result<T> {
        self.traps.pass(DiskStep::Change(operation), name, run)
    }
}

impl<T> Trapped<T> {
    fn wrap<U>(&self, name: &str, inner: U) -> Trapped<U> {
        Trapped { inner, name: name.into(), traps: Arc::clone(&self.traps) }
    }
}

impl Folder for Trapped<Arc<dyn Folder>> {
    fn create(&self, name: &str) -> Result<Box<dyn File>> {
        Ok(Box::new(self.wrap(name, self.change(Operation::Create, name, || self.inner.create(name))?)))
    }

    fn append(&self, name: &str) -> Result<Box<dyn File>> {
        Ok(Box::new(self.wrap(name, self.change(Operation::Create, name, || self.inner.append(name))?)))
    }

    fn open_in_place(&self, name: &str, reserved: u64) -> Result<Box<dyn File>> {
        let file = self.change(Operation::Sync, name, || self.inner.open_in_place(name, reserved))?;
        Ok(Box::new(self.wrap(name, file)))
    }

    fn identity(&self, name: &str) -> Result<(u64, u64, u64)> {
        self.inner.identity(name)
    }

    fn read(&self, name: &str) -> Result<Box<dyn Source>> {
        Ok(Box::new(self.wrap(name, self.inner.read(name)?)))
    }

    fn rename(&self, from: &str, to: &str) -> Result<()> {
        self.change(Operation::Rename, to, || self.inner.rename(from, to))
    }

    fn move_into(&self, name: &str, subfolder: &str) -> Result<()> {
        self.change(Operation::Rename, name, || self.inner.move_into(name, subfolder))
    }

    fn remove(&self, name: &str) -> Result<()> {
        self.change(Operation::Remove, name, || self.inner.remove(name))
    }

    fn truncate(&self, name: &str, len: u64) -> Result<()> {
        self.change(Operation::Truncate, name, || self.inner.truncate(name, len))
    }

    fn len(&self, name: &str) -> Result<u64> {
        self.inner.len(name)
    }

    fn names(&self) -> Result<Vec<String>> {
        self.inner.names()
    }

    fn exists(&self, name: &str) -> Result<bool> {
        self.traps.pass(DiskStep::Look, name, || self.inner.exists(name))
    }

    fn sync(&self) -> Result<()> {
        self.change(Operation::SyncFolder, &self.name, || self.inner.sync())
    }

    fn subfolder(&self, name: &str) -> Result<Arc<dyn Folder>> {
        Ok(Arc::new(self.wrap(name, self.inner.subfolder(name)?)))
    }

    fn make_subfolder(&self, name: &str) -> Result<Arc<dyn Folder>> {
        Ok(Arc::new(
            self.wrap(name, self.traps.pass(DiskStep::Look, name, || self.inner.make_subfolder(name))?),
        ))
    }
}

impl Write for Trapped<Box<dyn File>> {
    fn write(&mut self, bytes: &[u8]) -> Result<usize> {
        self.traps.pass(DiskStep::Change(Operation::Write), &self.name, || self.inner.write(bytes))
    }

    fn flush(&mut self) -> Result<()> {
        self.inner.flush()
    }
}

impl File for Trapped<Box<dyn File>> {
    fn sync(&mut self) -> Result<()> {
        self.traps.pass(DiskStep::Change(Operation::Sync), &self.name, || self.inner.sync())
    }

    fn truncate(&mut self, len: u64) -> Result<()> {
        self.traps.pass(DiskStep::Change(Operation::Truncate), &self.name, || self.inner.truncate(len))
    }

    fn syncer(&self) -> Result<Box<dyn Syncer>> {
        Ok(Box::new(self.wrap(&self.name, self.inner.syncer()?)))
    }

    fn overwrite(&mut self, bytes: &[u8]) -> Result<()> {
        self.traps.pass(DiskStep::Change(Operation::Write), &self.name, || self.inner.overwrite(bytes))
    }
}

impl Syncer for Trapped<Box<dyn Syncer>> {
    fn sync(&self) -> Result<()> {
        self.traps.pass(DiskStep::Change(Operation::Sync), &self.name, || self.inner.sync())
    }
}

impl Read for Trapped<Box<dyn Source>> {
    fn read(&mut self, bytes: &mut [u8]) -> Result<usize> {
        self.traps.pass(DiskStep::Read, &self.name, || self.inner.read(bytes))
    }
}

impl Seek for Trapped<Box<dyn Source>> {
    fn seek(&mut self, to: SeekFrom) -> Result<u64> {
        self.inner.seek(to)
    }
}
