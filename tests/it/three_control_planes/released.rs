//! Upgrades quorate under visits, on a production cluster that the packages in `QUORATE_RELEASED` have formed.

use crate::support::coordinators::{settled, unpack_new_release, upgrade};
use crate::support::expect::says_nothing_to_do;
use crate::support::fleets::{FORM, released_packages, sh};
use crate::support::production::Production;
use anyhow::{Result, ensure};
use quorate_tests::{runner::Steps, steps};

/// Gives both packages the version `$1`, and the coordinator the program `$2`.
pub const REPACK: &str = r#"cd /var/tmp/new; for name in agent coordinator; do
rm -rf tree; dpkg-deb --raw-extract $name.deb tree; sed -i "s/^Version: .*/Version: $1/" tree/DEBIAN/control
[ $name = agent ] || cp "$2" tree/usr/bin/quorate; dpkg-deb -Znone --build tree $name.deb; done"#;

pub fn one_command_upgrades_quorate() -> Steps<Production> {
    Steps::on(|| Production::boot_with("released", &released_packages()?))
        .chain(steps![from_the_release, past_a_broken_package])
}

/// How many of the machines' six packages have this version.
fn having(cluster: &Production, version: &str) -> Result<usize> {
    let mut count = 0;
    for host in &cluster.fleet.nodes {
        let installed = host.ok([
            "dpkg-query",
            "--show",
            "quorate-agent",
            "quorate-coordinator",
        ])?;
        count += installed
            .split_whitespace()
            .filter(|word| *word == version)
            .count();
    }
    Ok(count)
}

fn from_the_release(cluster: &Production) -> Result<()> {
    let fleet = &cluster.fleet;
    let n1 = cluster.node("n1")?;
    unpack_new_release(n1)?;
    upgrade(n1, 0, "quorate is upgraded")?;
    let version = sh(n1, "dpkg-deb --field /var/tmp/new/agent.deb Version")?;
    ensure!(having(cluster, version.trim())? == 6);
    for host in &fleet.nodes {
        sh(
            host,
            "systemctl is-active quorate-fence && test ! -e /var/lib/quorate-agent/last-fencing.json",
        )?;
    }
    ensure!(!cluster.quorate(&["artifacts", "list"])?.contains("+bridge"));
    settled(fleet, 3)?;
    upgrade(n1, 0, "Nothing to do")?;
    says_nothing_to_do(&fleet.apply(&fleet.applied()?, FORM)?)
}

fn past_a_broken_package(cluster: &Production) -> Result<()> {
    let n1 = cluster.node("n1")?;
    n1.ok(["sh", "-ec", REPACK, "sh", "9.0.0", "/bin/false"])?;
    let stopped = upgrade(n1, 1, "9.0.0 has not come up").and_then(|()| having(cluster, "9.0.0"));
    n1.ok([
        "sh",
        "-ec",
        REPACK,
        "sh",
        "9.0.1",
        "/root/cli/usr/bin/quorate",
    ])?;
    upgrade(n1, 0, "quorate is upgraded")?;
    ensure!(
        stopped? == 4,
        "it was to reach three agents and one standby"
    );
    ensure!(having(cluster, "9.0.1")? == 6);
    Ok(())
}
