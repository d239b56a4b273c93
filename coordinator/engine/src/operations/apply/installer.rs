//! What an apply does for the cluster of a vendor's application.

use super::{resolve, viewers};
use crate::execute::orders::OrderBuilder;
use crate::execute::query;
use crate::observe::{StoredView, View};
use crate::operations::admission::Admission;
use crate::operations::refusals::combine_for_file;
use quorate_planner::model::StepKind;
use quorate_proto::v1::{Category, CheckLine, PlanRequest, Problem};
use quorate_spec::{APPLICATION, INSTALLER, file};
use quorate_store::Key;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Gives the request the installer's stored files. Only an admin replaces them, and a viewer gets no error that could quote one.
pub fn with_files(
    admission: &Admission<'_>,
    mut request: PlanRequest,
) -> Result<PlanRequest, Problem> {
    if admission.caller.starts_with("admin/") && request.attachments.contains_key(APPLICATION) {
        return Ok(request);
    }
    request
        .attachments
        .retain(|path, _| !path.starts_with(INSTALLER));
    let store = &admission.shared.store;
    if let Some(name) = store.read::<String>(&Key::application_cluster())?
        && !viewers::is_viewer(admission.caller)
        && file::parse(&request.file).is_ok_and(|file| file.name == name)
    {
        let stored: BTreeMap<String, String> = store
            .read(&Key::source_attachments(&name))?
            .unwrap_or_default();
        request.attachments.extend(
            stored
                .into_iter()
                .filter(|(path, _)| path.starts_with(INSTALLER)),
        );
    }
    Ok(request)
}

/// Runs the preflight checks of the machines that the file adds, and stores nothing.
pub async fn preflight(
    admission: &Admission<'_>,
    request: &PlanRequest,
) -> Result<Vec<CheckLine>, Problem> {
    let shared = admission.shared;
    let proposal = resolve::evaluate(admission, request)?.map_err(combine_for_file)?;
    let view = View {
        agents: shared.agents_of(&proposal.record),
        facts: proposal.observation.facts,
        records: StoredView {
            record: Arc::new(proposal.record),
            desired: Arc::new(proposal.observation.desired),
            stored: Default::default(),
            operation: None,
            membership_lock: None,
            pending: Arc::default(),
            now: shared.now(),
        },
    };
    let mut lines = Vec::new();
    let seconds = StepKind::Preflight.properties().timeout_seconds;
    for node in view.record.spec.nodes.iter() {
        let name = &node.config.name;
        if shared.cluster_of(name).is_none() {
            let action = OrderBuilder::new(shared, &view).preflight(node, "");
            let result = query::ask(shared, &view.record, name, seconds, action).await?;
            let line = |finding| CheckLine::new(Category::Node, name, finding);
            lines.extend(result.findings.into_iter().map(line));
        }
    }
    Ok(lines)
}
