//! Parses the output of `show stat`, a CSV table of proxies and servers with a header line.

use super::config::BACKUP_SUFFIX;
use std::collections::HashMap;
use std::net::SocketAddr;
use std::time::Duration;

/// One proxy, or one of its servers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    pub proxy: String,
    /// "FRONTEND", "BACKEND", or the server's name.
    pub server: String,
    pub address: Option<SocketAddr>,
    status: String,
    /// The time since the server went up or down.
    pub status_age: Duration,
    /// A server without weight gets no new connections, even while it is up.
    pub has_weight: bool,
    check_status: String,
    check_detail: String,
    kind: String,
    current: u32,
    total: u64,
}

/// The values of the `type` column for servers and frontends.
const SERVER: &str = "2";
const FRONTEND: &str = "0";

impl Row {
    /// A backup server does not count, because it repeats another.
    pub fn is_server(&self) -> bool {
        self.kind == SERVER && !self.server.ends_with(BACKUP_SUFFIX)
    }

    pub fn is_frontend(&self) -> bool {
        self.kind == FRONTEND
    }

    /// The number of current connections, and the total since the process started.
    pub fn connections(&self) -> (u32, u64) {
        (self.current, self.total)
    }

    /// Whether the server takes traffic and has passed a check. HAProxy itself reports a server as up before its first check.
    pub fn is_up(&self) -> bool {
        let checked = !matches!(self.check_status.as_str(), "" | "INI" | "UNK");
        (self.status.starts_with("UP") && checked) || self.status == "no check"
    }

    /// Whether the server is on its way down, with a status such as "UP 2/3".
    pub fn is_failing(&self) -> bool {
        self.is_up() && self.status.starts_with("UP ")
    }

    pub fn is_down(&self) -> bool {
        self.status.starts_with("DOWN")
    }

    /// Whether the last HTTP check has reached the server's machine, whatever its result.
    pub fn has_answered(&self) -> bool {
        self.check_status.starts_with("L7") || self.check_detail.contains("Connection refused")
    }

    /// The status with the last check's result, such as "DOWN: L4CON Connection refused".
    pub fn detail(&self) -> String {
        let check = [self.check_status.as_str(), self.check_detail.as_str()]
            .into_iter()
            .filter(|part| !part.is_empty())
            .collect::<Vec<_>>()
            .join(" ");
        match check.as_str() {
            "" => self.status.clone(),
            check => format!("{}: {check}", self.status),
        }
    }
}

pub fn parse(table: &str) -> Option<Vec<Row>> {
    let mut lines = table.lines();
    let header = lines.next()?.strip_prefix("# ")?;
    let columns: HashMap<&str, usize> = header.split(',').zip(0..).collect();
    let needed = ["pxname", "svname", "status", "type", "check_status"];
    if !needed.iter().all(|name| columns.contains_key(name)) {
        return None;
    }
    let rows = lines.filter(|line| !line.is_empty()).map(|line| {
        let fields = fields(line);
        let get = |name: &str| {
            let index = columns.get(name).copied().unwrap_or(usize::MAX);
            fields.get(index).cloned().unwrap_or_default()
        };
        let last = match get("last_chk") {
            text if text.is_empty() => get("check_desc"),
            text => text,
        };
        Row {
            proxy: get("pxname"),
            server: get("svname"),
            address: get("addr").parse().ok(),
            status: get("status"),
            // An asterisk marks a check in progress.
            check_status: get("check_status").trim_start_matches("* ").to_owned(),
            check_detail: last,
            kind: get("type"),
            has_weight: get("weight") != "0",
            // These columns are empty in rows without counters.
            status_age: Duration::from_secs(get("lastchg").parse().unwrap_or_default()),
            current: get("scur").parse().unwrap_or_default(),
            total: get("stot").parse().unwrap_or_default(),
        }
    });
    Some(rows.collect())
}

/// Splits a CSV line. A quoted field may contain commas and doubled quotes.
fn fields(line: &str) -> Vec<String> {
    let mut fields = Vec::new();
    let mut field = String::new();
    let mut quoted = false;
    let mut characters = line.chars().peekable();
    while let Some(character) = characters.next() {
        match character {
            '"' if quoted && characters.peek() == Some(&'"') => {
                characters.next();
                field.push('"');
            }
            '"' => quoted = !quoted,
            ',' if !quoted => fields.push(std::mem::take(&mut field)),
            other => field.push(other),
        }
    }
    fields.push(field);
    fields
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Shortened from HAProxy 2.6.
    const TABLE: &str = "\
# pxname,svname,qcur,status,type,check_status,check_code,last_chk,addr,
api,FRONTEND,,OPEN,0,,,,,
api,n1,0,UP,2,L7OK,200,HTTP status check returned code <200>,10.0.0.1:6443,
api,n2,0,DOWN,2,L4CON,,\"Connection refused, at \"\"connect\"\"\",10.0.0.2:6443,
api,n3,0,UP 1/2,2,* L7OK,200,,10.0.0.3:6443,
api,n4,0,UP,2,INI,,,10.0.0.4:6443,
api,n5,0,MAINT,2,L7OK,200,,10.0.0.5:6443,
api,n6,0,no check,2,,,,10.0.0.6:6443,
api,BACKEND,0,UP,1,,,,,

";

    #[test]
    fn parses_server_states() {
        let rows = parse(TABLE).unwrap();
        assert_eq!(rows.len(), 8);
        let servers: Vec<(&str, bool, String)> = rows
            .iter()
            .filter(|row| row.is_server())
            .map(|row| (row.server.as_str(), row.is_up(), row.detail()))
            .collect();
        let expected = [
            ("n1", true, "UP: L7OK HTTP status check returned code <200>"),
            (
                "n2",
                false,
                "DOWN: L4CON Connection refused, at \"connect\"",
            ),
            ("n3", true, "UP 1/2: L7OK"),
            ("n4", false, "UP: INI"),
            ("n5", false, "MAINT: L7OK"),
            ("n6", true, "no check"),
        ]
        .map(|(name, up, detail)| (name, up, detail.to_owned()));
        assert_eq!(servers, expected);
    }

    #[test]
    fn parses_frontend_connections() {
        let table = "# pxname,svname,scur,stot,status,type,check_status\napi,FRONTEND,3,4000000000000,OPEN,0,\napi,n1,2,9,UP,2,L7OK\napi,BACKEND,2,9,UP,1,\n";
        let rows = parse(table).unwrap();
        let fronts: Vec<_> = rows.iter().filter(|row| row.is_frontend()).collect();
        assert_eq!(fronts.len(), 1);
        assert_eq!(fronts[0].connections(), (3, 4_000_000_000_000));
    }

    #[test]
    fn other_output_is_rejected() {
        for text in [
            "",
            "Unknown command.",
            "# pxname,svname",
            "pxname,svname,status,type,check_status",
        ] {
            assert_eq!(parse(text), None, "{text:?}");
        }
    }
}
