//! Validates `loadBalancer.shutdownDelay`, and turns it into a kubeadm document (pure).

use super::FieldError;
use super::duration::seconds_in;
use super::file::ClusterFile;
use quorate_proto::kubeadm::SHUTDOWN_DELAY_SECONDS;
use quorate_proto::kubeadm::documents::{Kind, parse};
use serde_json::json;

pub const FLAG: &str = "shutdown-delay-duration";
const FIELD: &str = "loadBalancer.shutdownDelay";

/// `texts` are the user's documents.
pub fn resolve(file: &ClusterFile, texts: &[String]) -> Result<Option<u32>, FieldError> {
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
    Ok(Some(seconds))
}

pub fn render(seconds: u32) -> String {
    let mut document = Kind::Cluster.document();
    document["apiServer"] = json!({"extraArgs": [{"name": FLAG, "value": format!("{seconds}s")}]});
    format!("# Generated from {FIELD}: {seconds}s\n{document}\n")
}
