//! The static pod manifests and kubelet settings of this node as kubeadm generates them, without [`local_edits`].
//!
//! The baseline is stored when the node joins, is adopted or is updated. A node that an earlier release has joined has none until then.

use super::command::{KUBEADM, dry_run};
use super::config::Config;
use super::layout::{KUBELET_SETTINGS, STATIC_PODS};
use super::{etcd_manifest, local_edits, reserved_memory, security};
use crate::context::Context;
use crate::findings;
use crate::host::files;
use crate::paths::Paths;
use quorate_proto::kubeadm::ours::CERTIFICATES;
use quorate_proto::v1::{CheckName, Code, Problem};
use std::collections::BTreeMap;
use std::path::PathBuf;

const NO_CERTIFICATES: &str = "/run/quorate-agent/no-certificates";

/// Texts by file name.
pub type Files = BTreeMap<String, String>;

/// Generates the manifests. `etcd` is the manifest of the node's member, which keeps its data directory.
pub async fn static_pods(
    context: &Context,
    config: &Config,
    etcd: Option<&str>,
) -> Result<Files, Problem> {
    let mut generated = dry_run(
        context,
        KUBEADM,
        &["control-plane", "all"],
        &config.for_init(),
    )
    .await?;
    if let Some(running) = etcd {
        let config = config
            .clone()
            .with_etcd_data(&etcd_manifest::data_dir(running)?);
        generated.extend(dry_run(context, KUBEADM, &["etcd", "local"], &config.for_init()).await?);
    }
    generated.retain(|name, _| STATIC_PODS.contains(&name.as_str()));
    Ok(generated)
}

/// Generates the kubelet's files, which then have what kubeadm detects on this node, such as `resolvConf`.
pub async fn kubelet(
    context: &Context,
    config: &Config,
    control_plane: bool,
) -> Result<Files, Problem> {
    kubelet_by(context, KUBEADM, config, control_plane).await
}

/// The kubelet's files as an update with this kubeadm would write them. A conflict with a local edit is left for the update to report.
pub async fn next_kubelet(
    context: &Context,
    kubeadm: &str,
    config: &Config,
) -> Result<Files, Problem> {
    let mut next = kubelet_by(context, kubeadm, config, context.node()?.member).await?;
    for (name, baseline) in load(&context.paths)? {
        if let Some(text) = next.get_mut(&name)
            && let Ok(current) = files::read_text(&location(&context.paths, &name))
        {
            *text = local_edits::merge(
                &name,
                &baseline,
                &current,
                text,
                &security::settings(context)?,
            )?
            .text;
        }
    }
    Ok(next)
}

async fn kubelet_by(
    context: &Context,
    kubeadm: &str,
    config: &Config,
    control_plane: bool,
) -> Result<Files, Problem> {
    let config = match control_plane {
        true => config.clone(),
        false => config.clone().with_join_settings(),
    };
    // kubeadm takes a worker's CA certificate, which has no key, for an incomplete external CA. It is therefore shown no certificates.
    let text = config.for_certificates(NO_CERTIFICATES);
    let mut generated = dry_run(context, kubeadm, &["kubelet-start"], &text).await?;
    generated.retain(|name, _| KUBELET_SETTINGS.contains(&name.as_str()));
    for text in generated.values_mut() {
        *text = text.replace(NO_CERTIFICATES, CERTIFICATES);
    }
    match generated.contains_key("config.yaml") {
        true => Ok(generated),
        false => Err(Problem::new(
            Code::KubeadmFailed,
            "kubeadm has not generated the kubelet's configuration",
        )),
    }
}

pub fn load(paths: &Paths) -> Result<Files, Problem> {
    let stored = files::read_json(&record_file(paths), |error| {
        let what = format!("cannot parse the baseline of kubeadm's files: {error}");
        Problem::new(Code::BaselineUnreadable, what).next("remove the file; the next update then overwrites manual edits of the static pods and the kubelet's settings")
    })?;
    Ok(stored.unwrap_or_default())
}

pub fn store(paths: &Paths, generated: Files) -> Result<(), Problem> {
    let mut all = load(paths)?;
    all.extend(generated);
    files::write_json(&record_file(paths), &all)
}

/// Stores those of the named files that exist, right after kubeadm has written them.
pub fn store_written(paths: &Paths, names: &[&str]) -> Result<(), Problem> {
    let read = |name: &&str| {
        Some((
            (*name).to_owned(),
            files::read_text(&location(paths, name)).ok()?,
        ))
    };
    store(paths, names.iter().filter_map(read).collect())
}

pub fn remove(paths: &Paths) -> Result<(), Problem> {
    files::remove(&record_file(paths))
}

/// The edits of the node's files, each after the name of its file.
pub fn edits(paths: &Paths, baseline: &Files) -> Result<Vec<String>, Problem> {
    let mut all = Vec::new();
    for (name, generated) in baseline {
        let file = location(paths, name);
        let Some(current) = files::read_optional(&file)? else {
            continue;
        };
        let found = local_edits::find(name, generated, &String::from_utf8_lossy(&current));
        let found = found.map_err(|it| it.at(paths.on_host(&file)))?;
        all.extend(
            found
                .iter()
                .filter(|it| !reserved_memory::explains(paths, it))
                .map(|it| format!("{} {it}", paths.on_host(&file))),
        );
    }
    Ok(all)
}

/// Returns `next` with the edits that `current` has. Fails if one would be lost, unless the cluster file allows that.
pub fn with_edits(
    context: &Context,
    name: &str,
    current: &str,
    next: &str,
) -> Result<String, Problem> {
    let Some(baseline) = load(&context.paths)?.remove(name) else {
        return Ok(next.to_owned());
    };
    let file = context.paths.on_host(&location(&context.paths, name));
    let merged = local_edits::merge(
        name,
        &baseline,
        current,
        next,
        &security::settings(context)?,
    )
    .map_err(|it| it.at(&file))?;
    for edit in &merged.overrides {
        context.warn(format!(
            "a local edit wins over the security section: {file} {edit}"
        ));
    }
    if merged.conflicts.is_empty() {
        return Ok(merged.text);
    }
    let edits = format!("{file} {}", merged.conflicts.join(", and "));
    if findings::is_ignored(
        &context.cluster()?.ignore_preflight_errors,
        CheckName::LocalEdits,
    ) {
        context.warn(format!("replacing a local edit: {edits}"));
        return Ok(merged.text);
    }
    Err(Problem::new(Code::UpdateRefused, "the update changes a field that was edited on the node")
        .because(edits)
        .next(format!("put the value that you want into kubernetes.config, or add {} to ignorePreflightErrors to have the edit replaced", CheckName::LocalEdits)))
}

fn location(paths: &Paths, name: &str) -> PathBuf {
    match STATIC_PODS.contains(&name) {
        true => paths.manifests().join(name),
        false => paths.kubelet(name),
    }
}

fn record_file(paths: &Paths) -> PathBuf {
    paths.state().join("kubeadm-baseline.json")
}
