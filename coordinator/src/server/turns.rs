//! Throttles CPU-bound futures. A TLS handshake needs half a millisecond of CPU time. If thousands were runnable at once, they would delay
//! every order and call by a second.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use tokio::sync::Semaphore;

/// Limits how many futures are runnable at once. Waiting futures run in FIFO order.
pub struct Turns {
    begin: Semaphore,
    /// Started futures have their own queue, so they do not wait behind all new ones.
    go_on: Semaphore,
}

impl Turns {
    pub fn new(at_once: usize) -> Self {
        Turns {
            begin: Semaphore::new(at_once),
            go_on: Semaphore::new(at_once),
        }
    }

    /// Runs `work` to completion. It holds a permit while it is polled, but not while it waits for the peer.
    pub async fn run<F: Future>(&self, work: F) -> F::Output {
        let mut work = pin!(work);
        let mut turns = &self.begin;
        loop {
            // The semaphore is never closed.
            let mut turn = turns.acquire().await.ok();
            // Let all other tasks run and the sockets be polled, which a busy runtime does only every 61 tasks.
            tokio::task::yield_now().await;
            let mut polled = false;
            let step = poll_fn(|context| {
                if std::mem::replace(&mut polled, true) {
                    return Poll::Ready(None); // Woken: queue for the next permit.
                }
                let step = work.as_mut().poll(context);
                turn.take();
                step.map(Some)
            });
            if let Some(output) = step.await {
                return output;
            }
            turns = &self.go_on;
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
            let inside = now.fetch_add(1, Ordering::SeqCst) + 1;
            most.fetch_max(inside, Ordering::SeqCst);
            std::thread::sleep(Duration::from_micros(200));
            now.fetch_sub(1, Ordering::SeqCst);
            yield_now().await;
        }
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 4)]
    async fn no_more_compute_at_a_time_and_all_come_to_their_end() {
        let turns = Arc::new(Turns::new(1));
        let (now, most) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicUsize::new(0)));
        let mut set = JoinSet::new();
        for _ in 0..50 {
            let (turns, now, most) = (turns.clone(), now.clone(), most.clone());
            set.spawn(async move { turns.run(steps(4, &now, &most)).await });
        }
        set.join_all().await;
        // One new future and one started future.
        assert!(most.load(Ordering::SeqCst) <= 2);
    }

    #[tokio::test(start_paused = true)]
    async fn who_waits_for_the_other_side_holds_up_nobody() {
        let turns = Arc::new(Turns::new(1));
        let stuck = turns.clone();
        let stuck = tokio::spawn(async move { stuck.run(std::future::pending::<()>()).await });
        for _ in 0..3 {
            let step = timeout(Duration::from_secs(5), turns.run(yield_now())).await;
            step.expect("a pending future must not hold a permit");
        }
        stuck.abort();
    }

    #[tokio::test]
    async fn who_has_begun_is_before_who_has_not() {
        let turns = Arc::new(Turns::new(1));
        let order = Arc::new(std::sync::Mutex::new(Vec::new()));
        let (wake, woken) = tokio::sync::oneshot::channel::<()>();
        let (first, log) = (turns.clone(), order.clone());
        let first = tokio::spawn(async move {
            first.run(async { woken.await.ok() }).await;
            log.lock().unwrap().push("begun first");
        });
        yield_now().await;
        let mut set = JoinSet::new();
        for _ in 0..20 {
            let (turns, log) = (turns.clone(), order.clone());
            set.spawn(async move {
                turns.run(yield_now()).await;
                log.lock().unwrap().push("later");
            });
        }
        wake.send(()).unwrap();
        first.await.unwrap();
        set.join_all().await;
        assert!(order.lock().unwrap()[..3].contains(&"begun first"));
    }
}
