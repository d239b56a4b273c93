//! Ports for servers that are killed and restarted.

use anyhow::{Context, Result};
use std::net::{Ipv4Addr, TcpListener};
use std::ops::Range;

/// Below Linux's ephemeral range: otherwise one of ten thousand clients could take the port while the server is down.
const PORTS: Range<u16> = 20_000..30_000;
const TRIES: usize = 50;

/// Finds two consecutive free ports.
pub fn two_free() -> Result<[u16; 2]> {
    let is_free = |port: &u16| TcpListener::bind((Ipv4Addr::LOCALHOST, *port)).is_ok();
    let firsts = std::iter::repeat_with(|| rand::random_range(PORTS));
    let mut pairs = firsts.take(TRIES).map(|first| [first, first + 1]);
    let free = pairs.find(|pair| pair.iter().all(is_free));
    free.with_context(|| format!("no two free ports follow each other in {PORTS:?}"))
}
