use super::found::{Found, Machine};
use super::proposal::{self, Proposal};
use crate::agents::{AgentState, Agents};
use crate::shared::Shared;
use crate::tests::shared_over;
use quorate_proto::v1::*;
use serde_json::{Value, json};
use std::sync::{Arc, Mutex, OnceLock, Weak};

const CA: &str = "sha256:ours";

fn node(name: &str, last: u8) -> NodeConfig {
    NodeConfig {
        name: name.into(),
        address: format!("10.0.0.{last}"),
        member: name.starts_with('n'),
        worker: name.starts_with('w'),
        ..NodeConfig::default()
    }
}

fn member(name: &str, last: u8) -> EtcdMember {
    EtcdMember {
        id: last.into(),
        name: name.into(),
        peer_urls: vec![format!("https://10.0.0.{last}:2380")],
        ..EtcdMember::default()
    }
}

/// A machine that reports what `like` does, and answers that it is `node` of the cluster with this CA.
fn machine(like: &AgentState, node: NodeConfig, ca: &str) -> (String, Machine) {
    let agent = AgentState {
        name: node.name.clone(),
        ..like.clone()
    };
    let answer = Ok(DiscoveredNode {
        node: Some(node),
        ca_hash: ca.into(),
        ..DiscoveredNode::default()
    });
    (agent.name.clone(), Machine { agent, answer })
}

/// n1 and w1 with agents, and w2 without one.
fn found(settings: Value, members: &[EtcdMember]) -> Found {
    let mut cluster = json!({"apiVersion": "kubeadm.k8s.io/v1beta4", "kind": "ClusterConfiguration", "kubernetesVersion": "v1.32.3"});
    cluster
        .as_object_mut()
        .unwrap()
        .extend(settings.as_object().cloned().unwrap());
    let proxy = json!({
        "apiVersion": "kubeproxy.config.k8s.io/v1alpha1", "kind": "KubeProxyConfiguration", "mode": "", "bindAddress": "0.0.0.0",
        "conntrack": {"maxPerCore": 0, "min": null, "udpTimeout": "0s"}, "featureGates": {"A": false},
    });
    let mut from = AgentState::reporting(|report| {
        report.etcd.get_or_insert_default().members = members.to_vec()
    });
    from.name = "n1".into();
    Found {
        cluster: DiscoveredCluster {
            documents: vec![cluster.to_string(), proxy.to_string()],
            nodes: vec![node("w2", 3), node("w1", 2), node("n1", 1)],
            endpoint: "10.0.0.1:6443".into(),
            ca_hash: CA.into(),
            ..DiscoveredCluster::default()
        },
        machines: [node("n1", 1), node("w1", 2)]
            .map(|node| machine(&from, node, CA))
            .into(),
        from,
    }
}

fn plain() -> Found {
    found(json!({}), &[member("n1", 1)])
}

fn request(forgotten: bool) -> AdoptRequest {
    AdoptRequest {
        cluster: "prod".into(),
        from: "n1".into(),
        forgotten,
        ..AdoptRequest::default()
    }
}

fn propose(found: &Found, forgotten: bool) -> Result<Proposal, Vec<Problem>> {
    let request = request(forgotten);
    proposal::cluster_config("prod", found)?;
    proposal::make(&request, found, "id".into(), 0)
}

fn answer<'a>(found: &'a mut Found, name: &str) -> &'a mut DiscoveredNode {
    found
        .machines
        .get_mut(name)
        .unwrap()
        .answer
        .as_mut()
        .unwrap()
}

fn assert_refused(found: &Found, text: &str) {
    let refusals = propose(found, false).err().unwrap();
    assert!(
        refusals.len() == 1
            && refusals[0].code.starts_with("refused")
            && refusals[0].what.contains(text),
        "{refusals:?}"
    );
}

#[test]
fn the_file_has_what_was_chosen_and_no_defaults() {
    let settings = json!({
        "apiVersion": "kubeadm.k8s.io/v1beta3",
        "apiServer": {"certSANs": ["10.0.0.1", "API.example", "*.example"], "extraArgs": {"v": "2"}},
        "clusterName": "kubernetes",
        "etcd": {"local": {"dataDir": "/var/lib/etcd"}},
        "networking": {"serviceSubnet": "10.32.0.0/16", "dnsDomain": "cluster.local"},
    });
    let Proposal { plan, record } = propose(&found(settings, &[member("n1", 1)]), false).unwrap();
    let file: Value = quorate_proto::yaml::from_str(&plan.file).unwrap();
    assert_eq!(file["certificateNames"], json!(["api.example"]));
    assert_eq!(
        file["kubernetes"]["config"],
        json!([
            {
                "apiVersion": "kubeadm.k8s.io/v1beta4", "kind": "ClusterConfiguration", "encryptionAlgorithm": "RSA-2048",
                "apiServer": {"certSANs": ["*.example"], "extraArgs": [{"name": "v", "value": "2"}]},
            },
            {
                "apiVersion": "kubeproxy.config.k8s.io/v1alpha1", "kind": "KubeProxyConfiguration",
                "conntrack": {"maxPerCore": 0}, "featureGates": {"A": false},
            },
        ])
    );
    // A cluster without a pod subnet must not get the default one.
    assert_eq!(
        (
            &file["kubernetes"]["podSubnet"],
            &*record.spec.cluster.pod_subnet
        ),
        (&json!("none"), "")
    );
    assert_eq!(Vec::from_iter(record.unadopted()), ["n1", "w1", "w2"]);
    assert!(record.formation.is_formed(), "it is never bootstrapped");
    assert_eq!(plan.problems[0].what, "no agent is connected on w2");
}

#[test]
fn ghosts_are_left_out_with_the_commands_that_remove_them() {
    let mut found = found(json!({}), &[member("n1", 1), member("gone", 26)]);
    found.cluster.nodes.push(node("n9", 9));
    let Proposal { plan, record } = propose(&found, false).unwrap();
    assert_eq!(record.spec.members().count(), 1);
    assert_eq!(
        plan.problems[0].next,
        "quorate member remove 1a --cluster prod"
    );
    assert!(plan.problems[1].next.ends_with("kubectl delete node n9"));
}

#[test]
fn several_control_planes_behind_another_address_have_an_external_load_balancer() {
    let mut found = found(json!({}), &[member("n1", 1), member("n2", 12)]);
    found.cluster.nodes.push(node("n2", 99));
    found.cluster.endpoint = "api.example:443".into();
    let spec = propose(&found, false).unwrap().record.spec;
    assert_eq!(spec.mode, quorate_spec::file::Mode::External);
    assert_eq!(
        spec.node("n2").unwrap().config.address,
        "10.0.0.12",
        "etcd knows the address"
    );
}

#[test]
fn what_cannot_be_kept_is_refused() {
    assert_refused(
        &found(
            json!({"etcd": {"external": {"endpoints": ["https://e:2379"]}}}),
            &[],
        ),
        "static pods",
    );
    assert_refused(&found(json!({"kubernetesVersion": "v1.29.1"}), &[]), "1.31");
    assert_refused(&found(json!({}), &[member("other", 7)]), "does not vote");

    let mut found = plain();
    found.cluster.api_problem = Some(Problem::new(Code::NoAnswer, "silence"));
    assert_refused(&found, "cannot read the cluster");

    let mut found = plain();
    answer(&mut found, "w1").ca_hash = "sha256:theirs".into();
    assert_refused(&found, "not this cluster's node");

    let mut found = plain();
    answer(&mut found, "w1").node = Some(node("w2", 3));
    assert_refused(&found, "w2 is enrolled as w1");
}

#[test]
fn an_earlier_coordinator_must_be_gone_or_have_forgotten_the_cluster() {
    let mut found = plain();
    let earlier = answer(&mut found, "w1");
    (earlier.earlier_coordinator, earlier.generation) = ("10.0.0.5:7443".into(), 7);
    assert_refused(&found, "still running");
    assert_eq!(propose(&found, true).unwrap().record.revision, 7);
}

/// Agents that answer as in `found`, and record who gets the cluster's documents.
struct Answering {
    found: Found,
    shared: OnceLock<Weak<Shared>>,
    informed: Mutex<Vec<String>>,
}

#[tonic::async_trait]
impl Agents for Answering {
    fn all(&self) -> Vec<AgentState> {
        self.found
            .machines
            .keys()
            .filter_map(|it| self.get(it))
            .collect()
    }

    fn get(&self, name: &str) -> Option<AgentState> {
        let mut agent = self.found.machines.get(name)?.agent.clone();
        Arc::make_mut(agent.report.as_mut()?)
            .certificates
            .push(CertificateInfo::default());
        (agent.connected, agent.protocol) = (true, quorate_proto::limits::PROTOCOL);
        Some(agent)
    }

    fn send(&self, name: &str, message: CoordinatorMessage) -> Result<(), Problem> {
        let Some(coordinator_message::Message::Delivery(delivery)) = message.message else {
            return Ok(());
        };
        let order = delivery.order.unwrap();
        if format!("{order:?}").contains("confidential") {
            self.informed.lock().unwrap().push(name.to_owned());
        }
        let result = OrderResult {
            id: order.id,
            status: OrderStatus::Succeeded.into(),
            discovered_cluster: Some(self.found.cluster.clone().into()),
            discovered_node: self.found.answer(name).cloned().map(Box::new),
            ..OrderResult::default()
        };
        let done = OrderDone::from(result);
        self.shared
            .get()
            .unwrap()
            .upgrade()
            .unwrap()
            .answer(name, Box::new(done));
        Ok(())
    }

    async fn revoke(&self, _: &str, _: &str, _: &str) -> Result<(), Problem> {
        Ok(())
    }
}

#[tokio::test]
async fn only_the_clusters_own_nodes_get_its_configuration() {
    let settings =
        json!({"apiServer": {"extraArgs": [{"name": "oidc-client-id", "value": "confidential"}]}});
    let mut found = found(settings, &[member("n1", 1)]);
    // One has the name of a Node by chance, one belongs to another cluster, and one has left this one.
    for (name, ca) in [("w2", "sha256:theirs"), ("w8", "sha256:theirs"), ("w9", CA)] {
        found
            .machines
            .extend([machine(&found.from, node(name, 9), ca)]);
    }
    let agents = Arc::new(Answering {
        found,
        shared: OnceLock::new(),
        informed: Mutex::default(),
    });
    let shared = Arc::new(shared_over(agents.clone(), Arc::new(|| 0)));
    agents.shared.set(Arc::downgrade(&shared)).unwrap();
    let request = request(false);
    let found = super::discover::run(&shared, &request)
        .await
        .unwrap()
        .unwrap();
    assert_eq!(found.machines.len(), 5);
    agents.informed.lock().unwrap().sort();
    assert_eq!(*agents.informed.lock().unwrap(), ["n1", "w1"]);
}
