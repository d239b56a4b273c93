//! The findings that come from no visit: what was not tried, and what the settings and the survey show (pure).

use super::list;
use quorate_planner::diagnosis::UNLISTED_HOSTS;
use quorate_proto::entrances::CERTIFICATE_SECRET;
use quorate_proto::v1::{CheckName, Code, EntranceSurvey, Finding, MissingSecret, Problem};
use quorate_spec::traefik::redirect;
use quorate_state::ClusterRecord;

/// What was not tried is unknown, so it does not pass.
pub fn untried(record: &ClusterRecord, name: &str) -> Finding {
    let problem = Problem::new(Code::Untried, "no node has tried it")
        .because("the agent did not answer, or other visits took too long")
        .next(format!(
            "check again; if it stays, see: quorate status {}",
            record.name
        ));
    problem.warning(CheckName::Entrance.of(name))
}

/// Stands for the hosts of Ingresses that have no finding of their own.
pub fn of_untried_hosts(
    record: &ClusterRecord,
    survey: Option<&EntranceSurvey>,
) -> Option<Finding> {
    if !list::is_traefik(record, 443) {
        return None;
    }
    let (subject, problem) = match survey {
        None => {
            let problem = Problem::new(Code::Untried, "no host of an Ingress was tried")
                .because("no control plane has listed the Ingresses")
                .next(format!("quorate status {}", record.name));
            (UNLISTED_HOSTS, problem)
        }
        Some(survey) => {
            let first = &survey.hosts.get(list::MAX_HOSTS)?.host;
            let what = format!("{first} and the hosts after it in the alphabet were not tried");
            let problem = Problem::new(Code::Untried, what)
                .because(format!("a check tries at most {} hosts", list::MAX_HOSTS))
                .next("watch them with your own monitoring, and add Entrance-further-hosts to ignorePreflightErrors");
            ("further-hosts", problem)
        }
    };
    Some(problem.warning(CheckName::Entrance.of(subject)))
}

/// A site whose add-on of Traefik was stored without the redirect, although its file does not say no.
pub fn of_missing_redirect(record: &ClusterRecord) -> Option<Finding> {
    let spec = &record.spec;
    let wanted = redirect::host(spec.https.as_ref()).filter(|_| spec.has_traefik)?;
    spec.redirected_host().is_none().then(|| {
        let what = format!("port 80 serves {wanted} without encryption");
        let next = "for an application, choose under HTTPS in the console, or run: quorate application apply --https-redirect true (or false)\notherwise, set https.redirect in the cluster file to true or false, and apply it";
        Problem::new(Code::EntranceUnencrypted, what)
            .because("the site is older than the redirect to HTTPS, and its visitors may not trust its certificate, or may come through a proxy that ends TLS")
            .next(next)
            .warning(CheckName::Entrance.of("redirect"))
    })
}

/// One finding for each Ingress that names a TLS Secret that does not exist.
pub fn of_missing_secrets(survey: &EntranceSurvey) -> Vec<Finding> {
    let finding = |missing: &[MissingSecret]| {
        let ingress = &missing.first()?.ingress;
        let names = Vec::from_iter(missing.iter().map(|it| it.secret.as_str())).join(", ");
        let what =
            format!("the Ingress {ingress} names the TLS Secret {names}, which does not exist");
        let next = format!(
            "create the Secret in the namespace of the Ingress, or correct the setting of the chart that names it; for the site's own certificate, name {CERTIFICATE_SECRET} or none"
        );
        let problem = Problem::new(Code::EntranceNoSecret, what)
            .at(ingress)
            .because("Traefik serves its default certificate instead, which browsers refuse unless it is for that host")
            .next(next);
        Some(problem.warning(CheckName::Entrance.of(format!("secret-{ingress}"))))
    };
    let missing = &survey.missing_secrets;
    let by_ingress = missing.chunk_by(|one, other| one.ingress == other.ingress);
    by_ingress.filter_map(finding).collect()
}

pub fn of_trusted_pods(record: &ClusterRecord) -> Option<Finding> {
    (record.spec.has_traefik && !record.may_replace_traefik).then(|| {
        Problem::new(Code::EntranceTrustsPods, "Traefik lets any pod claim a visitor's address")
            .because("ending that replaces Traefik's pods, which cuts long connections, so it waits for the next change")
            .next("apply any change of the cluster file or of the application")
            .warning(CheckName::Entrance.of("proxy"))
    })
}

#[cfg(test)]
mod tests {
    use super::super::testing::record;
    use super::*;
    use quorate_proto::v1::{IngressHost, Severity};

    #[test]
    fn a_redirect_that_is_missing_is_named_unless_the_file_says_no() {
        let mut site = record("https: {hostname: a.example},");
        assert_eq!(of_missing_redirect(&site), None);
        site.spec.manifests.last_mut().unwrap().yaml.clear();
        assert!(of_missing_redirect(&site).is_some());
        site.spec.https.as_mut().unwrap().redirect = Some(false);
        assert_eq!(of_missing_redirect(&site), None);
    }

    #[test]
    fn each_ingress_with_a_missing_secret_is_named_once() {
        let missing = [("a/web", "one"), ("a/web", "two"), ("b/web", "one")];
        let missing = missing.map(|(ingress, secret)| MissingSecret {
            ingress: ingress.to_owned(),
            secret: secret.to_owned(),
        });
        let findings = of_missing_secrets(&EntranceSurvey {
            missing_secrets: missing.into(),
            ..EntranceSurvey::default()
        });
        let names = Vec::from_iter(findings.iter().map(|it| it.name.as_str()));
        assert_eq!(names, ["Entrance-secret-a-web", "Entrance-secret-b-web"]);
        let what = &findings[0].problem.as_ref().unwrap().what;
        assert!(
            what.contains("a/web names the TLS Secret one, two"),
            "{what}"
        );
    }

    #[test]
    fn a_traefik_that_waits_for_an_apply_is_named() {
        let mut cluster = record("");
        assert_eq!(of_trusted_pods(&cluster), None);
        cluster.may_replace_traefik = false;
        assert!(of_trusted_pods(&cluster).is_some());
    }

    #[test]
    fn the_hosts_that_are_not_tried_get_a_warning() {
        let mut site = record("");
        let survey = |count: usize| EntranceSurvey {
            hosts: Vec::from_iter((0..count).map(|number| IngressHost {
                host: format!("h{number}.test"),
                ..IngressHost::default()
            })),
            ..EntranceSurvey::default()
        };
        let all = survey(list::MAX_HOSTS);
        assert_eq!(of_untried_hosts(&site, Some(&all)), None);
        let too_many = survey(list::MAX_HOSTS + 1);
        for (survey, name, expected) in [
            (None, "Entrance-ingresses", "no host"),
            (Some(&too_many), "Entrance-further-hosts", "h500.test and"),
        ] {
            let finding = of_untried_hosts(&site, survey).unwrap();
            assert_eq!(finding.name, name);
            assert_eq!(finding.severity(), Severity::Warning);
            assert!(finding.problem.unwrap().what.starts_with(expected));
        }
        site.services.clear();
        assert_eq!(of_untried_hosts(&site, None), None);
    }
}
