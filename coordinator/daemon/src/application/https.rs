//! Takes the customer's host name and certificate into the draft, and from there into the cluster file (pure).

use super::{refused, remedy};
use quorate_certificate::Certificate;
use quorate_engine::api::entrances;
use quorate_installer::deployment::{Attachments, Deployment, Site};
use quorate_installer::inputs::Inputs;
use quorate_proto::v1::{ApplicationRelease, HttpsAnswer, HttpsStatus, Problem};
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
            let what = "HTTPS needs the host name that visitors use";
            return Err(refused(what, remedy::HOSTNAME));
        }
        (given, _) => quorate_spec::https::hostname(given)
            .map_err(|what| refused(what, "correct the host name"))?,
    };
    let earlier = present.as_ref().and_then(|site| site.redirect);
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
        redirect: answer.redirect.or(earlier),
    })
}

fn for_other_name(kept: &Certificate, hostname: &str) -> Result<Certificate, Problem> {
    let next = remedy::CERTIFICATE;
    quorate_certificate::assemble(&[&kept.chain_pem, &kept.key_pem], hostname)
        .map_err(|error| invalid(error).at("the present certificate").next(next))
}

/// What the draft's site will be. Unless the customer has said, a name that is in use keeps its redirect.
pub fn describe(
    site: &Site,
    in_use: Option<&HttpsStatus>,
    redirects_new_name: bool,
) -> HttpsStatus {
    let in_use = in_use.filter(|it| it.hostname == site.hostname);
    let unasked = in_use.map_or(redirects_new_name, |it| it.redirects);
    HttpsStatus {
        redirects: site.redirect.unwrap_or(unasked),
        ..entrances::describe(&site.hostname, site.certificate.as_ref())
    }
}

pub fn has_traefik(release: &ApplicationRelease) -> bool {
    file::parse(&release.cluster_file).is_ok_and(|file| file.has_traefik())
}

/// Whether anything of the release would use a host name.
pub fn takes_hostname(release: &ApplicationRelease) -> bool {
    let mut inputs = release.charts.iter().map(|it| Inputs::of(release, it));
    has_traefik(release) || inputs.any(|it| !it.hostname.is_empty())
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
            redirect: site.redirect.or(written.redirect),
            ..written
        });
    }
    attachments.extend(content.map(|content| (CERTIFICATE.to_owned(), content)));
    let has_traefik = file.has_traefik();
    if let Some(https) = &mut file.https {
        // An update may take Traefik away, and must not be refused for the redirect.
        https.redirect = https.redirect.filter(|_| has_traefik);
        let charts = deployment.release.charts.iter().flat_map(|it| &it.chart);
        https
            .namespaces
            .extend(charts.map(|it| it.namespace.clone()));
        https.namespaces.sort();
        https.namespaces.dedup();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_customers_redirect_reaches_the_file_and_outlasts_other_answers() {
        let answer = |present: Option<Site>, hostname: &str, redirect: Option<bool>| {
            let answer = HttpsAnswer {
                hostname: hostname.to_owned(),
                redirect,
                ..HttpsAnswer::default()
            };
            site(present, &answer, SystemTime::UNIX_EPOCH).ok()
        };
        let named = answer(None, "a.example", None);
        let turned_off = answer(named, "", Some(false));
        let deployment = Deployment {
            https: answer(turned_off, "b.example", None),
            ..Deployment::default()
        };
        for (ingress, expected) in [("traefik", Some(false)), ("none", None)] {
            let text = format!("{{name: c, distribution: kubeadm, nodes: [], ingress: {ingress}}}");
            let mut file = file::parse(&text).unwrap();
            let mut attachments = Attachments::new();
            write(
                None,
                &Attachments::new(),
                &deployment,
                &mut file,
                &mut attachments,
            );
            assert_eq!(file.https.unwrap().redirect, expected);
        }
    }
}
