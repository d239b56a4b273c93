//! The company's CAs and proxy, with which an application reaches other servers (pure).
//!
//! A chart gets them at paths of its values, or as the [`objects`] that its values name.

pub mod objects;
#[cfg(test)]
mod tests;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use quorate_certificate::{TrustedCa, trusted_cas};
use quorate_proto::cidr;
use quorate_proto::v1::{
    ApplicationRelease, CertificateFile, Code, OutboundAnswer, OutboundStatus, Problem,
};
use quorate_spec::{access, file, https, split_url};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::time::SystemTime;

/// This is room for some thirty CAs. They share a message with the charts, once for each namespace.
const MAX_CA_BYTES: usize = 64 * 1024;
/// An environment variable may have 128 KiB.
const MAX_TEXT_BYTES: usize = 8 * 1024;
/// The nodes are within these ranges. Their own addresses would restart the pods at each join.
const PRIVATE: [&str; 4] = [
    "10.0.0.0/8",
    "172.16.0.0/12",
    "192.168.0.0/16",
    "169.254.0.0/16",
];
/// What a URL's password cannot have as it is.
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Outbound {
    pub cas: Vec<TrustedCa>,
    pub proxy: Option<Proxy>,
    /// The customer's own exceptions from the proxy.
    pub no_proxy: Vec<String>,
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct Proxy {
    /// It has the user, but not the password.
    url: String,
    password: String,
    /// This changes with the other fields. It stands for them in a digest, which would otherwise confirm a guessed password.
    id: String,
}

impl Proxy {
    fn full_url(&self) -> String {
        match self.password.is_empty() {
            true => self.url.clone(),
            false => {
                let (user, host) = self.url.rsplit_once('@').unwrap_or_default();
                format!(
                    "{user}:{}@{host}",
                    utf8_percent_encode(&self.password, RESERVED)
                )
            }
        }
    }

    /// The host and the port.
    pub fn address(&self) -> &str {
        let mut parts = self.url.rsplit(['@', '/']);
        parts.next().unwrap_or_default()
    }
}

fn invalid(what: impl Into<String>, next: &str) -> Problem {
    Problem::new(Code::RefusedApplication, what).next(next)
}

impl Outbound {
    /// What the settings are after the answer. A changed proxy gets `new_id`, which must not be guessable.
    pub fn answered(
        mut self,
        answer: &OutboundAnswer,
        new_id: String,
        now: SystemTime,
    ) -> Result<Self, Problem> {
        match (answer.removes_cas, &answer.ca_files[..]) {
            (false, []) => {}
            (true, []) => self.cas.clear(),
            (false, files) => self.cas = read_cas(files, now)?,
            (true, _) => {
                let what = "there are CA files, although the CAs are to be removed";
                return Err(invalid(what, "choose one of the two"));
            }
        }
        let texts = answer.proxy.iter().chain(&answer.no_proxy);
        if texts
            .chain([&answer.proxy_password])
            .any(|text| text.len() > MAX_TEXT_BYTES)
        {
            return Err(invalid(
                "a setting of the proxy is longer than 8 KiB",
                "shorten it",
            ));
        }
        if let Some(text) = &answer.proxy {
            self.proxy = read_proxy(text.trim(), &answer.proxy_password, self.proxy, new_id)?;
        }
        if let Some(text) = &answer.no_proxy {
            let entries = text.split([',', ';', ' ', '\n']);
            let listed = access::listed_exceptions(entries);
            self.no_proxy =
                listed.map_err(|what| invalid(what, "correct the proxy's exceptions"))?;
        }
        Ok(self)
    }

    /// The CAs as one file. It is empty if there are none.
    pub fn ca_pem(&self) -> String {
        self.cas.iter().map(|ca| ca.pem.as_str()).collect()
    }

    /// The URL with its password.
    pub fn proxy_url(&self) -> Option<String> {
        self.proxy.as_ref().map(Proxy::full_url)
    }

    /// The value of `NO_PROXY`, if there is a proxy.
    pub fn exceptions(
        &self,
        release: &ApplicationRelease,
        hostname: Option<&str>,
    ) -> Option<String> {
        self.proxy.as_ref()?;
        let cluster = file::parse(&release.cluster_file).map(|file| file.kubernetes);
        let cluster = cluster.unwrap_or_default();
        let services = cluster.service_subnet.as_deref().unwrap_or("10.96.0.0/12");
        let services = cidr::parse_list(services).unwrap_or_default();
        let pods = cidr::parse_list(&cluster.pod_subnet.unwrap_or_default()).unwrap_or_default();
        let domain = cluster.dns_domain.as_deref().unwrap_or("cluster.local");
        let mut all = Vec::from(["localhost", "127.0.0.1", ".svc"].map(str::to_owned));
        all.push(format!(".{domain}"));
        let charts = release.charts.iter().flat_map(|chart| &chart.chart);
        all.extend(charts.map(|chart| format!(".{}", chart.namespace)));
        all.extend(hostname.map(str::to_owned));
        // Some programs know no subnets, and pods call the API server at the first address of the Services.
        let api = services
            .first()
            .and_then(|subnet| subnet.hosts().find(|it| *it != subnet.network()));
        all.extend(api.map(|address| address.to_string()));
        all.extend(pods.iter().chain(&services).map(ToString::to_string));
        all.extend(PRIVATE.map(str::to_owned));
        all.extend(self.no_proxy.iter().cloned());
        let mut seen = BTreeSet::new();
        all.retain(|entry| seen.insert(entry.clone()));
        Some(all.join(","))
    }

    /// The proxy's password, as it was typed and as its URL has it.
    pub fn secrets(&self) -> Vec<String> {
        let passwords = self.proxy.iter().map(|proxy| &proxy.password);
        let passwords = passwords.filter(|password| !password.is_empty());
        let forms = |it: &String| [it.clone(), utf8_percent_encode(it, RESERVED).to_string()];
        Vec::from_iter(passwords.flat_map(forms).collect::<BTreeSet<_>>())
    }

    pub fn describe(&self) -> OutboundStatus {
        let ca = |ca: &TrustedCa| format!("{}, until {}", ca.subject, ca.expires_on);
        let proxy = self.proxy.as_ref();
        OutboundStatus {
            cas: self.cas.iter().map(ca).collect(),
            proxy: proxy.map(|proxy| proxy.url.clone()).unwrap_or_default(),
            has_password: proxy.is_some_and(|proxy| !proxy.password.is_empty()),
            no_proxy: self.no_proxy.clone(),
        }
    }
}

fn read_cas(files: &[CertificateFile], now: SystemTime) -> Result<Vec<TrustedCa>, Problem> {
    let too_large = || {
        let next = "give only your company's CAs; the application keeps the public ones";
        Problem::new(Code::InvalidCertificate, "the CAs are larger than 64 KiB").next(next)
    };
    let mut all = Vec::new();
    for file in files {
        if file.content.len() > MAX_CA_BYTES {
            return Err(too_large().at(&file.name));
        }
        let cas = trusted_cas(&file.content, now);
        for ca in cas.map_err(|error| https::invalid(error).at(&file.name))? {
            if !all.contains(&ca) {
                all.push(ca);
            }
        }
        if all.iter().map(|ca| ca.pem.len()).sum::<usize>() > MAX_CA_BYTES {
            return Err(too_large());
        }
    }
    Ok(all)
}

/// No error quotes the text, because it may have a password. The saved password stays if the URL does, and no other is given.
fn read_proxy(
    text: &str,
    password: &str,
    saved: Option<Proxy>,
    id: String,
) -> Result<Option<Proxy>, Problem> {
    if text.is_empty() {
        return Ok(None);
    }
    let (scheme, rest) = text.split_once("://").unwrap_or(("http", text));
    let scheme = scheme.to_ascii_lowercase();
    let whole = format!("{scheme}://{rest}");
    let not_a_url = || {
        let next = "give its host and port, and not a .pac file; give a password with special characters separately";
        invalid(
            "the proxy is not a URL such as http://proxy.example.com:3128",
            next,
        )
    };
    let authority = split_url(&whole).filter(|(_, path)| ["", "/"].contains(path));
    let (authority, _) = authority.ok_or_else(not_a_url)?;
    let (login, host) = authority.rsplit_once('@').unwrap_or(("", authority));
    let port = host.rsplit_once(':').filter(|_| !host.ends_with(']'));
    if host.is_empty()
        || port.is_some_and(|(name, port)| name.is_empty() || port.parse::<u16>().is_err())
    {
        return Err(not_a_url());
    }
    let (user, inline) = login.split_once(':').unwrap_or((login, ""));
    let password = match password {
        "" => percent_decode_str(inline)
            .decode_utf8()
            .map_err(|_| not_a_url())?
            .into_owned(),
        given => given.to_owned(),
    };
    if password.contains(char::is_control) {
        return Err(invalid(
            "the proxy's password has a control character",
            "type it again",
        ));
    }
    let url = match (user, password.is_empty()) {
        ("", true) => format!("{scheme}://{host}"),
        ("", false) => {
            let next = "name the user in the URL, as in http://USER@proxy.example.com:3128";
            return Err(invalid("the proxy has a password, but no user", next));
        }
        _ => format!("{scheme}://{}@{host}", user.replace('@', "%40")),
    };
    let is_same =
        |saved: &Proxy| saved.url == url && ["", &saved.password].contains(&password.as_str());
    let saved = saved.filter(is_same);
    Ok(saved.or(Some(Proxy { url, password, id })))
}
