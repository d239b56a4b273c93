//! Creates the deleted objects of add-ons again.

use super::{objects_in, parse, pinned, pod_security, roll_out};
use crate::context::Context;
use crate::deployed::{held, objects};
use crate::helm::{Decision, Release};
use crate::kubeadm::address_pins::AddressPins;
use crate::kubernetes::api::Api;
use crate::kubernetes::health::addons::recorded_addons;
use crate::kubernetes::health::workload::Workload;
use crate::kubernetes::inventory;
use crate::kubernetes::types::{Object, WorkloadObject};
use quorate_proto::v1::{ApplyManifests, Manifest, Problem};
use serde_json::json;

/// Applies the deleted objects of the add-ons that have one of these `names`, and waits for the named workloads, also for kubeadm's.
pub async fn put_back(
    context: &Context,
    action: &ApplyManifests,
    names: &[String],
) -> Result<(), Problem> {
    let mut api = Api::new(&context.paths)?;
    let mut records = recorded_addons(&mut api).await?.unwrap_or_default();
    let mut workloads = vec![Workload::kube_proxy(), Workload::coredns()];
    workloads.extend(records.iter().flat_map(|record| record.workloads.clone()));
    let mut lost = Vec::from_iter(
        names
            .iter()
            .filter_map(|name| name.strip_prefix("Namespace "))
            .map(str::to_owned),
    );
    for workload in &workloads {
        if names.contains(&workload.to_string())
            && !api
                .exists(&format!("/api/v1/namespaces/{}", workload.namespace))
                .await?
        {
            lost.push(workload.namespace.clone());
        }
    }
    records.retain(|record| {
        inventory::objects_of(record)
            .keys()
            .any(|name| names.contains(name))
    });
    if !records.is_empty() {
        pod_security::label_namespaces(&mut api, &action.manifests, false).await?;
    }
    let pins = AddressPins::read(&mut api, context).await?;
    let mut files = Vec::new();
    for manifest in pinned(&action.manifests, pins) {
        let mut names_of_records = records.iter().map(|record| &record.name);
        if !names_of_records.any(|name| *name == manifest.name || name.is_empty()) {
            continue;
        }
        // A release is lost with its namespace.
        let mut is_new = false;
        if let Some(chart) = &manifest.chart {
            let release = Release::new(context, action, &manifest.name, chart);
            is_new = release.newest(&mut api).await? == 0;
            if is_new {
                Box::pin(release.change(&mut api, Decision::Install)).await?;
            }
        }
        let all = objects_in(context, &mut api, action, &manifest, pins).await?;
        if is_new {
            pins.in_release(&mut api, &all).await?;
        }
        let lost = if manifest.chart.is_some() {
            &[][..]
        } else {
            &lost[..]
        };
        let yaml = objects::deleted(&mut api, all, names, lost).await?;
        files.push(Manifest { yaml, ..manifest });
    }
    let files = held::without_managed_volumes(&mut api, &files).await?;
    let (new, old): (Vec<_>, Vec<_>) = workloads
        .into_iter()
        .partition(|workload| names.contains(&workload.to_string()));
    roll_out(context, action, &parse(&files)?, new, Vec::new(), false).await?;
    for workload in &old {
        renew_tokens(context, &mut api, workload, names).await?;
    }
    Ok(())
}

/// Rolls a workload whose ServiceAccount was put back. Its pods have tokens of the deleted one, which the API server refuses.
async fn renew_tokens(
    context: &Context,
    api: &mut Api,
    workload: &Workload,
    names: &[String],
) -> Result<(), Problem> {
    let path = workload.path();
    let namespace = &workload.namespace;
    let object: WorkloadObject = api.get_or_empty(&path).await?;
    let name = object.spec.template.spec.service_account_name;
    if names.contains(&format!("ServiceAccount {namespace}/{name}")) {
        let account: Object = api
            .get_or_empty(&format!(
                "/api/v1/namespaces/{namespace}/serviceaccounts/{name}"
            ))
            .await?;
        let annotations = json!({"quorate.dev/service-account": account.metadata.uid});
        api.merge(
            &path,
            &json!({"spec": {"template": {"metadata": {"annotations": annotations}}}}),
        )
        .await?;
        context.say(format!(
            "replacing the pods of {workload}, whose tokens are no longer valid"
        ));
    }
    Ok(())
}
