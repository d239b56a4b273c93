//! A client load for a cluster: requests at a steady rate through every given address, and watches that must stay open.
//! Each handshake verifies the certificate against the cluster's CA and the dialled name.
//!
//! It runs in this process, on the lab's network.

mod access;
mod call;
mod connection;
mod counts;
mod handshake;
mod watch;
mod writes;

pub use access::{Access, Target};
pub use counts::Counts;
pub use handshake::{certificate, serves_as};
pub use writes::Writes;

use crate::lab::Lab;
use crate::locked;
use anyhow::{Context, Result, anyhow, ensure};
use call::Caller;
use counts::Tally;
use std::num::NonZeroUsize;
use std::sync::atomic::{AtomicU32, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use tokio::runtime::Runtime;
use tokio::sync::{Semaphore, oneshot};
use tokio::task::AbortHandle;
use tokio::time::MissedTickBehavior;

/// Requests per second across all addresses. Half of them start with a handshake. A few times more would saturate a
/// small machine and slow down the operation under test.
pub const RATE: u32 = 100;
/// Ticks per second: enough to spread the requests, and few enough that timers are cheap.
const TICKS: u32 = 50;
/// The limit on requests in flight, far above what two cores need at this rate. An overloaded machine skips requests,
/// because queued ones would time out and count as failures of the cluster.
const IN_FLIGHT: usize = 200;
/// Watches per address.
const WATCHES: usize = 4;

pub struct Load {
    shared: Arc<Shared>,
    runtime: Option<Runtime>,
    stop: Option<oneshot::Sender<()>>,
    driver: Option<JoinHandle<()>>,
}

struct Shared {
    access: Access,
    tally: Arc<Tally>,
    routes: Mutex<Vec<Route>>,
    /// Requests per second.
    rate: AtomicU32,
    /// One in this many requests starts with a handshake.
    fresh: AtomicUsize,
    /// Each request in flight holds a clone of the value that was here when it was sent.
    sent: Mutex<Arc<()>>,
}

/// An address in use.
#[derive(Clone)]
struct Route {
    caller: Arc<Caller>,
    watches: Vec<AbortHandle>,
}

impl Load {
    /// Starts the load through these addresses. Returns once each has responded and its watches are open.
    pub fn start(lab: &Lab, access: Access, targets: &[Target]) -> Result<Self> {
        let shared = Arc::new(Shared {
            access,
            tally: Arc::default(),
            routes: Mutex::default(),
            rate: AtomicU32::new(RATE),
            fresh: AtomicUsize::new(2),
            sent: Mutex::default(),
        });
        // Threads inherit the network of the one that starts them.
        let runtime = lab.beside_hosts(|| {
            tokio::runtime::Builder::new_multi_thread()
                .worker_threads(2)
                .enable_all()
                .build()
        })??;
        let mut load = Load {
            shared: Arc::clone(&shared),
            runtime: Some(runtime),
            stop: None,
            driver: None,
        };
        for target in targets {
            load.through(target)?;
        }
        let (stop, stopped) = oneshot::channel();
        let handle = load.runtime()?.handle().clone();
        load.stop = Some(stop);
        load.driver = Some(std::thread::spawn(move || {
            handle.block_on(drive(shared, stopped));
        }));
        Ok(load)
    }

    /// Adds an address.
    pub fn through(&self, target: &Target) -> Result<()> {
        let caller = Arc::new(Caller::new(
            &self.shared.access,
            target,
            Arc::clone(&self.shared.tally),
        )?);
        let proving = Arc::clone(&caller);
        self.on_the_lab(async move { proving.prove().await })?
            .map_err(|error| anyhow!("{target} does not answer: {error}"))?;
        let mut watches = Vec::new();
        for _ in 0..WATCHES {
            let opening = Arc::clone(&caller);
            let watch = self
                .on_the_lab(async move { opening.watch().await })?
                .map_err(|error| anyhow!("no watch through {target}: {error}"))?;
            let task = self
                .runtime()?
                .spawn(watch::hold(Arc::clone(&caller), watch));
            watches.push(task.abort_handle());
        }
        locked(&self.shared.routes).push(Route { caller, watches });
        Ok(())
    }

    /// Stops using an address, like a client that was reconfigured.
    pub fn not_through(&self, target: &Target) -> Result<()> {
        let mut routes = locked(&self.shared.routes);
        let at = routes
            .iter()
            .position(|route| route.caller.target() == target);
        let route = routes.remove(at.with_context(|| format!("{target} is not in use"))?);
        route.watches.iter().for_each(AbortHandle::abort);
        Ok(())
    }

    /// Sets the requests per second. The default is [`RATE`].
    pub fn at_rate(&self, rate: u32) {
        self.shared.rate.store(rate, Ordering::Relaxed);
    }

    /// Starts one in this many requests with a handshake. The default is every other.
    pub fn handshake_every(&self, requests: NonZeroUsize) {
        self.shared.fresh.store(requests.get(), Ordering::Relaxed);
    }

    pub fn counts(&self) -> Counts {
        self.shared.tally.counts()
    }

    /// Waits until `more` further requests have succeeded and all earlier ones have finished. Any request lost by a
    /// preceding action is then counted.
    pub fn answered(&self, more: u64, timeout: Duration) -> Result<()> {
        let before = self.counts().ok;
        crate::lab::eventually(timeout, &format!("{more} more answers"), || {
            Ok((self.counts().ok >= before + more).then_some(()))
        })?;
        let sent = std::mem::take(&mut *locked(&self.shared.sent));
        crate::lab::eventually(timeout, "the answers to all requests", || {
            Ok((Arc::strong_count(&sent) == 1).then_some(()))
        })
    }

    /// Stops the load, after waiting for the requests in flight.
    pub fn finish(mut self) -> Result<Counts> {
        drop(self.stop.take());
        if let Some(driver) = self.driver.take() {
            driver.join().map_err(|_| anyhow!("the load panicked"))?;
        }
        for route in locked(&self.shared.routes).drain(..) {
            route.watches.iter().for_each(AbortHandle::abort);
        }
        Ok(self.counts())
    }

    /// Runs `work` on a runtime thread, because the calling thread is not on the lab's network.
    fn on_the_lab<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Result<T> {
        let runtime = self.runtime()?;
        Ok(runtime.block_on(runtime.spawn(work))?)
    }

    fn runtime(&self) -> Result<&Runtime> {
        self.runtime.as_ref().context("the load has ended")
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        drop(self.stop.take());
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

/// Sends requests to the addresses in turn, with and without a new handshake.
async fn drive(shared: Arc<Shared>, mut stopped: oneshot::Receiver<()>) {
    let room = Arc::new(Semaphore::new(IN_FLIGHT));
    let mut ticks = tokio::time::interval(Duration::from_secs(1) / TICKS);
    // Do not send a burst after the machine was busy.
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let begun = Instant::now();
    let mut number = 0_usize;
    // Carries the remainder, so that a rate need not be a multiple of the ticks.
    let mut owed = 0;
    loop {
        tokio::select! {
            // The runtime may be gone after the stop, and its timer would panic.
            biased;
            _ = &mut stopped => break,
            _ = ticks.tick() => {}
        }
        shared.tally.lasted(begun.elapsed());
        owed += shared.rate.load(Ordering::Relaxed);
        let due = owed / TICKS;
        owed %= TICKS;
        for _ in 0..due {
            let callers: Vec<_> = locked(&shared.routes)
                .iter()
                .map(|route| Arc::clone(&route.caller))
                .collect();
            let Some(caller) = callers.get(number % callers.len().max(1)) else {
                break;
            };
            let Ok(permit) = Arc::clone(&room).try_acquire_owned() else {
                shared.tally.skipped();
                continue;
            };
            let caller = Arc::clone(caller);
            let turn = number / callers.len();
            let fresh = turn.is_multiple_of(shared.fresh.load(Ordering::Relaxed));
            let sent = Arc::clone(&locked(&shared.sent));
            tokio::spawn(async move {
                caller.call(fresh, turn / 2).await;
                drop((permit, sent));
            });
            number += 1;
        }
    }
    // Holding all permits means that nothing is in flight. Each call has its own timeout.
    let all = u32::try_from(IN_FLIGHT).unwrap_or(u32::MAX);
    drop(room.acquire_many(all).await);
}

/// Checks that no request failed and no watch ended.
pub fn ensure_no_failures(counts: &Counts, at_least: u64) -> Result<()> {
    ensure!(
        counts.failed == 0 && counts.watches_ended == 0,
        "clients saw failures: {counts}"
    );
    ensure!(
        counts.ok >= at_least,
        "too few requests for a meaningful result: {counts}"
    );
    Ok(())
}
