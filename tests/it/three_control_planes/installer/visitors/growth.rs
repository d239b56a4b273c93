//! The wiki grows to three machines, and moves to a virtual IP.

use super::customer::{PROMPTLY, types};
use super::entrances::{CONSOLE_PORT, HOSTNAME, ensure_open, get, secure, under_visits};
use crate::support::expect::ensure_says;
use crate::support::fleets::sh;
use crate::support::timing::timed;
use anyhow::{Result, ensure};
use quorate_tests::lab::{Host, Lab, each, eventually};
use quorate_tests::product::Fleet;
use quorate_tests::product::kubernetes::{by_name, kubectl};
use quorate_tests::product::virtual_ip::ADDRESS;
use quorate_tests::product::web::Site;
use std::collections::BTreeSet;

const REGISTRY_PORT: u16 = 7444;

/// This makes the lab kinder. Its machines share their CPUs, so a pod that requests none stands still for up to 20 seconds while the other
/// machines install Kubernetes, also for a request that goes straight to it.
fn give_the_wiki_cpu(n1: &Host) -> Result<()> {
    const DEFAULTS: &str =
        "{apiVersion: v1, kind: LimitRange, metadata: {name: cpu, namespace: wiki},
        spec: {limits: [{type: Container, defaultRequest: {cpu: 150m}}]}}";
    n1.write("/root/cpu.yaml", DEFAULTS, 0o600)?;
    kubectl(n1, &["apply", "--filename=/root/cpu.yaml"])?;
    kubectl(n1, &["rollout", "restart", "deployment/web", "-n=wiki"])?;
    kubectl(n1, &["rollout", "status", "deployment/web", "-n=wiki"]).map(drop)
}

pub fn grows_under_visits(fleet: &Fleet) -> Result<()> {
    let n1 = fleet.node("n1")?;
    give_the_wiki_cpu(n1)?;
    let others = [fleet.node("n2")?.clone(), fleet.node("n3")?.clone()];
    let enroll = sh(n1, "quorate token create --count 2 --install")?;
    let enroll = format!("test -e /var/lib/quorate-agent/identity || {enroll}");
    each(&others, |host| sh(host, &enroll).map(drop))?;
    others
        .iter()
        .try_for_each(|host| fleet.wait_connected(host.name()))?;
    let line = format!("quorate application ha --virtual-ip {ADDRESS}");
    eventually(PROMPTLY, "the new machines to be checked", || {
        sh(n1, &format!("{line} --dry-run")).map(Some)
    })?;
    let outcome = under_visits(&fleet.lab, n1.ip(), || {
        timed("high availability", || {
            ensure_says(&types(n1, &format!("{line} --yes"))?, 0, &[])
        })
    });
    // The later steps need the name there, even if a visit has failed.
    fleet.lab.alias(HOSTNAME, &[ADDRESS.into()])?;
    outcome
}

/// Any answer but a server's error will do, because the test has not signed in.
pub fn ensure_console_answers(lab: &Lab) -> Result<()> {
    let status = get(lab, &secure(lab, ADDRESS, CONSOLE_PORT)?, "/")?.status;
    ensure!(status < 500, "the console answers {status}");
    Ok(())
}

pub fn all_is_at_the_virtual_ip(fleet: &Fleet) -> Result<()> {
    let lab = &fleet.lab;
    let n1 = fleet.node("n1")?;
    let address = ADDRESS.to_string();
    eventually(PROMPTLY, "the Services to have the virtual IP", || {
        for (namespace, name) in [("wiki", "service/web"), ("traefik", "services")] {
            let has = kubectl(
                n1,
                &[
                    "get",
                    name,
                    "-n",
                    namespace,
                    "-o=jsonpath={..ingress[*].ip}",
                ],
            )?;
            ensure!(has == address, "{namespace} has {has:?}");
        }
        ensure_open(lab, ADDRESS).map(Some)
    })?;
    eventually(PROMPTLY, "Traefik on two machines", || {
        let running = [
            "pods",
            "-n=traefik",
            "--field-selector=status.phase=Running",
        ];
        let pods = by_name(n1, &running, "{.spec.nodeName}")?;
        ensure!(
            pods.len() == 2 && BTreeSet::from_iter(pods.values()).len() == 2,
            "{pods:?}"
        );
        Ok(Some(()))
    })?;

    let link = fleet.quorate(&["console"])?;
    ensure!(
        link.contains(&format!("//{address}:{CONSOLE_PORT}/")),
        "{link}"
    );
    eventually(PROMPTLY, "the console", || {
        ensure_console_answers(lab).map(Some)
    })?;

    sh(
        n1,
        "rm -f /root/ca.crt; quorate token create --push apps.internal/wiki --save-ca /root/ca.crt",
    )?;
    let registry = Site::secure(
        &address,
        (ADDRESS, REGISTRY_PORT),
        &n1.read_text("/root/ca.crt")?,
    )?;
    eventually(PROMPTLY, "the registry to ask for a password", || {
        let status = get(lab, &registry, "/v2/")?.status;
        ensure!(status == 401, "it answers {status}");
        Ok(Some(()))
    })
}
