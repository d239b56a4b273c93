//! The operator's calls.

use super::Notifications;
use super::settings::{Channel, Settings};
use quorate_planner::model::Time;
use quorate_planner::notifications::{Attempt, Incident};
use quorate_proto::v1::{
    ChannelStatus, Code, IncidentStatus, MailStatus, NotificationStatus, Problem,
    SetNotificationsRequest, ShowNotificationsRequest, TestNotificationsRequest,
};
use quorate_spec::address::host_port;
use quorate_store::{Key, Transaction};
use std::collections::BTreeMap;

impl Notifications {
    pub async fn show(
        &self,
        _who: &str,
        _: ShowNotificationsRequest,
    ) -> Result<NotificationStatus, Problem> {
        self.status()
    }

    pub async fn set(
        &self,
        who: &str,
        request: SetNotificationsRequest,
    ) -> Result<NotificationStatus, Problem> {
        let _turn = self.turn.lock().await;
        // Settings that cannot be read are replaced.
        let old = self.settings().unwrap_or_default();
        let new = old.changed_by(&request)?;
        let mut changed = new.channels();
        changed.retain(|it| new.differs_in(*it, &old));
        let attempts = self.send_tests(who, &new, changed).await?;
        for (_, attempt) in &attempts {
            if let Attempt::Failed(problem) | Attempt::Partly(problem) = attempt {
                return Err(Problem {
                    what: format!("{}, so nothing is saved", problem.what),
                    ..problem.clone()
                });
            }
        }
        let change = match new == Settings::default() {
            true => Transaction::new().delete(Key::notifications()),
            false => Transaction::new().put(Key::notifications(), &new),
        };
        let change = change.audit(who, "set-notifications", new.summary());
        self.shared.commit(change).await?;
        self.record(&new, attempts).await;
        self.status()
    }

    pub async fn test(
        &self,
        who: &str,
        _: TestNotificationsRequest,
    ) -> Result<NotificationStatus, Problem> {
        let _turn = self.turn.lock().await;
        let settings = self.settings()?;
        if settings.channels().is_empty() {
            let problem = Problem::new(Code::InvalidNotifications, "no notifications are set up");
            return Err(problem.next("quorate notifications set --help"));
        }
        let attempts = self.send_tests(who, &settings, settings.channels()).await?;
        self.record(&settings, attempts).await;
        self.status()
    }

    /// The test is audited first, because it connects to a server even if the settings are then not saved.
    async fn send_tests(
        &self,
        who: &str,
        settings: &Settings,
        channels: Vec<Channel>,
    ) -> Result<Vec<(Channel, Attempt)>, Problem> {
        if channels.is_empty() {
            return Ok(Vec::new());
        }
        let targets = Vec::from_iter(channels.iter().filter_map(|it| settings.target(*it)));
        self.shared
            .audit(who, "test-notifications", targets.join(", "))
            .await?;
        let parcels = BTreeMap::from_iter(channels.into_iter().map(|it| (it, Vec::new())));
        let courier = self.courier(settings).await;
        Ok(courier.deliver(&parcels).await)
    }

    async fn record(&self, settings: &Settings, attempts: Vec<(Channel, Attempt)>) {
        let mut ledger = self.ledger();
        ledger.follow(settings);
        for (channel, attempt) in attempts {
            let outbox = ledger.channels.entry(channel).or_default();
            outbox.record_call(attempt, self.shared.now());
        }
        self.keep(&ledger).await;
    }

    /// It has no secret.
    pub fn status(&self) -> Result<NotificationStatus, Problem> {
        let (settings, ledger) = (self.settings()?, self.ledger());
        let channel = |channel: Channel| {
            let outbox = ledger.channels.get(&channel).cloned().unwrap_or_default();
            let (failed, problem) = outbox.failure.unzip();
            ChannelStatus {
                name: channel.name().to_owned(),
                target: settings.target(channel).unwrap_or_default(),
                delivered_unix_ms: outbox.delivered.map_or(0, unix_ms),
                failed_unix_ms: failed.map_or(0, unix_ms),
                waiting: u32::try_from(outbox.waiting.len()).unwrap_or(u32::MAX),
                problem,
            }
        };
        let incident = |it: &Incident| IncidentStatus {
            cluster: it.cluster.clone(),
            name: it.topic.name(&it.cluster),
            problem: Some(it.problem.clone()),
            since_unix_ms: unix_ms(it.since),
        };
        Ok(NotificationStatus {
            channels: settings.channels().into_iter().map(channel).collect(),
            mail: settings.mail.as_ref().map(|mail| MailStatus {
                server: host_port(&mail.server),
                security: mail.security.name().to_owned(),
                user: mail.user.clone(),
                from: mail.from.clone(),
                to: mail.to.clone(),
            }),
            has_ca: !settings.ca_pem.is_empty(),
            delay_seconds: settings.delay_seconds(),
            incidents: ledger.incidents().map(incident).collect(),
            silence: self.silence().unwrap_or_default().to_owned(),
        })
    }
}

fn unix_ms(time: Time) -> i64 {
    i64::try_from(time.0).unwrap_or(i64::MAX)
}
