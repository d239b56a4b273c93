//! From a bare machine to the wiki's page.

use super::customer::{CLUSTER, PROMPTLY, types};
use super::entrances::{
    self, HOSTNAME, ISSUED_CA, LINK_PORT, TITLE, await_page, link, secure, shows,
};
use super::vendor;
use crate::support::expect::ensure_says;
use anyhow::{Context, Result, ensure};
use quorate_tests::lab::eventually;
use quorate_tests::product::kubernetes::kubectl;
use quorate_tests::product::web::Site;
use quorate_tests::product::{Fleet, chromium};
use std::time::{Duration, Instant};

/// The aim is two minutes, with optimized packages on a machine of their own.
const LIMIT: Duration = Duration::from_secs(360);

pub fn the_link_answers_when_ready(fleet: &Fleet) -> Result<()> {
    let lab = &fleet.lab;
    let n1 = fleet.node("n1")?;
    let file = vendor::installer(lab)?;
    lab.alias(HOSTNAME, &[n1.ip().into()])?;
    let values = format!("title: {TITLE}\nadminPassword: only-for-the-lab\n");
    n1.write("/root/values.yaml", values, 0o600)?;
    let line = format!("./{file} --hostname {HOSTNAME} --values /root/values.yaml --yes");

    let visitors = entrances::visitors(lab, link(n1.ip()))?;
    let begun = Instant::now();
    let output = types(n1, &line)?;
    let ended = begun.elapsed();
    let at_once = shows(lab, &link(n1.ip()), TITLE);
    let address = format!("http://{HOSTNAME}:{LINK_PORT}/");
    ensure_says(&output, 0, &["Wiki 1.0.0 is ready.", &address])?;
    at_once.context("the command has ended, and the link does not answer")?;

    let first = visitors.visits().into_iter().find(|it| it.error.is_none());
    let answered = first.map_or(ended, |visit| visit.ended - begun);
    println!("the link answered after {answered:.0?}, and the command ended after {ended:.0?}");
    ensure!(answered < LIMIT, "the link took {answered:.0?}");
    Ok(())
}

pub fn https_has_an_issued_certificate(fleet: &Fleet) -> Result<()> {
    let lab = &fleet.lab;
    let n1 = fleet.node("n1")?;
    let ca = fleet.quorate(&["certificates", "https-ca", "--cluster", CLUSTER])?;
    ensure!(!ca.contains("PRIVATE KEY"), "it prints the CA's key");
    std::fs::write(lab.storage().join(ISSUED_CA), &ca)?;
    await_page(lab, &secure(lab, n1.ip(), 443)?, TITLE)?;
    let page = chromium::front_page(lab, HOSTNAME, n1.ip(), &ca)?;
    ensure!(page.contains(TITLE), "Chromium shows {page:.300}");
    let status = entrances::get(lab, &Site::plain(HOSTNAME, (n1.ip(), 80)), "/")?.status;
    ensure!(status == 302, "port 80 answers {status}");

    for namespace in ["wiki", "traefik"] {
        let get = [
            "get",
            "secret/quorate-tls",
            "-n",
            namespace,
            "-o=jsonpath={.type}",
        ];
        let kind = eventually(PROMPTLY, "the Secret", || kubectl(n1, &get).map(Some))?;
        ensure!(kind == "kubernetes.io/tls", "{namespace} has a {kind}");
    }
    Ok(())
}
