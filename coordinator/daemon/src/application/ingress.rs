//! Takes the customer's trusted proxies and access log into the draft, and from there into the cluster file (pure).

use super::refused;
use quorate_installer::deployment::IngressChoices;
use quorate_proto::v1::{IngressAnswer, IngressStatus, Problem};
use quorate_spec::file::{ClusterFile, Ingress};
use quorate_spec::traefik::settings::{self, Settings};

/// What the draft has after the answer. An answer that repeats the `present` value is no choice, so that the vendor's updates still change it.
pub fn choose(
    mut choices: IngressChoices,
    present: Option<IngressStatus>,
    answer: &IngressAnswer,
) -> Result<IngressChoices, Problem> {
    let present = present.ok_or_else(|| {
        refused(
            "the application has no Traefik that could trust a proxy or log visits",
            "leave out these settings",
        )
    })?;
    if let Some(text) = &answer.trusted_proxies {
        let proxies = settings::listed_proxies(text)
            .map_err(|what| refused(what, "correct the trusted proxies"))?;
        if proxies != present.trusted_proxies {
            choices.trusted_proxies = Some(proxies);
        }
    }
    let access_log = answer.access_log.filter(|it| *it != present.access_log);
    choices.access_log = access_log.or(choices.access_log);
    Ok(choices)
}

/// A setting that the customer has written into the file stays, until the choice changes. Without a choice, it returns to the vendor's.
pub fn write(
    applied: &IngressChoices,
    chosen: &IngressChoices,
    vendors: Option<Ingress>,
    file: &mut ClusterFile,
) {
    let Some(section) = file.ingress.as_mut().filter(|it| it.is_traefik()) else {
        return;
    };
    let vendors = vendors.unwrap_or_default();
    if chosen.trusted_proxies != applied.trusted_proxies {
        let proxies = chosen.trusted_proxies.clone();
        section.trusted_proxies = proxies.unwrap_or(vendors.trusted_proxies);
    }
    if chosen.access_log != applied.access_log {
        section.access_log = chosen.access_log.or(vendors.access_log);
    }
    // The customer's choice for the host name wins over the vendor's default, which would contradict it.
    if file.https.iter().any(|it| it.redirect.is_some()) {
        section.redirect = None;
    }
}

/// `None` if the file has no Traefik.
pub fn describe(file: &ClusterFile) -> Option<IngressStatus> {
    let section = file.ingress.as_ref().filter(|it| it.is_traefik())?;
    let settings = Settings::resolve(Some(section)).unwrap_or_default();
    Some(IngressStatus {
        access_log: settings.has_access_log(),
        trusted_proxies: settings.trusted_proxies,
        redirects_new_name: section.redirect.unwrap_or(true),
    })
}

/// The sentences for the review of a change.
pub fn changes(old: &IngressChoices, new: &IngressChoices) -> Vec<String> {
    let proxies = new.trusted_proxies.as_ref();
    let proxies = proxies.filter(|_| old.trusted_proxies != new.trusted_proxies);
    let proxies = proxies.map(|proxies| match proxies.is_empty() {
        true => "No proxy in front is trusted.".to_owned(),
        false => format!(
            "Proxies at {} are trusted to name the visitor and the protocol.",
            proxies.join(", ")
        ),
    });
    let access_log = new.access_log.filter(|_| old.access_log != new.access_log);
    let access_log = access_log.map(|is_on| match is_on {
        true => "The access log is turned on.".to_owned(),
        false => "The access log is turned off.".to_owned(),
    });
    proxies.into_iter().chain(access_log).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_spec::file;

    fn file(ingress: &str) -> ClusterFile {
        let text = format!("{{name: c, distribution: kubeadm, nodes: [], ingress: {ingress}}}");
        file::parse(&text).unwrap()
    }

    fn answered(file: &ClusterFile, proxies: &str, log: bool) -> Result<IngressChoices, Problem> {
        let answer = IngressAnswer {
            trusted_proxies: Some(proxies.to_owned()),
            access_log: Some(log),
        };
        choose(IngressChoices::default(), describe(file), &answer)
    }

    #[test]
    fn a_choice_reaches_the_file_and_a_rollback_returns_to_the_vendors() {
        let vendors = file("{accessLog: true, args: [--log.level=INFO]}");
        let unchosen = IngressChoices::default();
        let chosen = answered(&vendors, "192.0.2.7,\n 10.1.2.3/16", false).unwrap();
        assert_eq!(changes(&unchosen, &chosen).len(), 2);

        let mut site = vendors.clone();
        write(&unchosen, &chosen, vendors.ingress.clone(), &mut site);
        let status = describe(&site).unwrap();
        assert_eq!(status.trusted_proxies, ["192.0.2.7", "10.1.0.0/16"]);
        assert!(!status.access_log);

        write(&chosen, &unchosen, vendors.ingress.clone(), &mut site);
        assert_eq!(site.ingress, vendors.ingress);
    }

    #[test]
    fn an_unchanged_form_is_no_choice_and_keeps_what_the_file_says() {
        let mut site = file("{trustedProxies: 192.0.2.7}");
        let chosen = answered(&site, "192.0.2.7", false).unwrap();
        assert_eq!(chosen, IngressChoices::default());
        write(&chosen, &chosen, None, &mut site);
        assert_eq!(describe(&site).unwrap().trusted_proxies, ["192.0.2.7"]);
    }

    #[test]
    fn a_name_and_an_application_without_traefik_are_refused() {
        let refusal = answered(&file("traefik"), "proxy.example", false).unwrap_err();
        assert!(refusal.what.contains("\"proxy.example\" is neither"));
        let refusal = answered(&file("none"), "", true).unwrap_err();
        assert!(refusal.what.contains("no Traefik"));
    }

    #[test]
    fn the_customers_redirect_wins_over_the_vendors() {
        let mut site = file("{redirect: false}, https: {hostname: a.example, redirect: true}");
        let unchosen = IngressChoices::default();
        write(&unchosen, &unchosen, None, &mut site);
        assert_eq!(site.ingress.unwrap().redirect, None);
    }
}
