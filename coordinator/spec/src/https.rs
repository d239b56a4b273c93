//! The `https` section: the host name that visitors use, and its certificate.

use super::address::parse_host;
use super::syntax::is_dns_label;
use super::{FieldError, file};
pub use quorate_certificate::Certificate;
use quorate_proto::entrances::TRAEFIK;
use quorate_proto::v1::{CertificateFile, Code, HttpsAnswer, Problem};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::SystemTime;

const MAX_FILES: usize = 16;
/// A control plane reads the Secret in each of them twice a minute.
const MAX_NAMESPACES: usize = 50;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Https {
    pub hostname: String,
    /// `None`: quorate issues it.
    pub certificate: Option<Certificate>,
    /// Where its Secret is kept.
    pub namespaces: BTreeSet<String>,
    /// What the file says. `Spec::redirected_host` says what Traefik does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub redirect: Option<bool>,
}

/// The command line has turned each of the files into plain PEM. The dates are checked when the certificate is first applied.
pub fn resolve(
    file: &file::ClusterFile,
    attachments: &BTreeMap<String, String>,
) -> Result<Option<Https>, FieldError> {
    let Some(section) = &file.https else {
        return Ok(None);
    };
    if !file.distribution.has_kubernetes() {
        let what = "a standalone etcd cluster has no visitors; remove the section";
        return Err(("https", what.to_owned()));
    }
    let hostname = hostname(&section.hostname).map_err(|what| ("https.hostname", what))?;
    let mut namespaces = BTreeSet::from_iter(section.namespaces.iter().cloned());
    if let Some(name) = namespaces.iter().find(|name| !is_dns_label(name)) {
        let what = format!("{name:?} is not a valid namespace");
        return Err(("https.namespaces", what));
    }
    if namespaces.len() > MAX_NAMESPACES {
        let what = format!("there are more than {MAX_NAMESPACES} namespaces");
        return Err(("https.namespaces", what));
    }
    if section.redirect == Some(true) && !file.has_traefik() {
        let what = "only quorate's Traefik redirects; add `ingress: traefik`, or remove the field";
        return Err(("https.redirect", what.to_owned()));
    }
    let of_ingress = file.ingress.as_ref().filter(|it| it.is_traefik());
    let of_ingress = of_ingress.and_then(|it| it.redirect);
    if section
        .redirect
        .zip(of_ingress)
        .is_some_and(|(one, other)| one != other)
    {
        let what = "ingress.redirect says the opposite; remove one of the two";
        return Err(("https.redirect", what.to_owned()));
    }
    namespaces.extend(file.has_traefik().then(|| TRAEFIK.to_owned()));
    let certificate = certificate(&section.certificate, &hostname, attachments);
    Ok(Some(Https {
        certificate: certificate.map_err(|what| ("https.certificate", what))?,
        hostname,
        namespaces,
        redirect: section.redirect.or(of_ingress),
    }))
}

/// Also takes what people copy from a browser or a zone file.
pub fn hostname(text: &str) -> Result<String, String> {
    let text = text.trim();
    let bare = ["https://", "http://"]
        .iter()
        .find_map(|scheme| text.strip_prefix(scheme));
    parse_host(bare.unwrap_or(text).trim_end_matches(['/', '.'])).map_err(|_| {
        format!("{text:?} is not a host name; write one such as app.example.com, without a port, a path or a wildcard")
    })
}

fn certificate(
    paths: &[String],
    hostname: &str,
    attachments: &BTreeMap<String, String>,
) -> Result<Option<Certificate>, String> {
    if paths.is_empty() {
        return Ok(None);
    }
    let text = |path: &String| {
        let sent = attachments.get(path).map(String::as_str);
        sent.ok_or_else(|| format!("the file {path} was not sent with the cluster file"))
    };
    let texts = paths.iter().map(text).collect::<Result<Vec<_>, _>>()?;
    quorate_certificate::assemble(&texts, hostname)
        .map(Some)
        .map_err(|error| format!("{}; {}", error.what, error.next))
}

pub fn invalid(error: quorate_certificate::Error) -> Problem {
    Problem::new(Code::InvalidCertificate, error.what).next(error.next)
}

pub fn pem(file: &CertificateFile, password: Option<&str>) -> Result<String, Problem> {
    quorate_certificate::to_pem(&file.content, password).map_err(|it| invalid(it).at(&file.name))
}

/// Checks the key, the chain, the name and the dates of a customer's files.
pub fn read(answer: &HttpsAnswer, hostname: &str, now: SystemTime) -> Result<Certificate, Problem> {
    if answer.files.len() > MAX_FILES {
        let what = format!("there are more than {MAX_FILES} certificate files");
        let problem = Problem::new(Code::InvalidCertificate, what);
        return Err(problem.next("give only the certificate, its chain and its key"));
    }
    let password = Some(answer.password.as_str()).filter(|it| !it.is_empty());
    let texts = answer.files.iter().map(|file| pem(file, password));
    let texts = texts.collect::<Result<Vec<_>, _>>()?;
    let texts = Vec::from_iter(texts.iter().map(String::as_str));
    let certificate = quorate_certificate::assemble(&texts, hostname).map_err(invalid)?;
    certificate.check_dates(now).map_err(invalid)?;
    Ok(certificate)
}
