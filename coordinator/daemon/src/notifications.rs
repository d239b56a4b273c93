//! Tells of lasting findings by mail and a webhook, and calls a heartbeat while there are none. The planner decides what is told.
//!
//! `requests` answers the operator's calls, and `rounds` looks at the clusters. Both go through the `courier`, which uses `mail` and
//! `web`. The store has the `settings` and the `ledger`, so that another leader continues from them.

mod courier;
mod ledger;
mod mail;
mod requests;
mod rounds;
mod settings;
#[cfg(test)]
mod tests;
mod web;

use crate::application::Leader;
use crate::coordinators::Coordinators;
use courier::Courier;
use ledger::Ledger;
use quorate_engine::shared::Shared;
use quorate_installer::deployment::{Attachments, Deployment};
use quorate_proto::sync::lock;
use quorate_proto::v1::{Problem, Proxy};
use quorate_store::Key;
use settings::Settings;
use std::sync::{Arc, Mutex};

pub struct Notifications {
    shared: Arc<Shared>,
    coordinators: Arc<Coordinators>,
    /// It may be ahead of the stored one, because a full disk must not stop the message about it.
    ledger: Mutex<Ledger>,
    /// A round or a request holds it while it sends, so that each result belongs to the present settings.
    turn: tokio::sync::Mutex<()>,
}

impl Notifications {
    pub fn new(coordinators: Arc<Coordinators>) -> Arc<Self> {
        let shared = Arc::clone(&coordinators.engine.shared);
        let ledger = shared.store.read::<Ledger>(&Ledger::key());
        let ledger =
            ledger.inspect_err(|error| tracing::warn!(%error, "cannot read what has been told"));
        let ledger = ledger.ok().flatten().unwrap_or_default();
        *lock(&shared.channels) = ledger.findings();
        Arc::new(Notifications {
            shared,
            coordinators,
            ledger: Mutex::new(ledger),
            turn: tokio::sync::Mutex::default(),
        })
    }

    fn settings(&self) -> Result<Settings, Problem> {
        let stored = self.shared.store.read(&Key::notifications())?;
        Ok(stored.unwrap_or_default())
    }

    fn ledger(&self) -> Ledger {
        lock(&self.ledger).clone()
    }

    /// Makes this the ledger, and stores it if it differs from the stored one.
    async fn keep(&self, ledger: &Ledger) {
        *lock(&self.shared.channels) = ledger.findings();
        lock(&self.ledger).clone_from(ledger);
        let store = &self.shared.store;
        let stored = store.read::<Ledger>(&Ledger::key()).ok().flatten();
        if ledger.is_worth_storing(&stored.unwrap_or_default())
            && let Err(error) = store.put(Ledger::key(), ledger).await
        {
            tracing::warn!(%error, "cannot store what has been told");
        }
    }

    async fn courier<'a>(&self, settings: &'a Settings) -> Courier<'a> {
        let console = self.coordinators.config.console_settings();
        let virtual_ip = self.coordinators.console_ip().await;
        let machine = self.coordinators.machine();
        let own_cluster = machine.and_then(|node| self.shared.record_of(&node).ok().flatten());
        let application = self.application().unwrap_or_default();
        let of_cluster = own_cluster.and_then(|it| it.spec.access.proxy.clone());
        Courier {
            settings,
            ca_pem: [settings.ca_pem.as_str(), &application.outbound.ca_pem()].join("\n"),
            console: console.address(virtual_ip, console.listen.port()),
            host: console.host,
            proxy: proxy_of(&application).or(of_cluster),
        }
    }

    /// It has the company's CAs and proxy, which the customer gives only once.
    fn application(&self) -> Option<Deployment> {
        let store = &self.shared.store;
        let cluster: String = store.read(&Key::application_cluster()).ok()??;
        let attachments: Attachments = store.read(&Key::source_attachments(&cluster)).ok()??;
        Deployment::attached(&attachments)
    }
}

fn proxy_of(application: &Deployment) -> Option<Proxy> {
    let outbound = &application.outbound;
    let url = outbound.proxy_url()?;
    Some(Proxy {
        http: url.clone(),
        https: url,
        no_proxy: Vec::from_iter(outbound.exceptions(&application.release, None)),
    })
}
