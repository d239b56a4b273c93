use super::*;
use crate::firewall::{self, Source};
use crate::https::Certificate;
use crate::resolve::tests::single;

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
        let redirect = redirect::objects(old.https.as_ref());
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
