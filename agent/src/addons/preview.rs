//! Says what an upgrade of each chart would delete, and changes nothing.

use crate::context::{Context, Done, Outcome, malformed};
use crate::deployed::data;
use crate::deployed::objects::{self, Locator};
use crate::helm::{self, LiveCluster, Release};
use crate::kubeadm::ownership;
use crate::kubernetes::prelude::*;
use quorate_proto::v1::{Chart, ChartPreview, DroppedObject, PreviewCharts, Problem};
use serde_json::Value;
use std::collections::BTreeSet;

pub async fn preview(context: &Context, action: &PreviewCharts) -> Done {
    ownership::require(context)?;
    let addons = action.addons.as_ref();
    let addons = addons.ok_or_else(|| malformed("the order has no add-ons"))?;
    let cluster = LiveCluster::new(context)?;
    let client = &cluster.client;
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
        let next = Box::pin(helm::next_objects(client, &release.wanted, &installed)).await?;
        previews.push(ChartPreview {
            release: manifest.name.clone(),
            rendered: next.is_some(),
            dropped: match next {
                Some(next) => dropped(client, chart, installed, &next).await?,
                None => Vec::new(),
            },
        });
    }
    Ok(Outcome::with(|result| result.previews = previews))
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
