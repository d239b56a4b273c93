//! Exports what another node needs to join, in the sealed part of the result only.

use crate::context::{Context, Done, Outcome};
use crate::host::files;
use crate::kube::api::Api;
use crate::kube::objects::cluster_info;
use crate::kube::objects::tokens::TOKENS;
use crate::kube::types::ConfigMap;
use crate::kubeadm::bootstrap_token::{self, SECRETS, Token};
use crate::kubeadm::layout::Layout;
use crate::kubeadm::wait::until;
use crate::kubeadm::{ownership, pki};
use crate::paths::Paths;
use quorate_pki::spki_pin_of_cert_pem;
use quorate_proto::v1::{Code, ExportJoinMaterial, JoinMaterial, Problem};
use std::time::Duration;

/// The controller manager signs within a second. A timeout is not a failure, because the joining node retries every 5 s.
const SIGNING_TIMEOUT: Duration = Duration::from_secs(10);

pub async fn run(context: &Context, action: &ExportJoinMaterial) -> Done {
    ownership::require(context)?;
    let layout = Layout::of(&context.paths);
    let mut material = JoinMaterial {
        ca_hashes: vec![ca_hash(&context.paths)?],
        ..JoinMaterial::default()
    };
    if action.member {
        let shared = pki::read_shared(&layout)?.ok_or_else(|| {
            Problem::new(
                Code::NoAuthority,
                "this node does not have the cluster's CAs",
            )
            .at(layout.pki().display().to_string())
        })?;
        material.files = shared
            .iter()
            .map(|(name, bytes)| (name.clone(), bytes.to_vec()))
            .collect();
    } else {
        material.token = create_token(context, &action.for_node).await?;
    }
    Ok(Outcome {
        sealed: Some(material),
        ..Outcome::done()
    })
}

/// The hash with which `kubeadm join` pins the cluster's CA.
pub fn ca_hash(paths: &Paths) -> Result<String, Problem> {
    let ca = files::read_text(&Layout::of(paths).pki().join("ca.crt"))?;
    spki_pin_of_cert_pem(&ca)
        .map_err(|error| Problem::new(Code::Authority, error.to_string()).at("ca.crt"))
}

/// Creates a bootstrap token for the node, and revokes those of earlier attempts.
async fn create_token(context: &Context, node: &str) -> Result<String, Problem> {
    let lifetime = bootstrap_token::lifetime(&context.cluster()?.token_ttl)?;
    let mut api = Api::new(&context.paths)?;
    let list = api.list(TOKENS).await?;
    for name in bootstrap_token::secrets_for_node(node, &list) {
        api.delete(&format!("{SECRETS}/{name}")).await?;
    }
    let token = Token::random();
    let secret = token.secret(node, jiff::Timestamp::now() + lifetime);
    if api.create(SECRETS, &secret).await?.is_none() {
        return Err(Problem::new(
            Code::Token,
            "a bootstrap token with the generated ID already exists",
        )
        .next("run the command again"));
    }

    let signed = until(
        context,
        "the token's signature",
        SIGNING_TIMEOUT,
        async || {
            let info: ConfigMap = api.get_or_empty(cluster_info::PATH).await?;
            match cluster_info::signer_ids(&info).contains(&token.id) {
                true => Ok(()),
                false => Err(Problem::new(Code::NotReady, "not signed yet").at("cluster-info")),
            }
        },
    )
    .await;
    if signed.is_err() {
        context
            .say("cluster-info is not signed for the token yet; the joining node will wait for it");
    }
    Ok(token.full().to_string())
}
