//! Workers: threads with a current-thread runtime each, to which connections are pinned.

use super::connection::ClientConnection;
use super::worker_state::{ConnectionGuard, WorkerState};
use super::workers::{NewConnection, WorkerHandle};
use redoubt_deployment::Shared;
use redoubt_system::worker_activity::WorkerActivity;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::thread::JoinHandle;
use tokio::runtime::{LocalOptions, LocalRuntime};
use tokio::sync::{mpsc, oneshot};

/// A running worker thread: the handle for giving it connections, and its join handle.
pub(crate) struct Worker {
    pub(crate) handle: WorkerHandle,
    pub(crate) thread: JoinHandle<()>,
}

/// Starts worker `index`.
pub(crate) fn start(index: usize, shared: Arc<Shared>) -> std::io::Result<Worker> {
    let (arrivals, incoming) = mpsc::unbounded_channel();
    let (barrier, barriers) = mpsc::unbounded_channel();
    shared.add_worker(barrier);
    let load = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&load);
    // The runtime belongs to its thread, so only there it can be built.
    let (built, is_built) = std::sync::mpsc::channel();
    let thread = std::thread::Builder::new().name(format!("worker-{index}")).spawn(move || {
        let runtime = match runtime() {
            Ok(runtime) => runtime,
            Err(error) => return drop(built.send(Err(error))),
        };
        let activity = Arc::new(WorkerActivity::new(runtime.metrics()));
        shared.activities.add(Arc::clone(&activity));
        drop(built.send(Ok(())));
        let worker = Rc::new(WorkerState::new(index, &shared, activity));
        runtime.block_on(serve(worker, shared, incoming, barriers, counted));
    })?;
    is_built.recv().map_err(std::io::Error::other)??;
    Ok(Worker { handle: WorkerHandle { arrivals, load }, thread })
}

/// Builds a worker's runtime, whose tasks never leave the thread.
fn runtime() -> std::io::Result<LocalRuntime> {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        // Two for each of some dozens of connections: they run their batches, then they write.
        .event_interval(128)
        .build_local(LocalOptions::default())
}

/// Takes connections until the server stops.
async fn serve(
    worker: Rc<WorkerState>,
    shared: Arc<Shared>,
    mut incoming: mpsc::UnboundedReceiver<NewConnection>,
    mut barriers: mpsc::UnboundedReceiver<oneshot::Sender<()>>,
    load: Arc<AtomicUsize>,
) {
    let mut stop = shared.stop.subscribe();
    loop {
        tokio::select! {
            arrival = incoming.recv() => match arrival {
                Some(arrival) => adopt(arrival, &shared, &worker, &load),
                None => return,
            },
            Some(done) = barriers.recv() => {
                // Whoever asked may have given up waiting.
                let _ = done.send(());
            }
            _ = stop.wait_for(|stop| *stop) => return,
        }
    }
}

fn adopt(arrival: NewConnection, shared: &Arc<Shared>, worker: &Rc<WorkerState>, load: &Arc<AtomicUsize>) {
    let NewConnection { socket, client } = arrival;
    let (shared, worker) = (Arc::clone(shared), Rc::clone(worker));
    let served = ConnectionGuard { core: Arc::clone(&shared), id: client.id, load: Arc::clone(load) };
    match socket.register() {
        Ok(socket) => {
            // Boxed, and made by a function: a task keeps what it is given twice.
            begin(served, move || Box::new(ClientConnection::new(socket, shared, client, worker)).run());
        }
        Err(error) => {
            tracing::warn!("could not register a connection: {error}");
        }
    }
}

/// Begins to serve a connection.
fn begin<F: Future<Output = ()>>(
    served: ConnectionGuard,
    work: impl FnOnce() -> F + 'static,
) -> tokio::task::JoinHandle<()> {
    tokio::task::spawn_local(async move {
        let _served = served;
        work().await;
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use redoubt_config::Config;
    use redoubt_engine::client::Client;
    use redoubt_engine::core::Core;
    use std::sync::atomic::Ordering::Relaxed;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    #[test]
    fn a_connection_whose_task_panics_is_counted_no_more() {
        let core = Arc::new(Core::new(Config::new(), std::sync::mpsc::channel().0, 1, None));
        core.clients.insert(1, Arc::new(Client::new(1, String::new(), String::new(), -1, 0)));
        core.connected.store(1, Relaxed);
        let load = Arc::new(AtomicUsize::new(1));
        let served = ConnectionGuard { core: Arc::clone(&core), id: 1, load: Arc::clone(&load) };
        let (mut stream, mut theirs) = tokio::io::duplex(64);
        runtime().unwrap().block_on(async {
            let task = begin(served, move || async move {
                theirs.read_exact(&mut [0; 6]).await.unwrap();
                panic!("on purpose");
            });
            stream.write_all(b"PING\r\n").await.unwrap();
            assert_eq!(stream.read(&mut [0; 9]).await.unwrap(), 0, "the connection is closed");
            assert!(task.await.is_err());
        });
        assert_eq!((load.load(Relaxed), core.connected.load(Relaxed), core.clients.len()), (0, 0, 0));
    }
}
