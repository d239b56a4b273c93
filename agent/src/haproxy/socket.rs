//! Sends commands to HAProxy's runtime socket, one per connection.

use super::instance::Instance;
use super::stats::{self, Row};
use crate::paths::Paths;
use quorate_proto::v1::{Code, Problem};
use std::io::{Error, ErrorKind};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;

/// HAProxy responds from memory.
const TIMEOUT: Duration = Duration::from_secs(1);
/// Enough for a table of several thousand servers.
const MAX_RESPONSE: u64 = 4 * 1024 * 1024;

/// The proxies and servers of the running process.
pub async fn stats(paths: &Paths, instance: Instance) -> Result<Vec<Row>, Problem> {
    let table = send_command(paths, instance, "show stat").await?;
    stats::parse(&table).ok_or_else(|| {
        Problem::new(
            Code::HaproxyUnreadable,
            "cannot parse HAProxy's server statistics",
        )
        .at(instance.socket())
        .because("the agent does not support this version of HAProxy")
        .next("check the version with `haproxy -v` on the node")
    })
}

/// The ID of the process that serves the socket. It changes with every reload.
pub async fn process_id(paths: &Paths, instance: Instance) -> Result<u32, Problem> {
    let info = send_command(paths, instance, "show info").await?;
    info.lines()
        .find_map(|line| line.strip_prefix("Pid: "))
        .and_then(|pid| pid.trim().parse().ok())
        .ok_or_else(|| {
            Problem::new(Code::HaproxyUnreadable, "cannot read HAProxy's process id")
                .at(instance.socket())
        })
}

/// Whether a process has the socket open, even if it is too busy to respond.
pub async fn is_open(paths: &Paths, instance: Instance) -> bool {
    let connection = UnixStream::connect(paths.at(instance.socket())).await;
    connection.map_or_else(|error| error.kind() == ErrorKind::WouldBlock, |_| true)
}

/// Sends one command. It must not contain a line break or a semicolon, which would start another command.
pub async fn send_command(
    paths: &Paths,
    instance: Instance,
    command: &str,
) -> Result<String, Problem> {
    let work = async {
        let mut stream = UnixStream::connect(paths.at(instance.socket())).await?;
        stream.write_all(format!("{command}\n").as_bytes()).await?;
        let mut answer = Vec::new();
        stream.take(MAX_RESPONSE).read_to_end(&mut answer).await?;
        Ok::<_, Error>(String::from_utf8_lossy(&answer).into_owned())
    };
    match tokio::time::timeout(TIMEOUT, work).await {
        Ok(Ok(answer)) => Ok(answer),
        Ok(Err(error)) => Err(unreachable(
            instance,
            format!("cannot reach HAProxy's runtime socket: {error}"),
        )),
        Err(_) => Err(unreachable(
            instance,
            format!("HAProxy did not respond within {} ms", TIMEOUT.as_millis()),
        )),
    }
}

fn unreachable(instance: Instance, what: String) -> Problem {
    Problem::new(Code::HaproxyDown, what)
        .at(instance.socket())
        .because(format!("{} is not running", instance.unit()))
        .next(instance.logs())
}
