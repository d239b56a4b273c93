//! Throttles CPU-bound futures. A TLS handshake needs half a millisecond of CPU time. If thousands were runnable at once, they would delay
//! every order and call by a second.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use tokio::sync::Semaphore;

/// Limits how many futures are runnable at once. Waiting futures run in FIFO order.
pub struct Throttle {
    begin: Semaphore,
    /// Started futures have their own queue, so they do not wait behind all new ones.
    resume: Semaphore,
}

impl Throttle {
    pub fn new(concurrency: usize) -> Self {
        Throttle {
            begin: Semaphore::new(concurrency),
            resume: Semaphore::new(concurrency),
        }
    }

    /// Runs `work` to completion. It holds a permit while it is polled, but not while it waits for the peer.
    pub async fn run<F: Future>(&self, work: F) -> F::Output {
        let mut work = pin!(work);
        let mut queue = &self.begin;
        loop {
            // The semaphore is never closed.
            let mut permit = queue.acquire().await.ok();
            // Let all other tasks run and the sockets be polled, which a busy runtime does only every 61 tasks.
            tokio::task::yield_now().await;
            let mut polled = false;
            let step = poll_fn(|context| {
                if std::mem::replace(&mut polled, true) {
                    return Poll::Ready(None); // Woken: queue for the next permit.
                }
                let step = work.as_mut().poll(context);
                permit.take();
                step.map(Some)
            });
            if let Some(output) = step.await {
                return output;
            }
            queue = &self.resume;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::time::Duration;
    use tokio::task::{JoinSet, yield_now};
    use tokio::time::timeout;

    /// Simulates CPU-bound steps, and yields between them.
    async fn steps(count: usize, now: &AtomicUsize, most: &AtomicUsize) {
        for _ in 0..count {
            let running = now.fetch_add(1, Ordering::SeqCst) + 1;
            most.fetch_max(running, Ordering::SeqCst);
            std::thread::sleep(Duration::from_micros(200));
            now.fetch_sub(1, Ordering::SeqCst);
            yield_now().await;
        }
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 4)]
    async fn concurrency_is_limited_and_all_futures_finish() {
        let throttle = Arc::new(Throttle::new(1));
        let now = Arc::new(AtomicUsize::new(0));
        let most = Arc::new(AtomicUsize::new(0));
        let mut set = JoinSet::new();
        for _ in 0..50 {
            let throttle = throttle.clone();
            let now = now.clone();
            let most = most.clone();
            set.spawn(async move { throttle.run(steps(4, &now, &most)).await });
        }
        set.join_all().await;
        // One new future and one started future.
        assert!(most.load(Ordering::SeqCst) <= 2);
    }

    #[tokio::test(start_paused = true)]
    async fn a_pending_future_holds_no_permit() {
        let throttle = Arc::new(Throttle::new(1));
        let stuck = throttle.clone();
        let stuck = tokio::spawn(async move { stuck.run(std::future::pending::<()>()).await });
        for _ in 0..3 {
            let step = timeout(Duration::from_secs(5), throttle.run(yield_now())).await;
            step.expect("a pending future must not hold a permit");
        }
        stuck.abort();
    }

    #[tokio::test]
    async fn started_futures_run_before_new_ones() {
        let throttle = Arc::new(Throttle::new(1));
        let order = Arc::new(std::sync::Mutex::new(Vec::new()));
        let (wake, woken) = tokio::sync::oneshot::channel::<()>();
        let first = throttle.clone();
        let log = order.clone();
        let first = tokio::spawn(async move {
            first.run(async { woken.await.ok() }).await;
            log.lock().unwrap().push("begun first");
        });
        yield_now().await;
        let mut set = JoinSet::new();
        for _ in 0..20 {
            let throttle = throttle.clone();
            let log = order.clone();
            set.spawn(async move {
                throttle.run(yield_now()).await;
                log.lock().unwrap().push("later");
            });
        }
        wake.send(()).unwrap();
        first.await.unwrap();
        set.join_all().await;
        assert!(order.lock().unwrap()[..3].contains(&"begun first"));
    }
}
