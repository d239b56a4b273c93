//! The settings of the `ingress` section, and the arguments that Traefik gets for them (pure).

use super::version;
use crate::{FieldError, file};
use quorate_proto::cidr;
use quorate_proto::releases::Version;
use serde::{Deserialize, Serialize};
use std::net::IpAddr;

/// Traefik compares the source of each request with all of them.
const MAX_PROXIES: usize = 100;
const MAX_ARGUMENTS: usize = 100;
const MAX_ARGUMENT_BYTES: usize = 4096;
const ACCESS_LOG: &str = "accesslog";
const GATEWAY_PROVIDER: &str = "providers.kubernetesgateway";
const ENTRY_POINTS: [&str; 2] = ["web", "websecure"];

/// The options that the user's arguments may not set, each with the reason. `*` stands for either of [`ENTRY_POINTS`], and a final dot
/// includes every option below that name.
#[rustfmt::skip]
const RESERVED: [(&str, &str); 13] = [
    ("configfile", "Traefik would then ignore all of quorate's arguments"),
    ("entrypoints.*.address", "Traefik's Service leads to that port"),
    ("entrypoints.*.forwardedheaders.insecure", "ingress.trustedProxies says whose headers are believed"),
    ("entrypoints.*.forwardedheaders.trustedips", "ingress.trustedProxies says whose headers are believed"),
    ("entrypoints.*.proxyprotocol.", "the load balancers name the visitor in that protocol"),
    ("entrypoints.traefik.", "the probes of Traefik's pods use that entry point"),
    ("entrypoints.websecure.http.tls", "port 443 serves HTTPS"),
    ("ping.", "the probes of Traefik's pods use it"),
    ("providers.file", "quorate's middleware retry@file comes from that provider"),
    ("providers.file.directory", "quorate's middleware retry@file comes from that directory"),
    ("providers.file.filename", "quorate's middleware retry@file comes from that provider's directory"),
    ("providers.kubernetescrd", "the certificate and the redirect need that provider"),
    ("providers.kubernetesingress", "Ingresses need that provider"),
];

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Settings {
    /// The addresses and ranges whose `X-Forwarded-` headers are believed.
    pub trusted_proxies: Vec<String>,
    /// What Traefik gets besides quorate's own arguments and those for the proxies, or in their place.
    pub arguments: Vec<String>,
    /// The version that the file names.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<Version>,
}

impl Settings {
    pub fn resolve(section: Option<&file::Ingress>) -> Result<Self, FieldError> {
        let Some(section) = section.filter(|it| it.is_traefik()) else {
            return Ok(Settings::default());
        };
        let trusted_proxies = trusted_proxies(section.trusted_proxies.iter().map(String::as_str))
            .map_err(|what| ("ingress.trustedProxies", what))?;
        check_arguments(&section.args).map_err(|what| ("ingress.args", what))?;
        let version = section.version.as_deref().map(version::parse).transpose();
        let version = version.map_err(|what| ("ingress.version", what))?;
        let mut arguments = section.args.clone();
        match section.access_log {
            Some(true) => {
                arguments.retain(|it| name(it) != ACCESS_LOG);
                arguments.insert(0, "--accessLog=true".to_owned());
            }
            // Any of the log's options would turn it on.
            Some(false) => arguments.retain(|it| !is_within(&name(it), ACCESS_LOG)),
            None => {}
        }
        Ok(Settings {
            trusted_proxies,
            arguments,
            version,
        })
    }

    pub fn has_access_log(&self) -> bool {
        self.turns_on(ACCESS_LOG)
    }

    pub fn has_gateway_provider(&self) -> bool {
        self.turns_on(GATEWAY_PROVIDER)
    }

    /// Traefik turns on a section for its name or for any of its options, unless the name has the value `false`.
    fn turns_on(&self, section: &str) -> bool {
        let arguments = || self.arguments.iter();
        let turned_off = format!("--{section}=false");
        arguments().any(|it| is_within(&name(it), section))
            && !arguments().any(|it| it.eq_ignore_ascii_case(&turned_off))
    }

    /// Whether the user gives the option of this argument of quorate's another value.
    pub(super) fn replaces(&self, own: &str) -> bool {
        self.arguments.iter().any(|it| name(it) == name(own))
    }

    /// The arguments that follow quorate's own.
    pub(super) fn further_arguments(&self) -> Vec<String> {
        let proxies = self.trusted_proxies.join(",");
        let trusting = ENTRY_POINTS.iter().filter(|_| !proxies.is_empty());
        trusting
            .map(|point| format!("--entryPoints.{point}.forwardedHeaders.trustedIPs={proxies}"))
            .chain(self.arguments.iter().cloned())
            .collect()
    }
}

/// Reads what a customer has typed: addresses and ranges, with commas or spaces between them.
pub fn listed_proxies(text: &str) -> Result<Vec<String>, String> {
    trusted_proxies(text.split(|it: char| it == ',' || it.is_whitespace()))
}

/// Checks each address or range, and writes it in its usual form.
fn trusted_proxies<'a>(texts: impl Iterator<Item = &'a str>) -> Result<Vec<String>, String> {
    let mut proxies = Vec::new();
    for text in texts.map(str::trim).filter(|it| !it.is_empty()) {
        let address = text.parse::<IpAddr>().ok().map(|it| it.to_string());
        let proxy = address.or_else(|| Some(cidr::parse(text)?.trunc().to_string()));
        let proxy = proxy.ok_or_else(|| {
            format!("the proxy {text:?} is neither an IP address nor a range; write one such as 192.0.2.7 or 192.0.2.0/24, without a name or a port")
        })?;
        if !proxies.contains(&proxy) {
            proxies.push(proxy);
        }
        if proxies.len() > MAX_PROXIES {
            return Err(format!(
                "there are more than {MAX_PROXIES} proxies; join them into ranges"
            ));
        }
    }
    Ok(proxies)
}

/// No message quotes a value, which may be a token.
fn check_arguments(arguments: &[String]) -> Result<(), String> {
    if arguments.len() > MAX_ARGUMENTS {
        return Err(format!("there are more than {MAX_ARGUMENTS} arguments"));
    }
    for (argument, number) in arguments.iter().zip(1..) {
        let name = name(argument);
        let is_of_name = |it: char| it.is_ascii_alphanumeric() || "._-[]".contains(it);
        let is_name = name.split('.').all(|it| !it.is_empty()) && name.chars().all(is_of_name);
        if !argument.starts_with("--") || name.starts_with('-') || !is_name {
            return Err(format!(
                "argument {number} is not of the form --NAME=VALUE; write each as one item, such as --log.level=INFO"
            ));
        }
        let is_printable = argument.bytes().all(|it| (b' '..=b'~').contains(&it));
        if !is_printable || argument.len() > MAX_ARGUMENT_BYTES {
            return Err(format!(
                "argument {number} must be one line of at most {MAX_ARGUMENT_BYTES} ASCII characters"
            ));
        }
        if let Some(reason) = why_reserved(&name) {
            return Err(format!(
                "--{name} cannot be set, because {reason}; remove the argument"
            ));
        }
    }
    Ok(())
}

fn why_reserved(name: &str) -> Option<&'static str> {
    let matches = |pattern: String| match pattern.strip_suffix('.') {
        Some(section) => is_within(name, section),
        None => name == pattern,
    };
    let is_matched = |pattern: &str| {
        let mut points = ENTRY_POINTS.iter();
        points.any(|point| matches(pattern.replace('*', point)))
    };
    let (_, reason) = RESERVED.iter().find(|(pattern, _)| is_matched(pattern))?;
    Some(reason)
}

/// The option that an argument sets. It is in lower case, because Traefik ignores the case.
fn name(argument: &str) -> String {
    let option = argument.split('=').next().unwrap_or_default();
    let option = option.strip_prefix("--").unwrap_or(option);
    option.to_ascii_lowercase()
}

fn is_within(name: &str, section: &str) -> bool {
    let rest = name.strip_prefix(section);
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
}
