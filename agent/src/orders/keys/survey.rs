//! Finds what a rotation cannot do, or leaves to the operator. Changes nothing.

use super::objects::token_secrets;
use super::{KeyFiles, missing_keys};
use crate::context::{Context, Done, Outcome};
use crate::findings::{fatal, warning};
use crate::host::{bundle, files, flags};
use crate::kubernetes::objects::nodes;
use crate::kubernetes::prelude::*;
use crate::kubernetes::{evictions, key_users};
use crate::state::next_keys::NextKeys;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use quorate_proto::kubeadm::ours::CERTIFICATES;
use quorate_proto::v1::{CheckName, ClusterKey, Code, Finding, KeyStage, Problem, RotateKeys};

/// Bounds the objects that a message names.
const NAMED: usize = 10;

pub async fn run(context: &Context, order: &RotateKeys) -> Done {
    let keys = KeyFiles::of(order)?;
    let client = &client::admin(&context.paths)?;
    let has = |key| keys.iter().any(|it| it.key == key);
    let mut warnings: Vec<Finding> = Vec::new();
    let mut warn = |names: Vec<String>, what: &str, next: &str| {
        let more = if names.len() > NAMED {
            " and others"
        } else {
            ""
        };
        let what = format!(
            "{what}: {}{more}",
            names[..names.len().min(NAMED)].join(", ")
        );
        let problem = Problem::new(Code::KeyRotation, what).next(next);
        warnings.extend((!names.is_empty()).then(|| warning(CheckName::KeyRotation, problem)));
    };

    let count = |key: &&KeyFiles| {
        bundle::read(&context.paths.pki().join(key.bundle)).map_or(0, |it| it.len())
    };
    let crowded = keys
        .iter()
        .filter(|it| order.stage() != KeyStage::Trust && count(it) > 2);
    warn(
        crowded
            .map(|it| format!("{CERTIFICATES}/{}", it.bundle))
            .collect(),
        "only the new key stays in these files, which have others of yours",
        "add yours again afterwards",
    );
    if has(ClusterKey::KubernetesCa) || has(ClusterKey::ServiceAccount) {
        let (mut kept, mut kept_plugins) = (Vec::new(), Vec::new());
        // The pods of one node are in memory at a time. The empty name selects those that have no node yet.
        for node in nodes::uids(client)
            .await?
            .into_keys()
            .chain([String::new()])
        {
            let pods = Api::<Pod>::all(client.clone())
                .list_cached(&on_node(&node))
                .await?;
            let users = key_users::of_node(&pods, i64::MAX, key_users::Spare::Immovable);
            kept.extend(users.kept.into_iter().map(Pod::qualified_name));
            kept_plugins.extend(users.kept_plugins.into_iter().map(Pod::qualified_name));
        }
        warn(
            kept,
            "pods that run to completion and pods without a controller are not restarted",
            "if they call the API, create them again before you complete the rotation",
        );
        warn(
            kept_plugins,
            "these storage plugins are not restarted, because a pod that stays has a volume on their node",
            "delete them once that pod has ended, and before you complete the rotation",
        );
        let budgets = all_of::<PodDisruptionBudget>(client).await?;
        warn(
            evictions::blocking(budgets.iter()),
            "these PodDisruptionBudgets allow no eviction",
            "unless an operator relaxes them once a node is cordoned, add replicas or relax them, or the rotation stops at their pods",
        );
    }
    if has(ClusterKey::ServiceAccount) {
        let secrets = token_secrets(client).await?;
        warn(
            secrets.iter().map(|it| it.qualified_name()).collect(),
            "the completion replaces the tokens in these Secrets",
            "copies of them stop working then, so hand out the new ones",
        );
    }

    let mut refusals = obstacles(context, &keys)?;
    // There is no rollback once the completion is admitted.
    if order.stage() == KeyStage::Sign && NextKeys::of(&context.paths.pki(), &order.id)?.is_none() {
        refusals.push(
            missing_keys()
                .at(&context.node()?.name)
                .next("run quorate certificates rotate --rollback, and begin again"),
        );
    }
    let refusals = refusals
        .into_iter()
        .map(|it| fatal(CheckName::KeyRotation, it));
    let findings = refusals.chain(warnings).collect();
    Ok(Outcome::with(|result| result.findings = findings))
}

/// The keys that the administrator manages on this control plane.
pub(super) fn obstacles(context: &Context, keys: &[KeyFiles]) -> Result<Vec<Problem>, Problem> {
    let paths = &context.paths;
    // An interrupted order may have set the manifest aside, after this check.
    let manifest = files::read_text(&paths.manifest("kube-apiserver.yaml")).ok();
    let node = &context.node()?.name;
    let obstacle = |key: &KeyFiles| {
        let path = format!("{CERTIFICATES}/{}", key.bundle);
        let cause = match key.names().find(|it| !paths.pki().join(it).exists()) {
            Some(name) => format!("{node} does not have {CERTIFICATES}/{name}"),
            None if flags::value(manifest.as_ref()?, &[key.flag]) == Some(&path) => return None,
            None => format!("on {node}, the API server's {} is not {path}", key.flag),
        };
        let problem = Problem::new(
            Code::RefusedKeys,
            format!("quorate does not manage {}", key.bundle),
        );
        Some(
            problem
                .at(node)
                .because(cause)
                .next("name the other keys with --key"),
        )
    };
    Ok(keys.iter().filter_map(obstacle).collect())
}
