//! Gathers the machines for high availability, and signs the browser in at their consoles.

use crate::console::page::{Page, PageError, Shown};
use crate::console::session::{Gate, Session, answer};
use crate::console::view::*;
use askama::Template;
use axum::extract::State;
use axum::http::{HeaderMap, Method, header};
use quorate_proto::v1::*;
use quorate_setup::config::CONSOLE_OFFSET;
use std::net::{IpAddr, SocketAddr};

#[derive(Template)]
#[template(path = "application/machines.html")]
struct Machines {
    app: ApplicationStatus,
    token: Option<CreateTokenResponse>,
    session: Session,
}

/// A post also creates the line to paste. Its token names no cluster, so the machines wait for the step to high availability.
pub async fn add(session: Session, method: Method) -> Shown {
    let app = session.application().await?;
    let mut token = None;
    if method == Method::POST {
        let request = CreateTokenRequest {
            count: 2,
            ..Default::default()
        };
        token = Some(answer(session.api().create_token(request)).await?);
    }
    Page::new(
        "High availability",
        &Machines {
            app,
            token,
            session,
        },
    )
}

#[derive(Template)]
#[template(path = "application/connected.html")]
struct Connected {
    machines: Vec<String>,
}

pub async fn connected(session: Session) -> Shown {
    let machines = session.application().await?.machines;
    Page::live("Machines", &Connected { machines })
}

/// The console at a virtual IP, which stays when a machine is lost.
pub struct SharedConsole {
    pub ip: IpAddr,
    pub address: String,
    /// Whether the browser is there already.
    pub is_here: bool,
}

pub async fn shared_console(gate: &Gate, headers: &HeaderMap) -> Option<SharedConsole> {
    let ip = gate.coordinators.console_ip().await?;
    let port = gate.coordinators.config.console_settings().listen.port();
    let authority = SocketAddr::new(ip, port).to_string();
    // A browser leaves out the default port.
    let host = authority.strip_suffix(":443").unwrap_or(&authority);
    Some(SharedConsole {
        ip,
        address: format!("https://{host}"),
        is_here: headers.get(header::HOST).is_some_and(|it| it == host),
    })
}

/// Each coordinator's node, and the default address of its console.
pub async fn consoles(session: &Session) -> Result<Vec<(String, String)>, PageError> {
    let listed = session.coordinators().await?;
    let console = |coordinator: CoordinatorInfo| {
        let (host, port) = coordinator.address.rsplit_once(':')?;
        let port = port.parse::<u16>().ok()?.checked_add(CONSOLE_OFFSET)?;
        Some((coordinator.node, format!("https://{host}:{port}")))
    };
    Ok(listed.into_iter().filter_map(console).collect())
}

#[derive(Template)]
#[template(path = "application/consoles.html")]
struct Links {
    title: &'static str,
    /// The place, the address and the token.
    links: Vec<(String, String, String)>,
}

/// A browser's session belongs to one address, so each needs a link of its own.
pub async fn sign_in(State(gate): State<Gate>, session: Session, headers: HeaderMap) -> Shown {
    let (title, preposition, consoles) = match shared_console(&gate, &headers).await {
        Some(it) => (
            "Sign in at the virtual IP",
            "at",
            vec![(it.ip.to_string(), it.address)],
        ),
        None => ("Sign in on each machine", "on", consoles(&session).await?),
    };
    let mut links = Vec::new();
    for (name, address) in consoles {
        let opened = answer(session.api().open_console(OpenConsoleRequest {})).await?;
        let token = opened.link.rsplit('#').next().unwrap_or_default();
        links.push((format!("{preposition} {name}"), address, token.to_owned()));
    }
    Page::new(title, &Links { title, links })
}
