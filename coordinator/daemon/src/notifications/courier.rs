//! Makes one attempt on each of several channels, at the same time and within a limit.

use super::settings::{Channel, Settings};
use super::{mail, web};
use quorate_planner::notifications::{Attempt, Event, Letter};
use quorate_proto::v1::{Code, Problem, Proxy};
use std::collections::BTreeMap;
use std::time::Duration;

/// A mail server may delay its greeting and its answers on purpose, or wait for DNS before them.
const TIMEOUT: Duration = Duration::from_secs(50);

pub struct Courier<'a> {
    pub settings: &'a Settings,
    pub console: String,
    /// The name or the address of this machine.
    pub host: String,
    /// The CAs of the settings and of the application.
    pub ca_pem: String,
    /// The proxy of the application, or else of the cluster to which this machine belongs.
    pub proxy: Option<Proxy>,
}

impl Courier<'_> {
    /// Without events, mail and the webhook get a test.
    pub async fn deliver(
        &self,
        parcels: &BTreeMap<Channel, Vec<Event>>,
    ) -> Vec<(Channel, Attempt)> {
        let (mail, webhook, heartbeat) = tokio::join!(
            self.attempt(Channel::Mail, parcels),
            self.attempt(Channel::Webhook, parcels),
            self.attempt(Channel::Heartbeat, parcels),
        );
        [mail, webhook, heartbeat].into_iter().flatten().collect()
    }

    async fn attempt(
        &self,
        channel: Channel,
        parcels: &BTreeMap<Channel, Vec<Event>>,
    ) -> Option<(Channel, Attempt)> {
        let events = parcels.get(&channel)?;
        let place = format!("{} {}", channel.name(), self.settings.target(channel)?);
        let sent = tokio::time::timeout(TIMEOUT, Box::pin(self.send(channel, events))).await;
        let attempt = match sent.unwrap_or_else(|_| Err(silent(channel))) {
            Ok(Attempt::Delivered) => Attempt::Delivered,
            Ok(Attempt::Partly(problem)) => Attempt::Partly(problem.at(place)),
            Ok(Attempt::Failed(problem)) | Err(problem) => Attempt::Failed(problem.at(place)),
        };
        Some((channel, attempt))
    }

    async fn send(&self, channel: Channel, events: &[Event]) -> Result<Attempt, Problem> {
        let settings = self.settings;
        let letter = match events {
            [] => Letter::test(&self.console),
            events => Letter::of(events, &self.console),
        };
        let off = || Problem::internal("the channel is not set up");
        let (url, document) = match channel {
            Channel::Mail => {
                let server = settings.mail.as_ref().ok_or_else(off)?;
                return mail::send(server, &self.ca_pem, &self.host, &letter).await;
            }
            Channel::Webhook => (
                &settings.webhook,
                Some(web::document(&letter, events, &self.console)),
            ),
            Channel::Heartbeat => (&settings.heartbeat, None),
        };
        let url = url.as_deref().ok_or_else(off)?;
        web::call(url, document, &self.ca_pem, self.proxy.as_ref()).await?;
        Ok(Attempt::Delivered)
    }
}

fn silent(channel: Channel) -> Problem {
    let what = format!(
        "the server has not answered within {} seconds",
        TIMEOUT.as_secs()
    );
    Problem::new(Code::NotificationFailed, what).next(match channel {
        Channel::Mail => mail::CHECK_ADDRESS,
        Channel::Webhook | Channel::Heartbeat => {
            "check the URL, and whether this machine needs a proxy to reach it"
        }
    })
}
