//! Workers: threads with a current-thread runtime each, to which connections are pinned.

use super::connection::{ClientConnection, MovingConnection};
use super::worker_state::{ConnectionGuard, WorkerState};
use super::workers::{WorkerArrival, WorkerHandle, Workers};
use crate::state::Shared;
use redoubt_os::worker_activity::WorkerActivity;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::thread::JoinHandle;
use tokio::sync::{mpsc, oneshot};

/// Starts `count` workers. Returns the handle for giving them connections, and their threads.
pub(crate) fn start(count: usize, shared: &Arc<Shared>) -> std::io::Result<(Workers, Vec<JoinHandle<()>>)> {
    let (senders, receivers): (Vec<_>, Vec<_>) = (0..count).map(|_| mpsc::unbounded_channel()).unzip();
    let handles: Arc<[_]> =
        senders.into_iter().map(|arrivals| WorkerHandle { arrivals, load: Arc::default() }).collect();
    let start = |(index, incoming)| start_one(index, Arc::clone(shared), incoming, Arc::clone(&handles));
    let threads = receivers.into_iter().enumerate().map(start).collect::<Result<_, _>>()?;
    Ok((Workers::new(Arc::clone(shared), handles), threads))
}

fn start_one(
    index: usize,
    shared: Arc<Shared>,
    incoming: mpsc::UnboundedReceiver<WorkerArrival>,
    handles: Arc<[WorkerHandle]>,
) -> std::io::Result<JoinHandle<()>> {
    let (barrier, barriers) = mpsc::unbounded_channel();
    shared.add_worker(barrier);
    redoubt_os::runtime::start(&format!("worker-{index}"), &shared.core(), move || {
        super::scheduling::share_cores(handles.len());
        let activity = Arc::new(WorkerActivity::new(tokio::runtime::Handle::current().metrics()));
        shared.activities.add(Arc::clone(&activity));
        let worker = Rc::new(WorkerState::new(index, &shared, activity));
        serve(worker, shared, incoming, barriers, handles)
    })
}

/// Takes connections until the server stops.
async fn serve(
    worker: Rc<WorkerState>,
    shared: Arc<Shared>,
    mut incoming: mpsc::UnboundedReceiver<WorkerArrival>,
    mut barriers: mpsc::UnboundedReceiver<oneshot::Sender<()>>,
    handles: Arc<[WorkerHandle]>,
) {
    tokio::task::spawn_local(Arc::clone(&worker.wake_queue).serve(worker.local.borrow().index));
    loop {
        tokio::select! {
            Some(arrival) = incoming.recv() => adopt(arrival, &shared, &worker, &handles),
            Some(done) = barriers.recv() => {
                // Whoever asked may have given up waiting.
                let _ = done.send(());
            }
            else => return,
        }
    }
}

fn adopt(
    arrival: WorkerArrival,
    shared: &Arc<Shared>,
    worker: &Rc<WorkerState>,
    handles: &Arc<[WorkerHandle]>,
) {
    let (shared, worker, handles) = (Arc::clone(shared), Rc::clone(worker), Arc::clone(handles));
    let load = Arc::clone(&handles[worker.local.borrow().index].load);
    let (connection, served) = match arrival {
        WorkerArrival::Task(task) => return drop(tokio::task::spawn_local(task)),
        WorkerArrival::New(socket, client, _on_end) => {
            let served = ConnectionGuard { core: Arc::clone(&shared), id: client.id, load, _on_end };
            match socket.register() {
                Ok(socket) => (ClientConnection::new(socket, shared, client, worker), served),
                Err(error) => return tracing::warn!("could not register a connection: {error}"),
            }
        }
        WorkerArrival::Moved(connection, mut served) => {
            load.fetch_add(1, Relaxed);
            std::mem::replace(&mut served.load, load).fetch_sub(1, Relaxed);
            (connection.arrive(worker), served)
        }
    };
    // Boxed, and run by a function: a task keeps what it is given twice.
    let connection = Box::new(connection);
    begin(served, handles, move || connection.run());
}

/// Begins to serve a connection, and passes it on if `work` names another worker.
fn begin<F: Future<Output = Option<(usize, Box<MovingConnection>)>>>(
    served: ConnectionGuard,
    handles: Arc<[WorkerHandle]>,
    work: impl FnOnce() -> F + 'static,
) -> tokio::task::JoinHandle<()> {
    tokio::task::spawn_local(async move {
        if let Some((worker, connection)) = work().await {
            // A worker that is gone means that the server stops.
            let _ = handles[worker].arrivals.send(WorkerArrival::Moved(connection, served));
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use redoubt_config::Config;
    use redoubt_engine::client::Client;
    use redoubt_engine::core::Core;
    use std::sync::atomic::AtomicUsize;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    #[test]
    fn a_connection_whose_task_panics_is_counted_no_more() {
        let core = Arc::new(Core::new(Config::new(), std::sync::mpsc::channel().0, 1, None));
        core.clients.insert(1, Arc::new(Client::new(1, String::new(), String::new(), -1, 0)));
        core.connected.store(1, Relaxed);
        let load = Arc::new(AtomicUsize::new(1));
        let served =
            ConnectionGuard { core: Arc::clone(&core), id: 1, load: Arc::clone(&load), _on_end: None };
        let (mut stream, mut theirs) = tokio::io::duplex(64);
        redoubt_os::runtime::builder().build_local(Default::default()).unwrap().block_on(async {
            let task = begin(served, Arc::default(), move || async move {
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
