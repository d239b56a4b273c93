//! Limits on concurrent connections, handshakes and downloads, in total and per source (an address or IPv6 subnet) or node.

use quorate_proto::sync::lock;
use std::collections::HashMap;
use std::hash::Hash;
use std::sync::{Arc, Mutex};

#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Connections that have not sent a ClientHello yet.
    pub silent: Bound,
    /// Agent handshakes that are queued or running.
    pub waiting: Bound,
    /// Operator handshakes that are queued or running.
    pub operators: Bound,
    pub connections: Bound,
}

#[derive(Clone, Copy, Debug)]
pub struct Bound {
    pub total: usize,
    pub each: usize,
}

impl Bound {
    /// `each` is the limit per source or node.
    pub const fn new(total: usize, each: usize) -> Self {
        Bound { total, each }
    }
}

impl Limits {
    /// All agents may share one address and reconnect at once. A half-open handshake takes about 10 KiB, so the total stays below 100 MiB.
    /// The queue holds as many handshakes as two slow CPUs finish, at a millisecond each, before agents time out; one address may use half
    /// of it. Connections are limited by file descriptors.
    pub const MUTUAL: Limits = Limits {
        silent: Bound::new(4096, 2048),
        waiting: Bound::new(8192, 4096),
        operators: Bound::new(256, 64),
        connections: Bound::new(25_000, 25_000),
    };
    /// These connections are unauthenticated, and last at most half a minute.
    pub const ENROLLMENT: Limits = Limits {
        silent: Bound::new(1024, 256),
        waiting: Bound::new(1024, 256),
        // Operators do not use this listener.
        operators: Bound::new(0, 0),
        connections: Bound::new(2048, 512),
    };
    /// A browser opens up to six connections, and all users may be behind one proxy.
    pub const CONSOLE: Limits = Limits {
        silent: Bound::new(256, 64),
        waiting: Bound::new(256, 64),
        operators: Bound::new(0, 0),
        connections: Bound::new(1024, 256),
    };
}

/// The limit on one agent's connections. It needs one for its session and one per download or transfer, and connections from before a crash
/// linger for half a minute.
pub const PER_NODE: Bound = Bound::new(usize::MAX, 32);

/// What a limit is counted by: a source address or a node ID.
pub trait LimitKey: Clone + Eq + Hash {}
impl<T: Clone + Eq + Hash> LimitKey for T {}

#[derive(Clone)]
pub struct Limiter<W: LimitKey> {
    bound: Bound,
    counts: Arc<Mutex<Counts<W>>>,
}

struct Counts<W> {
    total: usize,
    by_key: HashMap<W, usize>,
}

/// Released when dropped.
pub struct Permit<W: LimitKey> {
    limiter: Limiter<W>,
    key: W,
}

impl<W: LimitKey> Limiter<W> {
    pub fn new(bound: Bound) -> Self {
        let counts = Counts {
            total: 0,
            by_key: HashMap::new(),
        };
        Limiter {
            bound,
            counts: Arc::new(Mutex::new(counts)),
        }
    }

    pub fn try_acquire(&self, key: W) -> Option<Permit<W>> {
        let mut counts = lock(&self.counts);
        let here = counts.by_key.get(&key).copied().unwrap_or_default();
        if counts.total >= self.bound.total || here >= self.bound.each {
            return None;
        }
        counts.total += 1;
        counts.by_key.insert(key.clone(), here + 1);
        Some(Permit {
            limiter: self.clone(),
            key,
        })
    }
}

impl<W: LimitKey> Drop for Permit<W> {
    fn drop(&mut self) {
        let mut counts = lock(&self.limiter.counts);
        counts.total -= 1;
        if let Some(here) = counts.by_key.get_mut(&self.key) {
            *here -= 1;
            if *here == 0 {
                counts.by_key.remove(&self.key);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::IpAddr;

    #[test]
    fn limits_apply_in_total_and_per_address() {
        let limiter = Limiter::new(Bound::new(3, 2));
        let address = |last: u32| IpAddr::V4(last.into());
        let first = limiter.try_acquire(address(1)).unwrap();
        let _second = limiter.try_acquire(address(1)).unwrap();
        assert!(limiter.try_acquire(address(1)).is_none());
        let third = limiter.try_acquire(address(2)).unwrap();
        assert!(limiter.try_acquire(address(3)).is_none());
        drop(first);
        assert!(limiter.try_acquire(address(1)).is_some());
        drop(third);
        assert_eq!(lock(&limiter.counts).by_key.len(), 1);
    }
}
