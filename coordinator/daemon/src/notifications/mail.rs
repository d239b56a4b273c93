//! Sends a letter by SMTP. It takes the steps one by one, so that a failure says which of them has failed.

use super::settings::{Mail, Security, address};
use lettre::Message;
use lettre::message::header::{ContentType, HeaderName, HeaderValue};
use lettre::transport::smtp::authentication::{Credentials, Mechanism};
use lettre::transport::smtp::client::{AsyncSmtpConnection, Certificate, TlsParameters};
use lettre::transport::smtp::extension::ClientId;
use lettre::transport::smtp::{Error, commands};
use quorate_planner::notifications::{Attempt, Letter};
use quorate_proto::v1::{Code, Problem};
use quorate_text::one_line;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use tokio::time::timeout;

/// The limit for each of the server's addresses.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(8);
/// The message has been accepted by then, so a server that does not say goodbye is no failure.
const QUIT_TIMEOUT: Duration = Duration::from_secs(1);
const MAX_CAUSE_CHARACTERS: usize = 300;
pub const CHECK_ADDRESS: &str = "check the name and the port, and that no firewall blocks them; port 465 takes tls, and the ports 587 and 25 take starttls";

/// `host` is the name or the address of this machine.
pub async fn send(
    mail: &Mail,
    ca_pem: &str,
    host: &str,
    letter: &Letter,
) -> Result<Attempt, Problem> {
    let message = message(mail, letter)?;
    let mut connection = connect(mail, ca_pem, &client_id(host)).await?;
    if !mail.user.is_empty() {
        let credentials = Credentials::new(mail.user.clone(), mail.password.clone());
        let login = connection
            .auth(&[Mechanism::Plain, Mechanism::Login], &credentials)
            .await;
        let next =
            "check the user and the password; the server must offer the login PLAIN or LOGIN";
        login.map_err(|it| failed(mail, "the mail server refuses the login", &it, next))?;
    }
    let sender = commands::Mail::new(message.envelope().from().cloned(), Vec::new());
    if let Err(error) = connection.command(sender).await {
        let what = format!("the mail server refuses the sender {}", mail.from);
        return Err(failed(
            mail,
            &what,
            &error,
            "check the sender, and whether the server needs a login",
        ));
    }
    let mut refusals = Vec::new();
    for recipient in message.envelope().to() {
        let command = commands::Rcpt::new(recipient.clone(), Vec::new());
        if let Err(error) = connection.command(command).await {
            let what = format!("the mail server refuses the recipient {recipient}");
            let next = "check the address, and whether the server needs a login to relay to it";
            // A temporary refusal can last for days, as for a full mailbox, so the other recipients do not wait for it.
            refusals.push(failed(mail, &what, &error, next));
        }
    }
    let is_for_nobody = refusals.len() == message.envelope().to().len();
    let refusal = refusals.into_iter().next();
    if is_for_nobody && let Some(problem) = refusal {
        return Err(problem);
    }
    let refused = |it: Error| {
        failed(
            mail,
            "the mail server refuses the message",
            &it,
            "read the server's log",
        )
    };
    connection.command(commands::Data).await.map_err(refused)?;
    connection
        .message(&message.formatted())
        .await
        .map_err(refused)?;
    let _ = timeout(QUIT_TIMEOUT, connection.quit()).await;
    Ok(refusal.map_or(Attempt::Delivered, Attempt::Partly))
}

fn message(mail: &Mail, letter: &Letter) -> Result<Message, Problem> {
    let from = address("sender", &mail.from)?;
    // Autoresponders do not answer such a message (RFC 3834).
    let automatic = HeaderName::new_from_ascii_str("Auto-Submitted");
    let mut builder = Message::builder()
        .message_id(Some(format!(
            "<{}@{}>",
            ulid::Ulid::generate(),
            from.domain()
        )))
        .from(from.into())
        .subject(letter.subject.clone())
        .raw_header(HeaderValue::new(automatic, "auto-generated".to_owned()))
        .header(ContentType::TEXT_PLAIN);
    for recipient in &mail.to {
        builder = builder.to(address("recipients", recipient)?.into());
    }
    builder.body(letter.body.clone()).map_err(Problem::internal)
}

async fn connect(
    mail: &Mail,
    ca_pem: &str,
    client: &ClientId,
) -> Result<AsyncSmtpConnection, Problem> {
    let addresses = resolve(mail).await?;
    let unreachable = |error: Error| match explain_tls(&error.to_string()) {
        Some(next) => failed(mail, "TLS with the mail server has failed", &error, next),
        None => failed(
            mail,
            "cannot connect to the mail server",
            &error,
            CHECK_ADDRESS,
        ),
    };
    let at_once = match mail.security {
        Security::Tls => Some(tls(mail, ca_pem).map_err(unreachable)?),
        Security::StartTls | Security::None => None,
    };
    let limit = Some(CONNECT_TIMEOUT);
    let connecting =
        AsyncSmtpConnection::connect_tokio1(addresses.as_slice(), limit, client, at_once, None);
    let mut connection = connecting.await.map_err(unreachable)?;
    if mail.security == Security::StartTls {
        if !connection.can_starttls() {
            let what = "the mail server does not offer STARTTLS";
            return Err(Problem::new(Code::NotificationFailed, what)
                .next("use a port on which it does, or choose the security none to send without encryption"));
        }
        let parameters = tls(mail, ca_pem).map_err(unreachable)?;
        connection
            .starttls(parameters, client)
            .await
            .map_err(unreachable)?;
    }
    Ok(connection)
}

async fn resolve(mail: &Mail) -> Result<Vec<SocketAddr>, Problem> {
    let host = mail.server.host.as_str();
    let port = u16::try_from(mail.server.port).map_err(Problem::internal)?;
    match tokio::net::lookup_host((host, port)).await {
        Ok(addresses) => Ok(addresses.collect()),
        Err(error) => Err(Problem::new(
            Code::NotificationFailed,
            format!("the name {host} does not resolve"),
        )
        .because(error.to_string())
        .next("check the name, and the DNS of the coordinator's machine")),
    }
}

/// The machine's own CAs are trusted too.
fn tls(mail: &Mail, ca_pem: &str) -> Result<TlsParameters, Error> {
    let mut builder = TlsParameters::builder(mail.server.host.clone());
    if !ca_pem.trim().is_empty() {
        builder = builder.add_root_certificate(Certificate::from_pem(ca_pem.as_bytes())?);
    }
    builder.build_rustls()
}

/// The next step for an error of rustls. Both clients pass that on only inside other errors.
pub fn explain_tls(error: &str) -> Option<&'static str> {
    let has = |text: &str| error.contains(text);
    if has("UnknownIssuer") || has("BadSignature") || has("No CA certificates") {
        Some("the server's certificate is from an unknown CA; give that CA's certificate")
    } else if has("CaUsedAsEndEntity") {
        Some("the server uses a CA's certificate as its own; give it one without CA:TRUE")
    } else if has("invalid peer certificate") {
        Some("use a name that the server's certificate has, and check the certificate's dates")
    } else if has("corrupt message") {
        Some(
            "the port does not begin with TLS; for mail, choose starttls, and for a URL, check its port",
        )
    } else if has("fatal alert") || has("peer is incompatible") {
        Some(
            "the server must support TLS 1.2 or 1.3 with current ciphers; its log says why it has refused",
        )
    } else {
        None
    }
}

fn client_id(host: &str) -> ClientId {
    match host.trim_matches(['[', ']']).parse() {
        Ok(IpAddr::V4(ip)) => ClientId::Ipv4(ip),
        Ok(IpAddr::V6(ip)) => ClientId::Ipv6(ip),
        Err(_) => ClientId::Domain(host.to_owned()),
    }
}

/// A server may quote the command that it refuses, so the password is taken out of its answer.
fn failed(mail: &Mail, what: &str, error: &Error, next: &str) -> Problem {
    let mut cause = error.to_string();
    if !mail.password.is_empty() {
        let plain = format!("\0{}\0{}", mail.user, mail.password);
        for secret in [&plain, &mail.password] {
            cause = cause.replace(&data_encoding::BASE64.encode(secret.as_bytes()), "***");
        }
        cause = cause.replace(&mail.password, "***");
    }
    let cause = String::from_iter(one_line(&cause).chars().take(MAX_CAUSE_CHARACTERS));
    Problem::new(Code::NotificationFailed, what)
        .because(cause)
        .next(next)
}
