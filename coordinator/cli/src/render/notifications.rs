//! `quorate notifications show` and `test`.

use super::Show;
use quorate_proto::v1::{ChannelStatus, NotificationStatus};
use quorate_text::units::duration;
use quorate_text::{Cell, Style, Table, Tone, clean, clean_lines};
use std::time::Duration;

impl Show for NotificationStatus {
    fn table(&self, style: &Style) -> String {
        if self.channels.is_empty() {
            return "Nobody is told when something fails. See: quorate notifications set --help\n"
                .to_owned();
        }
        let table = Table::of(&self.channels)
            .column("CHANNEL", |it| &it.name)
            .column("TARGET", |it| &it.target)
            .column("STATE", state)
            .column("DELIVERED", |it| style.when(it.delivered_unix_ms))
            .column("WAITING", |it| it.waiting.to_string())
            .render(style);
        let mut lines = vec![String::new()];
        if let Some(mail) = &self.mail {
            let login = match mail.user.as_str() {
                "" => String::new(),
                user => format!(", as {user}"),
            };
            let (from, to, security) = (&mail.from, mail.to.join(", "), &mail.security);
            lines.push(format!(
                "Mail goes from {from} to {to} (security {security}{login})."
            ));
        }
        let delay = duration(Duration::from_secs(self.delay_seconds.into()));
        lines.push(format!("A problem is told once it has lasted {delay}."));
        lines.extend((!self.silence.is_empty()).then(|| format!("Note: {}.", self.silence)));
        for problem in self.channels.iter().filter_map(|it| it.problem.as_ref()) {
            lines.push(String::new());
            lines.extend(problem.to_string().lines().map(str::to_owned));
        }
        if !self.incidents.is_empty() {
            lines.extend([String::new(), "Open problems:".to_owned()]);
        }
        for incident in &self.incidents {
            let what = incident.problem.as_ref().map_or("", |it| &it.what);
            let since = style.when(incident.since_unix_ms);
            lines.push(format!("  {}: {what} (began {since})", incident.name));
        }
        table + &clean_lines(lines)
    }

    fn names(&self) -> Vec<String> {
        self.channels.iter().map(|it| it.name.clone()).collect()
    }
}

/// A sentence for each channel that has delivered its test. The table has the problems of the others.
pub fn sent_tests(status: &NotificationStatus) -> Vec<String> {
    let sentence = |channel: &ChannelStatus| {
        let (name, target) = (&channel.name, &channel.target);
        let place = match status.mail.as_ref().filter(|_| name == "mail") {
            Some(mail) => format!("{} through {target}", mail.to.join(", ")),
            None => format!("the {name} at {target}"),
        };
        format!("A test was sent to {}.", clean(&place))
    };
    let delivered = status.channels.iter().filter(|it| it.problem.is_none());
    delivered.map(sentence).collect()
}

fn state(channel: &ChannelStatus) -> Cell {
    match (&channel.problem, channel.delivered_unix_ms) {
        (Some(_), _) => Cell::new(Tone::Bad, "failing"),
        (None, 0) => Cell::new(Tone::Dim, "untried"),
        (None, _) => Cell::new(Tone::Good, "ok"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_proto::v1::{MailStatus, Problem};

    #[test]
    fn a_test_counts_as_sent_only_where_it_was_delivered() {
        let channel = |name: &str, target: &str, problem: Option<Problem>| ChannelStatus {
            name: name.to_owned(),
            target: target.to_owned(),
            problem,
            ..ChannelStatus::default()
        };
        let status = NotificationStatus {
            channels: vec![
                channel("mail", "smtp.example.com:587", None),
                channel("webhook", "https://chat.example.com", None),
                channel("heartbeat", "https://example.com", Some(Problem::default())),
            ],
            mail: Some(MailStatus {
                to: vec!["ann@example.com".to_owned(), "bob@example.com".to_owned()],
                ..MailStatus::default()
            }),
            ..NotificationStatus::default()
        };
        assert_eq!(
            sent_tests(&status),
            [
                "A test was sent to ann@example.com, bob@example.com through smtp.example.com:587.",
                "A test was sent to the webhook at https://chat.example.com.",
            ]
        );
    }
}
