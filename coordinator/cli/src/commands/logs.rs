//! `quorate logs`.

use super::Session;
use crate::args::LogsArgs;
use crate::connect::{Api, Client};
use crate::exit::Exit;
use crate::failure::Outcome;
use quorate_proto::v1::{LogComponent, LogPage, ReadLogsRequest};
use quorate_text::clean;
use quorate_text::units::rfc3339;
use std::time::Duration;

/// The number of reconnection attempts with `--follow`. A coordinator restarts well within this time.
const RECONNECT_TRIES: u32 = 60;
const RECONNECT_PAUSE: Duration = Duration::from_secs(1);

pub async fn run(session: &Session<'_>, args: LogsArgs) -> Outcome<Exit> {
    let api = &session.open().await?;
    let mut reader = LogReader {
        api,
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
            return Err(failure);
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
    api: &'a Api<'a>,
    /// Holds the cursor of the last page, so that no line is printed twice after a reconnect.
    request: ReadLogsRequest,
    tries_left: u32,
}

impl LogReader<'_> {
    async fn read(&mut self) -> Outcome<()> {
        let api = self.api;
        let mut pages = api.call(Client::read_logs, self.request.clone()).await?;
        while let Some(page) = api.next(&mut pages).await? {
            self.print(page)?;
        }
        Ok(())
    }

    fn print(&mut self, page: LogPage) -> Outcome<()> {
        if page.truncated {
            let note = "some lines were omitted because the log exceeds the size limit";
            self.api.streams.note(note);
        }
        if self.request.follow {
            self.tries_left = RECONNECT_TRIES;
        } else if page.lines.is_empty() && self.request.tail > 0 {
            self.api.streams.note("The log is empty.");
        }
        self.request.cursor = page.cursor;
        let lines = page.lines.iter();
        let lines = lines.map(|line| format!("{} {}\n", rfc3339(line.unix_ms), clean(&line.text)));
        self.api.streams.print(&lines.collect::<String>())
    }
}
