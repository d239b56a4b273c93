//! Ports for servers that are killed and started again.

use anyhow::{Context, Result};
use std::net::{Ipv4Addr, TcpListener};
use std::ops::Range;

/// Below those that Linux gives to clients: of ten thousand that dial while the server is away, one would get its port.
const PORTS: Range<u16> = 20_000..30_000;
const TRIES: usize = 50;

/// One above the other.
pub fn two_free() -> Result<[u16; 2]> {
    let is_free = |port: &u16| TcpListener::bind((Ipv4Addr::LOCALHOST, *port)).is_ok();
    let firsts = std::iter::repeat_with(|| rand::random_range(PORTS));
    let mut pairs = firsts.take(TRIES).map(|first| [first, first + 1]);
    let free = pairs.find(|pair| pair.iter().all(is_free));
    free.with_context(|| format!("no two free ports follow each other in {PORTS:?}"))
}
