//! The settings of Traefik, and the ways of visitors.

use crate::support::expect::{checked, sign_in, wait_for_texts};
use crate::support::fleets::{FORM, SOON, edit};
use crate::support::wiki::{HOSTNAME, NAME, TITLE, Wiki};
use anyhow::{Result, ensure};
use quorate_tests::lab::{Lab, eventually};
use quorate_tests::product::browser::Browser;
use quorate_tests::{runner::Steps, steps};
use serde_json::json;

const MIRROR: &str = include_str!("../../three_control_planes/installer/visitors/mirror.yaml");
/// The pod that shows a request's headers answers below `/cgi-bin` of the wiki's own host name, which is redirected.
const WAYS_TO_THE_MIRROR: &str = "apiVersion: v1
kind: Service
metadata: {name: mirror, labels: {trial: mirror}}
spec: {selector: {app: mirror}, ports: [{port: 8000}]}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: mirror, labels: {trial: mirror}}
spec:
  rules:
    - host: wiki.lab.test
      http: {paths: [{path: /cgi-bin, pathType: Prefix, backend: {service: {name: mirror, port: {number: 8000}}}}]}
";
const VISITOR: &str = "192.0.2.7";

const GATEWAY: &str = include_str!("ingress/gateway.yaml");
const GATEWAY_GROUP: &str = "gateway.networking.k8s.io";
/// The kinds that Traefik watches, each with its plural, version and scope.
const GATEWAY_KINDS: [[&str; 4]; 7] = [
    ["GatewayClass", "gatewayclasses", "v1", "Cluster"],
    ["Gateway", "gateways", "v1", "Namespaced"],
    ["HTTPRoute", "httproutes", "v1", "Namespaced"],
    ["GRPCRoute", "grpcroutes", "v1", "Namespaced"],
    ["TLSRoute", "tlsroutes", "v1", "Namespaced"],
    ["BackendTLSPolicy", "backendtlspolicies", "v1", "Namespaced"],
    ["ReferenceGrant", "referencegrants", "v1beta1", "Namespaced"],
];

const INGRESS_WITHOUT_SECRET: &str = "apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: second, namespace: wiki}
spec:
  tls: [{hosts: [second.lab.test], secretName: forgotten}, {hosts: [wiki.lab.test], secretName: quorate-tls}]
  rules:
    - host: second.lab.test
      http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 8080}}}}]}
";

/// The lab's pod network lacks the plugin for host ports, which Flannel's and Calico's have. This configuration has it, and comes first.
const WITH_PORTMAP: &str = "/etc/cni/net.d/09-portmap.conflist";
const POD_WITH_HOST_PORT: &str = "apiVersion: v1
kind: Pod
metadata: {name: host-port, namespace: kube-system}
spec:
  terminationGracePeriodSeconds: 1
  containers:
    - name: web
      image: lab.example/busybox:1
      command: [sh, -c, 'mkdir /www; echo at the host port >/www/index.html; exec httpd -f -p 8000 -h /www']
      ports: [{containerPort: 8000, hostPort: 8422}]
";

pub fn add(steps: Steps<Wiki>) -> Steps<Wiki> {
    steps.each(steps![
        the_customer_trusts_a_proxy_and_logs_visits,
        arguments_turn_on_the_gateway_api,
        a_missing_tls_secret_is_named,
        a_flushed_host_port_is_named_and_repaired,
    ])
}

/// The status and the page that a proxy at [`Lab::GATEWAY`] gets on port 80, for a visitor who has reached it over this protocol.
fn through_proxy(wiki: &Wiki, protocol: &str) -> Result<String> {
    let protocol = format!("X-Forwarded-Proto: {protocol}");
    let visitor = format!("X-Forwarded-For: {VISITOR}");
    let url = format!("http://{HOSTNAME}/cgi-bin/headers");
    wiki.curl(&["--include", "-H", &protocol, "-H", &visitor, &url])
}

fn the_customer_trusts_a_proxy_and_logs_visits(wiki: &Wiki) -> Result<()> {
    wiki.apply(MIRROR)?;
    wiki.apply(WAYS_TO_THE_MIRROR)?;
    let outcome = the_proxy_is_believed_once_it_is_trusted(wiki);
    let kinds = "ingress,service,deployment";
    wiki.kubectl(&["delete", kinds, "-n=default", "-l=trial=mirror"])?;
    wiki.quorate("application apply --trusted-proxies '' --access-log false --yes")?;
    outcome?;
    wait_for_texts(SOON, &["302 Found"], || through_proxy(wiki, "https"))
}

fn the_proxy_is_believed_once_it_is_trusted(wiki: &Wiki) -> Result<()> {
    wait_for_texts(SOON, &["302 Found"], || through_proxy(wiki, "https"))?;
    let browser = Browser::start(wiki.lab())?;
    sign_in(&wiki.fleet, &browser, &[], "admin")?;
    browser.open("/application/https")?;
    browser.fill("trusted_proxies", "proxy.lab.test")?;
    browser.click("Continue")?;
    browser.shows("form [role=alert]", "neither an IP address", SOON)?;
    browser.fill("trusted_proxies", &Lab::GATEWAY.to_string())?;
    browser.click("Log each request")?;
    browser.screenshot("proxy")?;
    browser.click("Continue")?;
    browser.shows("main", "The access log is turned on.", SOON)?;
    browser.screenshot("proxy-review")?;
    wiki.quorate("application apply --yes")?;

    let addresses = format!("HTTP_X_FORWARDED_FOR={VISITOR}, {}\n", Lab::GATEWAY);
    let seen = ["200 OK", "HTTP_X_FORWARDED_PROTO=https\n", &addresses];
    wait_for_texts(SOON, &seen, || through_proxy(wiki, "https"))?;
    wait_for_texts(SOON, &["302 Found"], || through_proxy(wiki, "http"))?;
    wait_for_texts(SOON, &[VISITOR, "GET /cgi-bin/headers"], || {
        through_proxy(wiki, "https")?;
        wiki.kubectl(&["logs", "-n=traefik", "deployment/traefik"])
    })?;
    let export = format!("cluster export {NAME}");
    wiki.says(&export, 0, &["trustedProxies", "accessLog: true"])
}

/// The Gateway API's own definitions are large, and not this project's to copy. These small ones accept any object of its kinds.
fn gateway_definitions() -> String {
    let definition = |[kind, plural, version, scope]: [&str; 4]| {
        let schema = json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true});
        let definition = json!({
            "apiVersion": "apiextensions.k8s.io/v1",
            "kind": "CustomResourceDefinition",
            "metadata": {
                "name": format!("{plural}.{GATEWAY_GROUP}"),
                "labels": {"trial": "gateway"},
                "annotations": {"api-approved.kubernetes.io": "unapproved, written by a test"},
            },
            "spec": {
                "group": GATEWAY_GROUP,
                "names": {"kind": kind, "plural": plural},
                "scope": scope,
                "versions": [{
                    "name": version,
                    "served": true,
                    "storage": true,
                    "schema": {"openAPIV3Schema": schema},
                    "subresources": {"status": {}},
                }],
            },
        });
        format!("---\n{definition}\n")
    };
    GATEWAY_KINDS.map(definition).concat()
}

fn arguments_turn_on_the_gateway_api(wiki: &Wiki) -> Result<()> {
    let original = wiki.quorate(&format!("cluster export {NAME}"))?;
    let argument = "\n  args: [--providers.kubernetesGateway=true]\n";
    let section = original.replace("\ningress: traefik\n", "\ningress:\n");
    let with_provider = edit(&section, "\ningress:\n", &format!("\ningress:{argument}"))?;
    wiki.apply(&gateway_definitions())?;
    let outcome = wiki.fleet.apply(&with_provider, FORM);
    let outcome = outcome.and_then(|_| a_route_serves_the_wiki(wiki));
    wiki.fleet.apply(&original, FORM)?;
    wiki.kubectl(&["delete", "customresourcedefinitions", "-l=trial=gateway"])?;
    outcome?;
    let role = wiki.kubectl(&["get", "clusterrole/quorate:traefik", "-o=json"])?;
    ensure!(!role.contains(GATEWAY_GROUP), "{role}");
    Ok(())
}

fn a_route_serves_the_wiki(wiki: &Wiki) -> Result<()> {
    let url = format!("http://{HOSTNAME}/");
    let visit = || wiki.curl(&["-H", "Host: gateway.lab.test", &url]);
    wait_for_texts(SOON, &["404 page not found"], visit)?;
    wiki.apply(GATEWAY)?;
    wait_for_texts(SOON, &[TITLE], visit)?;
    wait_for_texts(SOON, &["Accepted=True"], || {
        let conditions =
            "-o=jsonpath={range .status.parents[*].conditions[*]}{.type}={.status} {end}";
        wiki.kubectl(&["get", "httproutes/wiki", conditions])
    })
}

fn a_missing_tls_secret_is_named(wiki: &Wiki) -> Result<()> {
    wiki.apply(INGRESS_WITHOUT_SECRET)?;
    let named = "the Ingress wiki/second names the TLS Secret forgotten, which does not exist";
    let outcome = wiki.says("check", 3, &["Entrance-secret-wiki-second", named]);
    wiki.kubectl(&["delete", "ingress/second"])?;
    outcome?;
    let report = checked(&wiki.fleet)?;
    ensure!(!report.contains("Entrance-secret"), "{report}");
    Ok(())
}

fn a_flushed_host_port_is_named_and_repaired(wiki: &Wiki) -> Result<()> {
    let network = wiki
        .machine()
        .ok(["cat", "/etc/cni/net.d/10-lab.conflist"])?;
    let portmap = r#"}}, {"type": "portmap", "capabilities": {"portMappings": true}}]}"#;
    let network = edit(&network, "}}]}", portmap)?;
    wiki.machine().write(WITH_PORTMAP, network, 0o644)?;
    let outcome = the_port_returns_without_a_restart(wiki);
    wiki.kubectl(&[
        "delete",
        "pod/host-port",
        "-n=kube-system",
        "--ignore-not-found",
    ])?;
    wiki.machine().ok(["rm", WITH_PORTMAP])?;
    outcome
}

fn the_port_returns_without_a_restart(wiki: &Wiki) -> Result<()> {
    let visit = || wiki.curl(&[&format!("http://{HOSTNAME}:8422/")]);
    let container = || {
        let id = "-o=jsonpath={.status.containerStatuses[0].containerID}";
        wiki.kubectl(&["get", "pod/host-port", "-n=kube-system", id])
    };
    wiki.apply(POD_WITH_HOST_PORT)?;
    wait_for_texts(SOON, &["at the host port"], visit)?;
    let before = eventually(SOON, "the container's ID", || {
        Ok(Some(container()?).filter(|id| !id.is_empty()))
    })?;
    let report = checked(&wiki.fleet)?;
    ensure!(!report.contains("kube-system/host-port"), "{report}");

    // A firewall's reload removes kube-proxy's rules too, but those come back by themselves.
    wiki.sh("iptables-save -t nat | grep -v -e CNI-HOSTPORT -e CNI-DN- | iptables-restore")?;
    ensure!(visit().is_err(), "the port has outlasted its rules");
    let named = "no connection reaches the hostPort 8422/tcp of the pod kube-system/host-port";
    wiki.says("check", 3, &["HostPorts", named])?;

    wiki.quorate("repair HostPorts --yes")?;
    ensure!(visit()?.contains("at the host port"));
    ensure!(container()? == before, "the pod was restarted");
    let report = checked(&wiki.fleet)?;
    ensure!(!report.contains(named), "{report}");
    Ok(())
}
