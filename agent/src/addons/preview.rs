//! Says what an upgrade of each chart would delete or resize and what would be refused, and changes nothing.

use super::cluster::AddonCluster;
use super::refusals;
use crate::context::{Context, Done, Outcome, malformed};
use crate::deployed::objects::{self, Locator};
use crate::deployed::{data, sizes};
use crate::helm::{self, Decision, LiveCluster, Release};
use crate::kubeadm::ownership;
use crate::kubernetes::prelude::*;
use quorate_proto::v1::{Chart, ChartPreview, ClaimSize, DroppedObject, PreviewCharts, Problem};
use serde_json::Value;
use std::collections::BTreeSet;

pub async fn preview(context: &Context, action: &PreviewCharts) -> Done {
    ownership::require(context)?;
    let addons = action.addons.as_ref();
    let addons = addons.ok_or_else(|| malformed("the order has no add-ons"))?;
    let cluster = LiveCluster::new(context)?;
    let client = &cluster.client;
    let records = cluster.records().await?;
    let mut previews = Vec::new();
    for manifest in &addons.manifests {
        let Some(chart) = &manifest.chart else {
            continue;
        };
        let release = Release::new(context, &cluster, addons, &manifest.name, chart);
        let installed = release.installed_objects().await?;
        if installed.is_empty() {
            continue;
        }
        let mut preview = ChartPreview {
            release: manifest.name.clone(),
            ..ChartPreview::default()
        };
        let next = Box::pin(helm::next_content(client, &release.wanted, &installed)).await?;
        if let Some(next) = next {
            preview.approximate = next.is_approximate;
            let next = next.content;
            let record = records.iter().find(|it| it.name == manifest.name);
            let record = record.cloned().unwrap_or_default();
            let decision = release.decide(&record).await?;
            preview.upgrades = matches!(decision, Decision::Upgrade | Decision::Abandon(_));
            if preview.upgrades {
                preview.refused = Box::pin(refusals::find(client, &installed, &next)).await?;
            }
            preview.sizes = other_sizes(client, &next.objects).await?;
            preview.dropped = dropped(client, chart, installed, &next.objects).await?;
            preview.rendered = true;
        }
        previews.push(preview);
    }
    Ok(Outcome::with(|result| result.previews = previews))
}

async fn other_sizes(client: &Client, next: &[Value]) -> Result<Vec<ClaimSize>, Problem> {
    let mut locator = Locator::default();
    let mut all = Vec::new();
    for object in next.iter().filter(|object| sizes::has_sizes(object)) {
        if let Some(place) = locator.locate(client, object).await?
            && let Some(live) = place.find().await?
        {
            all.extend(
                sizes::resizes(&live.data, object)
                    .iter()
                    .map(|it| ClaimSize {
                        name: it.subject(&place.name),
                        live_bytes: it.live_bytes(),
                        wanted_bytes: it.wanted_bytes(),
                    }),
            );
        }
    }
    Ok(all)
}

/// The `installed` objects that still exist and that `next` lacks.
async fn dropped(
    client: &Client,
    chart: &Chart,
    mut installed: Vec<Value>,
    next: &[Value],
) -> Result<Vec<DroppedObject>, Problem> {
    let mut seen = BTreeSet::from_iter(next.iter().map(objects::names));
    installed.retain(|object| seen.insert(objects::names(object)));
    let holders = data::holders(client, &installed).await?;
    let mut locator = Locator::default();
    let mut dropped = Vec::new();
    for object in &installed {
        let Some(place) = locator.locate(client, object).await? else {
            continue;
        };
        let Some(live) = place.find().await? else {
            continue;
        };
        let holds_data = holders.contains(&object);
        dropped.push(DroppedObject {
            name: place.name,
            holds_data,
            kept: data::is_kept(&live) || (holds_data && chart.keep_data),
        });
    }
    Ok(dropped)
}
