use super::*;
use crate::firewall::{self, Source};
use crate::https::Certificate;
use crate::resolve::tests::single;
use serde_json::Value;

fn site(https: &str) -> Spec {
    single(&format!("ingress: traefik\nhttps: {https}")).unwrap()
}

fn traefik(spec: &mut Spec) -> &mut String {
    &mut spec.manifests.last_mut().unwrap().yaml
}

#[test]
fn a_host_name_is_redirected_unless_the_file_says_no() {
    for (https, redirected) in [
        ("{hostname: 'https://a.example/'}", Some("a.example")),
        ("{hostname: 192.0.2.1}", Some("192.0.2.1")),
        ("{hostname: a.example, redirect: true}", Some("a.example")),
        ("{hostname: a.example, redirect: false}", None),
        ("null", None),
    ] {
        let mut spec = site(https);
        assert_eq!(spec.redirected_host(), redirected, "{https}");
        // The route is always applied, so that it replaces an earlier one.
        let route = traefik(&mut spec).lines().last().unwrap();
        let route: serde_json::Value = serde_json::from_str(route).unwrap();
        let host = redirected.unwrap_or("no-redirect.invalid");
        assert_eq!(route["spec"]["entryPoints"], serde_json::json!(["web"]));
        assert_eq!(
            route["spec"]["routes"][0]["match"],
            format!("Host(`{host}`)")
        );
    }
}

#[test]
fn a_running_site_gets_the_redirect_only_on_request_or_with_a_new_name() {
    const SAME: &str = "{hostname: a.example}";
    for (has_own_certificate, https, has_new_addon, is_redirected) in [
        (false, SAME, false, false),
        (false, SAME, true, false),
        (false, "{hostname: a.example, namespaces: new}", true, false),
        (false, "{hostname: a.example, redirect: true}", false, true),
        (false, "{hostname: b.example}", false, true),
        (true, SAME, false, false),
        (true, SAME, true, false),
    ] {
        let [mut old, mut new] = [SAME, https].map(site);
        for spec in [&mut old, &mut new] {
            spec.https.as_mut().unwrap().certificate = has_own_certificate.then(|| Certificate {
                chain_pem: "chain".into(),
                key_pem: "key".into(),
            });
        }
        let redirect = redirect::objects(old.https.as_ref(), &old.ingress);
        *traefik(&mut old) = traefik(&mut old).replace(&redirect, "");
        if has_new_addon {
            new.manifests.insert(1, Manifest::default());
        }
        new.keep_traefik_of(&old);
        assert_eq!(new.redirected_host().is_some(), is_redirected, "{https}");
        assert_eq!(
            traefik(&mut new) != traefik(&mut old),
            is_redirected,
            "{https}"
        );
    }
}

#[test]
fn traefik_trusts_only_the_load_balancers_once_their_sources_are_known() {
    let spec = single("ingress: traefik\nkubernetes: {podSubnet: 10.244.0.0/16}").unwrap();
    let own = ["10.244.0.0", "10.244.0.1"].map(String::from);
    let sources = PodNetworkSources::from([("a".to_owned(), own.into())]);
    let label = spec.traefik_layout(Some(&sources)).unwrap().label();
    assert_eq!(label, "nodes: 1; trusted: 10.0.0.1,10.244.0.0,10.244.0.1");

    let trusts_pods = |sources| spec.manifests_to_apply(sources)[1].yaml.contains("/16");
    assert!(trusts_pods(None));
    assert!(!trusts_pods(Some(&sources)));
}

#[test]
fn the_firewall_opens_the_statistics_only_if_the_file_names_an_address() {
    for (address, is_open) in [("[]", false), ("10.0.0.1", true)] {
        let more = format!("loadBalancer: {{services: true, statsAddress: {address}}}");
        let spec = single(&more).unwrap();
        let openings = firewall::openings(&spec, &spec.node("a").unwrap().config);
        let mut public = openings.iter().filter(|it| it.source == Source::Anywhere);
        assert_eq!(public.any(|it| it.purpose.contains("statistics")), is_open);
    }
}

/// The object of this kind in Traefik's add-on, as the API server gets it.
fn object(spec: &Spec, kind: &str) -> Value {
    let manifests = spec.manifests_to_apply(None);
    let objects = crate::charts::documents(&manifests.last().unwrap().yaml).unwrap();
    objects.into_iter().find(|it| it["kind"] == kind).unwrap()
}

fn arguments(spec: &Spec) -> Vec<String> {
    let deployment = object(spec, "Deployment");
    let container = &deployment["spec"]["template"]["spec"]["containers"][0];
    serde_json::from_value(container["args"].clone()).unwrap()
}

fn with(settings: &str) -> Spec {
    single(&format!(
        "ingress: {settings}\nhttps: {{hostname: a.example}}"
    ))
    .unwrap()
}

#[test]
fn a_section_without_settings_is_the_same_as_the_name() {
    let named = with("traefik");
    for settings in [
        "{}",
        "{controller: traefik}",
        "{accessLog: false, trustedProxies: [], args: []}",
    ] {
        assert_eq!(with(settings), named, "{settings}");
    }
    assert!(!with("{controller: none}").has_traefik);
    assert!(!with("null").has_traefik);
    let text = &named.manifests.last().unwrap().yaml;
    assert!(!text.to_lowercase().contains("gateway"), "{text}");
}

#[test]
fn the_redirect_can_be_set_in_either_section() {
    let turned_off = site("{hostname: a.example, redirect: false}");
    assert_eq!(with("{redirect: false}"), turned_off);
    assert!(single("ingress: {redirect: true}").is_ok());
}

#[test]
fn a_trusted_proxy_is_believed_and_its_https_is_not_redirected() {
    let spec = with("{trustedProxies: [192.0.2.7, '2001:db8::1/32']}");
    for point in ["web", "websecure"] {
        let trusted =
            format!("--entryPoints.{point}.forwardedHeaders.trustedIPs=192.0.2.7,2001:db8::/32");
        assert!(arguments(&spec).contains(&trusted), "{point}");
    }
    assert_eq!(
        object(&spec, "IngressRoute")["spec"]["routes"][0]["match"],
        "Host(`a.example`) && !HeaderRegexp(`X-Forwarded-Proto`, `(?i)^(https|wss)`)"
    );
    assert_eq!(spec.redirected_host(), Some("a.example"));
    assert_eq!(
        crate::settings::diff(&with("traefik"), &spec),
        ["ingress: changed"]
    );
}

#[test]
fn a_new_setting_does_not_give_a_running_site_the_redirect() {
    let mut old = with("traefik");
    let redirect = redirect::objects(old.https.as_ref(), &old.ingress);
    *traefik(&mut old) = traefik(&mut old).replace(&redirect, "");
    let mut new = with("{accessLog: true}");
    new.keep_traefik_of(&old);
    assert_eq!(new.redirected_host(), None);
    assert!(arguments(&new).contains(&"--accessLog=true".to_owned()));
}

#[test]
fn an_argument_stays_text_and_replaces_quorates_own() {
    let spec = with(r#"{args: [--LOG.level=INFO, '--a.b=x": {y} # $(HOME) $APART$']}"#);
    let mut expected = arguments(&with("traefik"));
    expected.retain(|it| it != "--log.level=WARN");
    expected
        .extend(["--LOG.level=INFO", r#"--a.b=x": {y} # $$(HOME) $$APART$$"#].map(String::from));
    assert_eq!(arguments(&spec), expected);
}

#[test]
fn the_access_log_follows_its_field_before_the_arguments() {
    for (settings, is_on) in [
        ("{accessLog: true, args: [--accesslog=false]}", true),
        ("{args: [--accessLog.format=json]}", true),
        ("{accessLog: false, args: [--accessLog.format=json]}", false),
    ] {
        let spec = with(settings);
        assert_eq!(spec.ingress.has_access_log(), is_on, "{settings}");
        let has_argument = arguments(&spec)
            .iter()
            .any(|it| it.starts_with("--accessLog"));
        assert_eq!(has_argument, is_on, "{settings}");
    }
}

#[test]
fn traefik_may_use_the_gateway_api_only_while_its_provider_is_on() {
    for (argument, is_allowed) in [
        ("--providers.kubernetesgateway", true),
        (
            "--providers.kubernetesGateway.experimentalChannel=true",
            true,
        ),
        ("--providers.kubernetesGateway=false", false),
    ] {
        let role = object(&with(&format!("{{args: [{argument}]}}")), "ClusterRole");
        let allows = |resource: &str, verb: &str| {
            let has = |list: &Value, word: &str| crate::items(list).any(|it| it == word);
            crate::items(&role["rules"]).any(|rule| {
                has(&rule["apiGroups"], "gateway.networking.k8s.io")
                    && has(&rule["resources"], resource)
                    && has(&rule["verbs"], verb)
            })
        };
        assert_eq!(allows("*", "watch"), is_allowed, "{argument}");
        assert_eq!(
            allows("httproutes/status", "update"),
            is_allowed,
            "{argument}"
        );
    }
}

#[test]
fn a_mistake_in_the_settings_is_refused_with_its_field() {
    for (settings, words) in [
        ("nginx", "traefik"),
        ("{version: latest}", "ingress.version"),
        ("{version: '3.7'}", "ingress.version"),
        ("{version: 3.7.10}", "3.7.11 or a later patch"),
        ("{version: 3.8.0}", "3.7.11 or a later patch"),
        ("{trustedProxy: 192.0.2.7}", "trustedProxy"),
        (
            "{trustedProxies: [proxy.example]}",
            "ingress.trustedProxies",
        ),
        ("{args: [log.level=INFO]}", "argument 1 is not of the form"),
        (
            "{args: [--api, '--log.level INFO']}",
            "argument 2 is not of the form",
        ),
        (r#"{args: ["--a=b\nkind: Pod"]}"#, "must be one line"),
        (
            "{args: ['--entrypoints.WEB.address=:80']}",
            "Service leads to that port",
        ),
        (
            "{args: [--entryPoints.websecure.proxyProtocol.insecure]}",
            "name the visitor",
        ),
        (
            "{args: [--entryPoints.web.forwardedHeaders.insecure]}",
            "ingress.trustedProxies",
        ),
        ("{args: [--ping=false]}", "probes"),
        (
            "{redirect: true}\nhttps: {hostname: a.example, redirect: false}",
            "says the opposite",
        ),
    ] {
        let refusal = format!("{:?}", single(&format!("ingress: {settings}")).unwrap_err());
        assert!(refusal.contains(words), "{settings}: {refusal}");
    }
}

const EARLIER_IMAGE: &str = "docker.io/library/traefik:v3.7.11";
const LATER_IMAGE: &str = "docker.io/library/traefik:v3.7.999";

/// What `ingress: traefik` has stored with quorate 0.5.0.
fn of_earlier_release() -> Spec {
    let mut spec = with("{version: 3.7.11}");
    spec.ingress.version = None;
    *traefik(&mut spec) = crate::traefik::with_earlier_requests(traefik(&mut spec));
    spec
}

#[test]
fn an_unchanged_file_keeps_the_traefik_of_an_earlier_release() {
    let old = of_earlier_release();
    for in_artifacts in [&[][..], &[EARLIER_IMAGE]] {
        let mut new = with("traefik");
        new.choose_traefik_image(Some(&old), in_artifacts);
        new.keep_traefik_of(&old);
        assert_eq!(new, old);
    }
}

#[test]
fn traefiks_image_follows_the_file_then_the_artifacts_and_then_the_cluster() {
    const PINNED: &str = version::PINNED;
    let earlier = of_earlier_release();
    let named = with("{version: 3.7.999}");
    let others = ["docker.io/library/traefik:v2.11.0", LATER_IMAGE];
    for (settings, old, in_artifacts, expected) in [
        ("traefik", None, &[][..], PINNED),
        ("traefik", None, &others, PINNED),
        // That is a restore in an air gap.
        ("traefik", None, &[EARLIER_IMAGE], EARLIER_IMAGE),
        ("traefik", Some(&earlier), &[PINNED, EARLIER_IMAGE], PINNED),
        ("{accessLog: true}", Some(&earlier), &[], EARLIER_IMAGE),
        ("traefik", Some(&named), &[], PINNED),
        ("{version: v3.7.999}", Some(&earlier), &[], LATER_IMAGE),
        ("{version: 3.7.11}", None, &[PINNED], EARLIER_IMAGE),
    ] {
        let mut spec = with(settings);
        spec.choose_traefik_image(old, in_artifacts);
        let pod = &object(&spec, "Deployment")["spec"]["template"]["spec"];
        assert_eq!(pod["containers"][0]["image"], expected, "{settings}");
        assert_eq!(spec.images, [expected], "{settings}");
    }
}

#[test]
fn traefik_requests_memory_and_disk_once_its_addon_changes() {
    let requests = |spec: &Spec| {
        let pod = &object(spec, "Deployment")["spec"]["template"]["spec"];
        pod["containers"][0]["resources"]["requests"].clone()
    };
    let old = of_earlier_release();
    assert_eq!(requests(&old)["memory"], "64Mi");
    let mut new = with("traefik");
    new.keep_traefik_of(&old);
    assert_eq!(requests(&new)["memory"], "128Mi");
    assert_eq!(requests(&new)["ephemeral-storage"], "128Mi");
    assert_eq!(object(&new, "PriorityClass")["value"], 1_000_000_000);
}
