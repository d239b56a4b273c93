//! The Kubernetes blog's "Highly Available Kubernetes Clusters" of 2017, with the OpenTofu module instead of kube-up.
//!
//! Zone b has n1, w1 and w2, zone c has n2 and w3, and zone d has n3 and w4. That is four workers instead of the post's nine. The API is behind
//! a load balancer like Google's. The shop has none: its visitors come through w1, which stays.

mod cloud;

use crate::support::expect::{all_ready, ensure_nodes, ensure_says, ensure_voters};
use crate::support::fleets::{CLUSTER, MEMBERS, SOON, sh};
use crate::support::production::WITHDRAWAL;
use crate::support::traffic::{ANSWERED, SOME, ensure_none_failed, start_load};
use anyhow::{Result, ensure};
use quorate_tests::kit::BUSYBOX;
use quorate_tests::lab::{Host, each, eventually};
use quorate_tests::product::visitors::{APPLICATIONS, INTERVAL, Visitors, visit_from_new_port};
use quorate_tests::product::{Fleet, kubernetes, probe};
use quorate_tests::{runner::Steps, steps};
use std::net::SocketAddrV4;
use std::ops::Range;
use std::time::Instant;

const ALL: [&str; 7] = ["n1", "n2", "n3", "w1", "w2", "w3", "w4"];
/// It has the annotation that the scheduler would add for its first pod.
const SCHEDULED_CLAIM: &str = "apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data, annotations: {volume.kubernetes.io/selected-node: w1}}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}";

pub fn opentofu_grows_a_cluster_to_three_zones_and_back() -> Steps<Fleet> {
    Steps::on(cloud::open).chain(steps![
        cloud::configure,
        one_zone,
        more_workers,
        first_replica,
        second_replica,
        halted_zone,
        first_removal,
        last_removal,
        fewer_workers,
        destroy,
    ])
}

fn kubectl(fleet: &Fleet, line: &str) -> Result<String> {
    kubernetes::kubectl(fleet.node("n1")?, &Vec::from_iter(line.split(' ')))
}

fn await_shop(fleet: &Fleet) -> Result<()> {
    eventually(SOON, "the shop", || {
        kubectl(fleet, "rollout status --timeout=9s deployment/shop").map(Some)
    })
    .map(drop)
}

/// The lab is kinder here than one busy client: no port is used twice. With or without quorate, connection tracking sends a port that got no
/// answer to the same lost pod for two minutes, and nothing retries behind a node port. docs/benchmarks.md measures that.
fn visitors(fleet: &Fleet) -> Result<Visitors> {
    let at = SocketAddrV4::new(fleet.node("w1")?.ip(), 30080);
    Visitors::making(&fleet.lab, INTERVAL, move || visit_from_new_port(at))
}

fn ensure_served(visitors: &Visitors, except: Option<Range<Instant>>) -> Result<()> {
    let mut visits = visitors.visits();
    let all = visits.len();
    visits.retain(|visit| visit.error.is_some());
    println!("{} of {all} visits failed", visits.len());
    if let Some(time) = except {
        visits.retain(|visit| visit.ended < time.start || visit.began > time.end);
    }
    let failed = Vec::from_iter(
        visits
            .iter()
            .map(|visit| (visit.began.elapsed(), &visit.error)),
    );
    ensure!(
        all > 0 && failed.is_empty(),
        "visits failed this long ago: {failed:?}"
    );
    Ok(())
}

fn one_zone(fleet: &mut Fleet) -> Result<()> {
    ensure_says(&cloud::run(fleet, "tofu apply")?, 0, &[])?;
    let n1 = fleet.node("n1")?;
    n1.write(
        "/root/kubeconfig",
        fleet.coordinator.read("/root/prod.kubeconfig")?,
        0o600,
    )?;
    n1.write("/root/shop.yaml", APPLICATIONS, 0o644)?;
    sh(
        n1,
        "kubectl --kubeconfig /root/kubeconfig apply -f /root/shop.yaml",
    )?;

    let state = fleet.coordinator.read_text("/root/terraform.tfstate")?;
    for text in ["PRIVATE KEY", "client-key-data", "podSecurity"] {
        ensure!(!state.contains(text), "the state has {text}");
    }
    let live = fleet.quorate(&["token", "list", "--state", "live", "-o", "name"])?;
    ensure!(live.trim().is_empty(), "these tokens still work: {live}");
    ensure_says(&cloud::run(fleet, "tofu apply")?, 0, &["No changes"])?;
    ensure_says(
        &cloud::run(fleet, "tofu apply -var image=new")?,
        1,
        &["still a node of prod"],
    )?;
    await_shop(fleet)
}

/// Changes the counts. Neither a visit nor a request to the API may fail.
fn resize(fleet: &mut Fleet, control_planes: usize, workers: usize) -> Result<()> {
    let (_, load) = start_load(fleet, "n1", &cloud::balancer(fleet).target())?;
    let visitors = visitors(fleet)?;
    let line = format!("tofu apply -var control_planes={control_planes} -var workers={workers}");
    ensure_says(&cloud::run(fleet, &line)?, 0, &[])?;
    let names = [&MEMBERS[..control_planes], &ALL[3..3 + workers]].concat();
    ensure!(fleet.nodes.len() == names.len(), "a machine is left over");
    ensure_nodes(fleet, &names)?;
    all_ready(fleet, &names)?;
    ensure_voters(fleet.node("n1")?, &MEMBERS[..control_planes])?;
    load.answered(SOME.saturating_sub(load.counts().ok).max(20), ANSWERED)?;
    ensure_served(&visitors, None).and(ensure_none_failed(&load.finish()?))
}

fn more_workers(fleet: &mut Fleet) -> Result<()> {
    resize(fleet, 1, 4)?;
    let in_c = kubectl(
        fleet,
        "get nodes -l topology.kubernetes.io/zone=c -o=jsonpath={..providerID}",
    )?;
    ensure!(in_c == "lab://w3", "zone c has {in_c}");
    Ok(())
}

fn first_replica(fleet: &mut Fleet) -> Result<()> {
    resize(fleet, 2, 4)
}

fn second_replica(fleet: &mut Fleet) -> Result<()> {
    resize(fleet, 3, 4)
}

fn halted_zone(fleet: &mut Fleet) -> Result<()> {
    let zone = [fleet.node("n2")?.clone(), fleet.node("w3")?.clone()];
    let others = [fleet.node("w1")?.clone(), fleet.node("w4")?.clone()];
    // Kubernetes moves no pod to a new node, whose loss would then prove nothing.
    kubectl(fleet, "rollout restart deployment/shop")?;
    probe::deploy(fleet.node("n1")?)?;
    await_shop(fleet)?;
    let places = kubectl(fleet, "get pods -l app=shop -o=jsonpath={..nodeName}")?;
    ensure!(places.contains("w3"), "the shop runs on {places}");
    println!(
        "DNS runs on {:?}",
        kubernetes::dns_nodes(fleet.node("n1")?)?
    );
    fleet.wait_health(CLUSTER, "healthy", SOON)?;

    let visitors = visitors(fleet)?;
    let halted = Instant::now();
    each(&zone, Host::power_cut)?;
    let withdrawal = halted..Instant::now() + WITHDRAWAL;
    let withdrawn = probe::now()? + WITHDRAWAL.as_secs_f64();
    all_ready(fleet, &["n1", "n3", "w1", "w2", "w4"])?;
    println!(
        "{}",
        kubectl(fleet, "get nodes -L topology.kubernetes.io/zone")?
    );
    kubectl(
        fleet,
        &format!(
            "run next --image={BUSYBOX} --restart=Never --command -- wget -qO- http://shop.default.svc.cluster.local"
        ),
    )?;
    let answered = eventually(SOON, "a new pod to reach the shop by its name", || {
        let page = kubectl(fleet, "logs next")?;
        ensure!(page.starts_with("shop-"), "{page}");
        Ok(Some(()))
    });
    kubectl(fleet, "delete pod next --wait=false").and(answered)?;
    // n2 may come back, so its machine has to stay, and without it n3 is needed for the quorum.
    let lowered = cloud::run(fleet, "tofu apply -var control_planes=1 -var workers=4")?;
    ensure_says(&lowered, 1, &["n2 cannot be reached", "without n3"])?;
    let lookups = probe::attempts(&others, withdrawn)?.lookups;
    kubectl(fleet, "delete namespace probe --wait=false")?;

    let returned = Instant::now();
    zone.iter().try_for_each(Host::boot)?;
    all_ready(fleet, &ALL)?;
    fleet.wait_health(CLUSTER, "healthy", SOON * 2)?;
    println!("the zone is back after {:.0?}", returned.elapsed());
    ensure_voters(fleet.node("n1")?, &MEMBERS)?;
    let failed = Vec::from_iter(lookups.iter().filter(|lookup| !lookup.ok));
    println!("{} of {} lookups failed", failed.len(), lookups.len());
    ensure_served(&visitors, Some(withdrawal))?;
    ensure!(
        !lookups.is_empty() && failed.is_empty(),
        "lookups failed after {withdrawn}: {failed:?}"
    );
    Ok(())
}

fn first_removal(fleet: &mut Fleet) -> Result<()> {
    resize(fleet, 2, 4)
}

fn last_removal(fleet: &mut Fleet) -> Result<()> {
    resize(fleet, 1, 4)
}

fn fewer_workers(fleet: &mut Fleet) -> Result<()> {
    resize(fleet, 1, 2)
}

fn destroy(fleet: &mut Fleet) -> Result<()> {
    let confirmed = "QUORATE_DESTROY=prod tofu destroy";
    ensure_says(&cloud::run(fleet, "tofu destroy")?, 1, &[confirmed])?;
    kubernetes::apply(fleet.node("n1")?, SCHEDULED_CLAIM)?;
    eventually(SOON, "the volume", || {
        let listed = fleet.quorate(&["volume", "list"])?;
        let is_bound = |line: &str| line.starts_with("default/data ") && line.contains("bound");
        Ok(listed.lines().any(is_bound).then_some(()))
    })?;
    let named = "QUORATE_DESTROY=prod QUORATE_LOSE_VOLUMES='default/data' tofu destroy";
    ensure_says(&cloud::run(fleet, confirmed)?, 1, &[named])?;
    all_ready(fleet, &["n1", "w1", "w2"])?;
    ensure_says(&cloud::run(fleet, named)?, 0, &[])?;
    ensure!(fleet.nodes.is_empty(), "a machine is left over");
    let listed = fleet.json(&["nodes"])?;
    let mut agents = listed["nodes"].as_array().into_iter().flatten();
    ensure!(agents.all(|agent| agent["revoked"] == true), "{listed}");
    Ok(())
}
