//! `quorate logs` and `quorate operation show`.

use super::Session;
use crate::cli::args::{Format, LogsArgs};
use crate::cli::connect::{Client, SHORT, call, failed};
use crate::cli::console::Console;
use crate::cli::context::Context;
use crate::cli::exit::Exit;
use crate::cli::failure::{Failure, Outcome};
use crate::cli::output;
use crate::cli::text::clean;
use crate::cli::text::units::rfc3339;
use quorate_proto::v1::{LogComponent, LogPage, Problem, ReadLogsRequest, ShowOperationRequest};
use std::time::Duration;

/// How often a followed log is requested again after the connection was lost. A coordinator restarts well within this time.
const RECONNECT_TRIES: u32 = 60;
const RECONNECT_PAUSE: Duration = Duration::from_secs(1);

pub async fn show_operation(
    console: &Console,
    context: &Context,
    mut client: Client,
    id: String,
    format: Format,
) -> Outcome<Exit> {
    let answer = client.show_operation(ShowOperationRequest { id });
    let answer = call(context, SHORT, answer).await;
    let answer = answer.map_err(|failure| explain_version(failure, "operation show"))?;
    output::show(console, format, &answer)?;
    Ok(Exit::Ok)
}

pub async fn logs(session: &Session<'_>, args: LogsArgs) -> Outcome<Exit> {
    let (context, client) = session.open().await?;
    let mut reader = LogReader {
        console: session.console,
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
            session.console.note("lost the coordinator; trying again");
        }
        reader.tries_left -= 1;
        tokio::time::sleep(RECONNECT_PAUSE).await;
    }
}

struct LogReader<'a> {
    console: &'a Console,
    context: Context,
    client: Client,
    /// Its cursor is that of the last page, so that no line is printed twice after a reconnect.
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
            let note = "some lines were left out because the log exceeds the size limit";
            self.console.note(note);
        }
        if self.request.follow {
            self.tries_left = RECONNECT_TRIES;
        } else if page.lines.is_empty() && self.request.tail > 0 {
            self.console.note("The log is empty.");
        }
        self.request.cursor = page.cursor;
        let lines = page.lines.iter();
        let lines = lines.map(|line| format!("{} {}\n", rfc3339(line.unix_ms), clean(&line.text)));
        self.console.data(&lines.collect::<String>())
    }
}

/// A coordinator refuses the calls that it does not know.
fn explain_version(failure: Failure, command: &str) -> Failure {
    if failure.problems.iter().all(|it| it.code != "denied-method") {
        return failure;
    }
    let what = format!("the coordinator is too old for `quorate {command}`");
    Problem::new("coordinator-too-old", what)
        .next("upgrade the quorate-coordinator package on the coordinator's machine")
        .into()
}
