//! The operations. Each declares the harm that its plan announces, and leaves three machines that have every role and a coordinator.
//!
//! They log in to a node only to cause the damage that they then repair with `quorate`, and to restore its coordinator.

use super::inject::{CONTROL_PLANE, RETURN};
use super::operator::Operator;
use super::{application, diary};
use crate::support::coordinators::{settled, unpack_new_release};
use crate::support::fleets::{CLUSTER, SOON, STATIC_ETCD, edit, sh};
use crate::support::production::{LEASE_HOLDERS, WITHDRAWAL};
use crate::support::recovery::snapshot_on;
use crate::support::repair::named;
use crate::support::updates::{UPGRADED, offer_updates};
use crate::three_control_planes::released::REPACK;
use anyhow::{Context, Result};
use quorate_tests::kit;
use quorate_tests::lab::{Host, Lab, eventually};
use quorate_tests::product::load::{Access, Target};
use quorate_tests::product::{endpoint, etcd, kubernetes, virtual_ip};

/// Its name, roughly the seconds that it takes on two cores, and what it does with its subject.
pub type Operation = (
    &'static str,
    u64,
    fn(&mut Operator<'_>, &Host) -> Result<()>,
);

/// The endpoint moves between this port and its first one.
pub const OTHER_PORT: u16 = 9443;

pub const WITH_FAULTS: &[Operation] = &[
    ("upgrade Kubernetes", 400, upgrade_kubernetes),
    ("upgrade quorate", 90, upgrade_quorate),
    ("change a setting", 50, change_a_setting),
    ("join and remove a worker", 90, join_and_remove),
    ("replace a machine", 200, replace),
    ("replace a dead machine", 200, replace_dead),
    ("drain and uncordon", 20, drain),
    ("reboot", 80, reboot),
    ("patch", 90, patch),
    ("rotate the endpoint", 40, rotate_endpoint),
    ("roll back the endpoint", 80, roll_back_endpoint),
    ("renew the certificates", 120, renew),
    ("rotate the keys", 650, rotate_keys),
    ("roll back a key rotation", 160, roll_back_keys),
    ("rotate the coordinators' CA", 20, rotate_ca),
    (
        "remove, restore and add coordinators",
        100,
        change_coordinators,
    ),
    ("stop and start", 150, stop_and_start),
    ("restore a snapshot", 140, restore),
    ("recover the quorum", 200, recover),
    ("rebuild a member", 50, rebuild_member),
    ("repair a node and an object", 20, repair),
    ("remove an orphaned member", 10, remove_orphan),
    (
        "change the application's setting",
        30,
        application::change_a_setting,
    ),
    ("update the application", 50, application::update),
    (
        "fail the application's update and revert its data",
        100,
        application::fail_an_update_and_revert,
    ),
    (
        "back up and restore the volume",
        20,
        application::back_up_and_restore,
    ),
    ("replace the volume's machine", 200, |operator, _| {
        replace(operator, &diary::machine(operator.cluster)?)
    }),
    ("lose the volume's machine", 200, |operator, _| {
        replace_dead(operator, &diary::machine(operator.cluster)?)
    }),
];

/// These are faults themselves.
pub const UNDISTURBED: &[Operation] = &[
    ("drill a control plane", 50, |operator, host| {
        drill(operator, "control-plane", host)
    }),
    ("drill a load balancer", 30, |operator, host| {
        drill(operator, "load-balancer", host)
    }),
    ("drill a node", 60, |operator, host| {
        drill(operator, "node", host)
    }),
    ("drill the network", 40, |operator, host| {
        drill(operator, "network", host)
    }),
    ("drill a pod", 15, drill_pod),
    ("etcd is out of space", 40, out_of_space),
];

fn exported(operator: &Operator<'_>) -> Result<String> {
    operator.cluster.quorate(&["cluster", "export", CLUSTER])
}

fn apply(operator: &mut Operator<'_>, text: &str) -> Result<()> {
    let path = operator.cluster.fleet.write_file("cluster.yaml", text)?;
    operator.confirm(&format!("apply -f {path}"))
}

fn others(operator: &Operator<'_>, host: &Host) -> Vec<String> {
    let names = operator.cluster.fleet.nodes.iter().map(Host::to_string);
    names.filter(|name| name != host.name()).collect()
}

/// There is no later release, so this has nothing to do a second time.
fn upgrade_kubernetes(operator: &mut Operator<'_>, _: &Host) -> Result<()> {
    let fleet = &operator.cluster.fleet;
    let folder = kit::release(kit::NEWEST)?;
    kubernetes::add_release(fleet, &folder)?;
    fleet.add_artifacts(&kit::etcd::patch_image()?)?;
    operator
        .cluster
        .may_restart(&["/"], "every node is drained");
    let text = kubernetes::with_version(&exported(operator)?, &folder)?;
    apply(operator, &text)
}

/// The packages are the same, with a higher version.
fn upgrade_quorate(operator: &mut Operator<'_>, _: &Host) -> Result<()> {
    let own = &operator.cluster.fleet.coordinator;
    unpack_new_release(own)?;
    let version = format!("9.0.{}", operator.event);
    own.ok(["sh", "-ec", REPACK, "sh", &version, "/usr/bin/quorate"])?;
    operator.confirm("coordinator upgrade /var/tmp/new/agent.deb /var/tmp/new/coordinator.deb")
}

fn change_a_setting(operator: &mut Operator<'_>, _: &Host) -> Result<()> {
    const KIND: &str = "kind: KubeletConfiguration";
    let text = exported(operator)?;
    let changed = format!("{KIND}\n    maxPods: 77");
    let text = edit(&text, &changed, KIND).or_else(|_| edit(&text, KIND, &changed))?;
    apply(operator, &text)
}

fn join_and_remove(operator: &mut Operator<'_>, _: &Host) -> Result<()> {
    let before = operator.cluster.fleet.newest_operation()?;
    let worker = operator.new_machine(&["--cluster", CLUSTER, "--role", "worker"])?;
    let join = eventually(SOON, "the join to begin", || {
        let newest = operator.cluster.fleet.newest_operation()?;
        Ok((newest != before).then_some(newest))
    })?;
    operator.run(&format!("operation watch {join}"))?;
    operator.confirm(&format!("node remove {worker}"))?;
    operator.cluster.discard(worker.name())
}

fn replace(operator: &mut Operator<'_>, old: &Host) -> Result<()> {
    let new = operator.new_machine(&[])?;
    operator
        .cluster
        .may_restart(&[old.name()], "it is replaced");
    operator.confirm(&format!("node replace {old} {new} --move-coordinator"))?;
    operator.cluster.discard(old.name())
}

/// If the machine has the volume, that returns from a backup.
fn replace_dead(operator: &mut Operator<'_>, old: &Host) -> Result<()> {
    let has_volume = diary::machine(operator.cluster)?.name() == old.name();
    if has_volume {
        operator
            .cluster
            .quorate(&["volume", "backup", diary::CLAIM])?;
    }
    let new = operator.new_machine(&[])?;
    operator.cluster.may_restart(&[old.name()], "it is lost");
    operator
        .cluster
        .may_restart(&LEASE_HOLDERS, "etcd may lose its leader");
    operator
        .cluster
        .may_fail_visits(WITHDRAWAL, "a machine is lost");
    operator.cluster.discard(old.name())?;
    operator.cluster.leader()?;
    let replace = format!("node replace {old} {new} --dead");
    if has_volume {
        operator.confirm(&format!("{replace} --lose-volume {}", diary::CLAIM))?;
        operator.confirm(&application::restore_command())?;
    } else {
        operator.confirm(&replace)?;
    }
    operator.confirm(&format!("coordinator add {new}"))
}

fn drain(operator: &mut Operator<'_>, host: &Host) -> Result<()> {
    let pods = format!("{host}/default/");
    operator
        .cluster
        .may_restart(&[&pods, "coredns", "traefik"], "the node is drained");
    operator.confirm(&format!("node drain {host}"))?;
    operator.confirm(&format!("node uncordon {host}"))
}

fn reboot(operator: &mut Operator<'_>, host: &Host) -> Result<()> {
    operator.cluster.may_restart(&[host.name()], "it reboots");
    operator.confirm(&format!("node reboot {host}"))
}

fn patch(operator: &mut Operator<'_>, host: &Host) -> Result<()> {
    sh(host, "rm -rf /srv/apt")?;
    offer_updates(host, "touch /run/reboot-required")?;
    operator.cluster.may_restart(&[host.name()], "it reboots");
    operator.confirm(&format!("node patch {host}"))
}

fn other_endpoint(operator: &Operator<'_>) -> Result<String> {
    let lab = &operator.cluster.fleet.lab;
    let address = virtual_ip::api();
    lab.alias("api.lab", &[address.at])?;
    Ok(match operator.endpoint()? == address {
        true => format!("api.lab:{OTHER_PORT}"),
        false => address.to_string(),
    })
}

/// The client writes to one API server, because the soak does not end while the old address is in use.
fn rotate_endpoint(operator: &mut Operator<'_>, host: &Host) -> Result<()> {
    let to = other_endpoint(operator)?;
    operator.start_writing(Target::ip(host, 6443))?;
    operator.confirm(&format!("endpoint rotate {to} --soak 0"))
}

fn roll_back_endpoint(operator: &mut Operator<'_>, _: &Host) -> Result<()> {
    let before = operator.endpoint()?;
    let to = other_endpoint(operator)?;
    operator.confirm(&format!("endpoint rotate {to} --soak 30m --no-wait"))?;
    endpoint::reached(&operator.cluster.fleet, CLUSTER, "soak")?;
    operator.confirm("endpoint rollback")?;
    endpoint::wait_converged(&operator.cluster.fleet, CLUSTER, &before)
}

fn renew(operator: &mut Operator<'_>, _: &Host) -> Result<()> {
    operator
        .cluster
        .may_restart(&CONTROL_PLANE, "they load their certificates");
    let name = format!("{}.lab", operator.unique_name());
    operator.confirm(&format!("certificates set-names --add {name}"))?;
    operator.confirm("certificates renew")
}

fn rotate_keys(operator: &mut Operator<'_>, _: &Host) -> Result<()> {
    operator
        .cluster
        .may_restart(&["/"], "the pods read the new CA");
    operator.confirm("certificates rotate")?;
    // The completion ends what a copy of admin.conf may do.
    operator.start_writing_with(operator.endpoint()?, |cluster| {
        let node = cluster.alive()?;
        let file = "/root/rotated.conf";
        let text = cluster.quorate(&["kubeconfig", CLUSTER, "-f", "-"])?;
        node.write(file, text, 0o600)?;
        Access::kubeconfig(node, file)
    })?;
    operator.confirm("certificates rotate --complete")
}

fn roll_back_keys(operator: &mut Operator<'_>, _: &Host) -> Result<()> {
    operator
        .cluster
        .may_restart(&CONTROL_PLANE, "they load the CAs");
    operator.confirm("certificates rotate --key etcd-ca")?;
    operator.confirm("certificates rotate --rollback")
}

fn rotate_ca(operator: &mut Operator<'_>, _: &Host) -> Result<()> {
    operator.confirm("coordinator rotate-ca")?;
    operator.confirm("coordinator rotate-ca --complete")
}

/// The state moves to the disk of the one that stays, is restored there from a backup, and moves back into an etcd.
fn change_coordinators(operator: &mut Operator<'_>, stays: &Host) -> Result<()> {
    const BACKUP: &str = "/root/coordinator.backup";
    let others = others(operator, stays).join(" ");
    operator.confirm(&format!("coordinator remove {others}"))?;
    settled(&operator.cluster.fleet, 1)?;
    operator.run(&format!("coordinator backup --force {BACKUP}"))?;
    let fleet = &operator.cluster.fleet;
    stays.write(BACKUP, fleet.coordinator.read(BACKUP)?, 0o600)?;
    stays.ok(["systemctl", "stop", "quorate-coordinator"])?;
    stays.ok(["quorate", "coordinator", "restore", "--force", BACKUP])?;
    fleet.wait_none_lost()?;
    operator.confirm(&format!("coordinator add {others}"))
}

fn stop_and_start(operator: &mut Operator<'_>, _: &Host) -> Result<()> {
    operator.cluster.may_restart(&["/"], "the cluster stops");
    operator
        .cluster
        .may_fail_visits(UPGRADED, "the cluster stops");
    operator.confirm(&format!("cluster stop {CLUSTER}"))?;
    operator.confirm(&format!("cluster start {CLUSTER}"))
}

/// Writes after the snapshot would be lost by design. All earlier ones have to survive.
fn restore(operator: &mut Operator<'_>, host: &Host) -> Result<()> {
    operator.stop_writing()?;
    let sources = others(operator, host);
    let sources = Vec::from_iter(sources.iter().map(String::as_str));
    let (id, source) = snapshot_on(&operator.cluster.fleet, &sources)?;
    operator.cluster.may_restart(
        &["/kube-system/"],
        "the control planes start from the snapshot",
    );
    operator.confirm(&format!(
        "recover --cluster {CLUSTER} --snapshot {id} --from-member {source}"
    ))
}

fn lose_etcd_data(host: &Host) -> Result<()> {
    let script =
        format!("pkill -STOP {STATIC_ETCD}; rm -r /var/lib/etcd/member; pkill -KILL {STATIC_ETCD}");
    sh(host, &script).map(drop)
}

fn recover(operator: &mut Operator<'_>, survivor: &Host) -> Result<()> {
    // A recovery loses what the survivor lacks. It answers a read only once it has all earlier writes.
    operator.stop_writing()?;
    etcd::get(survivor, None, "/any")?;
    let cluster = &*operator.cluster;
    let lost = others(operator, survivor);
    cluster.may_restart(&["/kube-system/"], "the control planes stop");
    for name in &lost {
        lose_etcd_data(cluster.node(name)?)?;
    }
    operator.confirm(&format!(
        "recover --cluster {CLUSTER} --without {}",
        lost.join(",")
    ))
}

fn rebuild_member(operator: &mut Operator<'_>, host: &Host) -> Result<()> {
    let pods = format!("{host}/kube-system/");
    operator
        .cluster
        .may_restart(&[&pods], "its member is rebuilt");
    operator
        .cluster
        .may_restart(&LEASE_HOLDERS, "etcd may lose its leader");
    lose_etcd_data(host)?;
    operator.confirm(&format!("repair --rebuild-member {host}"))
}

fn repair(operator: &mut Operator<'_>, host: &Host) -> Result<()> {
    const OBJECT: &str = "configmap/kubelet-config";
    sh(host, "echo '# edited' >>/etc/containerd/config.toml")?;
    operator
        .cluster
        .kubectl(&["-n", "kube-system", "delete", OBJECT])?;
    named(
        &operator.cluster.fleet,
        &["config.toml differs", "kubelet-config"],
    )?;
    operator.confirm("repair")?;
    eventually(SOON, "the file and the object to be back", || {
        sh(host, "! grep '# edited' /etc/containerd/config.toml")?;
        operator
            .cluster
            .kubectl(&["-n", "kube-system", "get", OBJECT])?;
        Ok(Some(()))
    })
}

fn remove_orphan(operator: &mut Operator<'_>, host: &Host) -> Result<()> {
    let url = format!("https://{}:12380", Lab::GATEWAY);
    let add = ["member", "add", "nobody", "--learner", "--peer-urls", &url];
    eventually(SOON, "etcd to accept the member", || {
        etcd::etcdctl(host, None, &add).map(Some)
    })?;
    let orphan = etcd::members(host)?
        .into_iter()
        .find(|member| member.learner);
    let id = orphan.context("etcd has no learner")?.id;
    named(&operator.cluster.fleet, &[&url])?;
    operator.confirm(&format!("member remove {id:x}"))
}

fn drill(operator: &mut Operator<'_>, part: &str, host: &Host) -> Result<()> {
    operator
        .cluster
        .may_restart(&[host.name()], "the drill takes it down");
    operator
        .cluster
        .may_restart(&LEASE_HOLDERS, "etcd may lose its leader");
    operator
        .cluster
        .may_fail_visits(RETURN, "the drill chooses the time");
    operator.confirm(&format!("drill {part} {host} --for 10s"))
}

fn drill_pod(operator: &mut Operator<'_>, _: &Host) -> Result<()> {
    let (pod, _) = operator
        .cluster
        .ready_pods("shop")?
        .pop()
        .context("the shop has no pod")?;
    operator.cluster.may_restart(&[&pod], "the drill evicts it");
    operator.confirm(&format!("drill pod default/{pod}"))
}

/// The coordinator repairs this by itself, except on the first day after an adoption.
fn out_of_space(operator: &mut Operator<'_>, host: &Host) -> Result<()> {
    operator
        .cluster
        .may_restart(&LEASE_HOLDERS, "etcd takes no writes");
    etcd::run_out_of_space(host)?;
    eventually(SOON, "etcd to take writes", || {
        let postponed = operator.cluster.status()?["postponed"].to_string();
        if postponed.contains("just been adopted") {
            operator.confirm("repair EtcdAlarms")?;
        }
        etcd::put(host, None, "/any", "").map(Some)
    })
}
