//! Today's console answers the requests that 0.2.0's answered, with the same status and media type.

use crate::coordinator::Coordinator;
use crate::outputs::STARTUP;
use crate::release::{Release, V0_2, run};
use anyhow::{Context, Result, bail, ensure};
use quorate_tests::lab::eventually;
use rustls::{ClientConfig, ClientConnection, StreamOwned};
use std::fs;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;

struct Tab {
    address: SocketAddr,
    tls: Arc<ClientConfig>,
    cookie: String,
}

impl Tab {
    /// Returns the response with its head.
    fn send(&self, method: &str, path: &str, form: &str) -> Result<String> {
        let socket = TcpStream::connect(self.address)?;
        socket.set_read_timeout(Some(6 * STARTUP))?;
        let tls = ClientConnection::new(Arc::clone(&self.tls), self.address.ip().into())?;
        let mut stream = StreamOwned::new(tls, socket);
        let cookie = &self.cookie;
        let length = form.len();
        let request = format!(
            "{method} {path} HTTP/1.0\r\nCookie: {cookie}\r\nContent-Length: {length}\r\n\
             Content-Type: application/x-www-form-urlencoded\r\n\r\n{form}"
        );
        stream.write_all(request.as_bytes())?;
        let mut response = Vec::new();
        stream.read_to_end(&mut response)?;
        Ok(String::from_utf8_lossy(&response).into_owned())
    }
}

/// The word that follows `start`.
fn after<'a>(text: &'a str, start: &str) -> Option<&'a str> {
    let rest = text.split_once(start)?.1;
    rest.split([' ', ';', '"', '\r', '\n']).next()
}

#[test]
fn routes_keep_their_answers() -> Result<()> {
    let coordinator = Coordinator::on_state(Release::unpack(V0_2)?)?;
    let release = &coordinator.release;
    let printed = eventually(STARTUP, "a link", || {
        run(&mut coordinator.command("console")?).map(Some)
    })?;
    let link = after(&printed, "https://").and_then(|it| it.split_once("/sign-in#"));
    let (address, token) = link.context("no link")?;
    let ca = fs::read_to_string(release.path("state/ca/ca.crt"))?;
    let mut tab = Tab {
        address: address.parse()?,
        tls: Arc::new(quorate_pki::plain_https_client_config(&ca, None)?),
        cookie: String::new(),
    };
    let signed_in = tab.send("POST", "/sign-in", &format!("token={token}"))?;
    tab.cookie = after(&signed_in, "set-cookie: ")
        .context("no cookie")?
        .to_owned();
    let page = tab.send("GET", "/", "")?;
    let csrf = after(&page, r#"name="csrf" value=""#).context("no form")?;

    for line in fs::read_to_string(release.path("console.txt"))?.lines() {
        let (old, method, path, form) = match line.split(' ').collect::<Vec<_>>()[..] {
            [status, kind, "GET", path] => ((status, kind), "GET", path, String::new()),
            [status, kind, "POST", path, ref form @ ..] => (
                (status, kind),
                "POST",
                path,
                format!("csrf={csrf}&{}", form.concat()),
            ),
            _ => bail!("cannot parse {line}"),
        };
        let response = tab.send(method, path, &form).context(line.to_owned())?;
        let new = (
            after(&response, " ").unwrap_or_default(),
            after(&response, "content-type: ").unwrap_or("-"),
        );
        ensure!(old == new, "{line} became {response}");
    }
    Ok(())
}
