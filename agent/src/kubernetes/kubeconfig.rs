//! Reads and edits the credentials and the server URL in kubeconfig files.

use crate::host::{bundle, files};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use kube::config::{Cluster, Context, Kubeconfig as File};
use quorate_pki::plain_https_client_config;
use quorate_proto::v1::{Code, Problem};
use rustls::ClientConfig;
use secrecy::ExposeSecret;
use std::path::Path;
use std::sync::Arc;
use zeroize::Zeroizing;

const HTTPS_PORT: u16 = 443;

/// The current context's cluster and user.
pub struct Kubeconfig {
    pub server: String,
    pub ca_pem: String,
    pub certificate_pem: String,
    pub key_pem: Zeroizing<String>,
}

impl Kubeconfig {
    pub fn read(path: &Path) -> Result<Self, Problem> {
        let text = Zeroizing::new(files::read_text(path)?);
        parse(&text).map_err(|reason| {
            Problem::new(Code::Kubeconfig, format!("invalid kubeconfig: {reason}"))
                .at(path.display().to_string())
                .because("the file is truncated, or was not written by kubeadm")
        })
    }

    /// A TLS configuration that trusts the file's CA and presents its client certificate.
    pub fn tls(&self) -> Result<Arc<ClientConfig>, Problem> {
        let pair = Some((self.certificate_pem.as_str(), self.key_pem.as_str()));
        let config = plain_https_client_config(&self.ca_pem, pair);
        config
            .map(Arc::new)
            .map_err(|error| Problem::new(Code::Kubeconfig, error.to_string()))
    }

    /// Host and port of the server.
    pub fn endpoint(&self) -> Option<(String, u16)> {
        split_url(&self.server)
    }
}

/// The server of the file's current context. `None` if the file does not exist.
pub fn read_server(path: &Path) -> Result<Option<(String, u16)>, Problem> {
    if !path.exists() {
        return Ok(None);
    }
    Ok(Kubeconfig::read(path)?.endpoint())
}

fn parse(text: &str) -> Result<Kubeconfig, String> {
    let file = parse_file(text)?;
    let (context, cluster) = current(&file)?;
    let mut users = file.auth_infos.iter();
    let user = users.find(|it| Some(&it.name) == context.user.as_ref());
    let user = defined(user.and_then(|it| it.auth_info.as_ref()), "user")?;
    let key = user.client_key_data.as_ref().map(|it| it.expose_secret());
    Ok(Kubeconfig {
        server: defined(cluster.server.clone(), "server")?,
        ca_pem: pem(
            cluster.certificate_authority_data.as_deref(),
            &cluster.certificate_authority,
            "CA certificate",
        )?,
        certificate_pem: pem(
            user.client_certificate_data.as_deref(),
            &user.client_certificate,
            "client certificate",
        )?,
        key_pem: Zeroizing::new(pem(key, &user.client_key, "client key")?),
    })
}

fn defined<T>(found: Option<T>, what: &str) -> Result<T, String> {
    found.ok_or_else(|| format!("the current {what} is not defined"))
}

fn pem(data: Option<&str>, file: &Option<String>, what: &str) -> Result<String, String> {
    if let Some(data) = data {
        let bytes = STANDARD
            .decode(data.trim())
            .map_err(|_| format!("the {what} is not valid base64"))?;
        return String::from_utf8(bytes).map_err(|_| format!("the {what} is not valid PEM"));
    }
    let file = file
        .as_ref()
        .ok_or_else(|| format!("the {what} is missing"))?;
    files::read_text(Path::new(file)).map_err(|problem| problem.to_string())
}

/// Parses `https://host[:port]`, with IPv6 in brackets. A URL with a path is rejected, because it points to a proxy.
pub fn split_url(url: &str) -> Option<(String, u16)> {
    let authority = url.strip_prefix("https://")?.trim_end_matches('/');
    let is_host = !authority.is_empty() && !authority.contains('/');
    let without_port = || split_authority(&format!("{authority}:{HTTPS_PORT}"));
    split_authority(authority).or_else(|| without_port().filter(|_| is_host))
}

/// Parses `host:port`, with IPv6 in brackets.
pub fn split_authority(authority: &str) -> Option<(String, u16)> {
    let (host, port) = authority.rsplit_once(':')?;
    let bare = match host.strip_prefix('[') {
        Some(inner) => inner.strip_suffix(']')?,
        None if host.contains(':') => return None,
        None => host,
    };
    Some((bare.to_owned(), port.parse().ok()?))
}

/// Sets the server of the current context's cluster and keeps the rest of the text. Returns `None` if it is already set.
/// The result is parsed again to verify that the right line was changed.
pub fn with_endpoint(text: &str, server: &str) -> Result<Option<String>, String> {
    let present = current_server(text)?;
    if present == server {
        return Ok(None);
    }
    // Several clusters may have the same server, so each line is tried until only the current context's server changes.
    for (number, line) in text.lines().enumerate() {
        if parse_server_line(line) != Some(present.as_str()) {
            continue;
        }
        let changed = replace_line(text, number, server);
        if current_server(&changed).is_ok_and(|now| now == server)
            && other_clusters(text)? == other_clusters(&changed)?
        {
            return Ok(Some(changed));
        }
    }
    Err("the server field is not on a line of its own".to_owned())
}

/// The server of the current context.
pub fn current_server(text: &str) -> Result<String, String> {
    defined(current(&parse_file(text)?)?.1.server.clone(), "server")
}

/// The server of the current context, if its cluster embeds one of these CAs.
pub fn server_with_ca(text: &str, ca_pem: &str) -> Option<String> {
    let file = parse_file(text).ok()?;
    let (_, cluster) = current(&file).ok()?;
    let data = cluster.certificate_authority_data.as_ref()?;
    let authority = STANDARD.decode(data.trim()).ok()?;
    let same = authority.trim_ascii() == ca_pem.as_bytes().trim_ascii();
    let is_shared = |it: &String| bundle::blocks(ca_pem).contains(it);
    (same
        || bundle::blocks(&String::from_utf8_lossy(&authority))
            .iter()
            .any(is_shared))
    .then(|| cluster.server.clone())?
}

fn current(file: &File) -> Result<(&Context, &Cluster), String> {
    let mut contexts = file.contexts.iter();
    let context = contexts.find(|it| Some(&it.name) == file.current_context.as_ref());
    let context = defined(context.and_then(|it| it.context.as_ref()), "context")?;
    let cluster = file.clusters.iter().find(|it| it.name == context.cluster);
    let cluster = defined(cluster.and_then(|it| it.cluster.as_ref()), "cluster")?;
    Ok((context, cluster))
}

/// The names and servers of all clusters except the current context's.
fn other_clusters(text: &str) -> Result<Vec<(String, Option<String>)>, String> {
    let file = parse_file(text)?;
    let own = current(&file)?.0.cluster.clone();
    let others = file.clusters.into_iter().filter(|it| it.name != own);
    let servers = others.map(|it| (it.name, it.cluster.and_then(|it| it.server)));
    Ok(servers.collect())
}

fn parse_file(text: &str) -> Result<File, String> {
    // The parser's error is dropped because it may quote a line that holds a private key.
    quorate_proto::yaml::from_str(text).map_err(|_| "not a kubeconfig".to_owned())
}

fn parse_server_line(line: &str) -> Option<&str> {
    let bare = line.trim_start().trim_start_matches("- ").trim_start();
    let value = bare.strip_prefix("server:")?.trim();
    let value = value.split(" #").next().unwrap_or(value).trim();
    Some(value.trim_matches(['"', '\'']))
}

fn replace_line(text: &str, number: usize, server: &str) -> String {
    let ends = text.ends_with('\n');
    let lines: Vec<String> = text
        .lines()
        .enumerate()
        .map(|(at, line)| match line.find("server:") {
            Some(column) if at == number => format!("{}server: {server}", &line[..column]),
            Some(_) | None => line.to_owned(),
        })
        .collect();
    lines.join("\n") + if ends { "\n" } else { "" }
}

/// Replaces every `server:` line. kubeadm writes one cluster per file.
pub fn with_server(text: &str, server: &str) -> String {
    map_lines(text, |key, indent| {
        (key == "server").then(|| format!("{indent}server: {server}"))
    })
}

/// Replaces the embedded CAs. kubeadm writes one cluster per file; of several, only those with the CAs of the current one change.
pub fn with_ca(text: &str, ca_pem: &str) -> String {
    const KEY: &str = "certificate-authority-data: ";
    let file = parse_file(text).ok();
    let of_context = file
        .as_ref()
        .and_then(|it| Some(current(it).ok()?.1.certificate_authority_data.as_deref()));
    // The kubeconfig in cluster-info has no context.
    let first = || text.lines().find_map(|it| it.trim().strip_prefix(KEY));
    match of_context.unwrap_or_else(first).filter(|it| !it.is_empty()) {
        Some(present) => text.replace(present, &STANDARD.encode(ca_pem)),
        None => text.to_owned(),
    }
}

/// Replaces the embedded client certificate and key with a path, as kubeadm's kubelet-finalize phase does.
pub fn with_pair_file(text: &str, path: &str) -> String {
    map_lines(text, |key, indent| match key {
        "client-certificate-data" => Some(format!("{indent}client-certificate: {path}")),
        "client-key-data" => Some(format!("{indent}client-key: {path}")),
        _ => None,
    })
}

/// Replaces the embedded client certificate and key. The result is parsed again, because a broken file would lock its users out.
pub fn with_pair(
    text: &str,
    certificate_pem: &str,
    key_pem: &str,
) -> Result<Zeroizing<String>, String> {
    let key = Zeroizing::new(STANDARD.encode(key_pem));
    let changed = Zeroizing::new(map_lines(text, |name, indent| match name {
        "client-certificate-data" => {
            let certificate = STANDARD.encode(certificate_pem);
            Some(format!("{indent}client-certificate-data: {certificate}"))
        }
        "client-key-data" => Some(format!("{indent}client-key-data: {}", key.as_str())),
        _ => None,
    }));
    let back = parse(&changed)?;
    match back.certificate_pem == certificate_pem && *back.key_pem == key_pem {
        true => Ok(changed),
        false => {
            Err("the client certificate and key are not embedded on lines of their own".to_owned())
        }
    }
}

fn map_lines(text: &str, change: impl Fn(&str, &str) -> Option<String>) -> String {
    text.lines()
        .map(|line| {
            let bare = line.trim_start();
            let indent = &line[..line.len() - bare.len()];
            let key = bare.split(':').next().unwrap_or_default();
            change(key, indent).unwrap_or_else(|| line.to_owned()) + "\n"
        })
        .collect()
}

/// The problem of a kubeconfig in which a change has not found its place.
pub fn not_updated(file: &Path, reason: impl std::fmt::Display) -> Problem {
    let what = format!("cannot update the kubeconfig: {reason}");
    Problem::new(Code::Kubeconfig, what).at(file.display().to_string())
}

#[cfg(test)]
mod tests;
