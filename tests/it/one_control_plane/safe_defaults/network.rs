//! What visitors and pods can reach.

use crate::support::fleets::{FORM, SOON, edit};
use crate::support::wiki::{HOSTNAME, NAME, TITLE, Wiki};
use anyhow::{Result, ensure};
use quorate_tests::lab::{Lab, eventually};
use quorate_tests::{runner::Steps, steps};
use serde_json::json;

const STATISTICS_PORT: u16 = 7441;
const PAGE_OF_STATISTICS: &str = "Statistics Report";
const MIRROR: &str = include_str!("../../three_control_planes/installer/visitors/mirror.yaml");
const MIRROR_HOST: &str = "mirror.lab.test";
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
    - host: mirror.lab.test
      http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: mirror, port: {number: 8000}}}}]}
";

pub fn add(steps: Steps<Wiki>) -> Steps<Wiki> {
    steps.each(steps![
        port_80_redirects_to_https,
        the_customer_can_turn_the_redirect_off,
        the_statistics_answer_only_on_loopback,
        the_file_can_open_port_80_and_the_statistics,
        source_ranges_hold_on_the_node_port,
        traefik_believes_only_the_load_balancer,
    ])
}

fn await_redirect(wiki: &Wiki) -> Result<()> {
    let url = format!("http://{HOSTNAME}/login?next=1");
    let report = [
        "--write-out",
        "%{http_code} %{redirect_url}",
        "--output",
        "/dev/null",
    ];
    eventually(SOON, "the redirect", || {
        for (method, status) in [("GET", 302), ("POST", 307)] {
            let answer = wiki.curl(&[&report[..], &["--request", method, &url]].concat())?;
            let expected = format!("{status} https://{HOSTNAME}/login?next=1");
            ensure!(answer.trim() == expected, "{method}: {answer}");
        }
        Ok(Some(()))
    })
}

fn await_text(wiki: &Wiki, arguments: &[&str], text: &str) -> Result<()> {
    eventually(SOON, text, || {
        let page = wiki.curl(arguments)?;
        ensure!(page.contains(text), "{page:.300}");
        Ok(Some(()))
    })
}

fn await_closed(wiki: &Wiki, url: &str) -> Result<()> {
    eventually(SOON, &format!("{url} to be closed"), || {
        let visit = wiki.curl(&["--connect-timeout", "2", url]);
        Ok(visit.is_err().then_some(()))
    })
}

fn statistics() -> String {
    format!("http://{HOSTNAME}:{STATISTICS_PORT}/")
}

fn port_80_redirects_to_https(wiki: &Wiki) -> Result<()> {
    await_redirect(wiki)?;
    let url = format!("http://{HOSTNAME}/");
    await_text(wiki, &["--location", "--insecure", &url], TITLE)
}

fn the_customer_can_turn_the_redirect_off(wiki: &Wiki) -> Result<()> {
    wiki.quorate("application apply --https-redirect false --yes")?;
    let outcome = await_text(wiki, &[&format!("http://{HOSTNAME}/")], TITLE);
    wiki.quorate("application apply --https-redirect true --yes")?;
    outcome?;
    await_redirect(wiki)
}

fn the_statistics_answer_only_on_loopback(wiki: &Wiki) -> Result<()> {
    let local = format!("http://127.0.0.1:{STATISTICS_PORT}/");
    let page = wiki.machine().ok(["curl", "-sSf", "-m", "5", &local])?;
    ensure!(page.contains(PAGE_OF_STATISTICS), "{page:.300}");
    await_closed(wiki, &statistics())
}

fn the_file_can_open_port_80_and_the_statistics(wiki: &Wiki) -> Result<()> {
    let original = wiki.quorate(&format!("cluster export {NAME}"))?;
    let address = format!("\nloadBalancer:\n  statsAddress: {}\n", wiki.machine().ip());
    let opened = edit(&original, "\nloadBalancer:\n", &address)?;
    let opened = opened.replace("  redirect: true\n", "");
    let opened = edit(&opened, "\nhttps:\n", "\nhttps:\n  redirect: false\n")?;
    let outcome = wiki.fleet.apply(&opened, FORM).and_then(|_| {
        await_text(wiki, &[&format!("http://{HOSTNAME}/")], TITLE)?;
        await_text(wiki, &[&statistics()], PAGE_OF_STATISTICS)
    });
    wiki.fleet.apply(&original, FORM)?;
    outcome?;
    await_redirect(wiki)?;
    await_closed(wiki, &statistics())
}

fn source_ranges_hold_on_the_node_port(wiki: &Wiki) -> Result<()> {
    let admit = |range: &str| {
        let service = json!({
            "apiVersion": "v1",
            "kind": "Service",
            "metadata": {"name": "guarded", "namespace": NAME},
            "spec": {
                "type": "LoadBalancer",
                "selector": {"app": "web"},
                "ports": [{"port": 8400, "targetPort": 8000}],
                "loadBalancerSourceRanges": [range],
            },
        });
        wiki.apply(&service.to_string())
    };
    let visitor = format!("{}/32", Lab::GATEWAY);
    admit(&visitor)?;
    let node_port = wiki.kubectl(&["get", "service/guarded", "-o=jsonpath={..nodePort}"])?;
    let urls = ["8400", node_port.trim()].map(|port| format!("http://{HOSTNAME}:{port}/"));
    let await_open = || {
        urls.iter()
            .try_for_each(|url| await_text(wiki, &[url], TITLE))
    };
    let trial = || {
        await_open()?;
        admit("192.0.2.0/24")?;
        urls.iter().try_for_each(|url| await_closed(wiki, url))?;
        // The reload of a firewall may delete the table.
        wiki.sh("nft delete table inet node-ports-by-quorate")?;
        await_closed(wiki, &urls[1])?;
        admit(&visitor)?;
        await_open()
    };
    let outcome = trial();
    wiki.kubectl(&["delete", "service/guarded"])?;
    outcome
}

fn traefik_believes_only_the_load_balancer(wiki: &Wiki) -> Result<()> {
    wiki.apply(MIRROR)?;
    wiki.apply(WAYS_TO_THE_MIRROR)?;
    let outcome = each_client_is_seen_with_its_own_address(wiki);
    let kinds = "ingress,service,deployment";
    wiki.kubectl(&["delete", kinds, "-n=default", "-l=trial=mirror"])?;
    outcome
}

fn each_client_is_seen_with_its_own_address(wiki: &Wiki) -> Result<()> {
    let pod = wiki.kubectl(&["get", "pod/store-0", "-o=jsonpath={.status.podIP}"])?;
    let traefik = [
        "get",
        "service/traefik",
        "-n=traefik",
        "-o=jsonpath={.spec.clusterIP}",
    ];
    let traefik = wiki.kubectl(&traefik)?;
    let header = r"PROXY TCP4 192.0.2.7 192.0.2.8 40000 80\r\n";
    let request = format!(r"GET /cgi-bin/headers HTTP/1.0\r\nHost: {MIRROR_HOST}\r\n\r\n");
    let script = format!(
        "(printf '{header}{request}'; sleep 2) | nc -w 5 {} 80",
        traefik.trim()
    );
    let seen_as = |headers: String, address: String| {
        let expected = format!("HTTP_X_FORWARDED_FOR={}", address.trim());
        ensure!(headers.lines().any(|line| line == expected), "{headers}");
        Ok(Some(()))
    };
    eventually(SOON, "the pod's own address", || {
        seen_as(wiki.in_store(&script)?, pod.clone())
    })?;
    let host = format!("Host: {MIRROR_HOST}");
    let url = format!("http://{HOSTNAME}/cgi-bin/headers");
    eventually(SOON, "the visitor's address", || {
        seen_as(
            wiki.curl(&["--header", &host, &url])?,
            Lab::GATEWAY.to_string(),
        )
    })
}
