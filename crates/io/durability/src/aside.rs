//! A snapshot that is set aside at once, so that no start loads it and no save replaces it.

use crate::Storage;
use crate::received::{ReceivedSnapshot, SnapshotDestination};
use crate::snapshot::{Aux, Format, SnapshotError, SnapshotTurn, Target};
use redoubt_persistence::disk::set_aside;
use std::io::{self, Write};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};

/// The temporary file of such a snapshot, and the channel for its outcome.
struct AsideTarget {
    shared: Arc<Storage>,
    name: String,
    file: Option<ReceivedSnapshot>,
    done: Sender<Result<String, SnapshotError>>,
}

/// Begins to save the data as `name.set-aside-N`. The result gets that name once the file is durable, or the error.
pub fn save_aside(
    shared: &Arc<Storage>,
    turn: SnapshotTurn<'_>,
    name: &str,
) -> Receiver<Result<String, SnapshotError>> {
    let (done, outcome) = channel();
    let target = AsideTarget { shared: Arc::clone(shared), name: name.into(), file: None, done };
    turn.start(
        shared,
        Format::Rdb(shared.values().snapshot.options()),
        |_| Aux::new(),
        vec![Box::new(target)],
    );
    outcome
}

impl Target for AsideTarget {
    fn cut(&mut self, _offset: u64) {}

    fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        match &mut self.file {
            Some(file) => file,
            none => none.insert(ReceivedSnapshot::create(
                &self.shared,
                SnapshotDestination::File(self.name.clone()),
            )?),
        }
        .write_all(bytes)
    }

    fn end(self: Box<Self>, outcome: Result<(), SnapshotError>) {
        let AsideTarget { shared, name, file, done } = *self;
        let kept = outcome.and_then(|()| {
            file.ok_or(SnapshotError::Cancelled)?.install(&shared)?;
            Ok(set_aside::files(&*shared.folder(), &[name])?.concat())
        });
        // The send fails if the caller of `save_aside` has dropped the receiver. The file is kept all the same.
        let _ = done.send(kept);
    }
}
