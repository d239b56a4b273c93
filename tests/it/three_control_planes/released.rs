//! Upgrades quorate under visits, on a production cluster.

use crate::support::coordinators::{settled, unpack_new_release, upgrade};
use crate::support::expect::{ensure_says, says_nothing_to_do};
use crate::support::fleets::{FORM, MEMBERS, SOON, edit, released_packages, sh};
use crate::support::production::{LEASE_HOLDERS, Production};
use anyhow::{Result, ensure};
use quorate_tests::lab::Host;
use quorate_tests::{runner::Steps, steps};

const NEW_COMMAND: &str = "/root/cli/usr/bin/quorate";
const OLD_COMMAND: &str = "/root/old-quorate";

/// Gives both packages the version `$1`, and the coordinator the program `$2`.
pub const REPACK: &str = r#"cd /var/tmp/new; for name in agent coordinator; do
rm -rf tree; dpkg-deb --raw-extract $name.deb tree; sed -i "s/^Version: .*/Version: $1/" tree/DEBIAN/control
[ $name = agent ] || cp "$2" tree/usr/bin/quorate; dpkg-deb -Znone --build tree $name.deb; done"#;

/// The packages in `QUORATE_RELEASED` form the cluster, which has standbys and a fenced pod, the ledger.
pub fn one_command_upgrades_quorate() -> Steps<Production> {
    Steps::on(|| Production::boot_with("released", &released_packages()?))
        .chain(steps![a_worker_joins, while_the_worker_reboots])
}

/// The release's command line upgrades the agents first, so its leader gives orders to today's agents for a while.
pub fn the_installed_command_line_upgrades_quorate() -> Steps<Production> {
    Steps::on(|| Production::boot_with("released", &released_packages()?))
        .chain(steps![with_the_agents_first])
}

pub fn an_upgrade_stops_at_a_broken_package() -> Steps<Production> {
    Steps::on(Production::boot).chain(steps![past_a_broken_package])
}

/// How many of quorate's packages on the machines have this version.
fn having(cluster: &Production, version: &str) -> Result<usize> {
    let mut count = 0;
    for host in &cluster.fleet.nodes {
        let installed = host.ok(["dpkg-query", "--show", "quorate-*"])?;
        count += installed
            .split_whitespace()
            .filter(|word| *word == version)
            .count();
    }
    Ok(count)
}

/// Like the release's other machines, it is not hardened.
fn a_worker_joins(cluster: &mut Production) -> Result<()> {
    cluster.may_restart(
        &LEASE_HOLDERS,
        "the worker's installation may starve them in the lab",
    );
    let fleet = &mut cluster.fleet;
    let w1 = fleet.lab.host("w1")?;
    fleet.enroll_all(std::slice::from_ref(&w1))?;
    let nodes = format!(
        "\nnodes:\n  - {{name: w1, address: {}, roles: [worker]}}\n",
        w1.ip()
    );
    fleet.nodes.push(w1);
    fleet.apply(&edit(&fleet.applied()?, "\nnodes:\n", &nodes)?, FORM)?;
    Ok(())
}

fn says_it_has_another_version(host: &Host, command: &str) -> Result<()> {
    let output = host.run([command, "status"])?;
    let printed = output.printed();
    ensure!(
        !output.success() && printed.contains("another version"),
        "{printed}"
    );
    Ok(())
}

/// A host of the lab stays off after a reboot. So the release begins an operation that only today's quorate can complete, and the worker
/// returns with the release's agent.
fn while_the_worker_reboots(cluster: &Production) -> Result<()> {
    let fleet = &cluster.fleet;
    let (n1, w1) = (cluster.node("n1")?, cluster.node("w1")?);
    unpack_new_release(n1)?;
    n1.ok(["cp", "/usr/bin/quorate", OLD_COMMAND])?;
    says_it_has_another_version(n1, NEW_COMMAND)?;
    cluster.may_restart(&["w1"], "it reboots");
    let reboot = cluster.quorate(&["node", "reboot", "w1", "--yes", "--no-wait"])?;
    let reboot = reboot.trim();
    w1.wait_off(FORM)?;

    upgrade(n1, 3, "w1 was left out")?;
    says_it_has_another_version(n1, OLD_COMMAND)?;
    let shown = cluster.json(&["operation", "show", reboot])?;
    ensure!(shown["operation"]["state"] == "running", "{shown}");

    w1.boot()?;
    fleet.wait_operation(reboot, FORM)?;
    let version = sh(n1, "dpkg-deb --field /var/tmp/new/agent.deb Version")?;
    ensure!(having(cluster, version.trim())? == 7);
    never_fenced(cluster)?;
    settled(fleet, 3)?;
    let again = format!("{OLD_COMMAND} coordinator upgrade /var/tmp/new/*.deb --yes");
    let again = n1.run_within(SOON, ["sh", "-c", &again])?;
    ensure!(
        again.success() && again.printed().contains("Nothing to do"),
        "{}",
        again.printed()
    );
    cluster.healthy()?;
    says_nothing_to_do(&fleet.apply(&fleet.applied()?, FORM)?)
}

fn with_the_agents_first(cluster: &Production) -> Result<()> {
    let (fleet, n1) = (&cluster.fleet, cluster.node("n1")?);
    unpack_new_release(n1)?;
    let line = "quorate coordinator upgrade /var/tmp/new/*.deb --yes";
    let output = n1.run_within(FORM, ["sh", "-c", line])?;
    println!("# {line}\n{}", output.printed());
    ensure_says(&output, 0, &["quorate is upgraded"])?;
    let version = sh(n1, "dpkg-deb --field /var/tmp/new/agent.deb Version")?;
    ensure!(having(cluster, version.trim())? == 6);
    never_fenced(cluster)?;
    settled(fleet, 3)?;
    cluster.healthy()?;
    says_nothing_to_do(&fleet.apply(&fleet.applied()?, FORM)?)
}

fn never_fenced(cluster: &Production) -> Result<()> {
    let script =
        "systemctl is-active quorate-fence && test ! -e /var/lib/quorate-agent/last-fencing.json";
    for name in MEMBERS {
        sh(cluster.node(name)?, script)?;
    }
    Ok(())
}

fn past_a_broken_package(cluster: &Production) -> Result<()> {
    let n1 = cluster.node("n1")?;
    unpack_new_release(n1)?;
    n1.ok(["sh", "-ec", REPACK, "sh", "9.0.0", "/bin/false"])?;
    let stopped = upgrade(n1, 1, "9.0.0 has not come up").and_then(|()| having(cluster, "9.0.0"));
    n1.ok(["sh", "-ec", REPACK, "sh", "9.0.1", NEW_COMMAND])?;
    upgrade(n1, 0, "quorate is upgraded")?;
    ensure!(stopped? == 1, "it was to reach one standby and no agent");
    ensure!(having(cluster, "9.0.1")? == 6);
    Ok(())
}
