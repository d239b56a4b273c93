//! Writes the status of LoadBalancer Services with an event for each new refusal, the Secrets of the HTTPS certificate, and Traefik's layout.

use super::problems::Problems;
use crate::context::{Context, Done, Outcome, malformed};
use crate::host::files;
use crate::kubeadm::ownership;
use crate::kubernetes::calls::{ATTEMPTS, conflict};
use crate::kubernetes::fields::own_metadata;
use crate::kubernetes::prelude::*;
use crate::kubernetes::services::{self, Balanced, TRAEFIK};
use jiff::Timestamp;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::{Event, Secret};
use quorate_proto::entrances::{CERTIFICATE_SECRET, CHAIN_FILE, KEY_FILE};
use quorate_proto::v1::{FitTraefik, Problem, ServiceUpdate, UpdateServices, WriteCertificate};
use serde_json::{Value, json};
use std::collections::BTreeMap;

pub async fn update(context: &Context, order: &UpdateServices) -> Done {
    ownership::require(context)?;
    let client = client::admin(&context.paths)?;
    let mut problems = Problems::default();
    for update in &order.updates {
        problems.note(update_one(&client, update).await);
    }
    problems.first().map(|()| Outcome::done())
}

async fn update_one(client: &Client, update: &ServiceUpdate) -> Result<(), Problem> {
    let (namespace, name) = (update.name.split_once('/'))
        .ok_or_else(|| malformed("the name of a Service has no namespace"))?;
    let services = Api::<Balanced>::namespaced(client.clone(), namespace);
    let events = Api::<Event>::namespaced(client.clone(), namespace);
    let wanted = update.status.clone().unwrap_or_default();
    let now = Timestamp::now().strftime("%FT%TZ").to_string();
    for _ in 0..ATTEMPTS {
        let Some(service) = services.find(name).await? else {
            return Ok(());
        };
        let listed = service.listed().filter(|listed| listed.uid == update.uid);
        let Some(present) = listed
            .and_then(|listed| listed.status)
            .filter(|it| *it != wanted)
        else {
            return Ok(());
        };
        // The events come first, because the status is what tells that they were written.
        for refusal in wanted
            .refusals
            .iter()
            .filter(|it| !present.refusals.contains(it))
        {
            // A namespace that is being deleted, or a quota, refuses them.
            let event = event(&service, refusal, &now);
            let _ = events.try_create(&PostParams::default(), &event).await?;
        }
        let patch = service.status_patch(&wanted, &now);
        if services.merge_status(name, &patch).await?.is_some() {
            return Ok(());
        }
    }
    Err(conflict(&services.path(name)))
}

/// Its name follows from its content, so that a repeated order makes no second one.
fn event(service: &Balanced, message: &str, now: &str) -> Value {
    let metadata = &service.metadata;
    let digest = files::sha256(format!("{} {message}", text(&metadata.uid)).as_bytes());
    json!({
        "metadata": {"name": format!("{}.{:.16}", service.name(), digest.unwrap_or_default())},
        "involvedObject": {
            "apiVersion": "v1", "kind": "Service",
            "namespace": metadata.namespace, "name": metadata.name, "uid": metadata.uid,
        },
        "type": "Warning", "reason": "PortRefused", "message": message,
        "source": {"component": "quorate"},
        "count": 1, "firstTimestamp": now, "lastTimestamp": now,
    })
}

pub async fn fit_traefik(context: &Context, order: &FitTraefik) -> Done {
    ownership::require(context)?;
    let patch: Value =
        serde_json::from_str(&order.patch).map_err(|it| malformed(it.to_string()))?;
    let deployments = services::traefik_deployments(&client::admin(&context.paths)?);
    let fitted = deployments.update(TRAEFIK, |present| {
        let is_ours = !services::traefik_layout(present).is_empty();
        Ok(is_ours.then(|| patch.clone()))
    });
    fitted.await?;
    Ok(Outcome::done())
}

pub async fn write_certificate(context: &Context, order: &WriteCertificate) -> Done {
    ownership::require(context)?;
    let files = &context.material()?.files;
    let mut data = BTreeMap::new();
    for name in [CHAIN_FILE, KEY_FILE] {
        let content = files.get(name);
        let content = content.ok_or_else(|| malformed(format!("{name} was not sent")))?;
        data.insert(name.to_owned(), ByteString(content.to_vec()));
    }
    let client = client::admin(&context.paths)?;
    let mut problems = Problems::default();
    for namespace in &order.namespaces {
        problems.note(write_secret(&client, namespace, &data).await);
    }
    problems.first().map(|()| Outcome::done())
}

/// One request replaces the certificate and its key, so that no reader sees one without the other.
async fn write_secret(
    client: &Client,
    namespace: &str,
    data: &BTreeMap<String, ByteString>,
) -> Result<(), Problem> {
    let secrets = Api::<Secret>::namespaced(client.clone(), namespace);
    let replace = |present: &Secret| {
        let patch = present.unless_changed(json!({"data": data}));
        Ok(present.is_own().then_some(patch))
    };
    if !secrets.update(CERTIFICATE_SECRET, replace).await? {
        let secret = Secret {
            metadata: own_metadata(CERTIFICATE_SECRET),
            type_: Some("kubernetes.io/tls".to_owned()),
            data: Some(data.clone()),
            ..Secret::default()
        };
        secrets.create_if_absent(&secret).await?;
    }
    Ok(())
}
