//! `quorate console`.

use super::{Session, explain_version};
use crate::cli::connect::{SHORT, call};
use crate::cli::exit::Exit;
use crate::cli::failure::Outcome;
use crate::text::clean;
use quorate_proto::v1::{CloseConsoleRequest, OpenConsoleRequest};

pub async fn run(session: &Session<'_>, off: bool) -> Outcome<Exit> {
    let (context, mut client) = session.open().await?;
    let (terminal, explain) = (session.console, |failure| {
        explain_version(failure, "console")
    });
    if off {
        call(
            &context,
            SHORT,
            client.close_console(CloseConsoleRequest {}),
        )
        .await
        .map_err(explain)?;
        terminal.note("The console is off.");
        return Ok(Exit::Ok);
    }
    let opened = call(&context, SHORT, client.open_console(OpenConsoleRequest {}))
        .await
        .map_err(explain)?;
    if opened.turned_on {
        terminal.note("The console is now on. To turn it off, run: quorate console --off");
    }
    terminal.note("Open this link within five minutes. It signs you in once:");
    terminal.print(&format!("{}\n", clean(&opened.link)))?;
    terminal.note(format!(
        "If the browser does not trust the certificate, compare its SHA-256 fingerprint:\n  {}",
        clean(&opened.fingerprint)
    ));
    Ok(Exit::Ok)
}
