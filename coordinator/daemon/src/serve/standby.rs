//! A coordinator that does not lead. It stands for election, passes connections on to the leader, and keeps a copy of the artifacts.

use super::{forward, mirror};
use crate::coordinators::Leading;
use crate::{metrics, server};
use quorate_artifacts::Artifacts;
use quorate_proto::v1::{ArtifactRef, Problem};
use quorate_setup::config::Config;
use quorate_setup::coordinators::local::{self, Leader, Local};
use quorate_setup::coordinators::record::Record;
use quorate_state::migrations;
use quorate_store::etcd::Leadership;
use quorate_store::{Key, Kind, Store, Transaction};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

/// How long a standby that lacks artifacts leaves the election to the others.
const YIELD: Duration = Duration::from_secs(3);

pub async fn until_elected(config: &Config, local: Local) -> Result<(Store, Leading), Problem> {
    if !local.removed {
        tracing::info!(node = local.node, "the coordinator is a standby");
        let leader = watch::Sender::new(None);
        let mut listeners = JoinSet::new();
        for (number, address) in config.listeners()?.into_iter().enumerate() {
            match server::bind(address) {
                Ok(listener) => {
                    drop(listeners.spawn(forward::serve(listener, number, leader.subscribe())))
                }
                Err(error) => tracing::error!(%address, %error, "cannot listen"),
            }
        }
        if let Some(listener) = config.metrics.and_then(|it| server::bind(it).ok()) {
            listeners.spawn(metrics::serve(None, listener, CancellationToken::new()));
        }
        let client = local.client();
        // The records are in etcd, so this store only holds what the downloads write.
        let artifacts = Artifacts::open(
            config.state_dir.join("artifacts"),
            Arc::new(Store::in_memory()),
        )?;
        let elected = tokio::select! {
            removed = mirror::until_removed(config, local.clone(), &client, &artifacts, leader.subscribe()) => removed.map(|()| None),
            elected = campaign(config, &local, &client, &artifacts, &leader) => elected.map(Some),
        };
        // The daemon needs the ports.
        listeners.shutdown().await;
        if let Some(elected) = elected? {
            return Ok(elected);
        }
    }
    quorate_system::files::remove(&quorate_access::auth::Files::new(&config.state_dir).ca_key())?;
    tracing::warn!(
        "this machine is no coordinator any more; to clean up: apt-get purge quorate-coordinator"
    );
    std::future::pending().await
}

async fn campaign(
    config: &Config,
    local: &Local,
    client: &quorate_store::etcd::Client,
    artifacts: &Artifacts,
    leader: &watch::Sender<Option<Leader>>,
) -> Result<(Store, Leading), Problem> {
    // Without the CA's key, it must not win an election.
    local::wrapping(&config.state_dir)?;
    let candidacy = local.candidacy(config)?;
    let announce = |value: Option<&[u8]>| {
        // The key of this machine's earlier process lasts until its lease ends.
        let seen = value
            .and_then(|it| serde_json::from_slice::<Leader>(it).ok())
            .filter(|it| it.node != local.node);
        leader.send_if_modified(|known| std::mem::replace(known, seen.clone()) != seen);
    };
    let mut has_yielded = false;
    loop {
        let leadership = Arc::new(Leadership::campaign(client, &candidacy, &announce).await);
        // The CA may have been rotated during the wait.
        let wrapping = local::wrapping(&config.state_dir)?;
        let store = Store::replicated(Arc::clone(&leadership), &wrapping).await;
        if store.is_err() {
            leadership.resign().await;
        }
        let store = store?;
        if may_lead(&store, local)? {
            let files = artifacts.files()?;
            let mut missing = store.all::<ArtifactRef>(Kind::Artifact)?;
            missing.retain(|it| !files.contains(&it.digest));
            if missing.is_empty() || has_yielded {
                forget(&store, &missing).await?;
                return Ok((store, (local.node.clone(), leadership)));
            }
        }
        leadership.resign().await;
        tokio::time::sleep(YIELD).await;
        has_yielded = true;
    }
}

/// One that is too old for the store stays a standby, so that the leader can upgrade it.
fn may_lead(store: &Store, local: &Local) -> Result<bool, Problem> {
    if let Err(problem) = migrations::ensure_known(&store.copy()) {
        tracing::error!(%problem, "this coordinator cannot lead");
        return Ok(false);
    }
    let members = Record::load(store)?.members;
    Ok(members.iter().any(|it| it.node_id == local.node_id))
}

/// An artifact without a file would fail every node that needs it, and could not be told from one that works.
async fn forget(store: &Store, missing: &[ArtifactRef]) -> Result<(), Problem> {
    if !missing.is_empty() {
        let names =
            quorate_text::causes::few(&Vec::from_iter(missing.iter().map(|it| it.name.as_str())));
        store
            .commit(missing.iter().fold(Transaction::new(), |all, it| {
                all.delete(Key::artifact(&it.digest))
            }))
            .await?;
        store.notice(format!("the leader was lost before it had passed on these artifacts: {names}. Add them again: quorate artifacts add"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_setup::coordinators::record::Stage;
    use serde_json::json;

    #[tokio::test]
    async fn a_member_may_lead_unless_the_store_is_above_its_version() {
        let member = json!({"node": "n1", "node_id": "1", "ip": "192.0.2.1", "addresses": [], "stage": Stage::Running});
        let record = json!({"members": [member], "departed": [], "prefix": ""});
        let local = json!({"node": "n1", "node_id": "1", "ip": "192.0.2.1", "endpoints": [], "prefix": "", "removed": false});
        let local: Local = serde_json::from_value(local).unwrap();
        let store = Store::in_memory();
        store.put(Key::meta("coordinators"), &record).await.unwrap();
        for (number, expected) in [
            (migrations::VERSION, true),
            (migrations::VERSION + 1, false),
        ] {
            let version = json!({"number": number, "release": "9.0.0"});
            store.put(Key::meta("version"), &version).await.unwrap();
            assert_eq!(may_lead(&store, &local).unwrap(), expected);
        }
    }
}
