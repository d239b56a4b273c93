//! Exports what another node needs to join, in the sealed part of the result only.

use crate::context::{Context, Done, Outcome};
use crate::host::{bundle, files, flags};
use crate::kubeadm::bootstrap_token::{self, Token};
use crate::kubeadm::wait::{self, until};
use crate::kubeadm::{baseline, flag_files, ownership, pki};
use crate::kubernetes::objects::cluster_info;
use crate::kubernetes::objects::in_system;
use crate::kubernetes::objects::tokens;
use crate::kubernetes::prelude::*;
use crate::paths::Paths;
use crate::state::{restored_keys, written_files};
use k8s_openapi::api::core::v1::Secret;
use quorate_pki::spki_pin_of_cert_pem;
use quorate_proto::kubeadm::encryption::{FLAG, keys};
use quorate_proto::v1::{Code, ExportJoinMaterial, FlagFile, JoinMaterial, Problem};
use std::time::Duration;

/// The controller manager signs within a second. A timeout is not a failure, because the joining node retries every 5 s.
const SIGNING_TIMEOUT: Duration = Duration::from_secs(10);

pub async fn run(context: &Context, action: &ExportJoinMaterial) -> Done {
    ownership::require(context)?;
    let paths = &context.paths;
    let mut material = JoinMaterial {
        ca_hashes: vec![ca_hash(&context.paths)?],
        ..JoinMaterial::default()
    };
    if action.member {
        material.flag_files = match action.backup {
            true => for_backup(context)?,
            false => for_joiner(context, &action.for_node)?,
        };
        let shared = pki::read_shared(paths)?.ok_or_else(|| {
            Problem::new(
                Code::NoAuthority,
                "this node does not have the cluster's CAs",
            )
            .at(paths.pki().display().to_string())
        })?;
        material.files = shared
            .iter()
            .map(|(name, bytes)| (name.clone(), bytes.to_vec()))
            .collect();
    } else {
        material.token = create_token(context, &action.for_node).await?;
    }
    Ok(Outcome::sealed(material))
}

/// Fails if the keys of the Secrets could be missing, so that such a backup never replaces a good one.
fn for_backup(context: &Context) -> Result<Vec<FlagFile>, Problem> {
    flag_files::static_pod(&context.paths, "kube-apiserver.yaml")?;
    let found = flag_files::collect(&context.paths)?;
    if let Some(file) = found
        .iter()
        .find(|file| file.flag == FLAG && keys(&file.content).is_none())
    {
        return Err(Problem::new(Code::BackupIncomplete, "the keys of the Secrets cannot be read")
            .at(format!("{}, {}", context.node()?.name, file.path))
            .because("the file is missing, or is no valid EncryptionConfiguration")
            .next("put the file back from another control plane or an earlier backup, before the API server restarts"));
    }
    Ok(found)
}

/// The joining node gets the cluster file's `files` from the coordinator, perhaps in a newer version.
fn for_joiner(context: &Context, joiner: &str) -> Result<Vec<FlagFile>, Problem> {
    refuse_own_encryption(context, joiner)?;
    // In a restore, the others are prepared before this node has its manifests.
    let mut found = match restored_keys::load(&context.paths) {
        Ok(restored) if !restored.flag_files.is_empty() => restored.flag_files,
        Ok(_) | Err(_) => flag_files::collect(&context.paths)?,
    };
    let listed = written_files::load(&context.paths)?;
    found.retain(|file| !listed.contains_key(&file.path));
    Ok(found)
}

/// A new API server gets only the flags of the cluster file. Without this one, it could not read the Secrets that the others encrypt.
fn refuse_own_encryption(context: &Context, joiner: &str) -> Result<(), Problem> {
    let file = context.paths.manifest("kube-apiserver.yaml");
    let manifest = files::text_or_empty(&file);
    let Some(path) = flags::value(&manifest, &[&format!("--{FLAG}")]) else {
        return Ok(());
    };
    // kubeadm's patches may add it too.
    let baseline = baseline::load(&context.paths)?.remove("kube-apiserver.yaml");
    let mut generated = context.cluster()?.kubeadm_documents.iter().chain(&baseline);
    if generated.any(|it| it.contains(FLAG) && it.contains(path)) {
        return Ok(());
    }
    Err(Problem::new(Code::RefusedJoin, format!("{joiner} could not read the cluster's Secrets"))
        .at(context.paths.on_host(&file))
        .because(format!("--{FLAG} was added on {} by hand, and is not in the cluster file", context.node()?.name))
        .next(format!("add the flag and its volume to apiServer in kubernetes.config, and {path} to files, then apply the file")))
}

/// The hash with which `kubeadm join` pins the cluster's CA.
pub fn ca_hash(paths: &Paths) -> Result<String, Problem> {
    let ca = bundle::read(&paths.pki().join("ca.crt"))?;
    spki_pin_of_cert_pem(ca.first().map_or("", String::as_str))
        .map_err(|error| Problem::new(Code::Authority, error.to_string()).at("ca.crt"))
}

/// Creates a bootstrap token for the node, and revokes those of earlier attempts.
async fn create_token(context: &Context, node: &str) -> Result<String, Problem> {
    let lifetime = bootstrap_token::lifetime(&context.cluster()?.token_ttl)?;
    let client = &client::admin(&context.paths)?;
    let list = tokens::list(client).await?;
    let secrets = in_system::<Secret>(client);
    for name in bootstrap_token::secrets_for_node(node, &list) {
        secrets
            .delete_if_present(&name, &DeleteParams::default())
            .await?;
    }
    let token = Token::random();
    let secret = token.secret(node, jiff::Timestamp::now() + lifetime);
    if secrets.create_from(&secret).await?.is_none() {
        return Err(Problem::new(
            Code::Token,
            "a bootstrap token with the generated ID already exists",
        )
        .next("run the command again"));
    }

    let what = "the token's signature";
    let signed = until(context, what, SIGNING_TIMEOUT, async || {
        let info = cluster_info::api(client).find(cluster_info::NAME).await?;
        let signers = info.as_ref().map_or_default(cluster_info::signer_ids);
        wait::ready_if(signers.contains(&token.id), "not signed yet")
    });
    if signed.await.is_err() {
        context
            .say("cluster-info is not signed for the token yet; the joining node will wait for it");
    }
    Ok(token.full().to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::orders::testing::{context_on, write_at};
    use crate::testing::temp_root::temp_paths;
    use std::sync::Arc;

    const MANIFEST: &str = "/etc/kubernetes/manifests/kube-apiserver.yaml";

    #[test]
    fn a_garbled_encryption_file_fails_a_backup() {
        let (_root, paths) = temp_paths();
        let context = context_on(&paths, Default::default());
        let pod = "{kind: Pod, spec: {containers: [{command: [a, --encryption-provider-config=/key], \
            volumeMounts: [{name: a, mountPath: /key}]}], volumes: [{name: a, hostPath: {path: /key}}]}}";
        write_at(&paths, MANIFEST, pod);
        let whole = "resources: [{providers: [{aescbc: {keys: [{name: a, secret: b}]}}]}]";
        for text in ["", &whole[..30], &whole.replace(", secret: b", ""), whole] {
            write_at(&paths, "/key", text);
            assert_eq!(for_backup(&context).is_ok(), text == whole, "{text}");
        }
    }

    #[test]
    fn encryption_that_only_the_manifest_has_stops_a_join() {
        let (_root, paths) = temp_paths();
        let mut context = context_on(&paths, Default::default());
        assert_eq!(refuse_own_encryption(&context, "n4"), Ok(()));
        let manifest = "    - --encryption-provider-config=/etc/enc.yaml\n";
        write_at(&paths, MANIFEST, manifest);
        let problem = refuse_own_encryption(&context, "n4")
            .unwrap_err()
            .to_string();
        assert!(
            problem.contains("--encryption-provider-config") && problem.contains("/etc/enc.yaml"),
            "{problem}"
        );

        let cluster = Arc::make_mut(&mut context.order)
            .cluster
            .get_or_insert_default();
        cluster.kubeadm_documents.push(
            "apiServer: {extraArgs: [{name: encryption-provider-config, value: /etc/enc.yaml}]}"
                .into(),
        );
        assert_eq!(refuse_own_encryption(&context, "n4"), Ok(()));
    }
}
