//! The predicted effect of each step on the facts.

use super::volumes;
use crate::controllers::external_etcd;
use crate::controllers::virtual_ip;
use crate::model::*;
use crate::safety;
use std::collections::{BTreeMap, BTreeSet};

pub fn apply_membership(
    facts: &mut Facts,
    membership: MembershipDecision,
    now: Time,
) -> Option<MembershipStep> {
    let step = match membership {
        MembershipDecision::Begin(change, step) => {
            facts.membership_lock = Some(change);
            step
        }
        MembershipDecision::Continue(step) => step,
        MembershipDecision::Complete(_) | MembershipDecision::Release(_) => {
            facts.membership_lock = None;
            return None;
        }
        MembershipDecision::Abandon(node) => {
            facts.membership_lock = None;
            facts.dirty.insert(node);
            return None;
        }
        MembershipDecision::Settled
        | MembershipDecision::Running(..)
        | MembershipDecision::Wait(_) => return None,
    };
    match &step {
        MembershipStep::Bootstrap { node } => {
            let url = facts
                .membership_lock
                .as_ref()
                .map(|c| c.peer_url.clone())
                .unwrap_or_default();
            facts.etcd.list = MemberList::Known(vec![new_member(facts, 1, node, &url, false, now)]);
            edit(facts, node, |known, markers| {
                markers.bootstrapped = true;
                known.etcd_running = Observed::Known(true);
                known.api_ready = Observed::Known(true);
            });
        }
        MembershipStep::Add { node, peer_url, .. } => {
            let id = facts.members().iter().map(|m| m.id).max().unwrap_or(0) + 1;
            let mut learner = new_member(facts, id, node, peer_url, true, now);
            learner.name = None;
            learner.health = Observed::Unknown;
            if let MemberList::Known(members) = &mut facts.etcd.list {
                members.push(learner);
            }
        }
        MembershipStep::Start { node, .. } => {
            if let Some(change) = &mut facts.membership_lock {
                change.started = true;
            }
            edit(facts, node, |known, _| {
                known.etcd_running = Observed::Known(true);
                known.etcd_down_since = None;
            });
        }
        MembershipStep::Promote {
            node,
            peer_url,
            member,
            ..
        } => {
            let voter = new_member(facts, *member, node, peer_url, false, now);
            if let MemberList::Known(members) = &mut facts.etcd.list
                && let Some(member) = members.iter_mut().find(|m| &m.peer_url == peer_url)
            {
                *member = voter;
            }
            facts.etcd.stable_since = Some(now);
            edit(facts, node, |known, _| {
                known.etcd_running = Observed::Known(true);
                known.api_ready = Observed::Known(true);
            });
        }
        // A recovery has its own plan and is not predicted.
        MembershipStep::Recover { .. } => {}
        MembershipStep::Remove { peer_url, .. } => {
            if let MemberList::Known(members) = &mut facts.etcd.list {
                move_leadership(members, peer_url, true);
                members.retain(|m| &m.peer_url != peer_url);
            }
            facts.etcd.stable_since = Some(now);
        }
    }
    Some(step)
}

/// A new member that is as healthy as the existing ones.
fn new_member(
    facts: &Facts,
    id: u64,
    node: &NodeName,
    peer_url: &str,
    learner: bool,
    now: Time,
) -> Member {
    let others = facts.members().iter().filter(|m| safety::can_vote(m));
    let health = others.filter_map(|m| m.health.known()).next().cloned();
    let health = health.unwrap_or(MemberHealth {
        serving: true,
        leader: 1,
        term: 2,
        applied: 10,
        db_size: 0,
        db_quota: safety::DEFAULT_DB_QUOTA,
        alarms: vec![],
    });
    Member {
        id,
        name: Some(node.0.clone()),
        peer_url: peer_url.to_owned(),
        learner,
        seen_since: now,
        health: Observed::Known(health),
    }
}

pub fn apply_side(facts: &mut Facts, desired: &DesiredState, step: &Step) {
    let endpoint = || desired.node_endpoint().to_string();
    let markers = |name: &NodeName| {
        desired
            .node(name)
            .map(|n| n.markers.clone())
            .unwrap_or_default()
    };
    match step {
        Step::Preflight { node } => {
            let want = markers(node).preflight;
            edit(facts, node, |_, markers| markers.preflight = want);
        }
        Step::Install { node, images_only } => {
            let want = markers(node);
            let kubernetes = desired.has_kubernetes();
            edit(facts, node, |known, markers| {
                markers.images = want.images;
                if !images_only {
                    (markers.install, markers.packages) = (want.install, want.packages);
                }
                if known.balancer == Observed::Unknown {
                    known.balancer = Observed::Known(BalancerFacts::default());
                }
                if kubernetes && known.api_ready == Observed::Unknown {
                    known.api_ready = Observed::Known(false);
                }
            });
        }
        Step::UpdateServices { .. } | Step::WriteCertificate { .. } | Step::FitTraefik { .. } => {
            facts.services = Observed::Unknown;
        }
        Step::ConfigureBalancer { node, members } | Step::PublishServices { node, members } => {
            let retired = desired.balancing != Balancing::Managed;
            let is_held = virtual_ip::holders(facts, desired)
                .iter()
                .any(|it| it.name != *node);
            let virtual_ip = match desired.virtual_ip {
                None => VirtualIpState::Off,
                Some(_) if is_held => VirtualIpState::Standby,
                Some(_) => VirtualIpState::Holder,
            };
            edit(facts, node, |known, _| {
                known.balancer = Observed::Known(BalancerFacts {
                    virtual_ip,
                    retired,
                    ..forwarding_to(members)
                });
            });
        }
        Step::RemoveBalancer { node } => edit(facts, node, |known, _| {
            known.balancer = Observed::Known(BalancerFacts::default());
        }),
        Step::AddPackages { node } => {
            let want = markers(node).packages;
            edit(facts, node, |_, markers| markers.packages = want);
        }
        Step::ConfigureLocalProxy { node, members } => edit(facts, node, |known, _| {
            known.local_proxy = Observed::Known(members.as_ref().map(forwarding_to));
        }),
        Step::PlaceDns { .. } | Step::SpreadDns { .. } => {
            if let Observed::Known(dns) = &mut facts.dns {
                (dns.spread, dns.managed) = (true, true);
            }
        }
        Step::CreateCa { node } => {
            facts.bootstrap_node = Some(node.clone());
            edit(facts, node, |_, markers| markers.ca = true);
        }
        Step::Prepare { node, .. } => edit(facts, node, |_, markers| {
            (markers.prepared, markers.outdated) = (true, false);
        }),
        Step::SetEtcdServers { node } => follow_members(facts, desired, node),
        Step::Finish { node } => {
            if desired
                .node(node)
                .is_some_and(|it| it.etcd == EtcdPlacement::Remote)
            {
                facts.config_changed &= facts.formation == Formation::ApiFormed;
                facts.formation = Formation::ApiFormed;
                follow_members(facts, desired, node);
            }
            // The bootstrap node creates the ConfigMaps.
            facts.config_changed &=
                facts.formation.is_formed() || facts.bootstrap_node.as_ref() != Some(node);
            edit(facts, node, |known, markers| {
                markers.finished = true;
                known.api_ready = Observed::Known(true);
            });
        }
        Step::UploadConfig { .. } | Step::UpdateCluster { .. } => facts.config_changed = false,
        Step::JoinWorker { node, .. } => edit(facts, node, |_, markers| markers.worker = true),
        Step::ApplyManifests { via } => {
            let want = desired.manifests.clone().unwrap_or_default();
            edit(facts, via, |_, markers| markers.manifests = want);
        }
        Step::ConfigureNode { node, via } => {
            let want = markers(node).configure.unwrap_or_default();
            edit(facts, via, |_, markers| {
                markers.configured.insert(node.clone(), want);
            });
        }
        Step::DeleteNode { node, via, .. } => edit(facts, via, |_, markers| {
            markers.configured.remove(node);
        }),
        Step::Adopt { node } => {
            facts.unadopted.remove(node);
            let member = desired.node(node).is_some_and(|it| it.control_plane);
            edit(facts, node, |_, markers| {
                (markers.finished, markers.worker) = (member, !member)
            });
        }
        Step::WriteFiles { node } => {
            let want = desired.update.files.get(node).cloned().unwrap_or_default();
            edit(facts, node, |_, markers| markers.files = want);
        }
        Step::PrepareUpdate { node } => edit(facts, node, |_, it| it.update_prepared = true),
        Step::UpdateEtcd { node } | Step::UpdateControlPlane { node } => {
            edit(facts, node, |known, _| {
                known.api_ready = Observed::Known(true);
            })
        }
        Step::Drain { .. }
        | Step::TakeSnapshot { .. }
        | Step::UpdateNode { .. }
        | Step::Uncordon { .. }
        | Step::Reboot { .. }
        | Step::DownloadPatches { .. }
        | Step::InstallPatches { .. }
        | Step::Repair { .. }
        | Step::RotateKeys { .. }
        | Step::TaintNode { .. }
        | Step::UntaintNode { .. }
        | Step::StopNode { .. }
        | Step::StartNode { .. }
        | Step::TidyCeph { .. }
        | Step::Measure { .. }
        | Step::TakeDown { .. } => {}
        Step::TendDirectories { node, changes } => {
            volumes::change_directories(&mut facts.volumes, node, changes)
        }
        Step::TendClaims { changes, .. } => volumes::change_claims(&mut facts.volumes, changes),
        Step::HoldVolumes { claims, .. } => volumes::hold(&mut facts.volumes, claims),
        Step::ReleaseVolumes { releases, .. } => volumes::release(&mut facts.volumes, releases),
        Step::CarryVolume { node, to, .. } => volumes::put(&mut facts.volumes, node, to),
        Step::CopyVolumes { node, copies } => {
            for (_, copy) in copies {
                volumes::put(&mut facts.volumes, node, copy);
            }
        }
        // Assume an approval that does not expire.
        Step::CheckStorage { node, purpose, .. } => {
            facts.storage = Some(StorageCheck {
                purpose: *purpose,
                node: node.clone(),
                at: Time(u64::MAX),
                since: Time(u64::MAX),
                verdict: StorageVerdict::Approved,
            });
        }
        Step::TransferLeadership { leader, .. } => {
            if let MemberList::Known(members) = &mut facts.etcd.list {
                let url = members.iter().find(|it| it.id == *leader);
                let url = url.map(|it| it.peer_url.clone()).unwrap_or_default();
                move_leadership(members, &url, true);
            }
        }
        Step::StopServing { node } => {
            let url = desired.node(node).map(|it| it.peer_url.clone());
            let stacked = desired
                .node(node)
                .is_some_and(|it| it.etcd == EtcdPlacement::Stacked);
            let kubernetes = desired.has_kubernetes() && stacked;
            if let (MemberList::Known(members), Some(url)) = (&mut facts.etcd.list, url) {
                move_leadership(members, &url, kubernetes);
            }
            edit(facts, node, |known, _| {
                known.etcd_running = Observed::Known(kubernetes);
                known.api_ready = Observed::Known(false);
            });
        }
        Step::SetSans { node } => {
            let unwanted = desired.forbidden_sans();
            let names = desired.required_sans();
            edit_endpoint(facts, node, |known| {
                let serving = known.serving.get_or_insert_default();
                serving.names.retain(|name| !unwanted.contains(name));
                serving.names.extend(names);
            });
        }
        Step::Probe { node } | Step::ProbeVirtualIp { node } => {
            facts.probed.insert(node.clone());
        }
        Step::UpdateEndpointObjects { .. } => {
            let proxies = match &facts.objects {
                Observed::Known(objects) => objects.proxies.clone(),
                Observed::Unknown => BTreeMap::default(),
            };
            facts.objects = Observed::Known(ObjectFacts {
                kubeadm: endpoint(),
                names: desired.required_sans(),
                info: endpoint(),
                info_signed: true,
                proxy: endpoint(),
                proxies,
                serving_requests: BTreeSet::default(),
            });
        }
        Step::UpdateKubeconfigs { node } => edit_endpoint(facts, node, |known| {
            for reference in known.references.iter_mut().filter(|it| it.follows) {
                reference.value = endpoint();
            }
        }),
        Step::RestartProxies { nodes, .. } => {
            facts.stale_proxies.retain(|it| !nodes.contains(it));
            if let Observed::Known(objects) = &mut facts.objects {
                for node in nodes {
                    objects.proxies.insert(node.clone(), endpoint());
                }
            }
        }
        Step::Renew { node } => {
            let since = desired.renewal().map(|it| it.since_unix);
            let known = facts.nodes.entry(node.clone()).or_default();
            known.oldest_issue_unix = Observed::Known(since);
            known.expired = Observed::Known(false);
        }
        Step::ApproveServing { .. } => {
            if let Observed::Known(objects) = &mut facts.objects {
                objects.serving_requests.clear();
            }
        }
        Step::DiscardMember { node } => {
            if facts.survivors.remove(node) {
                facts.dirty.remove(node);
                edit(facts, node, |_, markers| {
                    markers.prepared = true;
                    (markers.ca, markers.bootstrapped, markers.finished) = (false, false, false);
                });
            }
        }
        Step::Reset { node } => {
            facts.dirty.remove(node);
            edit(facts, node, |known, markers| {
                known.etcd_running = Observed::Known(false);
                known.local_proxy = Observed::Known(None);
                *markers = Markers {
                    packages: std::mem::take(&mut markers.packages),
                    preflight: std::mem::take(&mut markers.preflight),
                    install: std::mem::take(&mut markers.install),
                    ..Markers::default()
                };
            });
        }
    }
}

fn forwarding_to(members: &BTreeSet<NodeName>) -> BalancerFacts {
    BalancerFacts {
        running: true,
        members: members.clone(),
        up: members.clone(),
        current: true,
        ..BalancerFacts::default()
    }
}

/// Moves the leadership away from the member. If its etcd stops, its health becomes unknown.
fn move_leadership(members: &mut [Member], peer_url: &str, still_runs: bool) {
    let old = members
        .iter()
        .find(|m| m.peer_url == peer_url)
        .map(|m| m.id);
    let next_leader = members.iter().map(|m| m.id).find(|id| Some(*id) != old);
    for member in members {
        match &mut member.health {
            Observed::Known(_) if Some(member.id) == old && !still_runs => {
                member.health = Observed::Unknown;
            }
            Observed::Known(health) if Some(health.leader) == old => {
                health.leader = next_leader.unwrap_or_default();
            }
            Observed::Known(_) | Observed::Unknown => {}
        }
    }
}

fn edit_endpoint(facts: &mut Facts, node: &NodeName, change: impl FnOnce(&mut EndpointFacts)) {
    let known = facts.nodes.entry(node.clone()).or_default();
    let mut endpoint = known.endpoint.known().cloned().unwrap_or_default();
    change(&mut endpoint);
    known.endpoint = Observed::Known(endpoint);
}

fn edit(facts: &mut Facts, node: &NodeName, change: impl FnOnce(&mut NodeFacts, &mut Markers)) {
    let known = facts.nodes.entry(node.clone()).or_default();
    let mut markers = known.markers.known().cloned().unwrap_or_default();
    change(known, &mut markers);
    known.markers = Observed::Known(markers);
}

fn follow_members(facts: &mut Facts, desired: &DesiredState, node: &NodeName) {
    let servers = external_etcd::servers(Inputs::new(facts, desired, Time(u64::MAX)));
    edit(facts, node, |known, markers| {
        markers.etcd_servers = servers;
        known.api_ready = Observed::Known(true);
    });
}
