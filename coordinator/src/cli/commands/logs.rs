//! `quorate logs`.

use super::{Session, explain_version};
use crate::cli::args::LogsArgs;
use crate::cli::connect::{Client, SHORT, call, failed};
use crate::cli::exit::Exit;
use crate::cli::failure::Outcome;
use crate::cli::streams::Streams;
use crate::context_file::ContextFile;
use crate::text::clean;
use crate::text::units::rfc3339;
use quorate_proto::v1::{LogComponent, LogPage, ReadLogsRequest};
use std::time::Duration;

/// The number of reconnection attempts with `--follow`. A coordinator restarts well within this time.
const RECONNECT_TRIES: u32 = 60;
const RECONNECT_PAUSE: Duration = Duration::from_secs(1);

pub async fn run(session: &Session<'_>, args: LogsArgs) -> Outcome<Exit> {
    let (context, client) = session.open().await?;
    let mut reader = LogReader {
        streams: session.streams,
        context,
        client,
        request: ReadLogsRequest {
            node: args.node,
            component: LogComponent::from(args.component).into(),
            tail: args.tail,
            follow: args.follow,
            previous: args.previous,
            cursor: String::new(),
        },
        tries_left: 0,
    };
    loop {
        let Err(failure) = reader.read().await else {
            return Ok(Exit::Ok);
        };
        if failure.exit != Exit::Unreachable || reader.tries_left == 0 {
            return Err(explain_version(failure, "logs"));
        }
        if reader.tries_left == RECONNECT_TRIES {
            let note = "lost connection to the coordinator; reconnecting";
            session.streams.note(note);
        }
        reader.tries_left -= 1;
        tokio::time::sleep(RECONNECT_PAUSE).await;
    }
}

struct LogReader<'a> {
    streams: &'a Streams,
    context: ContextFile,
    client: Client,
    /// Holds the cursor of the last page, so that no line is printed twice after a reconnect.
    request: ReadLogsRequest,
    tries_left: u32,
}

impl LogReader<'_> {
    async fn read(&mut self) -> Outcome<()> {
        let pages = self.client.read_logs(self.request.clone());
        let mut pages = call(&self.context, SHORT, pages).await?;
        loop {
            match pages.message().await {
                Ok(Some(page)) => self.print(page)?,
                Ok(None) => return Ok(()),
                Err(status) => return Err(failed(&status, &self.context).await),
            }
        }
    }

    fn print(&mut self, page: LogPage) -> Outcome<()> {
        if page.truncated {
            let note = "some lines were omitted because the log exceeds the size limit";
            self.streams.note(note);
        }
        if self.request.follow {
            self.tries_left = RECONNECT_TRIES;
        } else if page.lines.is_empty() && self.request.tail > 0 {
            self.streams.note("The log is empty.");
        }
        self.request.cursor = page.cursor;
        let lines = page.lines.iter();
        let lines = lines.map(|line| format!("{} {}\n", rfc3339(line.unix_ms), clean(&line.text)));
        self.streams.print(&lines.collect::<String>())
    }
}
