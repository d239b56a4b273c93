//! What tokens, viewers and operators get. The last step replaces the coordinator.

use crate::support::adoption::adopt;
use crate::support::expect::ensure_says;
use crate::support::fleets::{CLUSTER, FIVE_NODES, FORM, SOON, create_user, edit, hosts};
use crate::support::nodes::begin_node_command;
use anyhow::{Result, ensure};
use quorate_tests::product::Fleet;
use quorate_tests::product::fleet::token_in;

/// Creates a user, and returns the flag for their context.
fn user(fleet: &Fleet, name: &str, role: &str) -> Result<String> {
    Ok(format!("--context={}", create_user(fleet, name, role)?))
}

pub fn a_viewers_plan_has_no_value(fleet: &Fleet) -> Result<()> {
    let viewer = user(fleet, "vera", "viewer")?;
    let guess = edit(&fleet.applied()?, "value: '7'", "value: '8'")?;
    let plans = [fleet.applied()?, guess].map(|text| {
        let file = fleet.write_file("guess.yaml", &text)?;
        fleet.quorate(&["plan", "-f", &file, &viewer])
    });
    let [right, wrong] = plans;
    let right = right?;
    let wrong = wrong?;
    ensure!(right == wrong, "the plans differ:\n{right}\n{wrong}");
    let admins = fleet.quorate(&["plan", "-f", "/root/guess.yaml"])?;
    ensure!(admins.contains("audit-log-maxage"), "{admins}");
    Ok(())
}

pub fn tokens_end_with_their_user(fleet: &Fleet) -> Result<()> {
    let ann = user(fleet, "ann", "operator")?;
    let printed = fleet.quorate(&["token", "create", &ann])?;
    let listed = fleet.quorate(&["token", "list"])?;
    ensure!(listed.contains("operator/ann"), "{listed}");
    fleet.quorate(&["user", "revoke", "ann", "--yes"])?;
    let host = fleet.lab.host("a1")?;
    host.install_debs(&[&fleet.packages.agent])?;
    let enrolled = host.run(["quorate-agent", "enroll", token_in(&printed)?])?;
    host.down()?;
    ensure!(
        !enrolled.success() && enrolled.stderr.contains("revoked"),
        "{enrolled:?}"
    );
    Ok(())
}

/// In a cluster of its own that never forms, because a change of `registries` would update every node.
pub fn another_users_paths_are_confirmed(fleet: &mut Fleet) -> Result<()> {
    let olga = user(fleet, "olga", "operator")?;
    fleet.add(&["o1"])?;
    let text = "name: other\ndistribution: kubeadm\nversion: v1.33.4
nodes: [{name: o1, roles: [control-plane]}]
registries: {r.example: {username: me, passwordFile: /etc/machine-id}}\n";
    let file = fleet.write_file("other.yaml", text)?;
    // Only the stored file matters.
    fleet.quorate(&["apply", "-f", &file, "--yes", "--no-wait", &olga])?;
    let exported = fleet.quorate(&["cluster", "export", "other"])?;
    let file = fleet.write_file("other.yaml", &exported)?;
    let applied = fleet.quorate_output(&["apply", "-f", &file, "--yes"], SOON);
    fleet.quorate(&["cluster", "forget", "other", "--yes"])?;
    ensure_says(&applied?, 2, &["/etc/machine-id", "operator/olga"])
}

pub fn files_of_an_adopted_cluster(fleet: &mut Fleet) -> Result<()> {
    let entry = |name| format!("{{path: /etc/{name}, content: {name}, roles: [worker]}}");
    let text = format!(
        "{}files: [{}, {}]\n",
        fleet.applied()?,
        entry("a"),
        entry("b")
    );
    fleet.apply(&text, FORM)?;
    fleet.replace_coordinator("co2")?.power_cut()?;
    let in_cluster = hosts(fleet, &[&FIVE_NODES[..], &["lb1", "lb2"]].concat())?;
    in_cluster
        .into_iter()
        .try_for_each(|it| fleet.enroll_again(it))?;
    ensure_says(&adopt(fleet, "n1", &["--yes"])?, 0, &[])?;
    let text = format!("{}files: [{}]\n", fleet.applied()?, entry("a"));
    ensure_says(
        &fleet.apply(&text, FORM)?,
        0,
        &["file /etc/b: removed from"],
    )?;
    let w1 = fleet.node("w1")?;
    let kept = w1.read_text("/var/lib/quorate-agent/earlier-files/etc/b")?;
    ensure!(kept == "b" && w1.read("/etc/b").is_err(), "{kept}");
    Ok(())
}

pub fn a_workers_token_yields_no_control_plane(fleet: &Fleet) -> Result<()> {
    let host = fleet.lab.host("a2")?;
    host.install_debs(&[&fleet.packages.agent])?;
    let printed = fleet.quorate(&["token", "create", "--cluster", CLUSTER, "--role", "worker"])?;
    let address = format!("--address={}", host.ip());
    begin_node_command(fleet, &["replace", "n3", "cp4", &address])?;
    let enrolled = host.run(["quorate-agent", "enroll", "--name=cp4", token_in(&printed)?])?;
    let refused = !enrolled.success() && enrolled.stderr.contains("does not cover");
    ensure!(refused, "{enrolled:?}");
    let audit = fleet.quorate(&["audit"])?;
    ensure!(audit.contains("cp4") && audit.contains("denied"), "{audit}");
    Ok(())
}
