//! Lists and creates the objects that have been deleted. An object that exists keeps its edits.

use super::control_plane::bootstrap;
use super::upload_config;
use crate::addons;
use crate::context::{Context, Done, Outcome};
use crate::host::files;
use crate::kubeadm::command::capture_stdout;
use crate::kubeadm::config::Config;
use crate::kubeadm::{ownership, wait};
use crate::kubernetes::health::workload::Workload;
use crate::kubernetes::inventory::{self, ADMINS, BuiltIn, copies::Copies};
use crate::kubernetes::kubeconfig::Kubeconfig;
use crate::kubernetes::prelude::*;
use crate::net::http::Target;
use crate::orders::nodes::recreate;
use crate::orders::spread_dns;
use k8s_openapi::api::core::v1::Namespace;
use k8s_openapi::api::rbac::v1::ClusterRoleBinding;
use quorate_proto::kubeadm::documents::read;
use quorate_proto::v1::{
    ApplyManifests, Code, Inventory, ListMissing, MissingObject, ObjectOwner, Problem, PutBack,
};
use serde_json::{Value, json};
use std::time::Duration;

const AUTHORIZED_WITHIN: Duration = Duration::from_secs(20);

/// The next report has the same result.
async fn read_afresh(context: &Context, client: &Client) -> Result<Vec<MissingObject>, Problem> {
    let mut copies = Copies::load(&context.paths, &context.cluster()?.id);
    let missing = inventory::missing(client, &mut copies).await?;
    files::write_json(&inventory::newest_file(&context.paths), &missing)?;
    Ok(missing)
}

pub async fn list(context: &Context, order: &ListMissing) -> Done {
    let client = client::admin(&context.paths)?;
    let mut missing = read_afresh(context, &client).await?;
    if missing
        .iter()
        .all(|object| object.unseen || object.name != ADMINS)
    {
        let nodes: Vec<_> = all_of(&client).await?;
        let mut of_nodes = recreate::missing(&nodes, &order.nodes);
        of_nodes.retain(|object| !missing.contains(object));
        missing.extend(of_nodes);
    }
    let mut outcome = Outcome::done();
    outcome.result.inventory = Some(Box::new(Inventory {
        missing,
        known: true,
    }));
    Ok(outcome)
}

pub async fn run(context: &Context, action: &ApplyManifests, order: &PutBack) -> Done {
    ownership::require(context)?;
    let client = client::admin(&context.paths)?;
    let copies = Copies::load(&context.paths, &context.cluster()?.id);
    if order.objects.iter().any(|name| name == ADMINS) {
        authorize_admins(context, &client).await?;
    }
    for node in &order.nodes {
        recreate::run(context, &client, node, copies.node(&node.name)).await?;
    }
    create_built_in(context, &client, &copies, &order.objects).await?;
    addons::put_back(context, action, &order.objects).await?;
    recreate::await_kubelets(context, &client, &order.nodes).await;
    read_afresh(context, &client).await?;
    Ok(Outcome::done())
}

async fn create_built_in(
    context: &Context,
    client: &Client,
    copies: &Copies,
    names: &[String],
) -> Result<(), Problem> {
    // In reverse, a workload comes after what its pods need.
    for wanted in inventory::built_in().into_iter().rev() {
        let api = wanted.api(client);
        if !names.contains(&wanted.name) || api.exists(wanted.own_name).await? {
            continue;
        }
        if let Some(copy) = copies.get(&wanted.name) {
            api.create_from(copy).await?;
        } else {
            api.create_from(&generate(context, &wanted).await?).await?;
            if wanted.name == Workload::coredns().to_string() {
                spread_dns::patch_new_deployment(context).await?;
            } else if wanted.name == Workload::kube_proxy().to_string() {
                bootstrap::request_cpu_for_kube_proxy(context).await?;
            }
        }
        context.say(format!("put back {}", wanted.name));
    }
    Ok(())
}

/// For an object of kube-proxy or CoreDNS that this control plane has never seen. The phase itself would replace the others too.
async fn generate(context: &Context, wanted: &BuiltIn) -> Result<Value, Problem> {
    let addon = if wanted.owner == ObjectOwner::Dns {
        "coredns"
    } else {
        "kube-proxy"
    };
    let config = upload_config::running_config(context).await?.for_init();
    let printed = capture_stdout(
        context,
        &["init", "phase", "addon", addon, "--print-manifest"],
        &config,
    )
    .await?;
    let is_wanted = |object: &Value| {
        inventory::name_of(object, object["metadata"]["namespace"].as_str()) == wanted.name
    };
    read(&printed)?.into_iter().find(is_wanted).ok_or_else(|| {
        Problem::new(
            Code::ObjectMissing,
            format!("this control plane has no copy of {}", wanted.name),
        )
        .next("create it with kubectl")
    })
}

/// Without this binding only `system:masters` may do anything, so a short-lived certificate of that group creates it.
async fn authorize_admins(context: &Context, client: &Client) -> Result<(), Problem> {
    const GROUP: &str = "kubeadm:cluster-admins";
    let config = Config::of(context)?.for_init();
    let words = [
        "kubeconfig",
        "user",
        "--client-name=quorate-repair",
        "--org=system:masters",
        "--validity-period=5m",
    ];
    let text = zeroize::Zeroizing::new(capture_stdout(context, &words, &config).await?);
    let file = context.paths.runtime().join("repair.conf");
    files::write_atomic(&file, text.as_bytes(), 0o600)?;
    let kubeconfig = Kubeconfig::read(&file);
    files::remove(&file)?;
    let target = Target {
        tls: kubeconfig?.tls()?,
        ..client::admin_target(&context.paths)?
    };
    let binding = json!({
        "metadata": {"name": GROUP},
        "roleRef": {"kind": "ClusterRole", "name": "cluster-admin"},
        "subjects": [{"kind": "Group", "name": GROUP}],
    });
    let bindings = Api::<ClusterRoleBinding>::all(client::connect(target, client::CALL_TIMEOUT)?);
    bindings.create_from(&binding).await?;
    let namespaces = Api::<Namespace>::all(client.clone());
    wait::until(
        context,
        "admin.conf to be authorized",
        AUTHORIZED_WITHIN,
        async || namespaces.exists("kube-system").await.map(drop),
    )
    .await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::objects::nodes::NODES;
    use crate::kubernetes::testing::FakeApi;
    use crate::orders::testing::context_at;

    #[tokio::test]
    async fn a_node_that_was_registered_again_misses_its_role() {
        let fake = FakeApi::start().await;
        let client = fake.kube();
        let mut copies = Copies::default();
        for (label, expected) in [
            ("a", false),
            ("node-role.kubernetes.io/control-plane", false),
            ("a", true),
            ("a", true),
        ] {
            fake.put(
                NODES,
                json!({"items": [{"metadata": {"name": "n1", "labels": {label: ""}}}]}),
            );
            let missing = inventory::missing(&client, &mut copies).await.unwrap();
            assert_eq!(
                missing
                    .iter()
                    .any(|object| object.owner() == ObjectOwner::Role),
                expected
            );
        }
    }

    #[tokio::test]
    async fn a_deleted_object_returns_with_its_edits_and_one_that_never_existed_is_not_missed() {
        const COREFILE: &str = "/api/v1/namespaces/kube-system/configmaps/coredns";
        let fake = FakeApi::start().await;
        let client = fake.kube();
        let mut copies = Copies::default();
        let edited = json!({"metadata": {"name": "coredns", "namespace": "kube-system"}, "data": {"Corefile": "edited"}});
        fake.put(COREFILE, edited.clone());
        fake.put(&Workload::coredns().path(), json!({}));
        fake.put(&Workload::kube_proxy().path(), json!({}));
        let absent = inventory::missing(&client, &mut copies).await.unwrap();
        assert!(
            absent
                .iter()
                .all(|object| object.owner() == ObjectOwner::Unspecified)
        );

        fake.remove(COREFILE);
        let missing = inventory::missing(&client, &mut copies).await.unwrap();
        let names = Vec::from_iter(
            missing
                .into_iter()
                .filter(|object| !object.unseen)
                .map(|object| object.name),
        );
        assert_eq!(names, ["ConfigMap kube-system/coredns"]);
        let context = context_at(&fake.paths);
        create_built_in(&context, &client, &copies, &names)
            .await
            .unwrap();
        assert_eq!(fake.get(COREFILE), edited);

        fake.put(COREFILE, json!({"data": "newer"}));
        create_built_in(&context, &client, &copies, &names)
            .await
            .unwrap();
        assert_eq!(fake.get(COREFILE)["data"], "newer");
    }
}
