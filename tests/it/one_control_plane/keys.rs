//! The keys of an adopted cluster are rotated the hard way: with a rollback, killed agents, a worker that is away, and other operations
//! during the pause.

use crate::support::adoption::{IGNORED, adopt_and_apply, ensure_flag_is_kept};
use crate::support::certificates::change_certificates;
use crate::support::clusters::plain_in_use;
use crate::support::expect::{all_ready, ensure_serves, says};
use crate::support::fleets::{CLUSTER, FORM, SOON, edit, sh};
use crate::support::nodes::kill_agents;
use crate::support::recovery::kubectl_retried;
use crate::support::updates::UPGRADED;
use anyhow::{Result, ensure};
use quorate_tests::kit;
use quorate_tests::lab::eventually;
use quorate_tests::product::{Fleet, kubernetes};
use quorate_tests::runner::Steps;
use quorate_tests::steps;

const NODES: [&str; 3] = ["n1", "w1", "w2"];
const KEYS: &str = "cd /etc/kubernetes/pki && cat ca.crt front-proxy-ca.crt etcd/ca.crt sa.pub";

pub fn the_keys_of_an_adopted_cluster_are_rotated_in_spite_of_faults() -> Steps<Fleet> {
    Steps::on(with_a_machine_to_join)
        .prepare(steps![adopt_the_cluster, start_delegate])
        .each(steps![roll_back])
        .chain(steps![
            trust_without_w1,
            join_and_upgrade,
            complete,
            w1_catches_up,
        ])
        .with_checkpoints()
}

fn with_a_machine_to_join() -> Result<Fleet> {
    let mut fleet = plain_in_use(&kit::before_upgrade()?)?;
    fleet.add(&["w2"])?;
    kubernetes::install_etcdctl(&fleet)?;
    Ok(fleet)
}

fn adopt_the_cluster(fleet: &Fleet) -> Result<()> {
    adopt_and_apply(fleet, "n1", &[])
}

fn start_delegate(fleet: &Fleet) -> Result<()> {
    let n1 = fleet.node("n1")?;
    let image = kit::image_name(&kit::before_upgrade()?, "kube-scheduler")?;
    let manifest = include_str!("keys/delegate.yaml").replace("SCHEDULER_IMAGE", &image);
    n1.write("/root/delegate.yaml", manifest, 0o644)?;
    kubectl_retried(n1, &["apply", "-f", "/root/delegate.yaml"])?;
    sh(n1, "cp -a /etc/kubernetes /root/old")?;
    delegate_answers(fleet, "/root/old", "200 200")
}

/// Asks with the folder's certificate of the front proxy, and with its client certificate for kubelets.
fn delegate_answers(fleet: &Fleet, folder: &str, codes: &str) -> Result<()> {
    let n1 = fleet.node("n1")?;
    eventually(FORM, &format!("the delegate to answer {codes}"), || {
        let get = "get pods -n kube-system -l app=delegate -o jsonpath={.items[0].status.podIP}";
        let ip = kubectl_retried(n1, &Vec::from_iter(get.split(' ')))?;
        let ask = |pair: &str| {
            let headers = "-H 'X-Remote-User: a' -H 'X-Remote-Group: system:masters'";
            let client = format!("--cert {folder}/pki/{pair}.crt --key {folder}/pki/{pair}.key");
            sh(
                n1,
                &format!(
                    "curl -sk -m 10 -o /dev/null -w '%{{http_code}}' {headers} {client} https://{ip}:10259/metrics"
                ),
            )
        };
        let found = format!(
            "{} {}",
            ask("front-proxy-client")?,
            ask("apiserver-kubelet-client")?
        );
        ensure!(found == codes, "{found}");
        Ok(Some(()))
    })
}

/// Runs a stage, and kills all agents once the control plane's manifests have it.
fn rotate_with_kill(fleet: &Fleet, flags: &[&str], stage: &str) -> Result<()> {
    let command = [&["certificates", "rotate", "--yes", "--no-wait"], flags].concat();
    println!("{}", fleet.succeeds(&command, SOON)?.printed());
    let operation = fleet.newest_operation()?;
    let n1 = fleet.node("n1")?;
    fleet.during_operation(FORM, stage, || {
        Ok(n1
            .run(["grep", "-rq", stage, "/etc/kubernetes/manifests"])?
            .success())
    })?;
    kill_agents(fleet)?;
    fleet.wait_operation(&operation, UPGRADED)
}

fn roll_back(fleet: &Fleet) -> Result<()> {
    let n1 = fleet.node("n1")?;
    let before = sh(n1, KEYS)?;
    rotate_with_kill(fleet, &[], "TRUST")?;
    ensure!(sh(n1, KEYS)? != before);
    change_certificates(fleet, &["rotate", "--rollback"])?;
    ensure!(sh(n1, KEYS)? == before, "the rollback has left other keys");
    ensure!(
        fleet.node("w1")?.read("/etc/kubernetes/pki/ca.crt")? == n1.read("/root/old/pki/ca.crt")?
    );
    sh(
        n1,
        "kubectl --kubeconfig /root/old/admin.conf --request-timeout 10s get nodes",
    )?;
    ensure_serves(fleet, "n1")
}

fn lose_w1(fleet: &Fleet, plan: &str) -> Result<()> {
    fleet.node("w1")?.power_cut()?;
    eventually(SOON, "the plan to name w1", || {
        says(fleet, plan, 0, &["goes on without w1"]).map(Some)
    })
}

fn trust_without_w1(fleet: &Fleet) -> Result<()> {
    let text = edit(
        &fleet.applied()?,
        "kubernetes:\n",
        "  - {name: w2, roles: [worker]}\nkubernetes:\n",
    )?;
    fleet.write_file("grown.yaml", &(text + IGNORED))?;
    lose_w1(fleet, "certificates rotate --dry-run")?;
    change_certificates(fleet, &["rotate"]).map(drop)
}

fn join_and_upgrade(fleet: &Fleet) -> Result<()> {
    let text = fleet.coordinator.read_text("/root/grown.yaml")?;
    fleet.node("w1")?.boot()?;
    fleet.wait_connected("w1")?;
    kubernetes::add_release(fleet, &kit::next()?)?;
    let applied = |text: &str| {
        eventually(FORM, "the catch-up to end", || {
            let newest = fleet.newest()?;
            Ok((newest["state"] != "running").then_some(()))
        })?;
        fleet.apply(text, UPGRADED)
    };
    applied(&text)?;
    applied(&kubernetes::with_version(&text, &kit::next()?)?)?;
    all_ready(fleet, &NODES)
}

fn complete(fleet: &Fleet) -> Result<()> {
    let n1 = fleet.node("n1")?;
    lose_w1(fleet, "certificates rotate --complete --dry-run")?;
    rotate_with_kill(fleet, &["--complete"], "SIGN")?;
    delegate_answers(fleet, "/etc/kubernetes", "200 200")?;
    delegate_answers(fleet, "/root/old", "401 401")?;
    ensure_flag_is_kept(n1)
}

fn w1_catches_up(fleet: &Fleet) -> Result<()> {
    let n1 = fleet.node("n1")?;
    let w1 = fleet.node("w1")?;
    w1.boot()?;
    eventually(FORM, "w1 to have only the new CA", || {
        let file = "/etc/kubernetes/pki/ca.crt";
        Ok((w1.read(file)? == n1.read(file)?).then_some(()))
    })?;
    fleet.wait_operation(&fleet.newest_operation()?, FORM)?;
    fleet.wait_health(CLUSTER, "healthy", FORM)?;
    all_ready(fleet, &NODES)?;
    kubectl_retried(n1, &["get", "--raw", "/api/v1/nodes/w1/proxy/healthz"])?;
    ensure_serves(fleet, "n1")
}
