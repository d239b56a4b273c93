//! Reads the claims of a cluster for a report. Kubernetes has no snapshot across kinds, so the order of the reads matters.

use super::entries::Objects;
use super::holds;
use super::objects::{self, ClaimRef, NODE};
use crate::kubernetes::calls;
use crate::kubernetes::objects::in_system;
use crate::kubernetes::prelude::*;
use futures::future::select_all;
use k8s_openapi::api::core::v1::{ConfigMap, Node, PersistentVolume, PersistentVolumeClaim};
use k8s_openapi::api::storage::v1::StorageClass;

use quorate_proto::v1::{Claim, ClaimListing, ClaimPhase, LocalClass, Problem, VolumeSource};
use quorate_proto::volumes::{CLASS, MAX_CLAIMS, PROVISIONER};
use std::collections::{BTreeMap, BTreeSet};

/// `nodes` are the names of the Nodes. There is no listing if it would be too long. Also returns how many objects it has read.
pub async fn read(
    client: &Client,
    nodes: &[String],
) -> Result<(Option<ClaimListing>, usize), Problem> {
    // A hold begins before its volume goes, and ends after that is back. So one of the lists around the volumes has it.
    let earlier_holds = holds::all(client).await?;
    let volumes = volumes(client).await?;
    // A claim is older than its volume. So a volume's claim that this list lacks has been deleted.
    let claims = claims(client).await?;
    let count = claims.len() + volumes.len() + earlier_holds.len();
    let holds = earlier_holds.into_iter().chain(holds::all(client).await?);
    let mut all = Objects {
        claims,
        volumes,
        holds: holds
            .map(|hold| (hold.claim().uid.to_owned(), hold))
            .collect(),
        classes: all_of(client).await?,
        node_names: BTreeMap::new(),
    };
    add_late_volumes(client, &mut all).await?;
    add_node_names(client, &mut all, nodes).await?;
    let is_other_default = |class: &StorageClass| !is_own(class) && objects::is_default(class);
    let listing = ClaimListing {
        claims: shortened(all.entries()),
        local_class: local_class(&all.classes).into(),
        other_default: all.classes.iter().any(is_other_default),
        class_predates_growth: all.classes.iter().any(predates_growth),
    };
    Ok((
        Some(listing).filter(|listing| listing.claims.len() <= MAX_CLAIMS),
        count,
    ))
}

/// The returned future ends once a claim, a volume, a class or a hold has changed after this call, or once that is no longer known.
pub async fn next_change(client: &Client) -> Result<impl Future<Output = ()> + use<>, Problem> {
    let own = || client.clone();
    let changes = [
        calls::next_change(Api::<Slim<PersistentVolumeClaim>>::all(own()), everything()).await?,
        calls::next_change(Api::<Slim<PersistentVolume>>::all(own()), everything()).await?,
        calls::next_change(Api::<Slim<StorageClass>>::all(own()), everything()).await?,
        calls::next_change(in_system::<Slim<ConfigMap>>(client), holds::selector()).await?,
    ];
    Ok(async move { drop(select_all(changes).await) })
}

/// They are read as [`Slim`], which skips their managed fields, because parsing those is slow.
async fn volumes(client: &Client) -> Result<Vec<PersistentVolume>, Problem> {
    let whole = |it: Slim<PersistentVolume, _, _>| {
        Some(PersistentVolume {
            metadata: it.metadata,
            spec: it.spec,
            status: it.status,
        })
    };
    Api::all(client.clone())
        .list_map(&in_small_pages(), whole)
        .await
}

async fn claims(client: &Client) -> Result<Vec<PersistentVolumeClaim>, Problem> {
    let whole = |it: Slim<PersistentVolumeClaim, _, _>| {
        Some(PersistentVolumeClaim {
            metadata: it.metadata,
            spec: it.spec,
            status: it.status,
        })
    };
    Api::all(client.clone())
        .list_map(&in_small_pages(), whole)
        .await
}

/// Returns `None` if the claim has been deleted, also if a newer one has its name.
pub async fn find_claim(
    client: &Client,
    wanted: ClaimRef<'_>,
) -> Result<Option<PersistentVolumeClaim>, Problem> {
    let claims = Api::<PersistentVolumeClaim>::namespaced(client.clone(), wanted.namespace);
    let claim = claims.find(wanted.name).await?;
    Ok(claim.filter(|it| it.uid_str() == wanted.uid))
}

/// A list that is too long leaves out the claims on network storage, for which quorate does nothing.
fn shortened(mut claims: Vec<Claim>) -> Vec<Claim> {
    if claims.len() > MAX_CLAIMS {
        claims.retain(|it| {
            it.source() != VolumeSource::Unspecified || it.phase() != ClaimPhase::Bound
        });
    }
    claims
}

fn is_own(class: &StorageClass) -> bool {
    class.name() == CLASS && class.provisioner == PROVISIONER
}

fn predates_growth(class: &StorageClass) -> bool {
    is_own(class) && class.allow_volume_expansion.is_none()
}

fn local_class(classes: &[StorageClass]) -> LocalClass {
    match classes.iter().find(|class| is_own(class)) {
        Some(class) if objects::is_default(class) => LocalClass::Default,
        Some(_) => LocalClass::Present,
        None => LocalClass::Absent,
    }
}

/// A claim may have got its volume after the volumes were listed.
async fn add_late_volumes(client: &Client, all: &mut Objects) -> Result<(), Problem> {
    let listed = BTreeSet::from_iter(all.volumes.iter().map(|volume| volume.name()));
    let unheld = all
        .claims
        .iter()
        .filter(|claim| !all.holds.contains_key(claim.uid_str()));
    let mut late = Vec::new();
    for claim in unheld {
        let name = objects::volume_name(claim);
        if !name.is_empty() && !listed.contains(name) {
            let volume = Api::<PersistentVolume>::all(client.clone())
                .find(name)
                .await?;
            late.extend(volume.filter(|volume| objects::serves(volume, claim)));
        }
    }
    all.volumes.extend(late);
    Ok(())
}

/// Looks up the nodes that volumes name by a label whose value is not the node's name.
async fn add_node_names(
    client: &Client,
    all: &mut Objects,
    nodes: &[String],
) -> Result<(), Problem> {
    let saved = all.holds.values().map(|hold| &*hold.volume);
    let volumes = all.volumes.iter().chain(saved);
    let foreign = volumes.filter(|volume| volume.annotation(NODE).is_none());
    let mut labels = BTreeSet::from_iter(foreign.filter_map(PersistentVolume::node_label));
    labels.retain(|(_, value)| !nodes.iter().any(|name| name == value));
    if labels.is_empty() {
        return Ok(());
    }
    for key in BTreeSet::from_iter(labels.iter().map(|(key, _)| *key)) {
        let labelled = ListParams::default().labels(key);
        for node in Api::<Slim<Node>>::all(client.clone())
            .list_cached(&labelled)
            .await?
        {
            let value = node.label(key).unwrap_or_default();
            if labels.contains(&(key, value)) {
                all.node_names
                    .insert((key.to_owned(), value.to_owned()), node.name_any());
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::testing::FakeApi;

    /// The data of a volume is deleted if its claim is missing.
    #[tokio::test]
    async fn a_claim_that_cannot_be_read_is_not_missing() {
        let fake = FakeApi::start().await;
        let client = fake.kube();
        assert!(read(&client, &[]).await.unwrap().0.is_some());
        let odd = r#"{"metadata": {"name": "data", "uid": 7}}"#;
        let with_odd = format!(r#"{{"items": [{odd}]}}"#);
        for (list, one) in [("<html>", "<html>"), ("{}", "{}"), (&*with_odd, odd)] {
            fake.reply("/api/v1/persistentvolumeclaims", 200, list);
            fake.reply("/api/v1/namespaces/a/persistentvolumeclaims/data", 200, one);
            assert!(read(&client, &[]).await.is_err(), "{list}");
            let found = find_claim(&client, ClaimRef::named("a/data", "7")).await;
            assert!(found.is_err(), "{one}");
        }
    }

    #[test]
    fn many_claims_on_network_storage_hide_no_other() {
        let claim = |source: VolumeSource, phase: ClaimPhase| Claim {
            source: source.into(),
            phase: phase.into(),
            ..Claim::default()
        };
        let own = [
            claim(VolumeSource::Path, ClaimPhase::Bound),
            claim(VolumeSource::Unspecified, ClaimPhase::Scheduled),
        ];
        let mut claims = vec![claim(VolumeSource::Unspecified, ClaimPhase::Bound); MAX_CLAIMS];
        assert_eq!(shortened(claims.clone()), claims);
        claims.extend(own.clone());
        assert_eq!(shortened(claims), own);
    }
}
