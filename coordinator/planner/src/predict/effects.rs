//! What each step is assumed to come to, written into the facts.

use crate::model::*;
use crate::safety;
use std::collections::{BTreeMap, BTreeSet};

pub fn apply_membership(
    facts: &mut Facts,
    membership: Membership,
    now: Time,
) -> Option<MembershipStep> {
    let step = match membership {
        Membership::Begin(change, step) => {
            facts.change = Some(change);
            step
        }
        Membership::Continue(step) => step,
        Membership::Complete(_) | Membership::Release(_) => {
            facts.change = None;
            return None;
        }
        Membership::Abandon(node) => {
            facts.change = None;
            facts.dirty.insert(node);
            return None;
        }
        Membership::Settled | Membership::Underway(..) | Membership::Wait(_) => return None,
    };
    match &step {
        MembershipStep::Found { node } => {
            let url = facts
                .change
                .as_ref()
                .map(|c| c.peer_url.clone())
                .unwrap_or_default();
            facts.etcd.list = MemberList::Known(vec![predicted(facts, 1, node, &url, false, now)]);
            edit(facts, node, |known, marks| {
                marks.founded = true;
                known.etcd_running = Observed::Known(true);
                known.api_ready = Observed::Known(true);
            });
        }
        MembershipStep::Add { node, peer_url, .. } => {
            let id = facts.members().iter().map(|m| m.id).max().unwrap_or(0) + 1;
            let mut learner = predicted(facts, id, node, peer_url, true, now);
            learner.name = None;
            learner.health = Observed::Unknown;
            if let MemberList::Known(members) = &mut facts.etcd.list {
                members.push(learner);
            }
        }
        MembershipStep::Start { node, .. } => {
            if let Some(change) = &mut facts.change {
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
            let voter = predicted(facts, *member, node, peer_url, false, now);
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
        // Its rounds are not predicted: what it comes to is said in its own plan.
        MembershipStep::Recover { .. } => {}
        MembershipStep::Remove { peer_url, .. } => {
            if let MemberList::Known(members) = &mut facts.etcd.list {
                lose(members, peer_url, true);
                members.retain(|m| &m.peer_url != peer_url);
            }
            facts.etcd.stable_since = Some(now);
        }
    }
    Some(step)
}

/// As well as those that are there.
fn predicted(
    facts: &Facts,
    id: u64,
    node: &NodeName,
    peer_url: &str,
    learner: bool,
    now: Time,
) -> Member {
    let others = facts.members().iter().filter(|m| safety::able(m));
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

pub fn apply_side(facts: &mut Facts, intent: &Intent, step: &SideStep) {
    let endpoint = || intent.endpoint.address.to_string();
    let wants = |name: &NodeName| {
        intent
            .node(name)
            .map(|n| n.wants.clone())
            .unwrap_or_default()
    };
    match step {
        SideStep::Preflight { node } => {
            let want = wants(node).preflight;
            edit(facts, node, |_, marks| marks.preflight = want);
        }
        SideStep::Install { node, images_only } => {
            let want = wants(node);
            let kubernetes = intent.distribution == Distribution::Kubeadm;
            edit(facts, node, |known, marks| {
                marks.images = want.images;
                if !images_only {
                    marks.install = want.install;
                }
                if known.balancer == Observed::Unknown {
                    known.balancer = Observed::Known(BalancerFacts::default());
                }
                if kubernetes && known.api_ready == Observed::Unknown {
                    known.api_ready = Observed::Known(false);
                }
            });
        }
        SideStep::ConfigureBalancer { node, members } => {
            let members = members.clone();
            edit(facts, node, |known, _| {
                known.balancer = Observed::Known(BalancerFacts {
                    running: true,
                    up: members.clone(),
                    members,
                    current: true,
                    retired: false,
                });
            });
        }
        SideStep::CreateAuthority { node } => {
            facts.founder = Some(node.clone());
            edit(facts, node, |_, marks| marks.authority = true);
        }
        SideStep::Prepare { node, .. } => edit(facts, node, |_, marks| {
            (marks.prepared, marks.outdated) = (true, false);
        }),
        SideStep::Finish { node } => {
            // The bootstrap node creates the ConfigMaps.
            facts.config_changed &= facts.formed || facts.founder.as_ref() != Some(node);
            edit(facts, node, |known, marks| {
                marks.finished = true;
                known.api_ready = Observed::Known(true);
            });
        }
        SideStep::UploadConfig { .. } => facts.config_changed = false,
        SideStep::JoinWorker { node, .. } => edit(facts, node, |_, marks| marks.worker = true),
        SideStep::ApplyManifests { via } => {
            let want = intent.manifests.clone().unwrap_or_default();
            edit(facts, via, |_, marks| marks.manifests = want);
        }
        SideStep::ConfigureNode { node, via } => {
            let want = wants(node).configure.unwrap_or_default();
            let node = node.clone();
            edit(facts, via, |_, marks| {
                marks.configured.insert(node, want);
            });
        }
        SideStep::DeleteNode { node, via, .. } => {
            let node = node.clone();
            edit(facts, via, |_, marks| {
                marks.configured.remove(&node);
            });
        }
        SideStep::Drain { .. }
        | SideStep::TaintNode { .. }
        | SideStep::UntaintNode { .. }
        | SideStep::StopNode { .. }
        | SideStep::StartNode { .. }
        | SideStep::Measure { .. }
        | SideStep::TakeDown { .. } => {}
        // Foretold as a yes that lasts.
        SideStep::CheckStorage { node, .. } => {
            facts.storage = Some(Answer {
                node: node.clone(),
                at: Time(u64::MAX),
                verdict: Verdict::Yes,
            });
        }
        SideStep::HandOver { leader, .. } => {
            if let MemberList::Known(members) = &mut facts.etcd.list {
                let url = members.iter().find(|it| it.id == *leader);
                let url = url.map(|it| it.peer_url.clone()).unwrap_or_default();
                lose(members, &url, true);
            }
        }
        SideStep::StopServing { node } => {
            let url = intent.node(node).map(|it| it.peer_url.clone());
            let kubernetes = intent.distribution == Distribution::Kubeadm;
            if let (MemberList::Known(members), Some(url)) = (&mut facts.etcd.list, url) {
                lose(members, &url, kubernetes);
            }
            edit(facts, node, |known, _| {
                known.etcd_running = Observed::Known(kubernetes);
                known.api_ready = Observed::Known(false);
            });
        }
        SideStep::SetNames { node } => {
            let unwanted = intent.unwanted_names();
            let names = intent.wanted_names();
            edit_endpoint(facts, node, |known| {
                let serving = known.serving.get_or_insert_default();
                serving.names.retain(|name| !unwanted.contains(name));
                serving.names.extend(names);
            });
        }
        SideStep::Probe { node } => {
            facts.proven.insert(node.clone());
        }
        SideStep::SetObjects { .. } => {
            let proxies = match &facts.objects {
                Observed::Known(objects) => objects.proxies.clone(),
                Observed::Unknown => BTreeMap::default(),
            };
            facts.objects = Observed::Known(ObjectFacts {
                kubeadm: endpoint(),
                names: intent.wanted_names(),
                info: endpoint(),
                info_signed: true,
                proxy: endpoint(),
                proxies,
                serving_requests: BTreeSet::default(),
            });
        }
        SideStep::SetCarriers { node } => edit_endpoint(facts, node, |known| {
            for carrier in known.carriers.iter_mut().filter(|it| it.follows) {
                carrier.value = endpoint();
            }
        }),
        SideStep::RestartProxies { nodes, .. } => {
            facts.stray_proxies.retain(|it| !nodes.contains(it));
            if let Observed::Known(objects) = &mut facts.objects {
                for node in nodes {
                    objects.proxies.insert(node.clone(), endpoint());
                }
            }
        }
        SideStep::Renew { node } => {
            let since = intent.renewal().map(|it| it.since_unix);
            let known = facts.nodes.entry(node.clone()).or_default();
            known.oldest_issue_unix = Observed::Known(since);
            known.ended = Observed::Known(false);
        }
        SideStep::ApproveServing { .. } => {
            if let Observed::Known(objects) = &mut facts.objects {
                objects.serving_requests.clear();
            }
        }
        SideStep::Reset { node } => {
            facts.dirty.remove(node);
            edit(facts, node, |known, marks| {
                known.etcd_running = Observed::Known(false);
                *marks = Marks {
                    preflight: std::mem::take(&mut marks.preflight),
                    install: std::mem::take(&mut marks.install),
                    ..Marks::default()
                };
            });
        }
    }
}

/// Another one leads from here on; where etcd itself ends, nobody hears of this one any more.
fn lose(members: &mut [Member], peer_url: &str, still_runs: bool) {
    let gone = members
        .iter()
        .find(|m| m.peer_url == peer_url)
        .map(|m| m.id);
    let heir = members.iter().map(|m| m.id).find(|id| Some(*id) != gone);
    for member in members {
        match &mut member.health {
            Observed::Known(_) if Some(member.id) == gone && !still_runs => {
                member.health = Observed::Unknown;
            }
            Observed::Known(health) if Some(health.leader) == gone => {
                health.leader = heir.unwrap_or_default();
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

fn edit(facts: &mut Facts, node: &NodeName, change: impl FnOnce(&mut NodeFacts, &mut Marks)) {
    let known = facts.nodes.entry(node.clone()).or_default();
    let mut marks = known.marks.known().cloned().unwrap_or_default();
    change(known, &mut marks);
    known.marks = Observed::Known(marks);
}
