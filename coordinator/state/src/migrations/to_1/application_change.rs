//! 0.5.0 stored the step `KeepData` of an application's change apart from the other steps, and 0.4.0 had no such step.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

const KEEP_DATA: &str = "KeepData";
const UPDATE: &str = "UpdateApplication";

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Change {
    steps: Vec<String>,
    /// The operation of each step that has ended, and whether it has succeeded.
    ended: Vec<(String, bool)>,
    operation: String,
    #[serde(skip_serializing)]
    keep_data: Option<KeepData>,
    /// Only a migrated change has it.
    copy_id: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    waived: Vec<(String, String)>,
    #[serde(flatten)]
    others: Map<String, Value>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct KeepData {
    operation: Option<String>,
    has_ended: bool,
    copy: LocalCopy,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct LocalCopy {
    id: String,
    /// They name the claims that got no copy.
    warnings: Vec<String>,
}

pub fn list_the_copy(record: &Value) -> Option<Value> {
    let mut change = Change::deserialize(record)
        .ok()
        .filter(|it| it.copy_id.is_none())?;
    let step = change.keep_data.take().or_else(|| change.implied_step());
    let copy = step.map(|step| change.insert(step)).unwrap_or_default();
    let waived = copy
        .warnings
        .into_iter()
        .map(|why| (KEEP_DATA.to_owned(), why));
    change.waived.extend(waived);
    change.copy_id = Some(copy.id);
    Some(json!(change))
}

impl Change {
    fn position(&self, step: &str) -> Option<usize> {
        self.steps.iter().position(|listed| listed == step)
    }

    /// An update that 0.4.0 has planned gets the step too, unless the charts are being changed already.
    fn implied_step(&self) -> Option<KeepData> {
        let begun = self.ended.len() + usize::from(!self.operation.is_empty());
        let is_ahead = self.position(UPDATE)? >= begun;
        let is_lacking =
            self.position("AddArtifacts").is_some() && self.position(KEEP_DATA).is_none();
        (is_ahead && is_lacking).then(KeepData::default)
    }

    fn insert(&mut self, step: KeepData) -> LocalCopy {
        let ended = self.ended.len();
        let update = self.position(UPDATE);
        if step.has_ended {
            let at = update
                .map_or(ended, |at| at.min(ended))
                .min(self.steps.len());
            self.steps.insert(at, KEEP_DATA.to_owned());
            self.ended
                .insert(at, (step.operation.unwrap_or_default(), true));
        } else if let Some(at) = update.filter(|at| *at >= ended) {
            self.steps.insert(at, KEEP_DATA.to_owned());
            if let Some(running) = step.operation {
                self.operation = running;
            }
        }
        step.copy
    }
}
