//! Updates kubeadm's ConfigMaps after `kubernetes.config` has changed. A worker reads its kubelet configuration from them when it joins.
//! Only the objects whose documents changed are written, so edits that an administrator made to the others are kept.

use super::control_plane::bootstrap;
use crate::context::{Context, Done, Outcome};
use crate::kubeadm::command::{capture_stdout, kubeadm, phase};
use crate::kubeadm::config::Config;
use crate::kubeadm::documents::{self, Kind};
use crate::kubeadm::ownership;
use crate::kubernetes::health::workload::Workload;
use crate::kubernetes::objects::config_value;
use crate::kubernetes::objects::in_system;
use crate::kubernetes::objects::{kube_proxy, kubeadm_config};
use crate::kubernetes::prelude::*;
use k8s_openapi::api::apps::v1::DaemonSet;
use k8s_openapi::api::core::v1::ConfigMap;
use quorate_proto::kubeadm::documents::read;
use quorate_proto::v1::{Code, Problem, UploadConfig};
use serde_json::{Value, json};

/// The revision of the cluster file that kube-proxy was last restarted for.
const REVISION: &str = "quorate.dev/config-revision";

pub async fn run(context: &Context, action: &UploadConfig) -> Done {
    ownership::require(context)?;
    let changes = Changes::between(
        &action.previous_documents,
        &context.cluster()?.kubeadm_documents,
    )?;
    let config = running_config(context).await?;
    if changes.cluster {
        phase(context, &["upload-config", "kubeadm"], &config.for_init()).await?;
    }
    if changes.kubelet {
        phase(context, &["upload-config", "kubelet"], &config.for_init()).await?;
    }
    if changes.dns {
        update_coredns(context, &config.for_init()).await?;
    }
    if changes.proxy {
        update_kube_proxy(context, &config.for_init(), &action.previous_documents).await?;
    }
    Ok(Outcome::done())
}

/// With the version that the cluster runs, which differs from the cluster file's before an update and after `kubeadm upgrade`.
pub async fn running_config(context: &Context) -> Result<Config, Problem> {
    let mut cluster = context.cluster()?.clone();
    let stored = in_system(&client::admin(&context.paths)?)
        .find(kubeadm_config::NAME)
        .await?;
    if let Some(version) = stored.as_ref().and_then(running_version) {
        cluster.version = version;
    }
    Config::build(&cluster, context.node()?)
}

/// Installs CoreDNS, or changes its image, which is all that the documents decide about it. kubeadm's phase would replace the whole
/// Deployment, and also a Corefile that differs from the default one only in its upstream server.
async fn update_coredns(context: &Context, config: &str) -> Result<(), Problem> {
    let coredns = Workload::coredns();
    let deployments = coredns.api(&client::admin(&context.paths)?);
    match deployments.exists(&coredns.name).await? {
        true => set_image(context, &coredns, config).await,
        false => phase(context, &["addon", "coredns"], config).await,
    }
}

/// Gives CoreDNS or kube-proxy the image that kubeadm chooses for this configuration.
pub async fn set_image(
    context: &Context,
    workload: &Workload,
    config: &str,
) -> Result<(), Problem> {
    let objects = workload.api(&client::admin(&context.paths)?);
    let mut deployment = objects
        .find(&workload.name)
        .await?
        .map_or_default(|it| it.data);
    let listed = capture_stdout(context, &["config", "images", "list"], config).await?;
    let name = format!("/{}:", workload.name);
    let image = listed.lines().find(|it| it.contains(&name));
    let field = deployment.pointer_mut("/spec/template/spec/containers/0/image");
    let (Some(image), Some(field)) = (image, field) else {
        return Err(Problem::new(
            Code::KubeadmFailed,
            format!("cannot determine the image of {}", workload.name),
        )
        .at(objects.path(&workload.name)));
    };
    *field = json!(image.trim());
    let containers = &deployment["spec"]["template"]["spec"]["containers"];
    let patch = json!({"spec": {"template": {"spec": {"containers": containers}}}});
    objects.merge(&workload.name, &patch).await.map(drop)
}

/// Installs kube-proxy, or changes what the documents have changed. kubeadm's phase would replace the whole ConfigMap and DaemonSet.
async fn update_kube_proxy(
    context: &Context,
    config: &str,
    previous: &[String],
) -> Result<(), Problem> {
    const PHASE: [&str; 4] = ["init", "phase", "addon", "kube-proxy"];
    let client = &client::admin(&context.paths)?;
    let (daemon_sets, maps) = (
        in_system::<DaemonSet>(client),
        in_system::<ConfigMap>(client),
    );
    if !daemon_sets.exists(kube_proxy::NAME).await? || !maps.exists(kube_proxy::NAME).await? {
        kubeadm(context, &PHASE, config).await?;
        return bootstrap::request_cpu_for_kube_proxy(context).await;
    }
    let printed = capture_stdout(
        context,
        &[&PHASE[..], &["--print-manifest"]].concat(),
        config,
    )
    .await?;
    let generated = read(&printed)?
        .into_iter()
        .find(|it| it["kind"] == "ConfigMap");
    let generated = serde_json::from_value(generated.unwrap_or_default()).map_err(|_| {
        Problem::new(
            Code::KubeadmFailed,
            "kubeadm has printed no ConfigMap for kube-proxy",
        )
    })?;
    let [before, after] = [previous, &context.cluster()?.kubeadm_documents]
        .map(|it| documents::parse(it).unwrap_or_default());
    let settings = [&before, &after].map(|it| merged(it, Kind::KubeProxy));
    maps.update(kube_proxy::NAME, |it| {
        kube_proxy::settings_patch(it, &generated, settings.each_ref())
    })
    .await?;
    if merged(&before, Kind::Cluster)["imageRepository"]
        != merged(&after, Kind::Cluster)["imageRepository"]
    {
        set_image(context, &Workload::kube_proxy(), config).await?;
    }
    // kube-proxy reads its ConfigMap only when it starts. A changed pod template replaces its pods one at a time.
    let annotations = json!({REVISION: context.order.generation.to_string()});
    let patch = json!({"spec": {"template": {"metadata": {"annotations": annotations}}}});
    daemon_sets.merge(kube_proxy::NAME, &patch).await.map(drop)
}

#[derive(Debug, PartialEq, Eq)]
struct Changes {
    cluster: bool,
    kubelet: bool,
    dns: bool,
    proxy: bool,
}

impl Changes {
    fn between(previous: &[String], current: &[String]) -> Result<Self, Problem> {
        // The previous documents may be the mistake that is being corrected.
        let previous = documents::parse(previous).unwrap_or_default();
        let current = documents::parse(current)?;
        let pair = |kind| (merged(&previous, kind), merged(&current, kind));
        let differs = |(before, after): (Value, Value)| before != after;
        let (before, after) = pair(Kind::Cluster);
        let moved = before["imageRepository"] != after["imageRepository"];
        let changed = |addon: &str| moved || before[addon] != after[addon];
        let enabled = |addon: &str| after[addon]["disabled"] != true;
        Ok(Changes {
            cluster: before != after,
            kubelet: differs(pair(Kind::Kubelet)),
            dns: enabled("dns") && changed("dns"),
            proxy: enabled("proxy") && (changed("proxy") || differs(pair(Kind::KubeProxy))),
        })
    }
}

fn merged(all: &[(Kind, Value)], kind: Kind) -> Value {
    let mut merged = kind.document();
    for (_, document) in all.iter().filter(|(it, _)| *it == kind) {
        documents::merge(&mut merged, document);
    }
    merged
}

fn running_version(config_map: &ConfigMap) -> Option<String> {
    let text = config_value(config_map, "ClusterConfiguration")?;
    let configuration: Value = quorate_proto::yaml::from_str(text).ok()?;
    Some(configuration["kubernetesVersion"].as_str()?.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::tool::Output;
    use crate::kubernetes::testing;
    use crate::kubernetes::testing::FakeApi;
    use crate::orders::testing::{context_at, with_programs};

    fn document(kind: Kind, body: &str) -> Vec<String> {
        let api_version = kind.api_version();
        let kind = kind.name();
        vec![format!("apiVersion: {api_version}\nkind: {kind}\n{body}\n")]
    }

    #[test]
    fn only_objects_whose_documents_changed_are_written() {
        use Kind::{Cluster, Join, KubeProxy, Kubelet};
        for (kind, body, cluster, kubelet, dns, proxy) in [
            (Cluster, "# a comment", false, false, false, false),
            (Cluster, "clusterName: a", true, false, false, false),
            (Cluster, "dns: {imageTag: v1}", true, false, true, false),
            (Cluster, "imageRepository: a", true, false, true, true),
            (Kubelet, "maxPods: 50", false, true, false, false),
            (KubeProxy, "mode: ipvs", false, false, false, true),
            (Join, "skipPhases: []", false, false, false, false),
        ] {
            let expected = Changes {
                cluster,
                kubelet,
                dns,
                proxy,
            };
            let changed = document(kind, body);
            assert_eq!(Changes::between(&[], &changed).unwrap(), expected, "{body}");
            assert_eq!(Changes::between(&changed, &[]).unwrap(), expected, "{body}");
        }
    }

    #[test]
    fn an_addon_is_installed_when_it_is_enabled_and_left_alone_when_it_is_disabled() {
        let disabled = document(Kind::Cluster, "proxy: {disabled: true}");
        assert!(!Changes::between(&[], &disabled).unwrap().proxy);
        assert!(Changes::between(&disabled, &[]).unwrap().proxy);
    }

    #[tokio::test]
    async fn a_running_coredns_gets_only_a_new_image() {
        let api = FakeApi::start().await;
        let context = context_at(&api.paths);
        let spec = |image: &str| json!({"replicas": 5, "template": {"spec": {"containers": [{"image": image, "args": ["edited"]}]}}});
        let path = Workload::coredns().path();
        api.put(&path, json!({"metadata": {}, "spec": spec("old")}));
        let play = |words: &[&str], _: &str| {
            assert!(!words.contains(&"addon"), "{words:?}");
            Some(Output::fake(
                0,
                "a.example/kube-proxy:v1\na.example/coredns:v2\n",
            ))
        };
        let result = with_programs(play, update_coredns(&context, "")).await;
        assert_eq!(result, Ok(()));
        assert_eq!(api.get(&path)["spec"], spec("a.example/coredns:v2"));
    }

    #[test]
    fn the_version_of_an_upgraded_cluster_is_read() {
        let stored = json!({"data": {"ClusterConfiguration": "kubernetesVersion: v1.34.1\n"}});
        assert_eq!(
            running_version(&testing::object(stored)).as_deref(),
            Some("v1.34.1")
        );
        assert_eq!(running_version(&ConfigMap::default()), None);
    }
}
