//! Finds the process that listens on a TCP port.

use crate::paths::Paths;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufRead, BufReader};
use std::{fmt, fs};

/// About one line of a table. The kernel searches its connections only until it has filled the reader's buffer.
const LINE: usize = 150;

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
    let files = tables.iter().flat_map(|table| File::open(paths.at(table)));
    files
        .flat_map(|file| parse(BufReader::with_capacity(LINE, file)))
        .collect()
}

/// Returns a function that finds the process listening on a port.
pub fn port_owners(paths: &Paths) -> impl Fn(u16) -> Option<Owner> {
    let listening = listening(paths);
    move |port| {
        let inode = listening.get(&port)?;
        Some(owner(paths, *inode).unwrap_or(Owner::Unknown))
    }
}

/// The kernel lists the listening sockets first. The rest is not read, because a load balancer has thousands of connections.
pub fn parse(table: impl BufRead) -> ListeningPorts {
    let rows = table.lines().map_while(Result::ok).skip(1);
    rows.map_while(|row| listener(&row)).collect()
}

/// Parses the columns `sl local_address rem_address st ... uid timeout inode`. State 0A is LISTEN.
fn listener(row: &str) -> Option<(u16, u64)> {
    let words = Vec::from_iter(row.split_whitespace());
    let [_, local, _, "0A", _, _, _, _, _, inode, ..] = words[..] else {
        return None;
    };
    let (_, port) = local.rsplit_once(':')?;
    Some((u16::from_str_radix(port, 16).ok()?, inode.parse().ok()?))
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
    fn a_table_is_read_up_to_its_first_connection() {
        let table = "\
  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode
   0: 0100007F:094B 00000000:0000 0A 00000000:00000000 00:00000000 00000000   104        0 24190 1
   1: 00000000000000000000000000000000:280A 00000000000000000000000000000000:0000 0A 00000000:00000000 00:00000000 00000000     0        0 24192 1
   2: 0B00500A:192B 0C00500A:9C40 01 00000000:00000000 00:00000000 00000000     0        0 24191 1
the rest
";
        let mut unread = table.as_bytes();
        let listening = parse(&mut unread);
        assert_eq!(unread, b"the rest\n");
        assert_eq!(listening, BTreeMap::from([(2379, 24190), (10250, 24192)]));
    }

    #[test]
    fn all_real_listeners_are_found_beside_their_connections() {
        let listen = |host| {
            let listener = std::net::TcpListener::bind((host, 0)).expect("listener");
            let address = listener.local_addr().expect("address");
            let client = std::net::TcpStream::connect(address).expect("connection");
            (address.port(), listener, client)
        };
        let sockets = Vec::from_iter(["127.0.0.1", "::1"].repeat(40).into_iter().map(listen));
        let found = listening(&Paths::default());
        assert!(sockets.iter().all(|(port, ..)| found.contains_key(port)));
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
