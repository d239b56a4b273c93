//! Lists the workloads of some namespaces for a person, with their pods and what those use.
//!
//! - `pods`: describes one pod (pure); `owners`: groups pods into workloads;
//! - `usage`: the kubelets' measurements; `events`: the recent events.

mod events;
mod owners;
mod pods;
#[cfg(test)]
mod tests;
mod usage;

use super::calls::joined;
use super::prelude::*;
use crate::host::logs::redact;
use jiff::Timestamp;
use prost::Message;
use quorate_proto::mask::CUT;
use quorate_proto::v1::{Problem, WorkloadList, WorkloadQuery};

const MAX_WORKLOADS: usize = 200;
/// A workload lists this many of its pods. Its counts include the others.
const MAX_PODS: usize = 100;
/// This is half of the largest message to the coordinator.
const MAX_BYTES: usize = 2 * 1024 * 1024;
/// A longer message of Kubernetes is cut.
const MESSAGE_CHARS: usize = 600;

pub async fn list(client: &Client, query: &WorkloadQuery) -> Result<WorkloadList, Problem> {
    let now = Timestamp::now();
    let mut list = WorkloadList {
        read_unix_ms: now.as_millisecond(),
        ..WorkloadList::default()
    };
    let namespaces = query.namespaces.iter();
    let lists = Vec::from_iter(namespaces.map(|namespace| owners::read(client, namespace, now)));
    list.workloads = joined(lists).await?;
    list.workloads.sort_by_cached_key(owners::rank);
    list.truncated = list.workloads.len() > MAX_WORKLOADS;
    list.workloads.truncate(MAX_WORKLOADS);
    for workload in &mut list.workloads {
        list.truncated |= workload.pods.len() > MAX_PODS;
        workload.pods.truncate(MAX_PODS);
    }
    if query.events {
        list.events = events::read(client, &query.namespaces).await?;
    }
    usage::measure(client, &mut list).await;
    for message in list.messages_mut() {
        *message = shorten(&redact(message));
    }
    while list.encoded_len() > MAX_BYTES && list.workloads.pop().is_some() {
        list.truncated = true;
    }
    Ok(list)
}

/// The mark lets the coordinator mask the start of a secret that was cut.
fn shorten(message: &str) -> String {
    match message.char_indices().nth(MESSAGE_CHARS) {
        Some((end, _)) => format!("{}{CUT}", &message[..end]),
        None => message.to_owned(),
    }
}

/// Milliseconds since 1970, or 0 if the time is absent.
fn unix_ms(time: &impl TimeExt) -> i64 {
    time.timestamp().map_or(0, |time| time.as_millisecond())
}
