//! Writes the status of LoadBalancer Services with an event for each new refusal, the Secrets of the HTTPS certificate, and Traefik's layout.

use super::problems::Problems;
use crate::context::{Context, Done, Outcome, malformed};
use crate::host::files;
use crate::kubeadm::ownership;
use crate::kubernetes::api::{ATTEMPTS, Api, conflict, percent_encode};
use crate::kubernetes::services::{self, Balanced, MANAGED_BY};
use crate::kubernetes::types::Object;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use jiff::Timestamp;
use quorate_proto::entrances::{CERTIFICATE_SECRET, CHAIN_FILE, KEY_FILE};
use quorate_proto::v1::{FitTraefik, Problem, ServiceUpdate, UpdateServices, WriteCertificate};
use serde_json::{Value, json};

pub async fn update(context: &Context, order: &UpdateServices) -> Done {
    ownership::require(context)?;
    let mut api = Api::new(&context.paths)?;
    let mut problems = Problems::default();
    for update in &order.updates {
        problems.note(update_one(&mut api, update).await);
    }
    problems.first().map(|()| Outcome::done())
}

async fn update_one(api: &mut Api, update: &ServiceUpdate) -> Result<(), Problem> {
    let (namespace, name) = (update.name.split_once('/'))
        .ok_or_else(|| malformed("the name of a Service has no namespace"))?;
    let scope = format!("/api/v1/namespaces/{}", percent_encode(namespace));
    let path = format!("{scope}/services/{}/status", percent_encode(name));
    let wanted = update.status.clone().unwrap_or_default();
    let now = Timestamp::now().strftime("%FT%TZ").to_string();
    for _ in 0..ATTEMPTS {
        let service: Balanced = api.get_or_empty(&path).await?;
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
            let _ = api.try_create(&format!("{scope}/events"), &event).await?;
        }
        let patch = service.status_patch(&wanted, &now);
        if api.merge(&path, &patch).await?.is_some() {
            return Ok(());
        }
    }
    Err(conflict(&path))
}

/// Its name follows from its content, so that a repeated order makes no second one.
fn event(service: &Balanced, message: &str, now: &str) -> Value {
    let metadata = &service.metadata;
    let digest = files::sha256(format!("{} {message}", metadata.uid).as_bytes());
    json!({
        "metadata": {"name": format!("{}.{:.16}", metadata.name, digest.unwrap_or_default())},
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
    let fit = |present: &Object| {
        let is_ours = !services::traefik_layout(present).is_empty();
        Ok(is_ours.then(|| patch.clone()))
    };
    let mut api = Api::new(&context.paths)?;
    api.update(services::TRAEFIK_DEPLOYMENT, fit).await?;
    Ok(Outcome::done())
}

pub async fn write_certificate(context: &Context, order: &WriteCertificate) -> Done {
    ownership::require(context)?;
    let files = &context.material()?.files;
    let mut data = json!({});
    for name in [CHAIN_FILE, KEY_FILE] {
        let content = files.get(name);
        let content = content.ok_or_else(|| malformed(format!("{name} was not sent")))?;
        data[name] = json!(STANDARD.encode(content));
    }
    let mut api = Api::new(&context.paths)?;
    let mut problems = Problems::default();
    for namespace in &order.namespaces {
        problems.note(write_secret(&mut api, namespace, &data).await);
    }
    problems.first().map(|()| Outcome::done())
}

/// One request replaces the certificate and its key, so that no reader sees one without the other.
async fn write_secret(api: &mut Api, namespace: &str, data: &Value) -> Result<(), Problem> {
    let secrets = services::secrets_path(&percent_encode(namespace));
    let replace = |present: &Object| {
        let patch = present.metadata.unless_changed(json!({"data": data}));
        Ok(services::is_ours(&present.metadata).then_some(patch))
    };
    let path = format!("{secrets}/{CERTIFICATE_SECRET}");
    if !api.update(&path, replace).await? {
        let secret = json!({
            "metadata": {"name": CERTIFICATE_SECRET, "labels": {MANAGED_BY.0: MANAGED_BY.1}},
            "type": "kubernetes.io/tls",
            "data": data,
        });
        api.create(&secrets, &secret).await?;
    }
    Ok(())
}
