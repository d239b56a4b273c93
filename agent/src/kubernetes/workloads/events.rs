//! The recent events of some namespaces.

use super::unix_ms;
use crate::kubernetes::calls::joined;
use crate::kubernetes::prelude::*;
use k8s_openapi::api::core::v1::Event;
use quorate_proto::v1::{EventInfo, Problem};

/// Warnings are kept before other events, and newer ones before older ones.
const MAX_EVENTS: usize = 300;

/// The oldest comes first.
pub async fn read(client: &Client, namespaces: &[String]) -> Result<Vec<EventInfo>, Problem> {
    let lists = Vec::from_iter(namespaces.iter().map(|it| events_in(client, it)));
    let mut all = joined(lists).await?;
    all.sort_by_key(|event| std::cmp::Reverse((event.warning, event.last_unix_ms)));
    all.truncate(MAX_EVENTS);
    all.sort_by_key(|event| event.last_unix_ms);
    Ok(all)
}

async fn events_in(client: &Client, namespace: &str) -> Result<Vec<EventInfo>, Problem> {
    let api = Api::<Event>::namespaced(client.clone(), namespace);
    let params = everything();
    api.list_map(&params, |it| Some(describe(&it))).await
}

/// The scheduler writes the times and the count of the newer events API, and the kubelet those of the older one.
fn describe(event: &Event) -> EventInfo {
    let series = event.series.clone().unwrap_or_default();
    let times = [
        unix_ms(&series.last_observed_time),
        unix_ms(&event.last_timestamp),
        unix_ms(&event.event_time),
        unix_ms(&event.metadata.creation_timestamp),
    ];
    let object = &event.involved_object;
    EventInfo {
        namespace: event.namespace_name().to_owned(),
        object: format!("{}/{}", text(&object.kind), text(&object.name)),
        warning: text(&event.type_) == "Warning",
        reason: text(&event.reason).to_owned(),
        message: text(&event.message).to_owned(),
        count: series.count.or(event.count).unwrap_or(1).unsigned_abs(),
        last_unix_ms: times.into_iter().find(|it| *it != 0).unwrap_or(0),
    }
}
