//! `quorate operation`.

use super::Session;
use crate::args::OperationCommand;
use crate::connect::Client;
use crate::exit::Exit;
use crate::failure::Outcome;
use crate::output::show;
use crate::render::operations::is_finished;
use crate::watch::{self, Watcher};
use quorate_proto::v1::{CancelOperationRequest, ListOperationsRequest, ShowOperationRequest};
use quorate_text::clean;

pub async fn run(session: &Session<'_>, command: OperationCommand) -> Outcome<Exit> {
    let api = &session.open().await?;

    match command {
        OperationCommand::List(output) => {
            let request = ListOperationsRequest {};
            let response = api.call(Client::list_operations, request).await?;
            show(session.streams, output.output, &response)
        }
        OperationCommand::Show { id, output } => {
            let request = ShowOperationRequest { id };
            let response = api.call(Client::show_operation, request).await?;
            show(session.streams, output.output, &response)
        }
        OperationCommand::Watch { id, watch } => {
            let watcher = Watcher::new(api, &id, watch);
            watcher.until_finished(watch::interrupt()).await
        }
        OperationCommand::Cancel { id, watch } => {
            let detach = watch::interrupt();
            let request = CancelOperationRequest { id: id.clone() };
            let response = api.call(Client::cancel_operation, request).await?;
            if response.operation.as_ref().is_some_and(is_finished) {
                let line = format!("{} has already finished; nothing was changed", clean(&id));
                session.streams.note(line);
            } else {
                session.streams.note(cancelling(&id, &response.finishing));
            }
            // Cancelling succeeds once the operation has finished, whatever its outcome.
            let exit = Watcher::new(api, &id, watch).until_finished(detach).await?;
            let detached = exit == Exit::StillRunning;
            Ok(if detached { exit } else { Exit::Ok })
        }
    }
}

fn cancelling(id: &str, finishing: &[String]) -> String {
    let mut text = format!(
        "Cancelling {}: waits and retries stop, and no further step starts.",
        clean(id)
    );
    if !finishing.is_empty() {
        text.push_str("\nThese steps cannot be interrupted and will finish first:");
    }
    for line in finishing {
        text.push_str(&format!("\n  {}", clean(line)));
    }
    text
}
