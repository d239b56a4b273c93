//! Finds the harm that a step has done and has not declared.

use super::{containers, ledger};
use anyhow::{Context, Result, ensure};
use quorate_tests::lab::{FavoredPods, Host};
use quorate_tests::locked;
use quorate_tests::product::visitors::{INTERVAL, Visit, Visitors, visit};
use quorate_tests::product::{Fleet, kubernetes, virtual_ip};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

pub const SERVICE_PORT: u16 = 8080;
/// The shop's ports on the virtual IP. The first is that of its Ingress.
pub const PORTS: [u16; 2] = [80, SERVICE_PORT];
/// The programs in the pods that a visit passes through. The lab is kinder to them than their requests ask: while four hosts saturate two
/// slow cores, they would wait for a CPU until visits time out. No test therefore shows that Traefik's request is enough on a busy node.
const VISITED: [&str; 2] = ["traefik", "httpd"];

#[derive(Default)]
pub struct Watch {
    _favored: Option<FavoredPods>,
    visitors: Visitors,
    outages: Mutex<Vec<Range<Instant>>>,
    /// The containers that have to keep running.
    guarded: Mutex<BTreeMap<String, String>>,
    earlier_entries: usize,
    traefik_layout: String,
}

impl Watch {
    pub fn start(fleet: &Fleet, control_plane: &Host) -> Result<Self> {
        let mut guarded = running(fleet)?;
        // An earlier step may have deleted pods that are still ending, and a check's trial pods are meant to end.
        let lasting = r#"-o=go-template={{range .items}}{{if not .metadata.deletionTimestamp}}/{{.metadata.namespace}}/{{.metadata.name}}/ {{end}}{{end}}"#;
        let lasting = kubernetes::kubectl(
            control_plane,
            &[
                "get",
                "pods",
                "-A",
                "--selector=!quorate.dev/check",
                lasting,
            ],
        )?;
        guarded.retain(|_, name| lasting.split_whitespace().any(|pod| name.contains(pod)));
        ensure!(
            guarded.values().any(|name| name.contains("/shop-")),
            "the shop is not among {guarded:?}"
        );
        Ok(Watch {
            _favored: Some(FavoredPods::running(&VISITED, fleet.nodes.clone())),
            visitors: start_visitors(fleet)?,
            outages: Mutex::default(),
            guarded: guarded.into(),
            earlier_entries: ledger::entries(fleet)?.len(),
            traefik_layout: traefik_layout(control_plane)?,
        })
    }

    pub fn may_restart(&self, fleet: &Fleet, parts: &[&str]) {
        // The random end of a pod's name may contain a node's name.
        let matches = |name: &str, part: &str| match fleet.node(part) {
            Ok(node) => name.starts_with(&format!("{node}/")),
            Err(_) => name.contains(part),
        };
        locked(&self.guarded).retain(|_, name| !parts.iter().any(|part| matches(name, part)));
    }

    /// Traefik's pods roll when a load balancer joins or leaves, because they trust its address.
    pub fn allow_for_new_balancers(&self, fleet: &Fleet, control_plane: &Host) {
        if traefik_layout(control_plane).is_ok_and(|now| now != self.traefik_layout) {
            self.may_restart(fleet, &["/traefik/"]);
        }
    }

    pub fn may_fail_visits(&self, within: Duration) {
        let now = Instant::now();
        locked(&self.outages).push(now..now + within);
    }

    pub fn failed_visits(&self) -> Vec<Instant> {
        let visits = self.visitors.visits().into_iter();
        visits
            .filter_map(|visit| visit.error.map(|_| visit.began))
            .collect()
    }

    pub fn check(&self, fleet: &Fleet) -> Result<()> {
        let entries = ledger::entries(fleet)?;
        let entries = entries
            .get(self.earlier_entries..)
            .context("the ledger has lost entries")?;
        let checks = [
            self.check_visits(),
            self.check_containers(fleet),
            ledger::ensure_one_writer(entries),
        ];
        let errors = checks.into_iter().filter_map(Result::err);
        let harm = Vec::from_iter(errors.map(|error| format!("{error:#}")));
        ensure!(harm.is_empty(), "{}", harm.join("; "));
        Ok(())
    }

    fn check_visits(&self) -> Result<()> {
        let visits = self.visitors.visits();
        let outages = locked(&self.outages);
        let start = visits.first().context("the shop had no visitor")?.began;
        let by_second = |visits: &[&Visit]| {
            let mut counts = BTreeMap::<u64, usize>::new();
            for visit in visits {
                *counts.entry((visit.began - start).as_secs()).or_default() += 1;
            }
            counts
        };
        let mut failed = Vec::from_iter(visits.iter().filter(|visit| visit.error.is_some()));
        println!(
            "{} of {} visits failed, by second since {:.0}: {:?}",
            failed.len(),
            visits.len(),
            jiff::Timestamp::now() - start.elapsed(),
            by_second(&failed)
        );
        for outage in outages.iter() {
            failed.retain(|visit| visit.ended < outage.start || visit.began > outage.end);
        }
        ensure!(
            failed.is_empty(),
            "visits failed without a reason, by second: {:?}, first with: {}",
            by_second(&failed),
            failed[0].error.as_deref().unwrap_or_default()
        );
        Ok(())
    }

    fn check_containers(&self, fleet: &Fleet) -> Result<()> {
        let now = running(fleet)?;
        let mut ended = locked(&self.guarded).clone();
        ended.retain(|id, _| !now.contains_key(id));
        ensure!(
            ended.is_empty(),
            "containers ended without a reason: {:?}",
            ended.values()
        );
        Ok(())
    }
}

fn traefik_layout(control_plane: &Host) -> Result<String> {
    let layout = r"-o=jsonpath={.items[*].metadata.annotations.quorate\.dev/layout}";
    kubernetes::kubectl(control_plane, &["get", "deployments", "-n=traefik", layout])
}

fn start_visitors(fleet: &Fleet) -> Result<Visitors> {
    let count = Arc::new(AtomicUsize::new(0));
    Visitors::making(&fleet.lab, INTERVAL, move || {
        let port = PORTS[count.fetch_add(1, Ordering::Relaxed) % PORTS.len()];
        visit((virtual_ip::ADDRESS, port).into()).with_context(|| format!("port {port}"))
    })
}

fn running(fleet: &Fleet) -> Result<BTreeMap<String, String>> {
    let mut all = BTreeMap::new();
    for host in &fleet.nodes {
        all.extend(containers::running(host)?);
    }
    Ok(all)
}
