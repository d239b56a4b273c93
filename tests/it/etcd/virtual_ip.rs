//! The virtual IP on unsuitable networks, and through the changes of a cluster.

use crate::support::expect::{ensure_apply_fails, findings};
use crate::support::fleets::{CLUSTER, FORM, MEMBERS, SOON, etcd_fleet, hosts};
use crate::support::nodes::node_command;
use anyhow::{Result, ensure};
use quorate_tests::lab::eventually;
use quorate_tests::product::virtual_ip::ADDRESS;
use quorate_tests::product::{Fleet, etcd, file, virtual_ip};
use quorate_tests::runner::Steps;
use quorate_tests::steps;
use serde_json::Value;

const TWO: [&str; 2] = ["lb1", "lb2"];
const USERS_FILE: &str = "/etc/keepalived/keepalived.conf";
/// The package starts the user's keepalived, which then runs beside quorate's.
const USERS_CONFIG: &str = "vrrp_instance own {
    interface eth0
    virtual_router_id 7
    virtual_ipaddress {
        10.77.0.207/32
    }
}
";

pub fn a_virtual_ip_has_one_holder_or_the_cause_is_named() -> Steps<Fleet> {
    Steps::on(hosts_with_a_users_keepalived)
        .each(steps![address_in_use])
        .prepare(steps![not_carried])
        .each(steps![
            two_holders,
            arp_requests_draw_no_client,
            stop_and_start,
            add_and_remove,
        ])
        .chain(steps![forget, the_users_keepalived_is_untouched])
}

fn hosts_with_a_users_keepalived() -> Result<Fleet> {
    let fleet = etcd_fleet(&["n1", "n2", "n3", "lb1", "lb2", "lb3"])?;
    virtual_ip::add_artifacts(&fleet)?;
    fleet.node("lb1")?.write(USERS_FILE, USERS_CONFIG, 0o644)?;
    Ok(fleet)
}

fn text(fleet: &Fleet, balancers: &[&str]) -> Result<String> {
    let members = hosts(fleet, &MEMBERS)?;
    let balancers = hosts(fleet, balancers)?;
    let endpoint = format!("{ADDRESS}:2379");
    let text = file::etcd_at(CLUSTER, Some(&endpoint), &members, &balancers);
    Ok(text.replace(
        "mode: managed",
        &format!("mode: managed, virtualIP: {ADDRESS}"),
    ))
}

/// One load balancer has the address, writes pass through it, and the cluster is healthy.
fn serves(fleet: &Fleet) -> Result<()> {
    virtual_ip::holder(&fleet.nodes)?;
    let endpoint = format!("https://{ADDRESS}:2379");
    eventually(SOON, "a write through the virtual IP", || {
        etcd::put(fleet.node("n1")?, Some(&endpoint), "through", "it").map(Some)
    })?;
    fleet.wait_health(CLUSTER, "healthy", SOON).map(drop)
}

/// While `meanwhile` runs, the lab's switch drops the packets between hosts that match an nftables expression.
fn dropping<T>(fleet: &Fleet, packets: &str, meanwhile: impl FnOnce() -> Result<T>) -> Result<T> {
    let nft = |command: &str| fleet.lab.run_beside_hosts(&["nft", command]);
    nft("add table bridge own")?;
    nft("add chain bridge own passing { type filter hook forward priority 0; }")?;
    nft(&format!("add rule bridge own passing {packets} drop"))?;
    let result = meanwhile();
    nft("delete table bridge own")?;
    result
}

fn cluster(fleet: &Fleet, words: &[&str]) -> Result<()> {
    let words = [&["cluster"], words, &[CLUSTER, "--yes"]].concat();
    fleet.succeeds(&words, FORM)?;
    Ok(())
}

fn address_in_use(fleet: &Fleet) -> Result<()> {
    let other = fleet.lab.host_at("other", ADDRESS)?;
    let named = ["VirtualIP", &ADDRESS.to_string()];
    ensure_apply_fails(fleet, &text(fleet, &TWO)?, &named)?;
    for host in &fleet.nodes {
        for program in ["/usr/bin/etcd", "/usr/sbin/haproxy", "/usr/sbin/keepalived"] {
            let installed = host.has(program)?;
            ensure!(!installed, "{program} was installed on {host}");
        }
    }
    other.down()
}

/// A cloud network delivers only the addresses that it has assigned to a machine.
fn not_carried(fleet: &Fleet) -> Result<()> {
    let text = text(fleet, &TWO)?;
    dropping(fleet, &format!("ip daddr {ADDRESS}"), || {
        ensure_apply_fails(fleet, &text, &["does not carry the virtual IP"])
    })?;
    fleet.apply(&text, FORM)?;
    serves(fleet)
}

fn two_holders(fleet: &Fleet) -> Result<()> {
    dropping(fleet, "ip protocol 112", || {
        eventually(SOON, "check to find two holders", || {
            let holders = virtual_ip::holders(&fleet.nodes)?;
            ensure!(holders.len() == 2, "the holders are {holders:?}");
            Ok(check_fails(fleet)?.then_some(()))
        })
    })?;
    serves(fleet)?;
    eventually(SOON, "check to find one holder", || {
        Ok((!check_fails(fleet)?).then_some(()))
    })
}

/// The client knows the address at another machine, as after a partition. A regular announcement may spoil an attempt.
fn arp_requests_draw_no_client(fleet: &Fleet) -> Result<()> {
    const CLIENT: &str = "10.77.0.1";
    const HEIR: &str = "02:00:00:00:00:02";
    let holder = virtual_ip::holder(&fleet.nodes)?;
    let entry = |verb: &str, values: &str| {
        let line = format!("ip neighbour {verb} {ADDRESS} dev br0 {values}");
        let words = Vec::from_iter(line.split_whitespace());
        fleet.lab.run_beside_hosts(&words)
    };
    eventually(SOON, "the client to stay with the heir", || {
        entry("replace", &format!("lladdr {HEIR} nud stale"))?;
        holder.ok(["ip", "neighbour", "flush", "to", CLIENT])?;
        let ping = holder.run(["ping", "-c1", "-W1", "-I", &ADDRESS.to_string(), CLIENT])?;
        ensure!(ping.stdout.contains("1 packets transmitted"), "{ping:?}");
        Ok(entry("show", "")?.contains(HEIR).then_some(()))
    })?;
    entry("delete", "").map(drop)
}

/// Whether `check` has a fatal finding about the virtual IP.
fn check_fails(fleet: &Fleet) -> Result<bool> {
    let fails = |one: &Value| one["name"] == "VirtualIP" && one["severity"] == "fatal";
    Ok(findings(fleet)?.iter().any(fails))
}

fn stop_and_start(fleet: &Fleet) -> Result<()> {
    cluster(fleet, &["stop"])?;
    virtual_ip::wait_down(&fleet.nodes)?;
    cluster(fleet, &["start"])?;
    serves(fleet)
}

fn add_and_remove(fleet: &Fleet) -> Result<()> {
    fleet.apply(&text(fleet, &["lb1", "lb2", "lb3"])?, FORM)?;
    fleet
        .node("lb3")?
        .ok(["systemctl", "is-active", virtual_ip::UNIT])?;
    serves(fleet)?;
    let holder = virtual_ip::holder(&fleet.nodes)?;
    node_command(fleet, &["remove", holder.name()])?;
    virtual_ip::wait_down(std::slice::from_ref(holder))?;
    serves(fleet)
}

fn forget(fleet: &Fleet) -> Result<()> {
    cluster(fleet, &["forget", "--reset"])?;
    virtual_ip::wait_down(&fleet.nodes)
}

fn the_users_keepalived_is_untouched(fleet: &Fleet) -> Result<()> {
    let lb1 = fleet.node("lb1")?;
    ensure!(
        lb1.read_text(USERS_FILE)? == USERS_CONFIG,
        "{USERS_FILE} was changed"
    );
    let addresses = lb1.ok(["ip", "-brief", "address"])?;
    ensure!(addresses.contains("10.77.0.207"), "{addresses}");
    Ok(())
}
