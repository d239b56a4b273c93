//! The add-ons that `ingress: traefik` stands for (pure).

mod crds;
pub mod redirect;
pub mod settings;
pub mod version;

use crate::https::Https;
use quorate_planner::model::PodNetworkSources;
use quorate_proto::entrances::{CERTIFICATE_SECRET, TRAEFIK, TRAEFIK_CRDS, TRAEFIK_LAYOUT};
use quorate_proto::v1::{Manifest, NodeConfig};
use serde_json::{Value, json};
use settings::Settings;
use std::collections::BTreeSet;

const TEMPLATE: &str = include_str!("traefik/traefik.yaml");
/// The words of the template that stand for a [`Layout`]. Each is replaced by one line.
const LAYOUT_WORDS: [&str; 4] = ["$LAYOUT$", "$REPLICAS$", "$APART$", "$TRUSTED$"];

/// How the lines of the template begin that hold an argument of Traefik, and the line that follows them.
const ARGUMENT: &str = "            - ";
const AFTER_ARGUMENTS: &str = "          env:\n";
/// What the Gateway API adds to the lists of Traefik's ClusterRole. A role of its own would outlast the provider, since an apply deletes
/// no object.
const GATEWAY_WORDS: [(&str, &str); 2] = [
    ("$GATEWAY_GROUP$", ", gateway.networking.k8s.io"),
    (
        "$GATEWAY_STATUS$",
        ", backendtlspolicies/status, gatewayclasses/status, gateways/status, grpcroutes/status, httproutes/status, tcproutes/status, tlsroutes/status",
    ),
];

/// The kubelet first evicts the pods that use more memory or disk than they request, and only then goes by priority. The disk's request
/// covers the five log files of 10 MiB that it keeps by default.
const REQUESTS: &str = "{cpu: 100m, memory: 128Mi, ephemeral-storage: 128Mi}";
const REQUESTS_UNTIL_0_5: &str = "{cpu: 100m, memory: 64Mi}";

/// With that many nodes, a drained pod always finds one without the other pod.
const ENOUGH_NODES: usize = 3;
/// The annotation of the pods from which Traefik gets [`Layout::trusted`].
const TRUSTED: &str = "quorate.dev/trusted-addresses";

/// The settings that depend on the nodes, and so also change when one joins, is replaced or is removed.
#[derive(PartialEq)]
pub struct Layout {
    /// How many nodes can run a pod, up to [`ENOUGH_NODES`].
    candidates: usize,
    /// The sources that may name a visitor's address, with commas between them.
    trusted: String,
}

impl Layout {
    /// A load balancer that reaches a pod through its own node port has an address of the pod network. Until those `sources` are known,
    /// the whole `pod_subnet` stands in for them.
    pub fn new<'a>(
        nodes: impl Iterator<Item = &'a NodeConfig>,
        pod_subnet: &str,
        sources: Option<&PodNetworkSources>,
    ) -> Self {
        let all = Vec::from_iter(nodes);
        let nodes = || all.iter().copied();
        let balancers = nodes().filter(|node| node.load_balancer);
        let in_pod_network: Vec<&str> = match sources {
            Some(sources) => sources.values().flatten().map(String::as_str).collect(),
            None => pod_subnet.split(',').map(str::trim).collect(),
        };
        let trusted = balancers
            .flat_map(NodeConfig::addresses)
            .chain(in_pod_network);
        let trusted = BTreeSet::from_iter(trusted.filter(|source| !source.is_empty()));
        Layout {
            candidates: nodes()
                .filter(|node| takes_traefik(node))
                .take(ENOUGH_NODES)
                .count(),
            trusted: Vec::from_iter(trusted).join(","),
        }
    }

    /// The value of the annotation [`TRAEFIK_LAYOUT`].
    pub fn label(&self) -> String {
        format!("nodes: {}; trusted: {}", self.candidates, self.trusted)
    }

    /// Gives a running Deployment this layout.
    pub fn patch(&self) -> Value {
        let mut apart = json!({"requiredDuringSchedulingIgnoredDuringExecution": null});
        for (rule, terms) in self.apart().as_object().into_iter().flatten() {
            apart[rule] = terms.clone();
        }
        json!({
            "metadata": {"annotations": {TRAEFIK_LAYOUT: self.label()}},
            "spec": {
                "replicas": self.replicas(),
                "template": {
                    "metadata": {"annotations": {TRUSTED: self.trusted}},
                    "spec": {"affinity": {"podAntiAffinity": apart}},
                },
            },
        })
    }

    /// Gives a text of Traefik's add-on this layout. The text of another release's template stays as it is.
    pub fn rewrite(&self, objects: &str) -> String {
        let mut lines = Vec::from_iter(objects.split('\n').map(str::to_owned));
        for (line, template) in lines.iter_mut().zip(TEMPLATE.lines()) {
            let key = LAYOUT_WORDS.iter().find_map(|it| template.split_once(it));
            match key {
                Some((key, _)) if line.starts_with(key) => *line = self.fill(template),
                Some(_) => return objects.to_owned(),
                None => {}
            }
        }
        lines.join("\n")
    }

    fn fill(&self, template: &str) -> String {
        let label = json!({TRAEFIK_LAYOUT: self.label()});
        template
            .replace("$LAYOUT$", &label.to_string())
            .replace("$REPLICAS$", &self.replicas().to_string())
            .replace("$APART$", &self.apart().to_string())
            .replace("$TRUSTED$", &json!({TRUSTED: self.trusted}).to_string())
    }

    fn replicas(&self) -> usize {
        self.candidates.clamp(1, 2)
    }

    /// A rollout's new pod may join an old one.
    fn apart(&self) -> Value {
        let term = json!({
            "topologyKey": "kubernetes.io/hostname",
            "labelSelector": {"matchLabels": {"app.kubernetes.io/name": TRAEFIK}},
            "matchLabelKeys": ["pod-template-hash"],
        });
        let mut in_zone = term.clone();
        in_zone["topologyKey"] = json!("topology.kubernetes.io/zone");
        let preferred = |term: &Value| json!([{"weight": 100, "podAffinityTerm": term}]);
        match self.candidates == ENOUGH_NODES {
            false => json!({"preferredDuringSchedulingIgnoredDuringExecution": preferred(&term)}),
            true => json!({
                "requiredDuringSchedulingIgnoredDuringExecution": [term],
                "preferredDuringSchedulingIgnoredDuringExecution": preferred(&in_zone),
            }),
        }
    }
}

/// The CRDs go first, because any add-on may use them. Traefik goes last, because it needs the pod network.
pub fn around(
    addons: Vec<Manifest>,
    layout: &Layout,
    https: Option<&Https>,
    settings: &Settings,
) -> Vec<Manifest> {
    let crds = Manifest {
        name: TRAEFIK_CRDS.to_owned(),
        yaml: crds::DOCUMENTS.clone(),
        // The agent installs a stage's charts before it applies its manifests.
        wait: addons.first().is_some_and(|first| first.chart.is_some()),
        ..Manifest::default()
    };
    let traefik = Manifest {
        name: TRAEFIK.to_owned(),
        yaml: objects(layout, https.is_some(), settings) + &redirect::objects(https, settings),
        ..Manifest::default()
    };
    [vec![crds], addons, vec![traefik]].concat()
}

fn objects(layout: &Layout, has_certificate: bool, settings: &Settings) -> String {
    let named = settings.version.map(version::image);
    let image = named.as_deref().unwrap_or(version::PINNED);
    let template = TEMPLATE.replace("$IMAGE$", image);
    let mut text = layout.fill(&template.replace("$REQUESTS$", REQUESTS));
    for (word, added) in GATEWAY_WORDS {
        let is_added = settings.has_gateway_provider();
        text = text.replace(word, if is_added { added } else { "" });
    }
    // The user's text comes last, so that nothing in it is taken for a word of the template.
    text = with_arguments(&text, settings);
    if has_certificate {
        let store = json!({
            "apiVersion": "traefik.io/v1alpha1",
            "kind": "TLSStore",
            "metadata": {"name": "default", "namespace": TRAEFIK},
            "spec": {"defaultCertificate": {"secretName": CERTIFICATE_SECRET}},
        });
        text += &format!("---\n{store}\n");
    }
    text
}

/// The text of Traefik's add-on with the requests of quorate 0.5.0.
pub fn with_earlier_requests(objects: &str) -> String {
    objects.replace(REQUESTS, REQUESTS_UNTIL_0_5)
}

/// The lines of the [`Layout`] keep their places, because they all come before the arguments.
fn with_arguments(objects: &str, settings: &Settings) -> String {
    let mut text = String::new();
    for line in objects.split_inclusive('\n') {
        if line == AFTER_ARGUMENTS {
            // The kubelet would replace `$(NAME)` with a variable, and turns `$$` into `$`.
            let item = |it: &String| format!("{ARGUMENT}{}\n", json!(it.replace('$', "$$")));
            text.extend(settings.further_arguments().iter().map(item));
        }
        let own = line
            .strip_prefix(ARGUMENT)
            .filter(|it| it.starts_with("--"));
        if !own.is_some_and(|own| settings.replaces(own)) {
            text += line;
        }
    }
    text
}

fn takes_traefik(node: &NodeConfig) -> bool {
    let mut taints = node.taints.iter();
    (node.member || node.worker)
        && taints.all(|taint| {
            taint.effect == "PreferNoSchedule"
                || taint.key == "node-role.kubernetes.io/control-plane"
        })
}
