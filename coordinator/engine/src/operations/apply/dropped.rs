//! Says what a change of the charts deletes or resizes, and refuses what would fail. Only Helm can tell, so a control plane is asked.

use super::resolve::Proposal;
use super::{resizes, viewers};
use crate::execute::orders;
use crate::execute::query;
use crate::operations::admission::Admission;
use crate::shared::Shared;
use prost::Message;
use quorate_planner::health;
use quorate_planner::model::MANIFEST_WAIT_SECONDS;
use quorate_proto::mask::Secrets;
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{
    ApplyManifests, ChartPreview, DroppedObject, JoinMaterial, Manifest, PreviewCharts, Problem,
    Withheld,
};
use quorate_spec::charts;
use quorate_state::{ClusterRecord, desired};

/// Half of what the command line waits for a plan.
const TIMEOUT_SECONDS: u32 = 90;
/// An order that is not stored needs no digest of what it lacks.
const WITHHELD: &str = "preview";

#[derive(Debug, Default, PartialEq)]
pub struct Dropped {
    pub changes: Vec<String>,
    pub warnings: Vec<String>,
    pub refusals: Vec<Problem>,
}

impl Dropped {
    /// `is_setting` says that a customer changes the settings of the version that runs.
    pub async fn find(admission: &Admission<'_>, proposal: &Proposal, is_setting: bool) -> Self {
        let mut dropped = Dropped::default();
        // Which charts differ would confirm a viewer's guess.
        let is_asked = !admission.is_reviewed
            && !proposal.restores
            && proposal.refusals.is_empty()
            && !viewers::is_viewer(admission.caller);
        let Some(stored) = proposal.base.as_ref().filter(|_| is_asked) else {
            return dropped;
        };
        let stored = &stored.value;
        let wanted = &proposal.record.spec.manifests;
        let changed = Vec::from_iter(wanted.iter().filter(|new| is_upgrade(stored, new)).cloned());
        let seen = &proposal.observation;
        let via = health::api_control_plane(&seen.facts, &seen.desired);
        let Some(via) = via.filter(|_| !changed.is_empty()) else {
            return dropped;
        };
        let releases = wanted.iter();
        let titles = charts::titles(
            releases.filter_map(|addon| Some((addon.name.as_str(), addon.chart.as_ref()?))),
        );
        match preview(admission.shared, stored, &via.0, changed).await {
            Ok(previews) => {
                // A claim may be larger than its chart says without any change, so the stored charts are asked for their sizes too.
                let mut shrinking = stored.spec.manifests.clone();
                shrinking.retain(|old| is_setting && previews.iter().any(|it| it.release == old.name && resizes::may_shrink(it)));
                let before = match shrinking.is_empty() {
                    true => Vec::new(),
                    false => preview(admission.shared, stored, &via.0, shrinking).await.unwrap_or_default(),
                };
                for preview in previews {
                    let title = titles.get(&preview.release).unwrap_or(&preview.release);
                    dropped.describe(title, &preview);
                    let before = before.iter().find(|it| it.release == preview.release);
                    dropped.changes.extend(resizes::changes(&preview, before));
                    dropped.warnings.extend(resizes::warnings(title, &preview, before));
                    dropped.refusals.extend(resizes::refusals(&preview, before).map(|it| it.at(title)));
                }
            }
            Err(problem) => dropped.warnings.push(format!(
                "{via} cannot tell which objects the change of the charts deletes, or whether Kubernetes accepts it: {}",
                problem.what
            )),
        }
        let secrets = Secrets::of_addons(&stored.spec.manifests);
        for line in dropped.changes.iter_mut().chain(&mut dropped.warnings) {
            *line = secrets.mask(line);
        }
        for refusal in &mut dropped.refusals {
            refusal.what = secrets.mask(&refusal.what);
        }
        dropped
    }

    fn describe(&mut self, chart: &str, preview: &ChartPreview) {
        let names = |is_wanted: fn(&DroppedObject) -> bool| {
            let objects = preview.dropped.iter().filter(|object| is_wanted(object));
            let names = Vec::from_iter(objects.map(|object| object.name.as_str()));
            (!names.is_empty()).then(|| names.join(", "))
        };
        if !preview.rendered {
            self.warnings.push(format!(
                "Helm cannot render the chart {chart}, so the change may fail, and what it deletes is unknown"
            ));
        }
        self.changes
            .extend(names(|object| !object.kept).map(|names| {
                format!(
                    "The chart {chart} no longer has these objects, so they are deleted: {names}."
                )
            }));
        self.changes
            .extend(names(|object| object.kept).map(|names| {
                format!(
                    "The chart {chart} no longer has these objects, but they are kept: {names}."
                )
            }));
        self.warnings.extend(names(|object| object.holds_data && !object.kept).map(|names| {
            format!("data may be lost with {names}; to keep it, set keepData: true for the chart {chart}")
        }));
    }
}

fn is_upgrade(stored: &ClusterRecord, new: &Manifest) -> bool {
    let mut old = stored.spec.manifests.iter();
    let old = old.find(|old| old.name == new.name);
    new.chart.is_some() && old.is_some_and(|old| old.chart != new.chart)
}

async fn preview(
    shared: &Shared,
    record: &ClusterRecord,
    via: &str,
    manifests: Vec<Manifest>,
) -> Result<Vec<ChartPreview>, Problem> {
    let platform = shared.agents.get(via).map(|agent| agent.platform());
    let needs = desired::needs_helm(platform.unwrap_or_default());
    let action = Action::PreviewCharts(PreviewCharts {
        addons: Some(ApplyManifests {
            helm: shared.artifacts.choose(&needs).pop(),
            wait_seconds: MANIFEST_WAIT_SECONDS,
            withheld: WITHHELD.to_owned(),
            ..ApplyManifests::default()
        }),
    });
    let order = orders::standalone(shared, record, via, TIMEOUT_SECONDS, action);
    let material = JoinMaterial {
        withheld: Some(Withheld {
            manifests,
            ..Withheld::default()
        }),
        ..JoinMaterial::default()
    };
    let done = shared.query_with_secrets(via, order, material.encode_to_vec());
    Ok(query::succeeded(done.await?.result.unwrap_or_default())?.previews)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_object_is_named_with_its_fate_and_lost_data_is_a_warning() {
        let object = |name: &str, holds_data, kept| DroppedObject {
            name: name.to_owned(),
            holds_data,
            kept,
        };
        let preview = ChartPreview {
            rendered: true,
            dropped: vec![
                object("Service a/web", false, false),
                object("Database a/old", true, false),
                object("Secret a/db", true, true),
            ],
            ..ChartPreview::default()
        };
        let mut dropped = Dropped::default();
        dropped.describe("wiki", &preview);
        assert_eq!(
            dropped.changes,
            [
                "The chart wiki no longer has these objects, so they are deleted: Service a/web, Database a/old.",
                "The chart wiki no longer has these objects, but they are kept: Secret a/db.",
            ]
        );
        assert_eq!(
            dropped.warnings,
            [
                "data may be lost with Database a/old; to keep it, set keepData: true for the chart wiki"
            ]
        );
    }
}
