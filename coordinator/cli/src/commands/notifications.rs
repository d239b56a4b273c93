//! `quorate notifications`.

use super::Session;
use crate::args::{Format, NotificationChannel, NotificationsCommand, SetNotificationsArgs};
use crate::connect::Client;
use crate::exit::Exit;
use crate::failure::Outcome;
use crate::render::notifications::sent_tests;
use crate::{files, output};
use quorate_proto::v1::{
    Code, Problem, SetNotificationsRequest, ShowNotificationsRequest, TestNotificationsRequest,
};
use quorate_text::units::seconds;
use std::path::Path;

const MAX_FILE_BYTES: u64 = 64 * 1_024;

pub async fn run(session: &Session<'_>, command: NotificationsCommand) -> Outcome<Exit> {
    let api = &session.open().await?;
    let streams = session.streams;
    let (status, format) = match command {
        NotificationsCommand::Set(args) => {
            let status = api
                .long(Client::set_notifications, settings(*args)?)
                .await?;
            streams.note("The settings are saved. Each channel that has changed has taken a test.");
            return output::show(streams, Format::default(), &status);
        }
        NotificationsCommand::Off { channel } => {
            let status = api
                .long(Client::set_notifications, removal(channel))
                .await?;
            return output::show(streams, Format::default(), &status);
        }
        NotificationsCommand::Show(args) => {
            let shown = api.call(Client::show_notifications, ShowNotificationsRequest {});
            (shown.await?, args.output)
        }
        NotificationsCommand::Test(args) => {
            let tested = api.long(Client::test_notifications, TestNotificationsRequest {});
            let status = tested.await?;
            for sentence in sent_tests(&status) {
                streams.note(sentence);
            }
            (status, args.output)
        }
    };
    output::show(streams, format, &status)?;
    Ok(
        match status.channels.iter().any(|it| it.problem.is_some()) {
            true => Exit::Pending,
            false => Exit::Ok,
        },
    )
}

fn settings(args: SetNotificationsArgs) -> Result<SetNotificationsRequest, Problem> {
    let ca = args.ca.map(|path| files::read_text(&path, MAX_FILE_BYTES));
    Ok(SetNotificationsRequest {
        mail_server: args.mail_server,
        mail_security: args.mail_security,
        mail_user: args.mail_user,
        mail_password: args.mail_password_file.as_deref().map(secret).transpose()?,
        mail_from: args.mail_from,
        mail_to: (!args.mail_to.is_empty()).then(|| args.mail_to.join(",")),
        webhook: args.webhook.map(url).transpose()?,
        heartbeat: args.heartbeat.map(url).transpose()?,
        ca_pem: ca.transpose()?,
        delay_seconds: args.delay.map(|it| seconds(it).max(1)),
    })
}

/// A file keeps a URL out of the shell's history and the list of processes.
fn url(text: String) -> Result<String, Problem> {
    match text.strip_prefix('@') {
        Some(path) => secret(Path::new(path)),
        None => Ok(text),
    }
}

/// An empty file is an error, because an empty value would remove the setting.
fn secret(path: &Path) -> Result<String, Problem> {
    let text = files::read_text(path, MAX_FILE_BYTES)?;
    match text.trim_end_matches(['\r', '\n']) {
        "" => {
            Err(Problem::new(Code::FileInvalid, "the file is empty").at(path.display().to_string()))
        }
        line => Ok(line.to_owned()),
    }
}

fn removal(channel: Option<NotificationChannel>) -> SetNotificationsRequest {
    let removed = |one: NotificationChannel| channel.is_none_or(|it| it == one).then(String::new);
    SetNotificationsRequest {
        mail_server: removed(NotificationChannel::Mail),
        webhook: removed(NotificationChannel::Webhook),
        heartbeat: removed(NotificationChannel::Heartbeat),
        ca_pem: channel.is_none().then(String::new),
        delay_seconds: channel.is_none().then_some(0),
        ..SetNotificationsRequest::default()
    }
}
