//! Installs the updates of the operating system from the host's own apt sources.

use super::installed::Installed;
use super::{apt, dpkg_repair};
use crate::context::{Context, Done, Outcome};
use crate::host::{files, pending_reboot};
use crate::keepalived::hand_over;
use crate::state::markers;
use quorate_proto::v1::{PatchNode, PatchState, Problem};

/// The cluster file and `quorate node upgrade-agent` decide the versions of these packages, so they stay even if they are not held.
const PINS: &str = "\
Package: kubeadm kubelet kubectl containerd containerd.io etcd etcd-server etcd-client quorate quorate-*
Pin: version *
Pin-Priority: -1
";

pub async fn run(context: &Context, order: &PatchNode) -> Done {
    dpkg_repair::repair(context, &Installed::read().await?.broken).await?;
    let unusable = match order.download_only {
        true => apt::update(context, apt::Lists::All).await?,
        false => None,
    };
    let simulated = upgrade(context, &["--simulate"]).await?;
    let packages = to_install(&simulated);
    match (&unusable, packages.is_empty()) {
        // Without current lists, nothing shows that the node is up to date.
        (Some(says), true) => {
            return Err(apt::source_problem(says).next(
                "correct the host's apt sources, or point them to a mirror that it can reach",
            ));
        }
        (Some(says), false) => context.warn(format!(
            "an apt source is unusable, so updates may be missing: {says}"
        )),
        (None, _) => {}
    }
    if packages.is_empty() {
        context.say("no package has an update");
    } else if order.download_only {
        context.say(format!(
            "downloading the updates of {}",
            packages.join(", ")
        ));
        upgrade(context, &["--download-only"]).await?;
    } else {
        // A package may restart HAProxy or the network.
        hand_over::run(context).await;
        upgrade(context, &[]).await?;
    }
    let state = if order.download_only && !packages.is_empty() {
        PatchState::UpdatesPending
    } else if pending_reboot::is_required(&context.paths) {
        PatchState::RebootPending
    } else {
        PatchState::Unspecified
    };
    markers::update(&context.paths, |it| it.set_patch(state))?;
    Ok(Outcome::done())
}

/// A new kernel is a new package. `upgrade` never removes one, and leaves the held ones alone.
async fn upgrade(context: &Context, options: &[&str]) -> Result<String, Problem> {
    // apt takes the first pin that matches, so the host's own follow.
    let own = files::text_or_empty(&context.paths.at("/etc/apt/preferences"));
    let file = context.paths.runtime().join("apt-preferences");
    files::write_atomic(&file, format!("{PINS}\n{own}").as_bytes(), 0o644)?;
    let pins = format!("Dir::Etc::Preferences={}", file.display());
    let arguments = ["upgrade", "--with-new-pkgs", "-o", &pins];
    apt::succeed(
        context,
        arguments
            .iter()
            .chain(options)
            .map(|it| (*it).to_owned())
            .collect(),
    )
    .await
}

/// The packages in the output of a simulation, which has a line `Inst NAME ...` for each.
fn to_install(simulated: &str) -> Vec<&str> {
    simulated
        .lines()
        .filter_map(|it| it.strip_prefix("Inst ")?.split(' ').next())
        .collect()
}
