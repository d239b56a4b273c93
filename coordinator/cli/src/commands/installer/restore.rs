//! `--restore-from`: brings a lost site back with `cluster restore`, on the machines that the installer has enrolled.

use super::lost_release::LostRelease;
use crate::args::{ChangeArgs, DeployArgs, Format, RestoreSiteArgs, SourceArgs};
use crate::commands::application::comeback::Follower;
use crate::commands::application::{Application, POLL};
use crate::commands::change::Change;
use crate::commands::cluster::restore::{self, Backup, Site};
use crate::commands::restore_points::Wanted;
use crate::connect::Client;
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::streams::Streams;
use quorate_proto::v1::{
    ApplicationRelease, Code, CreateTokenRequest, ListCoordinatorsRequest, Problem,
};
use quorate_spec::file::{ClusterFile, Role};
use quorate_text::units::seconds;
use quorate_text::{clean, clean_lines};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long the other machines may take to enroll, unless `--timeout` says otherwise.
const MACHINES_AWAITED_FOR: Duration = Duration::from_secs(3_600);
const WARNING: &str = "This file restores a lost site. Make sure that its machines never start again: they would serve the same application.";
const REHEARSAL: &str = "This file rehearses the restore of a site. Run it on a spare machine, and not on one of that site.";

pub struct LostSite {
    backup: Backup,
    release: LostRelease,
    file: ClusterFile,
    args: RestoreSiteArgs,
}

fn refused(what: impl Into<String>, next: impl Into<String>) -> Failure {
    Failure::refused(Problem::new(Code::RefusedRestore, what).next(next))
}

impl LostSite {
    /// Changes nothing, so that a wrong file, key or location leaves the machine bare. `None` without `--restore-from`.
    pub async fn read(
        streams: &Streams,
        args: RestoreSiteArgs,
        is_unattended: bool,
        release: &ApplicationRelease,
    ) -> Outcome<Option<Self>> {
        if args.restore_from.is_none() {
            return Ok(None);
        }
        let source = SourceArgs {
            from: args.restore_from.clone(),
            identity: args.identity.clone(),
        };
        let wanted = Wanted {
            cluster: Some(release.name.clone()),
            id: args.backup.clone(),
            site: None,
            is_unattended,
        };
        let backup = restore::open(streams, &source, wanted, args.rehearsal).await?;
        let release = LostRelease::read(&backup, release)?;
        let file = backup.contents.cluster_file()?;
        if args.virtual_ip.is_some() && file.load_balancer.virtual_ip.is_none() {
            return Err(refused(
                "the lost site had no virtual IP",
                "omit --virtual-ip",
            ));
        }
        backup.ensure_original_is_gone(streams).await?;
        Ok(Some(LostSite {
            backup,
            release,
            file,
            args,
        }))
    }

    pub fn warning(&self) -> &'static str {
        match self.backup.is_rehearsal() {
            true => REHEARSAL,
            false => WARNING,
        }
    }

    pub async fn restore(self, application: &Application<'_>, args: &DeployArgs) -> Outcome<Exit> {
        let api = &application.api;
        let streams = application.api.streams;
        self.release.prepare(api, args.dry_run).await?;
        let machines = await_machines(application, self.file.nodes.len(), args).await?;
        let mut nodes = self.file.nodes.clone();
        nodes.sort_by_key(|node| !node.roles.contains(&Role::ControlPlane));
        let lost = Vec::from_iter(nodes.into_iter().map(|node| node.name));
        let site = Site {
            file: None,
            virtual_ip: self.args.virtual_ip,
            successors: successors(&lost, &machines),
        };
        for (old, new) in &site.successors {
            streams.note(clean(&format!("{new} takes the place of {old}.")));
        }
        let change_args = ChangeArgs {
            yes: args.yes,
            no_wait: false,
            watch: args.watch,
        };
        let mut change = Change::new(api, change_args);
        change.dry_run = args.dry_run.then(Format::default);
        let mut follower = Follower::new(application, args.watch);
        change.audience = follower.audience();
        let restored = Box::pin(restore::restore(api, self.backup, &site, change));
        let exit = follower.during(restored).await?;
        if exit != Exit::Ok {
            return Ok(exit);
        }
        self.release.finish(application).await?;
        let ready = follower.until_ready().await;
        let now = application.status().await?;
        streams.note(clean(&format!(
            "{} {} is restored. For its console, run: quorate console",
            now.title, now.version
        )));
        if now.highly_available {
            let new = self.args.virtual_ip.map(|ip| ip.to_string());
            let address = match new.or(self.file.load_balancer.virtual_ip) {
                Some(ip) => format!("--virtual-ip {ip}"),
                None => format!("--load-balancer {}", self.file.endpoint.unwrap_or_default()),
            };
            streams.alert(&clean(&format!(
                "Only this machine runs a coordinator. To add the standbys again, run: quorate application ha {address}"
            )));
        }
        ready?;
        streams.print(&clean_lines(now.link.lines()))?;
        Ok(Exit::Ok)
    }
}

pub fn already_installed() -> Failure {
    refused(
        "the application is installed here already",
        "run the file on a new machine; to put back only data, see: quorate volume restore --help",
    )
}

/// The connected machines, with the coordinator's first, once there are `count`.
async fn await_machines(
    application: &Application<'_>,
    count: usize,
    args: &DeployArgs,
) -> Outcome<Vec<String>> {
    let api = &application.api;
    let limit = args.watch.timeout.unwrap_or(MACHINES_AWAITED_FOR);
    let begun = Instant::now();
    let mut has_invited = false;
    let mut machines = loop {
        let nodes = crate::commands::list_nodes(api).await?.into_iter();
        let ready = nodes.filter(|node| node.connected && node.host.is_some());
        let machines = Vec::from_iter(ready.map(|node| node.name));
        let lacking = count.saturating_sub(machines.len());
        if lacking == 0 {
            break machines;
        }
        let what = format!(
            "the lost site had {count} machines, and this one has {}",
            machines.len()
        );
        if args.dry_run || begun.elapsed() > limit {
            return Err(refused(
                what,
                "run the file again with the same options, and add the machines\n\
                 for fewer machines, see `quorate cluster restore` in quorate-backups(7)",
            ));
        }
        if !std::mem::replace(&mut has_invited, true) {
            let request = CreateTokenRequest {
                count: u32::try_from(lacking).unwrap_or(u32::MAX),
                ttl_seconds: seconds(MACHINES_AWAITED_FOR),
                ..Default::default()
            };
            let line = api
                .call(Client::create_token, request)
                .await?
                .install_command;
            let invitation =
                format!("Waiting, because {what}. Paste this line on each further machine:");
            api.streams
                .alert(&clean_lines([invitation.as_str(), &line]));
        }
        sleep(POLL).await;
    };
    let listed = api.call(Client::list_coordinators, ListCoordinatorsRequest {});
    let own = listed.await?.coordinators.into_iter().next();
    let own = own.unwrap_or_default().node;
    machines.sort_by_key(|name| (*name != own, name.clone()));
    Ok(machines)
}

/// A node whose name a machine has stays. The others get the remaining machines, in order.
fn successors(lost: &[String], machines: &[String]) -> BTreeMap<String, String> {
    let gone = lost.iter().filter(|name| !machines.contains(name));
    let new = machines.iter().filter(|name| !lost.contains(name));
    gone.cloned().zip(new.cloned()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_machine_keeps_the_place_of_its_namesake() {
        let names = |names: [&str; 3]| names.map(str::to_owned);
        let found = successors(&names(["n1", "n2", "n3"]), &names(["z", "a", "n2"]));
        let pairs = Vec::from_iter(found.iter().map(|(old, new)| format!("{old}>{new}")));
        assert_eq!(pairs, ["n1>z", "n3>a"]);
    }
}
