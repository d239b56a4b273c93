//! Takes the keys of a control plane or an etcd member to a stage, and restarts the programs that read them only when they start.

use super::{Keep, KeyFiles, Pki, leaves, missing_keys, survey};
use crate::context::{Context, Distro, Done, Outcome, malformed};
use crate::etcd::standalone::health;
use crate::host::{bundle, files};

use crate::kubeadm::{encryption, root_kubeconfig, trust};
use crate::orders::{owned_files, update};
use crate::state::next_keys::{self, NextKeys};
use quorate_proto::v1::{ClusterKey, KeyStage, Problem, RotateKeys};

pub async fn run(context: &Context, order: &RotateKeys) -> Done {
    let pki = Pki::of(context)?;
    let stage = order.stage();
    let keys = pki.keys(order)?;
    if pki.distro == Distro::Kubeadm && stage == KeyStage::Trust {
        survey::obstacles(context, &keys)?
            .into_iter()
            .try_for_each(Err)?;
    }
    let Some(mut next) = next_keys(context, &pki, order)? else {
        return Ok(Outcome::done());
    };

    // etcd reads its own certificates for each connection.
    let restarts_etcd =
        keys.iter().any(|it| it.key == ClusterKey::EtcdCa) && stage != KeyStage::Sign;
    let mut change = |keep: Keep<'_>| {
        keys.iter()
            .try_for_each(|key| advance(context, &pki, *key, &next, stage, keep))
    };
    match pki.distro {
        Distro::Kubeadm => {
            let mark = format!("{}-{}", order.id, stage.as_str_name());
            let restarted = Box::pin(update::restart_control_plane(
                context,
                &mark,
                restarts_etcd,
                &mut change,
            ))
            .await;
            root_kubeconfig::refresh(context);
            // The coordinator says how to go on.
            restarted.map_err(|it| it.next(""))?;
        }
        Distro::Etcd => {
            change(&mut |_| Ok(()))?;
            match restarts_etcd {
                true => update::restart_etcd(context).await?,
                false => health::wait_serving(context, &health::client(context)?).await?,
            }
        }
    }

    if matches!(stage, KeyStage::Retire | KeyStage::Undo) {
        if keys.iter().any(|it| it.key == ClusterKey::KubernetesCa)
            && bundle::read(&pki.file("ca.crt"))?.len() == 1
        {
            files::remove(&pki.file(trust::SIGNER))?;
        }
        // The ID stays after a completion, so that the node can tell it from a rollback.
        next.files.clear();
        match stage == KeyStage::Retire {
            true => next.store(&pki.folder)?,
            false => files::remove(&pki.folder.join(next_keys::FILE))?,
        }
    }
    Ok(Outcome::done())
}

/// Returns `None` if the rotation is completed on this node, or there is nothing to undo.
fn next_keys(
    context: &Context,
    pki: &Pki,
    order: &RotateKeys,
) -> Result<Option<NextKeys>, Problem> {
    match (NextKeys::of(&pki.folder, &order.id)?, order.stage()) {
        (_, KeyStage::Unspecified) => Err(malformed("the order has no known stage")),
        (Some(next), _) => Ok(Some(next).filter(|it| !it.files.is_empty())),
        (None, KeyStage::Undo) => Ok(None),
        (None, KeyStage::Sign | KeyStage::Retire) => Err(missing_keys().at(next_keys::FILE)),
        (None, KeyStage::Trust) => {
            let sealed = context.material()?.files.iter();
            let files = sealed
                .map(|(name, bytes)| (name.clone(), String::from_utf8_lossy(bytes).into_owned()));
            let next = NextKeys {
                id: order.id.clone(),
                files: files.collect(),
            };
            if pki
                .keys(order)?
                .into_iter()
                .flat_map(KeyFiles::names)
                .any(|it| !next.files.contains_key(it))
            {
                return Err(malformed("the order lacks one of the new keys"));
            }
            next.store(&pki.folder).map(|()| Some(next))
        }
    }
}

pub(super) fn advance(
    context: &Context,
    pki: &Pki,
    key: KeyFiles,
    next: &NextKeys,
    stage: KeyStage,
    keep: Keep<'_>,
) -> Result<(), Problem> {
    let new = |name: &str| next.files.get(name).ok_or_else(|| missing_keys().at(name));
    let file = pki.file(key.bundle);
    let location = context.paths.on_host(&file);
    keep(&file)?;
    let Some(private) = key.private else {
        let provider =
            serde_json::from_str(new(key.bundle)?).map_err(|_| missing_keys().at(key.bundle))?;
        return encryption::advance(&pki.folder, &provider, stage);
    };

    let present = bundle::read(&file)?;
    let wanted = bundle::at_stage(&present, &bundle::blocks(new(key.bundle)?).concat(), stage)
        .map_err(|it| it.at(&location))?;
    if stage == KeyStage::Retire && present.len() > 2 {
        owned_files::keep_copy(context, &location)?;
    }
    if stage == KeyStage::Sign {
        // The bundle has the certificates of both keys, so the CA is complete after each write.
        let key_file = pki.file(private);
        keep(&key_file)?;
        files::write_like(&key_file, &key_file, new(private)?.as_bytes())?;
    }
    if wanted != present {
        context.say(format!("writing {location}"));
        bundle::write(&file, &wanted)?;
    }
    leaves::follow(context, pki, key, keep)
}
