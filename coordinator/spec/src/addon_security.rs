//! Warns of add-ons whose pods the Pod Security level of their namespace refuses (pure). It cannot be an error, because the namespace
//! may have been labelled by hand.

use super::charts;
use super::syntax::items;
use data_encoding::BASE64;
use quorate_proto::kubeadm::security::{self, ENFORCE_LABEL, EXEMPT_NAMESPACE, PodSecurity};
use quorate_proto::v1::{Chart, Manifest};
use serde::Deserialize;
use serde_json::Value;

/// Parts of the images and charts that create pods with access to the host while they run.
const CREATORS: [&str; 4] = [
    "local-path-provisioner",
    "rook/ceph",
    "rook-ceph",
    "provisioner-localpv",
];
/// Lines of a chart's templates that the baseline refuses.
const HOST_ACCESS: [&str; 4] = [
    "hostNetwork: true",
    "hostPID: true",
    "privileged: true",
    "hostPath:",
];
const BASELINE_CAPABILITIES: &str = "AUDIT_WRITE CHOWN DAC_OVERRIDE FOWNER FSETID KILL MKNOD NET_BIND_SERVICE SETFCAP SETGID SETPCAP SETUID SYS_CHROOT";
const CREATES: &str = "the host in the pods that it creates";

/// What an add-on uses, and the strictest level that allows it.
type Need = (&'static str, PodSecurity);

pub fn warnings(addons: &[Manifest], default: PodSecurity) -> Vec<String> {
    let mut levels = security::namespace_levels(addons, objects);
    let of_default = levels.get("default").filter(|level| **level != default);
    let mut warnings = Vec::from_iter(of_default.map(|level| format!("an add-on sets the Pod Security level {level} for all pods in the namespace default; give it a namespace of its own")));
    let all = Vec::from_iter(addons.iter().map(|addon| objects(&addon.yaml)));
    for namespace in all
        .iter()
        .flatten()
        .filter(|object| object["kind"] == "Namespace")
    {
        let metadata = &namespace["metadata"];
        let level = PodSecurity::deserialize(&metadata["labels"][ENFORCE_LABEL]).ok();
        levels.extend(metadata["name"].as_str().map(str::to_owned).zip(level));
    }
    for (addon, objects) in addons.iter().zip(&all) {
        let of_chart = addon
            .chart
            .iter()
            .filter_map(|chart| Some((chart.namespace.as_str(), chart_need(chart)?)));
        let of_pods = objects
            .iter()
            .filter_map(security::pods_of)
            .filter_map(|(namespace, pod)| Some((namespace, pod_need(pod)?)));
        let level = |namespace: &str| levels.get(namespace).copied().unwrap_or(default);
        let refused = of_chart.chain(of_pods).filter(|(namespace, need)| {
            *namespace != EXEMPT_NAMESPACE && level(namespace) > need.1
        });
        if let Some((namespace, (what, needed))) = refused.min_by_key(|(_, need)| need.1) {
            warnings.push(format!(
                "the add-on {} uses {what}, which the Pod Security level {} refuses in the namespace {namespace}; set `podSecurity: {needed}` for the add-on",
                addon.name,
                level(namespace)
            ));
        }
    }
    warnings
}

/// Leaves out CRDs, which can make up megabytes of a manifest.
fn objects(yaml: &str) -> Vec<Value> {
    let texts = yaml
        .split("\n---")
        .filter(|text| !text.contains("\nkind: CustomResourceDefinition"));
    let documents = texts
        .filter_map(|text| charts::documents(text).ok())
        .flatten();
    documents
        .flat_map(|document| {
            document["items"]
                .as_array()
                .cloned()
                .unwrap_or_else(|| vec![document])
        })
        .collect()
}

/// Knows the common reasons only. The apply asks the API server.
fn pod_need(pod: &Value) -> Option<Need> {
    let containers = || items(&pod["containers"]).chain(items(&pod["initContainers"]));
    let contexts = || containers().map(|container| &container["securityContext"]);
    let mut added = contexts().flat_map(|context| items(&context["capabilities"]["add"]));
    let mut ports = containers().flat_map(|container| items(&container["ports"]));
    let mut images = containers().filter_map(|container| container["image"].as_str());
    let uses = [
        ("hostNetwork", pod["hostNetwork"] == true),
        ("hostPID", pod["hostPID"] == true),
        ("hostIPC", pod["hostIPC"] == true),
        (
            "a hostPath volume",
            items(&pod["volumes"]).any(|volume| volume["hostPath"].is_object()),
        ),
        (
            "a privileged container",
            contexts().any(|context| context["privileged"] == true),
        ),
        (
            "added capabilities",
            added.any(|name| {
                BASELINE_CAPABILITIES
                    .split(' ')
                    .all(|allowed| *name != allowed)
            }),
        ),
        (
            "a hostPort",
            ports.any(|port| port["hostPort"].as_u64() > Some(0)),
        ),
        (
            CREATES,
            images.any(|image| CREATORS.iter().any(|part| image.contains(part))),
        ),
    ];
    let is_restricted = |context: &Value| {
        let either = [context, &pod["securityContext"]];
        context["allowPrivilegeEscalation"] == false
            && items(&context["capabilities"]["drop"]).any(|name| name == "ALL")
            && either.iter().any(|one| one["runAsNonRoot"] == true)
            && either.iter().any(|one| one["seccompProfile"].is_object())
    };
    match uses.into_iter().find(|(_, is_used)| *is_used) {
        Some((what, _)) => Some((what, PodSecurity::Privileged)),
        None => (!contexts().all(is_restricted)).then_some((
            "a container without a restricted securityContext",
            PodSecurity::Baseline,
        )),
    }
}

/// The coordinator renders no chart, so only the lines count that depend on no condition.
fn chart_need(chart: &Chart) -> Option<Need> {
    let archive = BASE64.decode(chart.archive.as_bytes()).ok()?;
    let what = charts::find(&archive[..], |path, content| {
        let text = String::from_utf8_lossy(content);
        let name = text
            .lines()
            .find_map(|line| line.strip_prefix("name:"))
            .filter(|_| path == "Chart.yaml");
        match name {
            Some(name) if name.contains("tigera-operator") => Some("the host's network or files"),
            Some(name) => CREATORS
                .iter()
                .any(|part| name.contains(part))
                .then_some(CREATES),
            None => unconditional_access(&text)
                .filter(|_| path.starts_with("templates/") && !path.contains("/_")),
        }
    })?;
    Some((what, PodSecurity::Privileged))
}

/// A document without containers does not count, because a PersistentVolume may have a `hostPath`.
fn unconditional_access(template: &str) -> Option<&'static str> {
    // A condition may span several documents.
    let mut depth = 0;
    let mut lines = template.split("\n---").flat_map(|document| {
        let has_containers = document.contains("containers:");
        document.lines().map(move |line| (line, has_containers))
    });
    lines.find_map(|(line, has_containers)| {
        for action in line.split("{{").skip(1) {
            match action
                .trim_start_matches(['-', ' '])
                .split([' ', '}', '('])
                .next()
            {
                Some("if" | "with" | "range" | "define") => depth += 1,
                Some("end") => depth -= 1,
                _ => {}
            }
        }
        let field = line.trim_start_matches([' ', '-']);
        let found = HOST_ACCESS
            .into_iter()
            .find(|sign| depth == 0 && has_containers && field.starts_with(sign))?;
        found.split(':').next()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn warns(yaml: String, chart: Option<Chart>) -> bool {
        let mut addon = Manifest {
            yaml,
            chart,
            ..Manifest::default()
        };
        let found = warnings(std::slice::from_ref(&addon), PodSecurity::Baseline);
        addon.pod_security = PodSecurity::Privileged.to_string();
        let in_default = usize::from(addon.chart.is_some());
        assert_eq!(warnings(&[addon], PodSecurity::Baseline).len(), in_default);
        !found.is_empty()
    }

    #[test]
    fn an_addon_that_needs_the_host_is_named_until_it_has_its_level() {
        let host = "hostNetwork: true, containers: []";
        let provisioner = "containers: [{image: rancher/local-path-provisioner}]";
        let admin = "containers: [{securityContext: {capabilities: {add: [NET_ADMIN]}}}]";
        for (namespace, pod, expected) in [
            ("a", host, true),
            ("kube-system", host, false),
            ("labelled", host, false),
            ("a", provisioner, true),
            ("a", admin, true),
            ("a", &admin.replace("NET_ADMIN", "CHOWN"), false),
        ] {
            let yaml = format!(
                "kind: Namespace\nmetadata: {{name: labelled, labels: {{{ENFORCE_LABEL}: privileged}}}}\n---\n\
                 kind: DaemonSet\nmetadata: {{namespace: {namespace}}}\nspec: {{template: {{spec: {{{pod}}}}}}}"
            );
            assert_eq!(warns(yaml, None), expected, "{namespace} {pod}");
        }
        for (template, expected) in [
            (
                "containers:\n{{- if .a }}\n{{- end }}\n  hostNetwork: true",
                true,
            ),
            (
                "containers:\n{{- if .a }}\n  hostNetwork: true\n{{- end }}",
                false,
            ),
            ("containers: []\n---\nspec:\n  hostPath: {path: /a}", false),
        ] {
            let chart = Some(charts::testing::chart(
                &[("templates/a.yaml", template.as_bytes())],
                "",
            ));
            assert_eq!(warns(String::new(), chart), expected, "{template}");
        }
    }
}
