//! Creates the deleted objects of add-ons again.

use super::roll_out::{parse, roll_out};
use super::{objects_in, pinned, pod_security};
use crate::context::Context;
use crate::deployed::{held, objects};
use crate::helm::{Decision, LiveCluster, Release};
use crate::kubeadm::address_pins::AddressPins;
use crate::kubernetes::health::addons::recorded_addons;
use crate::kubernetes::health::workload::Workload;
use crate::kubernetes::inventory;
use crate::kubernetes::prelude::*;
use k8s_openapi::api::core::v1::{Namespace, ServiceAccount};
use quorate_proto::v1::{ApplyManifests, Manifest, Problem};
use serde_json::json;

/// Applies the deleted objects of the add-ons that have one of these `names`, and waits for the named workloads, also for kubeadm's.
pub async fn put_back(
    context: &Context,
    action: &ApplyManifests,
    names: &[String],
) -> Result<(), Problem> {
    let cluster = LiveCluster::new(context)?;
    let client = cluster.client.clone();
    let mut records = recorded_addons(&client).await?.unwrap_or_default();
    let mut workloads = vec![Workload::kube_proxy(), Workload::coredns()];
    workloads.extend(records.iter().flat_map(|record| record.workloads.clone()));
    let mut lost = Vec::from_iter(
        names
            .iter()
            .filter_map(|name| name.strip_prefix("Namespace "))
            .map(str::to_owned),
    );
    let namespaces = Api::<Namespace>::all(client.clone());
    for workload in &workloads {
        if names.contains(&workload.to_string()) && !namespaces.exists(&workload.namespace).await? {
            lost.push(workload.namespace.clone());
        }
    }
    records.retain(|record| {
        inventory::objects_of(record)
            .keys()
            .any(|name| names.contains(name))
    });
    if !records.is_empty() {
        pod_security::label_namespaces(&client, &action.manifests, false).await?;
    }
    let pins = AddressPins::read(&client, context).await?;
    let mut files = Vec::new();
    for manifest in pinned(&action.manifests, pins) {
        let mut names_of_records = records.iter().map(|record| &record.name);
        if !names_of_records.any(|name| *name == manifest.name) {
            continue;
        }
        // A release is lost with its namespace.
        let chart = manifest.chart.as_ref();
        let release =
            chart.map(|chart| Release::new(context, &cluster, action, &manifest.name, chart));
        let mut is_new = false;
        if let Some(release) = &release {
            is_new = release.newest().await? == 0;
            if is_new {
                Box::pin(release.change(Decision::Install)).await?;
            }
        }
        let all = objects_in(&manifest, release.as_ref(), pins).await?;
        if is_new {
            pins.in_release(&client, &all).await?;
        }
        let lost = if manifest.chart.is_some() {
            &[][..]
        } else {
            &lost[..]
        };
        let yaml = objects::deleted(&client, all, names, lost).await?;
        files.push(Manifest { yaml, ..manifest });
    }
    let files = held::without_managed_volumes(&client, &files).await?;
    let (new, old): (Vec<_>, Vec<_>) = workloads
        .into_iter()
        .partition(|workload| names.contains(&workload.to_string()));
    roll_out(context, action, &parse(&files)?, new, Vec::new(), false).await?;
    for workload in &old {
        renew_tokens(context, &client, workload, names).await?;
    }
    Ok(())
}

/// Rolls a workload whose ServiceAccount was put back. Its pods have tokens of the deleted one, which the API server refuses.
async fn renew_tokens(
    context: &Context,
    client: &Client,
    workload: &Workload,
    names: &[String],
) -> Result<(), Problem> {
    let api = workload.api(client);
    let namespace = &workload.namespace;
    let Some(object) = api.find(&workload.name).await? else {
        return Ok(());
    };
    let name = &object.data["spec"]["template"]["spec"]["serviceAccountName"];
    let name = name.as_str().unwrap_or_default();
    if names.contains(&format!("ServiceAccount {namespace}/{name}")) {
        let accounts = Api::<ServiceAccount>::namespaced(client.clone(), namespace);
        let uid = accounts.find(name).await?.and_then(|it| it.metadata.uid);
        let annotations = json!({"quorate.dev/service-account": uid.unwrap_or_default()});
        let patch = json!({"spec": {"template": {"metadata": {"annotations": annotations}}}});
        api.merge(&workload.name, &patch).await?;
        context.say(format!(
            "replacing the pods of {workload}, whose tokens are no longer valid"
        ));
    }
    Ok(())
}
