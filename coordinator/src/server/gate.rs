//! Limits on concurrent connections, handshakes and downloads, in total and per source (an address or IPv6 subnet) or node.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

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
}

/// The limit on one agent's connections. It needs one for its session and one per download or transfer, and connections from before a crash
/// linger for half a minute.
pub const OF_A_NODE: Bound = Bound::new(usize::MAX, 32);

/// What a limit is counted by: a source address or a node ID.
pub trait Who: Clone + Eq + Hash {}
impl<T: Clone + Eq + Hash> Who for T {}

#[derive(Clone)]
pub struct Gate<W: Who> {
    bound: Bound,
    inside: Arc<Mutex<Inside<W>>>,
}

struct Inside<W> {
    total: usize,
    by_who: HashMap<W, usize>,
}

/// Released when dropped.
pub struct Pass<W: Who> {
    gate: Gate<W>,
    who: W,
}

impl<W: Who> Gate<W> {
    pub fn new(bound: Bound) -> Self {
        let inside = Inside {
            total: 0,
            by_who: HashMap::new(),
        };
        Gate {
            bound,
            inside: Arc::new(Mutex::new(inside)),
        }
    }

    pub fn enter(&self, who: W) -> Option<Pass<W>> {
        let mut inside = self.lock();
        let here = inside.by_who.get(&who).copied().unwrap_or_default();
        if inside.total >= self.bound.total || here >= self.bound.each {
            return None;
        }
        inside.total += 1;
        inside.by_who.insert(who.clone(), here + 1);
        Some(Pass {
            gate: self.clone(),
            who,
        })
    }

    fn lock(&self) -> MutexGuard<'_, Inside<W>> {
        self.inside.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<W: Who> Drop for Pass<W> {
    fn drop(&mut self) {
        let mut inside = self.gate.lock();
        inside.total -= 1;
        if let Some(here) = inside.by_who.get_mut(&self.who) {
            *here -= 1;
            if *here == 0 {
                inside.by_who.remove(&self.who);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::IpAddr;

    #[test]
    fn bounded_in_all_and_by_address() {
        let gate = Gate::new(Bound::new(3, 2));
        let address = |last: u32| IpAddr::V4(last.into());
        let first = gate.enter(address(1)).unwrap();
        let _second = gate.enter(address(1)).unwrap();
        assert!(gate.enter(address(1)).is_none());
        let third = gate.enter(address(2)).unwrap();
        assert!(gate.enter(address(3)).is_none());
        drop(first);
        assert!(gate.enter(address(1)).is_some());
        drop(third);
        assert_eq!(gate.lock().by_who.len(), 1);
    }
}
