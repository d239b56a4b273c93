//! The settings, and how a request changes them (pure). They have secrets, and therefore no `Debug`.

use lettre::Address;
use quorate_proto::v1::{Code, Endpoint, Problem, SetNotificationsRequest};
use quorate_spec::address::{host_port, parse_endpoint};
use quorate_text::clean;
use reqwest::Url;
use rustls::RootCertStore;
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;
use serde::{Deserialize, Serialize};
use std::ops::RangeInclusive;

const DEFAULT_DELAY_SECONDS: u32 = 5 * 60;
const DELAY_SECONDS: RangeInclusive<u32> = 10..=24 * 3_600;
const MAX_RECIPIENTS: usize = 20;
/// The limit of each text but the CAs.
const MAX_TEXT_BYTES: usize = 4_096;
const MAX_CA_BYTES: usize = 64 * 1_024;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Channel {
    Mail,
    Webhook,
    Heartbeat,
}

impl Channel {
    pub const ALL: [Channel; 3] = [Channel::Mail, Channel::Webhook, Channel::Heartbeat];

    pub fn name(self) -> &'static str {
        match self {
            Channel::Mail => "mail",
            Channel::Webhook => "webhook",
            Channel::Heartbeat => "heartbeat",
        }
    }

    pub fn carries_events(self) -> bool {
        self != Channel::Heartbeat
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Security {
    /// A server that does not offer it gets nothing.
    #[default]
    StartTls,
    Tls,
    None,
}

impl Security {
    pub fn name(self) -> &'static str {
        match self {
            Security::StartTls => "starttls",
            Security::Tls => "tls",
            Security::None => "none",
        }
    }

    fn parse(text: &str) -> Result<Self, Problem> {
        let mut all = [Security::StartTls, Security::Tls, Security::None].into_iter();
        let found = all.find(|it| it.name() == text);
        found.ok_or_else(|| invalid("mail security", "it must be starttls, tls or none"))
    }

    fn default_port(self) -> u16 {
        match self {
            Security::StartTls => 587,
            Security::Tls => 465,
            Security::None => 25,
        }
    }
}

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Mail {
    pub server: Endpoint,
    pub security: Security,
    /// It is empty if the server needs no login.
    pub user: String,
    pub password: String,
    pub from: String,
    pub to: Vec<String>,
}

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Settings {
    pub mail: Option<Mail>,
    pub webhook: Option<String>,
    pub heartbeat: Option<String>,
    pub ca_pem: String,
    delay_seconds: Option<u32>,
}

impl Settings {
    pub fn delay_seconds(&self) -> u32 {
        self.delay_seconds.unwrap_or(DEFAULT_DELAY_SECONDS)
    }

    /// The channels that are set up.
    pub fn channels(&self) -> Vec<Channel> {
        let all = Channel::ALL.into_iter();
        all.filter(|it| self.target(*it).is_some()).collect()
    }

    /// Where the channel leads, without a secret.
    pub fn target(&self, channel: Channel) -> Option<String> {
        match channel {
            Channel::Mail => Some(host_port(&self.mail.as_ref()?.server)),
            Channel::Webhook => self.webhook.as_deref().map(origin),
            Channel::Heartbeat => self.heartbeat.as_deref().map(origin),
        }
    }

    pub fn differs_in(&self, channel: Channel, other: &Settings) -> bool {
        self.ca_pem != other.ca_pem
            || match channel {
                Channel::Mail => self.mail != other.mail,
                Channel::Webhook => self.webhook != other.webhook,
                Channel::Heartbeat => self.heartbeat != other.heartbeat,
            }
    }

    /// For the audit log.
    pub fn summary(&self) -> String {
        let part = |channel: Channel| {
            let target = self.target(channel);
            format!("{} {}", channel.name(), target.as_deref().unwrap_or("off"))
        };
        let recipients = self
            .mail
            .iter()
            .map(|it| format!(", to {}", it.to.join(" ")));
        let [mail, webhook, heartbeat] = Channel::ALL.map(part);
        let (recipients, delay) = (String::from_iter(recipients), self.delay_seconds());
        format!("{mail}{recipients}; {webhook}; {heartbeat}; after {delay}s")
    }

    pub fn changed_by(&self, request: &SetNotificationsRequest) -> Result<Settings, Problem> {
        Ok(Settings {
            mail: mail(self.mail.as_ref(), request)?,
            webhook: url("webhook", &self.webhook, &request.webhook)?,
            heartbeat: url("heartbeat", &self.heartbeat, &request.heartbeat)?,
            ca_pem: match &request.ca_pem {
                Some(pem) => cas(pem)?,
                None => self.ca_pem.clone(),
            },
            delay_seconds: match request.delay_seconds {
                None => self.delay_seconds,
                Some(0) => None,
                Some(seconds) if DELAY_SECONDS.contains(&seconds) => Some(seconds),
                Some(_) => {
                    return Err(invalid(
                        "delay",
                        "it must be between 10 seconds and 24 hours",
                    ));
                }
            },
        })
    }
}

/// The scheme, the host and the port. The rest of a URL is often its password.
fn origin(url: &str) -> String {
    let parsed = Url::parse(url).map(|it| it.origin().ascii_serialization());
    parsed.unwrap_or_default()
}

pub fn address(place: &str, text: &str) -> Result<Address, Problem> {
    let is_plain = text
        .bytes()
        .all(|it| it.is_ascii_graphic() && !b"<>\"".contains(&it));
    let parsed = text.parse().ok().filter(|_| is_plain);
    parsed.ok_or_else(|| {
        let what = format!("'{}' is not a mail address", clean(text));
        invalid(place, what).next("write only the address, in ASCII, such as ops@example.com")
    })
}

fn invalid(place: &str, what: impl Into<String>) -> Problem {
    let problem = Problem::new(Code::InvalidNotifications, what).at(place);
    problem.next("correct it, and try again")
}

/// The text, if the request has it. The error does not quote it, because it may be a secret.
fn given<'a>(place: &str, text: &'a Option<String>) -> Result<Option<&'a str>, Problem> {
    match text.as_deref() {
        Some(text) if text.len() > MAX_TEXT_BYTES => Err(invalid(place, "it is too long")),
        Some(text) if text.trim().contains(char::is_control) => Err(invalid(
            place,
            "it has a line break or another control character",
        )),
        text => Ok(text.map(str::trim)),
    }
}

fn mail(saved: Option<&Mail>, request: &SetNotificationsRequest) -> Result<Option<Mail>, Problem> {
    let server = given("mail server", &request.mail_server)?;
    let security = given("mail security", &request.mail_security)?;
    let user = given("mail user", &request.mail_user)?;
    let from = given("sender", &request.mail_from)?;
    let to = given("recipients", &request.mail_to)?;
    given("mail password", &request.mail_password)?;
    if server.map_or(saved.is_none(), str::is_empty) {
        let is_meant = [user, from, to]
            .into_iter()
            .flatten()
            .any(|it| !it.is_empty());
        return match saved.is_none() && is_meant {
            true => Err(invalid("mail server", "mail needs a server")
                .next("give its name, such as smtp.example.com")),
            false => Ok(None),
        };
    }
    let old = saved.cloned().unwrap_or_default();
    let mut mail = old.clone();
    mail.security = security.map_or(Ok(old.security), Security::parse)?;
    if let Some(text) = server {
        mail.server = mail_server(text, mail.security)?;
    } else if old.server.port == u32::from(old.security.default_port()) {
        mail.server.port = mail.security.default_port().into();
    }
    mail.user = user.map_or(old.user.clone(), str::to_owned);
    mail.from = from.map_or(old.from.clone(), str::to_owned);
    if let Some(text) = to {
        let listed = text.split([',', ';', ' ']).filter(|it| !it.is_empty());
        mail.to = listed.map(str::to_owned).collect();
    }
    mail.password = password(&old, &mail, request.mail_password.as_deref())?;
    if mail.from.is_empty() {
        return Err(invalid("sender", "mail needs a sender")
            .next("give an address from which the server accepts mail"));
    }
    address("sender", &mail.from)?;
    if !(1..=MAX_RECIPIENTS).contains(&mail.to.len()) {
        return Err(invalid(
            "recipients",
            format!("mail needs 1 to {MAX_RECIPIENTS} recipients"),
        ));
    }
    for recipient in &mail.to {
        address("recipients", recipient)?;
    }
    Ok(Some(mail))
}

fn mail_server(text: &str, security: Security) -> Result<Endpoint, Problem> {
    // A URL may have a password, which an error must not quote.
    let parsed = match text.contains(['/', '@']) {
        true => Err("it must be HOST or HOST:PORT".to_owned()),
        false => parse_endpoint(text, security.default_port()),
    };
    parsed.map_err(|what| invalid("mail server", what))
}

/// The saved password goes only where it went before. Otherwise whoever may change the settings could read it.
fn password(old: &Mail, new: &Mail, given: Option<&str>) -> Result<String, Problem> {
    let given = given.filter(|it| !it.is_empty());
    let is_same_login =
        (&old.server, old.security, &old.user) == (&new.server, new.security, &new.user);
    match (new.user.is_empty(), given) {
        (true, None) => Ok(String::new()),
        (true, Some(_)) => Err(invalid("mail user", "a password needs a user")),
        (false, _) if new.security == Security::None => {
            let problem = invalid("mail security", "a password is not sent without encryption");
            Err(problem.next("choose starttls or tls, or remove the user"))
        }
        (false, Some(password)) => Ok(password.to_owned()),
        (false, None) if is_same_login => Ok(old.password.clone()),
        (false, None) => Err(invalid("mail password", "the login needs a password")
            .because("a saved password is not sent to another server or for another user")
            .next("give the password, or remove the user")),
    }
}

fn url(
    place: &str,
    saved: &Option<String>,
    asked: &Option<String>,
) -> Result<Option<String>, Problem> {
    let is_web = |url: Url| ["http", "https"].contains(&url.scheme());
    match given(place, asked)? {
        None => Ok(saved.clone()),
        Some("") => Ok(None),
        Some(text) if Url::parse(text).is_ok_and(is_web) => Ok(Some(text.to_owned())),
        Some(_) => Err(invalid(
            place,
            "it must be a URL that begins with https:// or http://",
        )),
    }
}

fn cas(pem: &str) -> Result<String, Problem> {
    if pem.trim().is_empty() {
        return Ok(String::new());
    }
    let wrong = |what: &str| invalid("CA", what).next("give the CA's certificate in PEM format");
    if pem.len() > MAX_CA_BYTES {
        return Err(wrong("it is larger than 64 KiB"));
    }
    if pem.contains("PRIVATE KEY") {
        return Err(wrong("it has a private key"));
    }
    let mut roots = RootCertStore::empty();
    for certificate in CertificateDer::pem_slice_iter(pem.as_bytes()) {
        let added = certificate.ok().and_then(|it| roots.add(it).ok());
        added.ok_or_else(|| wrong("a certificate in it is damaged"))?;
    }
    match roots.is_empty() {
        true => Err(wrong("it has no certificate")),
        false => Ok(pem.to_owned()),
    }
}
