//! `quorate console`.

use super::Session;
use crate::connect::Client;
use crate::exit::Exit;
use crate::failure::Outcome;
use quorate_proto::v1::{CloseConsoleRequest, OpenConsoleRequest};
use quorate_text::clean;

pub async fn run(session: &Session<'_>, off: bool) -> Outcome<Exit> {
    let api = &session.open().await?;
    let streams = session.streams;
    if off {
        let close = api.call(Client::close_console, CloseConsoleRequest {});
        close.await?;
        streams.note("The console is off.");
        return Ok(Exit::Ok);
    }
    let open = api.call(Client::open_console, OpenConsoleRequest {});
    let opened = open.await?;
    if opened.turned_on {
        streams.note("The console is now on. To turn it off, run: quorate console --off");
    }
    streams.note("Open this link within five minutes. It signs you in once:");
    streams.print(&format!("{}\n", clean(&opened.link)))?;
    streams.note(format!(
        "If the browser does not trust the certificate, compare its SHA-256 fingerprint:\n  {}",
        clean(&opened.fingerprint)
    ));
    Ok(Exit::Ok)
}
