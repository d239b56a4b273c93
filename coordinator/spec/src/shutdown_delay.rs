//! Turns `loadBalancer.shutdownDelay` into a kubeadm document (pure). It follows the user's, and precedes those of `security`.

use super::FieldError;
use super::duration::seconds_in;
use super::file::ClusterFile;
use quorate_proto::kubeadm::documents::{Kind, parse};
use quorate_proto::kubeadm::{SHUTDOWN_DELAY_SECONDS, security};
use serde_json::json;

pub const FLAG: &str = "shutdown-delay-duration";
const FIELD: &str = "loadBalancer.shutdownDelay";
const HEADER: &str = "# Generated from loadBalancer.shutdownDelay: ";

/// `texts` are the user's documents.
pub fn generate(file: &ClusterFile, texts: &[String]) -> Result<Option<String>, FieldError> {
    let Some(text) = &file.load_balancer.shutdown_delay else {
        return Ok(None);
    };
    if !file.distribution.has_kubernetes() {
        return Err((FIELD, "it applies only to Kubernetes; remove it".into()));
    }
    let seconds = seconds_in(
        FIELD,
        text,
        SHUTDOWN_DELAY_SECONDS,
        "from 5s to 2m, such as 75s",
    )?;
    let own = parse(texts).unwrap_or_default();
    let lists = own
        .iter()
        .filter_map(|(_, document)| document["apiServer"]["extraArgs"].as_array());
    if lists.flatten().any(|argument| argument["name"] == FLAG) {
        return Err((
            FIELD,
            format!(
                "your ClusterConfiguration sets {FLAG}, which has the same effect; remove one of the two"
            ),
        ));
    }
    let mut document = Kind::Cluster.document();
    document["apiServer"] = json!({"extraArgs": [{"name": FLAG, "value": format!("{seconds}s")}]});
    Ok(Some(format!("{HEADER}{seconds}s\n{document}\n")))
}

/// The user's texts among a cluster's kubeadm documents, and the field's value.
pub fn split(texts: &[String]) -> (&[String], Option<&str>) {
    let texts = security::split(texts).0;
    let delay = texts
        .last()
        .and_then(|last| last.lines().next()?.strip_prefix(HEADER));
    (&texts[..texts.len() - usize::from(delay.is_some())], delay)
}
