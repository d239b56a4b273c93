//! Sets a draft back to what runs, when it is discarded or when a new change follows its failure (pure).

use super::change::Goal;
use super::describe;
use super::record::{Draft, State};
use quorate_installer::deployment::{Deployment, Settings};
use quorate_planner::application::Applied;
use quorate_proto::v1::Problem;
use serde_json::json;

/// The draft that leads to what was last ready. A version that could not be put back is what the next change tries again.
pub fn clean_draft(state: &State) -> Draft {
    let both = state.installed.clone().zip(state.applied.as_ref());
    let Some((installed, applied)) = both.filter(|(installed, applied)| installed != *applied)
    else {
        return Draft::default();
    };
    let Deployment {
        release,
        mut settings,
        licence,
        https,
        ingress,
        outbound,
        ..
    } = installed.on(&applied.release);
    for chart in applied.settings.keys() {
        settings.entry(chart.clone()).or_insert_with(|| Settings {
            values: json!({}),
            ..Settings::default()
        });
    }
    Draft {
        release: Some(release),
        settings,
        licence,
        https,
        ingress: Some(ingress),
        outbound: Some(outbound),
        ..Draft::default()
    }
}

/// Whether the draft has a file of another version than the installed one.
pub fn has_update(state: &State) -> bool {
    let mut both = state.draft.release.iter().zip(&state.installed);
    both.any(|(drafted, installed)| drafted.version != installed.release.version)
}

/// Whether the change that has just ended has failed, and had nothing but answers. The answers of a first installation or of an
/// update are what a person goes on to correct, so those stay.
pub fn have_answers_failed(state: &State) -> bool {
    let version = |it: &Deployment| it.release.version.clone();
    state.change.failure.is_some()
        && state.change.goal == Goal::DeployDraft
        && state.applied_version() != Applied::NewReady
        && state.installed.as_ref().map(version) == state.target().ok().as_ref().map(version)
}

/// Drops the answers that have failed, and notes them for the review. A file that was staged since stays.
pub fn leave_out_failed_draft(state: &mut State) -> Result<(), Problem> {
    let Some(installed) = state.installed.as_ref().filter(|_| state.draft.has_failed) else {
        return Ok(());
    };
    let failed = Deployment {
        release: installed.release.clone(),
        ..state.drafted()?
    };
    let mut draft = clean_draft(state);
    draft.left_out = describe::changes(Some(installed), &failed);
    if has_update(state) {
        draft.release = state.draft.release.take();
        draft.offsets = std::mem::take(&mut state.draft.offsets);
    }
    state.draft = draft;
    Ok(())
}

/// Says what a change with these `changes` lacks of the failed one. `remedy` is how to get that.
pub fn left_out(state: &State, changes: &[String], remedy: &str) -> Option<String> {
    let mut lacking = state.draft.left_out.clone();
    lacking.retain(|line| !changes.contains(line));
    (!lacking.is_empty()).then(|| {
            format!(
                "this change starts from what runs, and leaves out the following of the failed one. {} To keep that, {remedy}.",
                lacking.join(" ")
            )
        })
}
