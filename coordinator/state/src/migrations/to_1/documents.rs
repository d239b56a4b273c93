//! `loadBalancer.shutdownDelay` and `security` were stored only as the first lines of the last two kubeadm documents.
//!
//! The documents stay as they are, because the nodes' markers have their digest.

use quorate_spec::documents::Documents;
use serde::Deserialize;
use serde_json::{Value, json};

pub fn of_cluster(cluster: &Value) -> Option<Value> {
    let spec = cluster.get("spec").filter(|it| it["documents"].is_null())?;
    let documents = read(&spec["cluster"])?;
    let mut cluster = cluster.clone();
    cluster["spec"]["documents"] = json!(documents);
    Some(cluster)
}

fn read(config: &Value) -> Option<Documents> {
    let mut own = Vec::<String>::deserialize(config.get("kubeadm_documents")?).ok()?;
    let security = take_last(&mut own, "# Generated from security: ", |section| {
        serde_json::from_str(section).ok()
    });
    let header = "# Generated from loadBalancer.shutdownDelay: ";
    let shutdown_delay_seconds = take_last(&mut own, header, |delay| {
        delay.strip_suffix('s')?.parse().ok()
    });
    Some(Documents {
        own,
        shutdown_delay_seconds,
        security,
    })
}

/// Removes the last text if its first line has this header, and returns the value that follows the header.
fn take_last<T>(texts: &mut Vec<String>, header: &str, parse: fn(&str) -> Option<T>) -> Option<T> {
    let value = parse(texts.last()?.lines().next()?.strip_prefix(header)?)?;
    texts.pop();
    Some(value)
}
