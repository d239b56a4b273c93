//! Moves this machine's coordinator and agent to the machine's new address, which comes before anything can be asked of them.

use crate::args::{CONFIG_DIR, DryRunArgs};
use crate::commands::local::{UNIT, is_enrolled, suggest_root, systemctl};
use crate::commands::{Session, list_nodes};
use crate::confirm;
use crate::connect::SHORT;
use crate::download::tool;
use crate::failure::{Failure, Outcome};
use quorate_proto::v1::NodeInfo;
use quorate_setup::lost_address::{LostAddress, is_own};
use std::net::{IpAddr, SocketAddr};
use std::ops::ControlFlow;
use std::path::Path;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const POLL: Duration = Duration::from_millis(500);

/// A dry run ends here if there is a coordinator to move, because that cannot make a plan yet.
pub async fn follow(
    session: &Session<'_>,
    address: IpAddr,
    args: &DryRunArgs,
) -> Outcome<ControlFlow<()>> {
    let streams = session.streams;
    let lost = LostAddress::find(Path::new(CONFIG_DIR));
    // One that still answers is behind a NAT.
    let Some(lost) = lost.filter(|_| session.paths.explicit.is_none()) else {
        return Ok(ControlFlow::Continue(()));
    };
    if session.open().await.is_ok() {
        return Ok(ControlFlow::Continue(()));
    }
    if !is_own(address) || address.is_loopback() || address.is_ipv6() != lost.advertised.is_ipv6() {
        let what = format!("{address} cannot replace {}", lost.advertised.ip());
        let next = "name an address of the same family that `ip address` shows on this machine";
        return Err(Failure::usage(&what, next));
    }
    let old = lost.advertised;
    let new = SocketAddr::new(address, lost.advertised.port());
    if args.dry_run().is_some() {
        streams.alert(&format!(
            "This machine's coordinator would move from {old} to {new}, and then plan the rest."
        ));
        return Ok(ControlFlow::Break(()));
    }
    let question = format!("Move this machine's coordinator from {old} to {new}?");
    confirm::yes(streams, &question, args.change.yes)?;
    // The agent comes first, because a second run would not know that it is left.
    if is_enrolled() {
        tool::run(tool::command("quorate-agent").args(["coordinator", &new.to_string()])).await?;
    }
    lost.replace(address).map_err(suggest_root)?;
    systemctl(&["restart"], UNIT)?;
    streams.note(format!("The coordinator is now at {new}."));
    await_agent(session, address).await?;
    Ok(ControlFlow::Continue(()))
}

/// If it does not connect in time, the plan says so.
async fn await_agent(session: &Session<'_>, address: IpAddr) -> Outcome<()> {
    let api = &session.open().await?;
    let begun = Instant::now();
    let has_address = |node: &NodeInfo| {
        let mut addresses = node.host.iter().flat_map(|host| &host.addresses);
        node.connected && addresses.any(|own| own.parse() == Ok(address))
    };
    while begun.elapsed() < SHORT && !list_nodes(api).await?.iter().any(has_address) {
        sleep(POLL).await;
    }
    Ok(())
}
