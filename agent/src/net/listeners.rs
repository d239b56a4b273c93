//! Finds the process that listens on a TCP port.

use crate::paths::Paths;
use std::collections::BTreeMap;
use std::{fmt, fs};

pub enum Owner {
    Process { name: String, id: u32 },
    Unknown,
}

impl Owner {
    pub fn is_haproxy(&self) -> bool {
        matches!(self, Owner::Process { name, .. } if name == "haproxy")
    }
}

impl fmt::Display for Owner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Owner::Process { name, id } => write!(f, "{name} (process {id})"),
            Owner::Unknown => f.write_str("an unknown program"),
        }
    }
}

/// Maps each port to the inode of its listening socket.
pub type ListeningPorts = BTreeMap<u16, u64>;

pub fn listening(paths: &Paths) -> ListeningPorts {
    let tables = ["/proc/net/tcp", "/proc/net/tcp6"];
    let tables = tables.map(|table| fs::read_to_string(paths.at(table)).unwrap_or_default());
    parse(&tables.concat())
}

/// Returns a function that finds the process listening on a port.
pub fn port_owners(paths: &Paths) -> impl Fn(u16) -> Option<Owner> {
    let listening = listening(paths);
    move |port| {
        let inode = listening.get(&port)?;
        Some(owner(paths, *inode).unwrap_or(Owner::Unknown))
    }
}

/// Parses the columns `sl local_address rem_address st ... uid timeout inode`. State 0A is LISTEN.
pub fn parse(table: &str) -> ListeningPorts {
    table
        .lines()
        .filter_map(|line| {
            let words: Vec<&str> = line.split_whitespace().collect();
            let local = words.get(1)?;
            let state = words.get(3)?;
            let inode = words.get(9)?;
            let (_, port) = local.rsplit_once(':')?;
            let port = u16::from_str_radix(port, 16).ok()?;
            (*state == "0A").then(|| Some((port, inode.parse().ok()?)))?
        })
        .collect()
}

fn owner(paths: &Paths, inode: u64) -> Option<Owner> {
    let socket = format!("socket:[{inode}]");
    let processes = fs::read_dir(paths.at("/proc")).ok()?;
    processes.flatten().find_map(|process| {
        let id: u32 = process.file_name().to_str()?.parse().ok()?;
        let mut files = fs::read_dir(process.path().join("fd")).ok()?.flatten();
        files.find(|file| {
            fs::read_link(file.path()).is_ok_and(|link| link.as_os_str() == socket.as_str())
        })?;
        let name = fs::read_to_string(process.path().join("comm")).ok()?;
        let name = name.trim().to_owned();
        Some(Owner::Process { name, id })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_listening_sockets_hold_a_port() {
        let table = "\
  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode
   0: 0100007F:094B 00000000:0000 0A 00000000:00000000 00:00000000 00000000   104        0 24190 1
   1: 0B00500A:192B 0C00500A:9C40 01 00000000:00000000 00:00000000 00000000     0        0 24191 1
   2: 00000000000000000000000000000000:280A 00000000000000000000000000000000:0000 0A 00000000:00000000 00:00000000 00000000     0        0 24192 1
";
        let listening = parse(table);
        assert_eq!(listening, BTreeMap::from([(2379, 24190), (10250, 24192)]));
    }

    #[test]
    fn a_real_listener_is_found_with_its_owner() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("listener");
        let port = listener.local_addr().expect("address").port();
        let paths = Paths::default();
        let owner = port_owners(&paths)(port).expect("listening").to_string();
        assert!(
            owner.ends_with(&format!("(process {})", std::process::id())),
            "{owner}"
        );
    }
}
