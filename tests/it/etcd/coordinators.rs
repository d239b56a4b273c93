//! Several coordinators on the machines of an etcd cluster, from one coordinator and back.

use crate::support::coordinators::{
    add, add_package, answers, coordinator, leader, lose_leader, settled,
};
use crate::support::expect::{ensure_says, ensure_voters, says};
use crate::support::fleets::{CLUSTER, FORM, MEMBERS, SOON, create_user, hosts, sh};
use anyhow::{Context, Result, ensure};
use quorate_tests::lab::{Host, Lab, eventually};
use quorate_tests::product::{Fleet, etcd, file};

const ETCDCTL: &str = "cd /etc/quorate/coordinator-etcd/pki; etcdctl --endpoints 127.0.0.1:7447 --cacert ca.crt --cert client.crt --key client.key";

fn formed() -> Result<Fleet> {
    let fleet = Fleet::on_first_node(Lab::open()?, &MEMBERS)?;
    fleet.add_artifacts(&fleet.lab.debs(&["etcd-server", "etcd-client"])?)?;
    fleet.apply(&file::etcd(CLUSTER, &hosts(&fleet, &MEMBERS)?, None), FORM)?;
    etcd::put(fleet.node("n1")?, None, "/app/key", "kept")?;
    Ok(fleet)
}

pub fn standbys_take_over_and_one_survivor_recovers() -> Result<()> {
    let mut fleet = formed()?;
    says(
        &fleet,
        "status",
        0,
        &["the loss of n1 takes down the coordinator"],
    )?;
    answers(
        &fleet,
        "add n2 n3 --yes",
        1,
        "quorate artifacts add quorate-coordinator_",
    )?;
    the_failing_addition_is_cancelled(&fleet)?;
    add_package(&fleet)?;
    let process = || {
        fleet
            .coordinator
            .unit_property("quorate-coordinator", "MainPID")
    };
    let before = process()?;
    add(&fleet, "n2 n3")?;
    ensure!(process()? == before, "the coordinator has restarted");
    let shown = fleet.quorate_output(&["operation", "show", &last_change(&fleet)?], SOON)?;
    println!("{}", shown.printed());
    ensure_says(&shown, 0, &["done", "moving the state to etcd"])?;
    let status = fleet.quorate(&["status"])?;
    println!("{status}");
    ensure!(!status.contains("takes down the coordinator"));
    is_guarded(&fleet)?;

    let (lost, _) = lose_leader(&mut fleet, Host::power_cut)?;
    ensure_says(
        &coordinator(&fleet, "list")?,
        3,
        &["lost", "0 coordinators may fail"],
    )?;
    lost.boot()?;
    settled(&fleet, 3)?;
    a_paused_leader_changes_nothing(&mut fleet)?;

    answers(&fleet, "recover --yes", 5, "has its quorum")?;
    fleet.coordinator = fleet.node("n2")?.clone();
    let others = hosts(&fleet, &["n1", "n3"])?;
    others.iter().try_for_each(|it| it.power_cut())?;
    // A member that starts without a quorum serves nothing, not even its own data.
    fleet.coordinator.reboot()?;
    answers(&fleet, "recover --yes", 0, "n2 is the only coordinator")?;
    fleet.wait_connected("n2")?;
    others.iter().try_for_each(|it| it.boot())?;
    ensure_single(&fleet)
}

pub fn coordinators_are_replaced_and_removed_down_to_one() -> Result<()> {
    let mut fleet = formed()?;
    sh(
        &fleet.coordinator,
        "sed -i '/^advertise_also:/d; $a advertise_also: [first.test:7443]' /etc/quorate/coordinator.yaml; systemctl restart quorate-coordinator",
    )?;
    MEMBERS
        .iter()
        .try_for_each(|name| fleet.wait_connected(name))?;
    fleet.add(&["n4"])?;
    add_package(&fleet)?;
    add(&fleet, "n2 n3")?;
    fleet.node("n3")?.power_cut()?;
    eventually(2 * SOON, "the refusal", || {
        answers(&fleet, "remove n2 --dry-run", 7, "no quorum").map(Some)
    })?;
    says(
        &fleet,
        "coordinator remove n3 --yes",
        0,
        &["two coordinators both stop"],
    )?;
    an_operator_cannot_take_a_standby(&fleet)?;
    fleet.node("n3")?.boot()?;
    fleet.quorate(&[
        "certificates",
        "renew",
        "--cluster",
        "quorate-coordinators",
        "--yes",
    ])?;
    fleet.quorate(&["backup", "--offline", "/root/offline.backup"])?;
    ensure!(
        leader(&fleet)?.name() == "n1",
        "the leader has not outlived the upkeep of its etcd"
    );

    answers(&fleet, "remove n1 n4 --yes", 0, "on the coordinator's disk")?;
    fleet.coordinator = fleet.node("n2")?.clone();
    fleet.coordinator.reboot()?;
    ensure_single(&fleet)?;
    let names = sh(
        &fleet.coordinator,
        "(openssl s_client -connect localhost:7443 </dev/null || true) | openssl x509 -noout -ext subjectAltName",
    )?;
    ensure!(names.contains("DNS:first.test"), "{names}");
    add(&fleet, "n1 n3")
}

pub fn an_uninstall_removes_the_standbys_and_the_data() -> Result<()> {
    let fleet = formed()?;
    add_package(&fleet)?;
    add(&fleet, "n2 n3")?;
    fleet.quorate(&["snapshot", "create"])?;
    let output = fleet.quorate_output(&["uninstall", "--delete-data", "--yes"], FORM)?;
    println!("{}", output.printed());
    ensure_says(&output, 0, &["quorate is removed from n3"])?;
    let look = "for path in /usr/bin/quorate* /etc/quorate/*.yaml /var/lib/quorate-agent/snapshots/*; do [ ! -e $path ] || echo $path; done";
    for host in &fleet.nodes {
        // An agent's package is purged after the agent has stopped.
        eventually(SOON, "the packages and the data to go", || {
            let left = sh(host, look)?;
            ensure!(left.trim().is_empty(), "{host} still has {left}");
            Ok(Some(()))
        })?;
    }
    Ok(())
}

pub fn an_external_etcd_holds_the_state() -> Result<()> {
    let mut fleet = formed()?;
    add_package(&fleet)?;
    let outside = fleet.lab.host("outside")?;
    outside.install_folder(&fleet.lab.debs(&["etcd-server", "etcd-client"])?)?;
    let at = outside.ip();
    sh(&outside, &format!(
        "systemctl stop etcd; cd /root; openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=ca -keyout ca.key -out ca.crt
         openssl req -x509 -CA ca.crt -CAkey ca.key -newkey rsa:2048 -nodes -subj /CN=etcd -addext subjectAltName=IP:{at} \\
             -addext basicConstraints=CA:false -keyout etcd.key -out etcd.crt
         systemd-run --same-dir etcd --listen-client-urls https://{at}:2379 --advertise-client-urls https://{at}:2379 \\
             --cert-file etcd.crt --key-file etcd.key --trusted-ca-file ca.crt --client-cert-auth"
    ))?;
    for name in ["/root/ca.crt", "/root/etcd.crt", "/root/etcd.key"] {
        fleet.coordinator.copy_from(&outside, name)?;
    }
    let flags = |ca| {
        format!(
            "n2 n3 --etcd https://{at}:2379 --etcd-ca /root/{ca}.crt --etcd-cert /root/etcd.crt --etcd-key /root/etcd.key"
        )
    };
    answers(
        &fleet,
        &format!("add {} --yes", flags("etcd")),
        5,
        "UnknownIssuer",
    )?;
    add(&fleet, &flags("ca"))?;
    let lost = [
        lose_leader(&mut fleet, Host::power_cut)?.0,
        lose_leader(&mut fleet, Host::power_cut)?.0,
    ];
    answers(
        &fleet,
        &format!("remove {} {} --yes", lost[0].name(), lost[1].name()),
        0,
        "on the coordinator's disk",
    )?;
    lost.iter().try_for_each(Host::boot)?;
    ensure_single(&fleet)?;
    let keys = sh(
        &outside,
        &format!(
            "cd /root; etcdctl --endpoints {at}:2379 --cacert ca.crt --cert etcd.crt --key etcd.key get --prefix --keys-only /"
        ),
    )?;
    // A removed standby that has returned may hold the key of the election until its lease ends.
    ensure!(!keys.contains("/store/"), "{keys}");
    Ok(())
}

/// Adds n4, which is in no cluster.
fn an_operator_cannot_take_a_standby(fleet: &Fleet) -> Result<()> {
    let n1 = &fleet.coordinator;
    create_user(fleet, "olga", "operator")?;
    let olga = |words: &str| format!("quorate --context /root/olga.yaml {words}");
    let early = sh(
        n1,
        &olga("token create --node n4 2>&1 | grep -o 'q1[.][^ ]*' | head -1"),
    )?;
    let package = "/var/tmp/quorate-coordinator.deb";
    sh(
        n1,
        &olga(&format!(
            "artifacts remove sha256:$(sha256sum {package} | cut -c-64)"
        )),
    )?;
    sh(n1, &olga(&format!("artifacts add {package}")))?;
    let refused = coordinator(fleet, "add n4 --yes")?.printed();
    println!("{refused}");
    ensure!(refused.contains("is from the operator olga"));
    add_package(fleet)?;
    add(fleet, "n4")?;
    let all = hosts(fleet, &["n1", "n2", "n3", "n4"])?;
    let file = fleet.write_file("more.yaml", &file::etcd(CLUSTER, &all, None))?;
    for (host, command) in [
        (n1, olga(&format!("apply -f {file} --yes"))),
        (n1, olga("node replace n3 n4 --dead --yes")),
        (n1, olga("token create --node n1")),
        (
            n1,
            olga("token create --node n4 --cluster prod --role etcd"),
        ),
        (
            fleet.node("n4")?,
            format!("quorate-agent enroll --force {}", early.trim()),
        ),
    ] {
        let printed = sh(host, &format!("! {command} 2>&1"))?;
        println!("{printed}");
        ensure!(printed.contains("only an admin may"), "{command}");
    }
    let plan = fleet
        .quorate_output(&["plan", "-f", &file], SOON)?
        .printed();
    ensure!(plan.contains("n4 is a coordinator's machine"), "{plan}");
    settled(fleet, 3)
}

fn last_change(fleet: &Fleet) -> Result<String> {
    let listed = fleet.json(&["operation", "list"])?;
    let mut all = listed["operations"].as_array().into_iter().flatten();
    let change = all.find(|operation| operation["kind"] == "coordinator-change");
    Ok(change
        .and_then(|operation| operation["id"].as_str())
        .context("no change")?
        .to_owned())
}

fn the_failing_addition_is_cancelled(fleet: &Fleet) -> Result<()> {
    let id = last_change(fleet)?;
    println!("{}", fleet.quorate(&["operation", "cancel", &id])?);
    let watched = fleet
        .quorate_output(&["operation", "watch", &id], SOON)?
        .printed();
    ensure!(watched.contains("cancelled by admin/root"), "{watched}");
    settled(fleet, 1)
}

/// No user gets at the coordinators' etcd, and it holds nothing in clear.
fn is_guarded(fleet: &Fleet) -> Result<()> {
    for command in [
        "kubeconfig quorate-coordinators -f /root/stolen",
        "token create --cluster quorate-coordinators --role etcd",
        "node remove n3.coordinator --yes",
    ] {
        says(fleet, command, 5, &["the coordinators' own etcd"])?;
    }
    says(
        fleet,
        "token create --node n3.coordinator",
        1,
        &["reserved"],
    )?;
    let stored = sh(
        &fleet.coordinator,
        &format!("{ETCDCTL} get --prefix /quorate | tr -cd '[:print:]'"),
    )?;
    ensure!(stored.contains("store/records/cluster/prod") && !stored.contains("distribution"));
    ensure_says(
        &fleet
            .node("n2")?
            .run(["curl", "-s", "http://127.0.0.1:7446/metrics"])?,
        0,
        &["quorate_leader 0"],
    )
}

/// The machine is paused amid its own requests. Whatever it acknowledges, before or after, must be in the next leader's store.
fn a_paused_leader_changes_nothing(fleet: &mut Fleet) -> Result<()> {
    let former = leader(fleet)?;
    let mut asking = former.spawn([
        "sh",
        "-c",
        "while :; do quorate token create --ttl 10m 2>&1 | grep -o 'q1[.][^ ]*' | head -1; done",
    ])?;
    eventually(SOON, "a token", || {
        Ok(asking.printed()?.contains("q1.").then_some(()))
    })?;
    lose_leader(fleet, Host::pause)?;
    let next = leader(fleet)?;
    former.resume()?;
    settled(fleet, 3)?;
    asking.kill()?;
    ensure!(leader(fleet)?.name() == next.name());
    let stored = fleet.quorate(&["token", "list", "-o", "name"])?;
    for token in asking
        .printed()?
        .lines()
        .filter_map(|it| quorate_proto::token::JoinToken::decode(it).ok())
    {
        ensure!(
            stored.contains(&token.id),
            "the acknowledged token {} is lost",
            token.id
        );
    }
    Ok(())
}

/// Only the host of the commands has a coordinator, and the cluster on the same machines is whole.
fn ensure_single(fleet: &Fleet) -> Result<()> {
    fleet.wait_health(CLUSTER, "healthy", FORM)?;
    settled(fleet, 1)?;
    for host in &fleet.nodes {
        eventually(SOON, &format!("{host} to be cleaned up"), || {
            let left = sh(
                host,
                "ls -d /var/lib/quorate/ca /var/lib/quorate-etcd /var/lib/quorate-agent/coordinator /etc/systemd/system/quorate-etcd* || true",
            )?;
            let expected = if host.name() == fleet.coordinator.name() {
                "/var/lib/quorate/ca"
            } else {
                ""
            };
            ensure!(left.trim() == expected, "{left}");
            Ok(Some(()))
        })?;
    }
    ensure!(fleet.quorate(&["status", "-o", "name"])?.trim() == CLUSTER);
    ensure_voters(fleet.node("n1")?, &MEMBERS)?;
    ensure!(etcd::get(fleet.node("n3")?, None, "/app/key")?.trim() == "kept");
    Ok(())
}
