//! Replacing the coordinator's own CA.

use crate::support::expect::says;
use crate::support::fleets::{SOON, create_user};
use anyhow::{Context, Result, ensure};
use quorate_tests::lab::{Host, Lab, eventually};
use quorate_tests::product::Fleet;

const CA: &str = "/var/lib/quorate/ca/ca.crt";
const OLD_CONTEXT: &str = "/root/ann.yaml";

pub fn the_coordinators_ca_is_rotated_without_enrolling_again() -> Result<()> {
    let fleet = Fleet::on_first_node(Lab::open()?, &["n1", "n2"])?;
    let n1 = fleet.node("n1")?;
    let n2 = fleet.node("n2")?;
    let old = n1.read_text(CA)?;
    create_user(&fleet, "ann", "viewer")?;
    let old_context = || fleet.quorate_output(&["--context", OLD_CONTEXT, "nodes"], SOON);

    // The rotation survives a crash, and is rolled back.
    rotate(&fleet, &[], 0, "user create ann")?;
    ensure!(trusted(n2)?.len() > old.len() && old_context()?.success());
    n1.ok(["systemctl", "kill", "--signal=KILL", "quorate-coordinator"])?;
    fleet.wait_none_lost()?;
    rotate(&fleet, &["--rollback"], 0, "discarded")?;
    ensure!(trusted(n1)? == old && trusted(n2)? == old);

    // An agent that is away holds up the completion until it has returned.
    n2.ok(["systemctl", "stop", "quorate-agent"])?;
    rotate(&fleet, &["--timeout", "1s"], 3, "n2: away")?;
    rotate(
        &fleet,
        &["--complete", "--timeout", "1s"],
        5,
        "enrolled again",
    )?;
    n2.ok(["systemctl", "start", "quorate-agent"])?;
    fleet.wait_connected("n2")?;
    rotate(&fleet, &[], 0, "both trusted")?;

    // Once it has moved, it may be away.
    n2.ok(["systemctl", "stop", "quorate-agent"])?;
    rotate(&fleet, &["--complete"], 0, "one CA")?;
    n2.ok(["systemctl", "start", "quorate-agent"])?;
    let new = n1.read_text(CA)?;
    ensure!(new != old);
    eventually(SOON, "the agents to trust only the new CA", || {
        Ok((trusted(n1)? == new && trusted(n2)? == new).then_some(()))
    })?;
    fleet.wait_none_lost()?;

    // Let the old context trust the new CA, so that it is the coordinator that refuses.
    let mut context: quorate_setup::context_file::ContextFile =
        quorate_proto::yaml::from_str(&n1.read_text(OLD_CONTEXT)?)?;
    context.ca_pem = new;
    n1.write(OLD_CONTEXT, context.to_file_text().as_bytes(), 0o600)?;
    let refused = old_context()?;
    ensure!(
        refused.stderr.contains("rejected your certificate"),
        "{refused:?}"
    );
    Ok(())
}

fn rotate(fleet: &Fleet, flags: &[&str], status: i32, text: &str) -> Result<()> {
    let line = [&["coordinator rotate-ca --yes"], flags].concat().join(" ");
    says(fleet, &line, status, &[text]).with_context(|| fleet.journals())
}

fn trusted(node: &Host) -> Result<String> {
    node.read_text("/var/lib/quorate-agent/identity/ca.pem")
}
