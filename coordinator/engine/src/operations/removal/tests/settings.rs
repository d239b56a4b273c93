//! Tests settings that cannot be applied to joined nodes, and that stay pending until those nodes are replaced.

use super::*;
use crate::testing::finding;

const CERT_SAN: &str = "config: {apiVersion: kubeadm.k8s.io/v1beta4, kind: ClusterConfiguration, \
                        etcd: {local: {peerCertSANs: [a.example]}}}";
const NO_PROXY: &str = "config: {apiVersion: kubeadm.k8s.io/v1beta4, kind: ClusterConfiguration, proxy: {disabled: true}}";
const N5: &str = "  - {name: n5, address: 10.0.0.5, roles: [worker]}\n";
const SAN: &str = "ClusterConfiguration.etcd.local.peerCertSANs";

/// The first of `members` also runs workloads; n4 is a worker.
fn cluster_file(members: &[&str], kubernetes: &str) -> String {
    let kubeadm = format!("distribution: kubeadm\nversion: v1.33.13\nkubernetes: {{{kubernetes}}}");
    file(members)
        .replace("distribution: etcd", &kubeadm)
        .replacen("[etcd]", "[control-plane, worker]", 1)
        .replace("[etcd]", "[control-plane]")
        .replace(":2379", ":6443")
        + "  - {name: n4, address: 10.0.0.4, roles: [worker]}\n"
}

async fn formed() -> (Arc<World>, Arc<Engine>) {
    let (world, _, engine) = unformed(&["n1", "n2", "n3", "n4", "n5", "lb"]);
    assert!(applied(&engine, cluster_file(&THREE, "")).await.is_empty());
    (world, engine)
}

fn lines(pending: &[PendingSettings]) -> Vec<String> {
    let line =
        |it: &PendingSettings| format!("{} on {}", it.settings.join(" "), it.nodes.join(" "));
    pending.iter().map(line).collect()
}

/// Applies the file, and returns the settings that are still pending.
async fn applied(engine: &Engine, file: String) -> Vec<String> {
    let operation = begin_apply(engine, file).await;
    done(engine, &operation).await;
    lines(&end(engine, &operation).await.pending_settings)
}

#[tokio::test(start_paused = true)]
async fn a_changed_setting_is_pending_until_the_file_changes_back() {
    let (_world, engine) = formed().await;
    let changed = || cluster_file(&THREE, CERT_SAN);
    let expected = [format!("{SAN} on n1 n2 n3")];
    let first = plan_file(&engine, changed()).await;
    assert_eq!(lines(&first.pending_settings), expected);
    assert_eq!(applied(&engine, changed()).await, expected);

    let later = plan_file(&engine, changed()).await;
    assert_eq!(lines(&later.pending_settings), expected);
    assert!(later.only_pending_settings && !later.nothing_to_do);
    assert!(later.warnings.contains(&later.pending_settings[0].message));

    assert!(applied(&engine, cluster_file(&THREE, "")).await.is_empty());
    let reverted = plan_file(&engine, cluster_file(&THREE, "")).await;
    assert!(reverted.nothing_to_do);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_joins_afterwards_has_the_setting() {
    let (_world, engine) = formed().await;
    let both = format!("{CERT_SAN}, containerd: {{sandboxImage: 'pause:9'}}");
    applied(&engine, cluster_file(&THREE, &both)).await;
    remove(&engine, replacement("n2", "n5", "10.0.0.5")).await;
    let later = plan_file(&engine, cluster_file(&["n1", "n5", "n3"], &both)).await;
    assert_eq!(lines(&later.pending_settings), [format!("{SAN} on n1 n3")]);
    assert_eq!(
        applied(&engine, cluster_file(&["n1", "n5", "n3"], "")).await,
        [format!("{SAN} on n5")]
    );
}

#[tokio::test(start_paused = true)]
async fn the_config_maps_are_updated_before_a_new_worker_joins() {
    let (world, engine) = formed().await;
    let config = "config: [{apiVersion: kubelet.config.k8s.io/v1beta1, kind: KubeletConfiguration, maxPods: 50}, \
                  {apiVersion: kubeproxy.config.k8s.io/v1alpha1, kind: KubeProxyConfiguration, mode: ipvs}]";
    let more = cluster_file(&THREE, config) + N5;
    assert_eq!(applied(&engine, more).await, [""; 0]);
    assert_eq!(recipients(&world, "update-node"), ["n1", "n2", "n3", "n4"]);
    let kubelet = world.state().nodes["n5"].kubeadm.kubelet.clone();
    assert_contains(&kubelet.expect("a kubelet").config, "maxPods");
}

#[tokio::test(start_paused = true)]
async fn disabling_a_running_kube_proxy_stays_pending_after_an_upload() {
    let (_world, engine) = formed().await;
    let more = cluster_file(&THREE, NO_PROXY) + N5;
    assert_eq!(
        applied(&engine, more).await,
        ["ClusterConfiguration.proxy.disabled on "]
    );
}

#[tokio::test(start_paused = true)]
async fn a_disabled_kube_proxy_is_no_longer_pending_once_it_is_deleted() {
    let (world, engine) = formed().await;
    applied(&engine, cluster_file(&THREE, NO_PROXY)).await;
    let absent = Some(quorate_proto::v1::Reason::NotInstalled);
    for (name, seen, settled) in [
        ("KubeProxy", None, false),
        ("DNS", absent, false),
        ("KubeProxy", absent, true),
    ] {
        edit_report(&world, "n1", |report| {
            let found = finding(name, Severity::Ok, None).with_reason(seen);
            report.kube.as_mut().expect("a view").cluster_components = vec![found];
        });
        let plan = plan_file(&engine, cluster_file(&THREE, NO_PROXY)).await;
        assert_eq!(plan.nothing_to_do, settled, "{name}: {seen:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn documents_that_an_earlier_release_stored_only_warn() {
    const OLD: &str = "{apiVersion: kubeadm.k8s.io/v1beta4, kind: ClusterConfiguration, \
                       kubernetesVersion: v1.33.13, apiServer: {certSans: [a.example]}}";
    let (_world, engine) = formed().await;
    let file = || cluster_file(&THREE, &format!("config: '{OLD}'"));
    assert_eq!(plan_file(&engine, file()).await.refusals.len(), 1);

    let mut record = cluster_record(&engine);
    record.spec.documents.own = vec![OLD.to_owned()];
    record.spec.documents.security = None;
    record.spec.cluster.kubeadm_documents = vec![OLD.to_owned()];
    record
        .spec
        .cluster
        .set_defaults(quorate_proto::v1::Defaults::Kubeadm);
    record.uploaded_documents = None;
    let put = Transaction::new().put(Key::cluster("c"), &record);
    engine.shared.store.commit(put).await.expect("stored");
    let plan = plan_file(&engine, file()).await;
    assert!(plan.nothing_to_do, "{plan:?}");
    assert!(plan.warnings.iter().any(|it| it.contains("certSANs")));
}

#[tokio::test(start_paused = true)]
async fn a_joined_node_keeps_its_address_when_its_agent_lists_another_first() {
    let (world, engine) = formed().await;
    edit_report(&world, "n4", |report| {
        report.host = Some(HostFacts {
            addresses: vec!["192.0.2.4".into(), "10.0.0.4".into()],
            ..HostFacts::default()
        });
    });
    let file = cluster_file(&THREE, "").replace("address: 10.0.0.4, ", "");
    let plan = plan_file(&engine, file).await;
    assert!(plan.nothing_to_do, "{:?}", plan.refusals);
}
