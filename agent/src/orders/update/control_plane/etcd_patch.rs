//! Restarts the member with the patch release that etcd's next minor release requires. Nothing else changes, so the cluster can stay there.

use super::{converge, current, undoable};
use crate::context::{Context, Done, Outcome};
use crate::etcd::standalone::health;
use crate::findings;
use crate::kubeadm::crash_loop::ETCD;
use crate::kubeadm::etcd_manifest::MANIFEST;
use crate::kubeadm::{baseline, ownership};
use crate::orders::kubeadm::control_plane::images;
use crate::orders::update::manifests;
use crate::state::rollback::Rollback;
use quorate_proto::releases::{self, Minor, dotted, parse_version};
use quorate_proto::v1::{CheckName, Code, Problem};

pub async fn run(context: &Context, image: &str) -> Done {
    ownership::require(context)?;
    undoable(context, async |context, rollback| {
        update(context, image, rollback).await
    })
    .await?;
    // Otherwise the next update would take the image for a local edit.
    if let Some(text) = baseline::load(&context.paths)?.get(MANIFEST) {
        let raised = manifests::raised_to(text, image)?;
        baseline::store(&context.paths, [(MANIFEST.to_owned(), raised)].into())?;
    }
    Ok(Outcome::done())
}

async fn update(context: &Context, image: &str, rollback: &mut Rollback) -> Result<(), Problem> {
    images::pull_missing(context, &[image.to_owned()]).await?;
    // An earlier update may have been left half done.
    rollback.restore_files()?;
    let mut wanted = rollback.record.manifests.clone();
    let running = current(context, ETCD)?;
    if let Some(text) = wanted.get_mut(ETCD) {
        let kept = if manifests::lowers_etcd(&running, text) {
            &running
        } else {
            &*text
        };
        *text = manifests::raised_to(kept, image)?;
    }
    Box::pin(converge(context, &wanted, rollback)).await?;
    if findings::is_ignored(
        &context.cluster()?.ignore_preflight_errors,
        CheckName::EtcdVersion,
    ) {
        return Ok(());
    }
    verify(image, &health::client(context)?.status().await?.version)
}

/// The next minor release follows on the word of this order, and a tag may name another version than the image holds.
fn verify(image: &str, reported: &str) -> Result<(), Problem> {
    let rule =
        images::tag_version(image).and_then(|it| releases::etcd_upgrade(Minor::of(it).next()));
    let Some(rule) = rule.filter(|it| parse_version(reported) < Some(it.required)) else {
        return Ok(());
    };
    let to = rule.to;
    let required = dotted(rule.required);
    let what = format!("{image} runs etcd {reported}, and etcd {to} requires {required} or later");
    Err(Problem::new(Code::EtcdTooOld, what)
        .next("replace that image in the registry or the artifacts, and on this node"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_version_that_the_member_reports_decides() {
        for (reported, accepted) in [
            ("3.5.32", true),
            ("3.5.30", true),
            ("3.6.5", true),
            ("3.5.16", false),
            ("", false),
        ] {
            assert_eq!(
                verify("a.example/etcd:3.5.32-0", reported).is_ok(),
                accepted
            );
        }
    }
}
