//! Takes the customer's host name and certificate into the draft, and from there into the cluster file (pure).

use super::refused;
use quorate_certificate::Certificate;
use quorate_installer::deployment::{Attachments, Deployment, Site};
use quorate_proto::v1::{ApplicationRelease, HttpsAnswer, Problem};
use quorate_spec::file::{self, ClusterFile};
use quorate_spec::https::{invalid, read};
use std::time::SystemTime;

/// The path of the site's certificate in the cluster file. The prefix `installer:` hides the file from an export.
const CERTIFICATE: &str = "installer:/https/certificate.pem";

/// What the draft has after the answer.
pub fn site(present: Option<Site>, answer: &HttpsAnswer, now: SystemTime) -> Result<Site, Problem> {
    let hostname = match (answer.hostname.trim(), &present) {
        ("", Some(present)) => present.hostname.clone(),
        ("", None) => {
            let what = "a certificate needs the host name that visitors use";
            return Err(refused(
                what,
                "give it in the console, or with --hostname NAME",
            ));
        }
        (given, _) => quorate_spec::https::hostname(given)
            .map_err(|what| refused(what, "correct the host name"))?,
    };
    let certificate = match (answer.issue, &answer.files[..]) {
        (true, []) => None,
        (true, _) => {
            let what = "there are certificate files, although quorate is to issue the certificate";
            return Err(refused(what, "choose one of the two"));
        }
        (false, []) => {
            let kept = present.and_then(|site| site.certificate);
            kept.map(|it| for_other_name(&it, &hostname)).transpose()?
        }
        (false, _) => Some(read(answer, &hostname, now)?),
    };
    Ok(Site {
        hostname,
        certificate,
    })
}

fn for_other_name(kept: &Certificate, hostname: &str) -> Result<Certificate, Problem> {
    let next =
        "give a certificate for the new name too, or have quorate issue one (--issue-certificate)";
    quorate_certificate::assemble(&[&kept.chain_pem, &kept.key_pem], hostname)
        .map_err(|error| invalid(error).at("the present certificate").next(next))
}

/// Whether anything of the release would use a host name.
pub fn takes_hostname(release: &ApplicationRelease) -> bool {
    file::parse(&release.cluster_file).is_ok_and(|file| file.has_traefik())
        || release.charts.iter().any(|it| !it.hostname_path.is_empty())
}

/// A section that the customer has written into the file stays, until the deployment's changes.
pub fn write(
    applied: Option<&Site>,
    stored: &Attachments,
    deployment: &Deployment,
    file: &mut ClusterFile,
    attachments: &mut Attachments,
) {
    let mut content = stored.get(CERTIFICATE).cloned();
    if deployment.https.as_ref() != applied {
        let certificate = deployment
            .https
            .iter()
            .flat_map(|it| &it.certificate)
            .next();
        content = certificate.map(|it| format!("{}{}", it.chain_pem, it.key_pem));
        let written = file.https.take().unwrap_or_default();
        file.https = deployment.https.as_ref().map(|site| file::Https {
            hostname: site.hostname.clone(),
            certificate: Vec::from_iter(content.is_some().then(|| CERTIFICATE.to_owned())),
            password_file: None,
            ..written
        });
    }
    attachments.extend(content.map(|content| (CERTIFICATE.to_owned(), content)));
    if let Some(https) = &mut file.https {
        let charts = deployment.release.charts.iter().flat_map(|it| &it.chart);
        https
            .namespaces
            .extend(charts.map(|it| it.namespace.clone()));
        https.namespaces.sort();
        https.namespaces.dedup();
    }
}
