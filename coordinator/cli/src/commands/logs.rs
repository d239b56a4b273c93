//! `quorate logs` and `quorate application logs`.

use super::Session;
use crate::args::{ApplicationLogsArgs, LogsArgs, ReadingArgs};
use crate::connect::{Api, Client};
use crate::exit::Exit;
use crate::failure::Outcome;
use quorate_proto::v1::{LogComponent, LogPage, ReadApplicationLogsRequest, ReadLogsRequest};
use quorate_text::clean;
use quorate_text::units::rfc3339;
use std::time::Duration;

/// The number of reconnection attempts with `--follow`. A coordinator restarts well within this time.
const RECONNECT_TRIES: u32 = 60;
const RECONNECT_PAUSE: Duration = Duration::from_secs(1);

pub async fn run(session: &Session<'_>, args: LogsArgs) -> Outcome<Exit> {
    let source = Source::Component(args.node, args.component.into());
    print(&session.open().await?, source, args.reading).await
}

pub async fn of_application(api: &Api<'_>, args: ApplicationLogsArgs) -> Outcome<Exit> {
    let source = Source::Application {
        workload: args.workload.unwrap_or_default(),
        container: args.container.unwrap_or_default(),
    };
    print(api, source, args.reading).await
}

async fn print(api: &Api<'_>, source: Source, reading: ReadingArgs) -> Outcome<Exit> {
    let mut reader = LogReader {
        api,
        source,
        reading,
        cursor: String::new(),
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
            api.streams.note(note);
        }
        reader.tries_left -= 1;
        tokio::time::sleep(RECONNECT_PAUSE).await;
    }
}

#[derive(Clone)]
enum Source {
    Component(String, LogComponent),
    Application { workload: String, container: String },
}

struct LogReader<'a> {
    api: &'a Api<'a>,
    source: Source,
    reading: ReadingArgs,
    /// The cursor of the last page, so that no line is printed twice after a reconnect.
    cursor: String,
    tries_left: u32,
}

impl LogReader<'_> {
    async fn read(&mut self) -> Outcome<()> {
        let api = self.api;
        let ReadingArgs {
            follow,
            tail,
            previous,
        } = self.reading;
        let cursor = self.cursor.clone();
        let mut pages = match self.source.clone() {
            Source::Component(node, component) => {
                let component = component.into();
                let request = ReadLogsRequest {
                    node,
                    component,
                    tail,
                    follow,
                    previous,
                    cursor,
                };
                api.call(Client::read_logs, request).await?
            }
            Source::Application {
                workload,
                container,
            } => {
                let request = ReadApplicationLogsRequest {
                    workload,
                    container,
                    tail,
                    follow,
                    previous,
                    cursor,
                };
                api.long(Client::read_application_logs, request).await?
            }
        };
        while let Some(page) = api.next(&mut pages).await? {
            self.print(page)?;
        }
        Ok(())
    }

    fn print(&mut self, page: LogPage) -> Outcome<()> {
        if let Some(container) = &page.container {
            self.api
                .streams
                .note(clean(&format!("Reading {container}.")));
            // A cursor is valid only for its own container.
            self.source = Source::Application {
                workload: format!("{}/pod/{}", container.namespace, container.pod),
                container: container.name.clone(),
            };
        }
        if page.truncated {
            let note = "some lines were omitted because the log exceeds the size limit";
            self.api.streams.note(note);
        }
        if self.reading.follow {
            self.tries_left = RECONNECT_TRIES;
        } else if page.lines.is_empty() && self.reading.tail > 0 {
            self.api.streams.note("The log is empty.");
        }
        self.cursor = page.cursor;
        let lines = page.lines.iter();
        let lines = lines.map(|line| format!("{} {}\n", rfc3339(line.unix_ms), clean(&line.text)));
        self.api.streams.print(&lines.collect::<String>())
    }
}
