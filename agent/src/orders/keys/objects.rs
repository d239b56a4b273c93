//! Takes the cluster's objects to a stage, once all API servers are there.

use crate::context::{Context, Done, Outcome};
use crate::etcd::{EtcdAccess, EtcdClient};
use crate::host::{bundle, files, flags};
use crate::kubeadm::{encryption, ownership, trust, wait};
use crate::kubernetes::objects::config_value;
use crate::kubernetes::prelude::*;
use k8s_openapi::api::core::v1::{ConfigMap, Secret};
use quorate_proto::v1::{ClusterKey, Code, KeyStage, Problem, RotateKeys};
use serde_json::json;
use std::time::Duration;

/// Pods get the CAs from these.
const ROOT_CAS: &str = "metadata.name=kube-root-ca.crt";
/// The controller manager may have to elect a leader first, and writes 20 objects a second.
const CONTROLLER_TIMEOUT: Duration = Duration::from_secs(300);
const ETCD_TIMEOUT: Duration = Duration::from_secs(10);
/// The second pass confirms the first, and the third one allows for conflicts.
const PASSES: usize = 3;

pub async fn run(context: &Context, order: &RotateKeys) -> Done {
    ownership::require(context)?;
    let client = &client::admin(&context.paths)?;
    let signs = order.stage() == KeyStage::Sign;
    let has = |key| order.keys().any(|it| it == key);
    if has(ClusterKey::KubernetesCa) || has(ClusterKey::FrontProxyCa) {
        trust::publish(context, client).await?;
    }
    if has(ClusterKey::KubernetesCa) {
        wait_for_root_cas(context, client).await?;
    }
    if signs && has(ClusterKey::ServiceAccount) {
        for secret in token_secrets(client).await? {
            context.say(format!(
                "replacing the token in Secret {}",
                secret.qualified_name()
            ));
            // The controller manager signs a token for a Secret that has none.
            let secrets = Api::<Secret>::namespaced(client.clone(), secret.namespace_name());
            secrets
                .update(secret.name(), |_| {
                    Ok(Some(json!({"data": {"token": null}})))
                })
                .await?;
        }
    }
    if signs && has(ClusterKey::Encryption) {
        encrypt_secrets(context, client).await?;
    }
    Ok(Outcome::done())
}

/// The Secrets that hold a token of a service account.
pub async fn token_secrets(client: &Client) -> Result<Vec<Slim<Secret>>, Problem> {
    let of_type = ListParams::default().fields("type=kubernetes.io/service-account-token");
    Api::all(client.clone()).list_all(&of_type).await
}

async fn wait_for_root_cas(context: &Context, client: &Client) -> Result<(), Problem> {
    let cas = bundle::read(&context.paths.pki().join("ca.crt"))?;
    let what = "kube-controller-manager to publish the CAs";
    wait::until(context, what, CONTROLLER_TIMEOUT, async || {
        let all: Vec<ConfigMap> = Api::all(client.clone())
            .list_all(&ListParams::default().fields(ROOT_CAS))
            .await?;
        // A --root-ca-file of the user's may have more.
        let lacks = |it: &&ConfigMap| {
            cas.iter().any(|ca| {
                !bundle::blocks(config_value(it, "ca.crt").unwrap_or_default()).contains(ca)
            })
        };
        match all.iter().find(lacks) {
            Some(it) => Err(Problem::new(
                Code::NotReady,
                format!("ConfigMap {} lacks a CA", it.qualified_name()),
            )),
            None => Ok(()),
        }
    })
    .await
}

/// Rewrites the Secrets, one at a time, until etcd has none that the key in use has not encrypted.
async fn encrypt_secrets(context: &Context, client: &Client) -> Result<(), Problem> {
    let paths = &context.paths;
    let failed = |what: String| Problem::new(Code::KeyRotation, what);
    let prefix = encryption::prefix(&paths.pki())?
        .ok_or_else(|| failed("no key encrypts on this control plane".to_owned()))?;
    let manifest = files::read_text(&paths.manifest("kube-apiserver.yaml"))?;
    let root = flags::value(&manifest, &["--etcd-prefix"]).unwrap_or("/registry");
    let folder = format!("/{}/secrets", root.trim_matches('/'));
    let etcd = etcd(context).await?;

    let mut stale = Vec::new();
    for _ in 0..PASSES {
        stale = etcd
            .keys_below(&folder, |value| !value.starts_with(prefix.as_bytes()))
            .await?;
        if stale.is_empty() {
            return Ok(());
        }
        context.say(format!(
            "encrypting {} Secrets with the new key",
            stale.len()
        ));
        for (namespace, name) in stale.iter().filter_map(|it| it.split_once('/')) {
            // An API server stores an unchanged object again if another key has encrypted it.
            let secrets = Api::<Secret>::namespaced(client.clone(), namespace);
            secrets.update(name, |_| Ok(Some(json!({})))).await?;
        }
    }
    Err(failed(format!(
        "{} Secrets are not encrypted with the new key",
        stale.len()
    ))
    .at(stale.first().cloned().unwrap_or_default())
    .because("an API server that quorate does not manage writes them"))
}

/// A client of the local member, or of the first external one that serves.
async fn etcd(context: &Context) -> Result<EtcdClient, Problem> {
    let access = EtcdAccess::required(&context.paths)?;
    for external in context
        .cluster()?
        .etcd_servers
        .iter()
        .filter_map(|it| access.for_url(it))
    {
        let client = EtcdClient::new(&external, ETCD_TIMEOUT);
        if client.linearizable_read().await.is_ok() {
            return Ok(client);
        }
    }
    Ok(EtcdClient::new(&access, ETCD_TIMEOUT))
}
