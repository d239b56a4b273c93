//! What has been told, and what waits for each channel (pure).

use super::settings::{Channel, Settings};
use quorate_planner::notifications::{Event, Incident, Outbox};
use quorate_proto::v1::{CheckName, Code, Finding, Problem};
use quorate_store::Key;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Ledger {
    /// The incidents that have been told and have not ended, by cluster.
    pub open: BTreeMap<String, Vec<Incident>>,
    pub channels: BTreeMap<Channel, Outbox>,
}

impl Ledger {
    pub fn key() -> Key {
        Key::meta("notifications-told")
    }

    pub fn incidents(&self) -> impl Iterator<Item = &Incident> {
        self.open.values().flatten()
    }

    /// Forgets the channels that are off. A new channel learns of the incidents that are open.
    pub fn follow(&mut self, settings: &Settings) {
        let wanted = settings.channels();
        if wanted.is_empty() {
            self.open.clear();
        }
        self.channels.retain(|channel, _| wanted.contains(channel));
        let begun = |it: &Incident| Event {
            incident: it.clone(),
            ended: None,
        };
        let open = Vec::from_iter(self.incidents().map(begun));
        for channel in wanted {
            self.channels.entry(channel).or_insert_with(|| {
                let mut outbox = Outbox::default();
                if channel.carries_events() {
                    outbox.add(&open);
                }
                outbox
            });
        }
    }

    pub fn post(&mut self, events: &[Event]) {
        for (channel, outbox) in &mut self.channels {
            if channel.carries_events() {
                outbox.add(events);
            }
        }
    }

    /// Whether no incident is open, and the next one would reach somebody.
    pub fn is_well(&self) -> bool {
        let mut channels = self.channels.iter().filter(|(it, _)| it.carries_events());
        self.incidents().next().is_none() && channels.all(|(_, it)| it.failure.is_none())
    }

    /// The time of the last heartbeat is not worth a write each minute.
    pub fn is_worth_storing(&self, stored: &Ledger) -> bool {
        let essence = |ledger: &Ledger| {
            let mut ledger = ledger.clone();
            if let Some(heartbeat) = ledger.channels.get_mut(&Channel::Heartbeat) {
                heartbeat.delivered = None;
                heartbeat.failure = heartbeat
                    .failure
                    .take()
                    .map(|(_, it)| (Default::default(), it));
            }
            ledger
        };
        essence(self) != essence(stored)
    }

    /// A warning for each channel that fails. Every role sees it, so it names neither the server nor a recipient.
    pub fn findings(&self) -> Vec<Finding> {
        let failing = self.channels.iter().filter(|(_, it)| it.failure.is_some());
        let warning = |(channel, _): (&Channel, &Outbox)| {
            let name = channel.name();
            Problem::new(
                Code::NotificationFailed,
                format!("the last notification by {name} has failed"),
            )
            .next("an admin sees why with: quorate notifications test")
            .warning(CheckName::Notifications.of(name))
        };
        failing.map(warning).collect()
    }
}
