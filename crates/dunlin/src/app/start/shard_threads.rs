//! Runs the shards: each on its own thread, or a single one as a task for an in-process application.

use std::io;
use std::sync::Arc;

use tokio::sync::{oneshot, watch};

use super::StartError;
use crate::app::blocking_work::BlockingWork;
use crate::app::runtimes::{RuntimeSlot, Runtimes};
use crate::app::shards::{Guests, ShardRuntime, Shards};
use crate::edge::{
    BoundListener, ConnectionLimiter, EVENTS_MAX, MemoryConnector, MemoryNet, Shard, ShardHandle,
    ShardListeners, SocketNet,
};

/// Runs each shard on its own thread, and waits until all are serving.
pub(super) async fn run_threads(
    handles: Vec<Arc<ShardHandle>>,
    bound: Vec<Vec<BoundListener>>,
    gate: &Arc<ConnectionLimiter>,
    ended: &Arc<watch::Sender<usize>>,
    owner: &mut Runtimes,
) -> Result<(Vec<oneshot::Receiver<()>>, Shards), StartError> {
    let failed = |source| StartError::Shard(Arc::new(source));
    let mut shards = Vec::new();
    let mut runtimes = Vec::new();

    for (handle, listeners) in handles.into_iter().zip(ShardListeners::share(bound)) {
        let (done, is_done) = oneshot::channel();
        let (ready, is_ready) = oneshot::channel();
        let gate = gate.clone();
        let exit = ShardExit {
            slot: owner.slot(),
            blocking_work: owner.add_blocking_work(),
            ended: ended.clone(),
            done,
        };

        let run = move || run_shard(handle, listeners, gate, ready, exit);
        std::thread::Builder::new().name("dunlin-runtime".to_owned()).spawn(run).map_err(failed)?;
        let runtime =
            is_ready.await.map_err(|_| io::Error::other("the shard's thread exited during startup"));
        runtimes.push(runtime.flatten().map_err(failed)?);
        shards.push(is_done);
    }
    Ok((shards, Shards::new(runtimes)))
}

/// Where a shard reports its exit, and leaves its runtime.
struct ShardExit {
    slot: RuntimeSlot,
    blocking_work: BlockingWork,
    ended: Arc<watch::Sender<usize>>,
    done: oneshot::Sender<()>,
}

/// Runs a shard until it exits. Reports through `ready` whether its runtime and poller were created.
fn run_shard(
    handle: Arc<ShardHandle>,
    listeners: ShardListeners,
    gate: Arc<ConnectionLimiter>,
    ready: oneshot::Sender<io::Result<ShardRuntime>>,
    exit: ShardExit,
) {
    let index = handle.index;
    // Not `new_current_thread`: room handlers may call `block_in_place`, and this way waking a busy shard
    // takes no system call.
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    exit.blocking_work.track(&mut builder);
    if let Some(interval) = handle.app.gate.pacing {
        let pacer = handle.pacer.clone();
        builder.on_thread_park(move || pacer.wait(interval));
    }
    let runtime =
        match builder.worker_threads(1).thread_name(format!("dunlin-shard-{index}")).enable_all().build() {
            Ok(runtime) => runtime,
            // The startup future may have been dropped.
            Err(error) => return drop(ready.send(Err(error))),
        };
    let serving = runtime.spawn(async move {
        crate::service::Tasks::let_thread_borrow();
        let net = match SocketNet::new(listeners, gate, EVENTS_MAX) {
            Ok(net) => net,
            Err(error) => {
                drop(ready.send(Err(error)));
                return None;
            }
        };
        let (guests, runtime) = Guests::new(handle.inbox.pulse.clone());
        drop(ready.send(Ok(runtime)));
        if let Err(error) = Shard::new(net, handle).watched().run().await {
            tracing::error!(shard = index, %error, "a shard failed");
        }
        guests.close()
    });
    // The panic hook has already reported any panic.
    let Ok(last_guest) = runtime.block_on(serving) else { return exit.slot.fill(runtime) };

    let ShardExit { slot, ended, done, .. } = exit;
    let report = || {
        ended.send_modify(|count| *count += 1);
        // The node may have been dropped.
        done.send(()).ok();
    };
    if let Some(last_guest) = last_guest {
        report();
        runtime.block_on(last_guest);
        slot.fill(runtime);
    } else {
        // In this order, the rest of the shutdown finds the runtime in its slot.
        slot.fill(runtime);
        report();
    }
}

/// Runs a single shard as a task on the current runtime.
pub(super) fn run_local(
    handles: Vec<Arc<ShardHandle>>,
    ended: &Arc<watch::Sender<usize>>,
) -> (Vec<oneshot::Receiver<()>>, MemoryConnector) {
    let (net, connector) = MemoryNet::new();
    let mut shards = Vec::new();

    if let Some(handle) = handles.into_iter().next() {
        let (done, is_done) = oneshot::channel();
        let ended = ended.clone();
        let shard = Shard::new(net, handle);

        tokio::spawn(async move {
            if let Err(error) = shard.run().await {
                tracing::error!(%error, "the in-process shard failed");
            }
            ended.send_modify(|count| *count += 1);
            // The node may have been dropped.
            done.send(()).ok();
        });
        shards.push(is_done);
    }
    (shards, connector)
}
