//! Tries each way in that the cluster publishes, from another machine where there is one.
//!
//! ```text
//!   the user's load balancer ─> the network ─> HAProxy ─> a node port ─> a pod, which may be Traefik ─> an Ingress ─> its pod
//! ```
//!
//! [`list`] has the entrances. Where a visit proves nothing, a load balancer tries its own hops, and [`verdict`] names the one that fails.
//! [`unvisited`] has the findings that come from no visit.

mod list;
#[cfg(test)]
mod testing;
mod unvisited;
mod verdict;

use crate::agents::{AgentState, AgentStates};
use crate::execute::query;
use crate::observe::pace;
use crate::shared::Shared;
use list::{Entrance, Target};
use quorate_planner::model::Publishing;
use quorate_proto::sync::lock;
use quorate_proto::v1::order::Action;
use quorate_proto::v1::*;
use quorate_state::{ClusterRecord, load_balancer, services};
use quorate_text::names::is_listed;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::sync::OnceCell;
use tokio::task::JoinSet;
use verdict::{Inside, Seen};

/// Outlasts the agent's limits for a connection and an answer.
const SECONDS: u32 = 20;
const NODE_PORTS_TRIED: usize = 3;

pub async fn try_link(shared: &Arc<Shared>, record: &ClusterRecord, link: &str) {
    let entrances = Vec::from_iter(list::of_link(record, link));
    let mut findings = Visitor::new(shared, record).judge(entrances).await;
    remember_link(shared, findings.pop().map(|it| line(record, it)));
}

/// A failure stands until a later try has a result.
fn remember_link(shared: &Shared, tried: Option<CheckLine>) {
    let is_untried = tried.iter().any(|it| it.has_code(&[Code::Untried]));
    let mut known = lock(&shared.link_failure);
    if !is_untried || known.is_none() {
        *known = tried.filter(|it| it.severity() != Severity::Ok);
    }
}

pub async fn check(shared: &Arc<Shared>, record: &ClusterRecord) -> Vec<CheckLine> {
    let visitor = Visitor::new(shared, record);
    let survey = visitor.survey().await;
    let link = services::application_link(&shared.store, &record.name);
    let mut entrances = list::of_cluster(record, survey);
    entrances.extend(link.and_then(|link| list::of_link(record, &link)));
    // An agent makes its visits in order, and slow hosts must not keep it from the others.
    entrances.sort_by_key(|it| matches!(it.target, Target::Ingress(_)));
    let is_tried = entrances.iter().any(|it| matches!(it.target, Target::Link));
    let of_traefik = survey.filter(|_| record.spec.has_traefik);
    let missing_secrets = of_traefik.map_or_default(unvisited::of_missing_secrets);
    let mut findings = visitor.judge(entrances).await;
    let is_link = |it: &&Finding| is_tried && it.subject(CheckName::Entrance) == Some(list::LINK);
    if let Some(link) = findings.iter().find(is_link) {
        remember_link(shared, Some(line(record, link.clone())));
    }
    findings.extend(visitor.resolve_hostname().await);
    findings.extend(missing_secrets);
    findings.extend(unvisited::of_untried_hosts(record, survey));
    findings.extend(unvisited::of_missing_redirect(record));
    findings.extend(unvisited::of_trusted_pods(record));
    findings.into_iter().map(|it| line(record, it)).collect()
}

fn line(record: &ClusterRecord, mut finding: Finding) -> CheckLine {
    let ignored = &record.spec.cluster.ignore_preflight_errors;
    let is_ignored = is_listed(ignored, &finding.name) || is_listed(ignored, CheckName::Entrance);
    if finding.severity() != Severity::Ok && is_ignored {
        finding.set_severity(Severity::Ignored);
    }
    CheckLine::new(Category::Cluster, &record.name, finding)
}

struct Visitor<'a> {
    shared: &'a Arc<Shared>,
    record: &'a ClusterRecord,
    /// The agents that can make visits.
    agents: AgentStates,
    surveyed: OnceCell<Option<EntranceSurvey>>,
}

impl<'a> Visitor<'a> {
    fn new(shared: &'a Arc<Shared>, record: &'a ClusterRecord) -> Self {
        let mut agents = shared.agents_of(record);
        let desired = quorate_state::desired::desired_state(record);
        pace::disconnect_silent(&mut agents, &desired, shared.now());
        agents.retain(|_, agent| agent.connected);
        Visitor {
            shared,
            record,
            agents,
            surveyed: OnceCell::new(),
        }
    }

    /// A survey that has failed is not repeated, because each may take [`SECONDS`].
    async fn survey(&self) -> Option<&EntranceSurvey> {
        let surveyed = self.surveyed.get_or_init(|| self.ask_for_survey()).await;
        surveyed.as_ref()
    }

    async fn ask_for_survey(&self) -> Option<EntranceSurvey> {
        let mut views = pace::recent_views(&self.record.spec, &self.agents, self.shared.now());
        let publishes = self.record.spec.publishing != Publishing::Off;
        let (agent, _) = views.find(|(_, kube)| publishes && kube.api_ready)?;
        let action = Action::SurveyEntrances(SurveyEntrances {});
        let result = query::ask(self.shared, self.record, &agent.name, SECONDS, action).await;
        result.ok()?.entrances.map(|survey| *survey)
    }

    /// The node that has this address.
    fn owner(&self, address: &str) -> Option<&AgentState> {
        let holds = |agent: &AgentState| {
            let view = agent
                .report
                .as_ref()
                .and_then(|it| it.load_balancer.as_ref());
            let virtual_ip = view.and_then(|view| view.virtual_ip.as_ref());
            virtual_ip.is_some_and(|it| it.held && it.address == address)
        };
        self.record.spec.nodes.central().find_map(|node| {
            let agent = self.agents.get(&node.config.name)?;
            (node.config.address == address || holds(agent)).then_some(agent)
        })
    }

    /// A machine that is no load balancer is the most like a visitor's.
    fn visitor_of(&self, address: &str) -> Option<&str> {
        let owner = self.owner(address).map(|agent| &agent.name);
        let nodes = self.record.spec.nodes.iter().map(|node| &node.config);
        let able = nodes.filter(|node| self.agents.contains_key(&node.name));
        let node =
            able.min_by_key(|node| (owner == Some(&node.name), node.etcd, node.load_balancer));
        Some(&node?.name)
    }

    /// Makes each visit from its node, with one order for each node. An outcome is missing if its order has failed or has run out of time.
    async fn visit(&self, visits: Vec<(&str, Visit)>) -> Vec<Option<VisitOutcome>> {
        let mut outcomes = vec![None; visits.len()];
        let mut by_node = BTreeMap::<&str, (Vec<usize>, Vec<Visit>)>::new();
        for (at, (node, visit)) in visits.into_iter().enumerate() {
            by_node.entry(node).or_default().extend([(at, visit)]);
        }
        let mut tasks = JoinSet::new();
        for (node, (positions, visits)) in by_node {
            let shared = Arc::clone(self.shared);
            let record = self.record.clone();
            let node = node.to_owned();
            let action = Action::TryEntrances(TryEntrances { visits });
            tasks.spawn(async move {
                let result = query::ask(&shared, &record, &node, SECONDS, action).await;
                positions.into_iter().zip(result.unwrap_or_default().visits)
            });
        }
        for (at, outcome) in tasks.join_all().await.into_iter().flatten() {
            outcomes[at] = Some(outcome);
        }
        outcomes
    }

    /// One finding for each name, which is the worst of its addresses.
    async fn judge(&self, mut entrances: Vec<Entrance>) -> Vec<Finding> {
        let names = BTreeSet::from_iter(entrances.iter().map(|it| it.name.clone()));
        entrances.retain(|it| self.visitor_of(&it.visit.address).is_some());
        let from =
            |entrance: &Entrance| self.visitor_of(&entrance.visit.address).unwrap_or_default();
        let outside = entrances.iter().map(|it| (from(it), it.visit.clone()));
        let mut outside = self.visit(outside.collect()).await;
        self.retry_without_tls(&entrances, &mut outside).await;
        let tried = entrances.iter().zip(outside);
        let tried =
            Vec::from_iter(tried.filter_map(|(entrance, outcome)| Some((entrance, outcome?))));
        let is_doubted =
            |(entrance, outcome): &(&Entrance, VisitOutcome)| !verdict::proves(entrance, outcome);
        let doubted = Vec::from_iter(tried.iter().filter(|it| is_doubted(it)).map(|it| it.0));
        let inside = self.look_inside(&doubted).await;
        let survey = match doubted.is_empty() {
            true => None,
            false => self.survey().await,
        };
        let mut findings = BTreeMap::<&str, Finding>::new();
        for (entrance, outside) in &tried {
            let seen = Seen {
                from: from(entrance),
                outside,
                inside: inside.get(&(entrance.visit.address.as_str(), entrance.visit.port)),
                survey,
            };
            let finding = verdict::of(self.record, entrance, &seen);
            if findings
                .get(&*entrance.name)
                .is_none_or(|it| it.severity() == Severity::Ok)
            {
                findings.insert(&entrance.name, finding);
            }
        }
        let finding = |name: &String| {
            let found = findings.remove(name.as_str());
            found.unwrap_or_else(|| unvisited::untried(self.record, name))
        };
        names.iter().map(finding).collect()
    }

    /// An Ingress may be limited to one of Traefik's two ports. On port 80, the redirected host name would answer without reaching it.
    async fn retry_without_tls(
        &self,
        entrances: &[Entrance],
        outcomes: &mut [Option<VisitOutcome>],
    ) {
        let is_unrouted = |at: &usize| {
            matches!(entrances[*at].target, Target::Ingress(_))
                && self.record.spec.redirected_host() != Some(entrances[*at].visit.host.as_str())
                && outcomes[*at].as_ref().is_some_and(|it| it.unrouted)
        };
        let positions = Vec::from_iter((0..entrances.len()).filter(is_unrouted));
        let plain = positions.iter().map(|at| {
            let visit = Visit {
                port: 80,
                kind: VisitKind::Http.into(),
                ..entrances[*at].visit.clone()
            };
            (self.visitor_of(&visit.address).unwrap_or_default(), visit)
        });
        let retried = self.visit(plain.collect()).await;
        for (at, outcome) in positions.into_iter().zip(retried) {
            // The first answer stands only if port 80 was tried and gave none.
            if outcome.as_ref().is_none_or(|it| it.status != 0) {
                outcomes[at] = outcome;
            }
        }
    }

    /// Visits each entrance that a load balancer serves from that load balancer itself, and returns the results by address and port.
    async fn look_inside<'e>(
        &self,
        entrances: &[&'e Entrance],
    ) -> BTreeMap<(&'e str, u32), Inside> {
        let mut visits = Vec::new();
        let mut ranges = BTreeMap::new();
        for Entrance { visit, .. } in entrances {
            let key = (visit.address.as_str(), visit.port);
            if let Some(balancer) = self
                .owner(&visit.address)
                .filter(|_| !ranges.contains_key(&key))
                && let Some(node_ports) = self.node_ports(balancer, visit.port)
            {
                let first = visits.len();
                let own = list::connection(&visit.address, visit.port);
                visits.extend(
                    [own]
                        .into_iter()
                        .chain(node_ports)
                        .map(|it| (&*balancer.name, it)),
                );
                ranges.insert(key, (&balancer.name, first..visits.len()));
            }
        }
        let outcomes = self.visit(visits).await;
        let inside = |(key, (balancer, range)): (_, (&String, std::ops::Range<usize>))| {
            let (own, node_ports) = outcomes[range].split_first()?;
            let inside = Inside {
                balancer: balancer.clone(),
                listens: own.as_ref()?.connected,
                node_ports: node_ports.iter().flatten().cloned().collect(),
            };
            Some((key, inside))
        };
        ranges.into_iter().filter_map(inside).collect()
    }

    /// A few of the backends of a frontend, first those that HAProxy has as up.
    fn node_ports(&self, balancer: &AgentState, port: u32) -> Option<Vec<Visit>> {
        self.record
            .spec
            .node(&balancer.name)
            .filter(|it| it.config.load_balancer)?;
        let order = load_balancer::action(self.record, &balancer.name, &Default::default());
        let mut frontend = order.frontends.into_iter().find(|it| it.port == port)?;
        let view = balancer
            .report
            .as_ref()
            .and_then(|it| it.load_balancer.as_ref());
        let states = || view.iter().flat_map(|view| &view.backends);
        let is_up = |name: &str| {
            states().any(|it| it.up && it.name == name && it.frontend == frontend.name)
        };
        frontend
            .backends
            .sort_by_key(|backend| !is_up(&backend.name));
        let backends = frontend.backends.iter().take(NODE_PORTS_TRIED);
        Some(
            backends
                .map(|it| list::connection(&it.address, it.port))
                .collect(),
        )
    }

    async fn resolve_hostname(&self) -> Option<Finding> {
        let hostname = &self.record.spec.https.as_ref()?.hostname;
        let from = self.visitor_of(hostname)?;
        let visit = Visit {
            kind: VisitKind::Resolve.into(),
            ..list::connection(hostname, 443)
        };
        let outcome = self.visit(vec![(from, visit)]).await.pop()??;
        verdict::of_hostname(self.record, hostname, from, &outcome)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::{
        apply_and_wait, cluster_record, kubeadm_cluster, kubeadm_nodes, sleep_secs, unformed,
    };

    #[test]
    fn an_untried_host_passes_only_if_it_is_ignored() {
        let mut site = testing::record("");
        let untried = unvisited::untried(&site, "a.test");
        let shown = line(&site, untried.clone());
        assert!(shown.holds() && !shown.passes());
        site.spec.cluster.ignore_preflight_errors = vec!["Entrance-a.test".to_owned()];
        assert!(line(&site, untried).passes());
    }

    #[tokio::test(start_paused = true)]
    async fn a_survey_that_has_failed_is_not_repeated() {
        let (world, _, engine) = unformed(&["n1", "n2"]);
        let settings = "loadBalancer: {services: true}\n";
        let file = kubeadm_cluster("v1.33.4", &kubeadm_nodes(1, 1), settings);
        apply_and_wait(&engine, file).await;
        sleep_secs(20).await;
        world.state().refused.insert("survey-entrances");
        let record = cluster_record(&engine);
        let visitor = Visitor::new(&engine.shared, &record);
        for _ in 0..2 {
            assert!(visitor.survey().await.is_none());
        }
        let received = world.state().received.clone();
        let surveys = received.iter().filter(|it| it.1 == "survey-entrances");
        assert_eq!(surveys.count(), 1);
    }
}
