//! Redacts the text that an order reports: its progress, its problem and its findings. These quote other programs, and viewers see them.

use crate::context::Progress;
use crate::host::logs::redact;
use base64::prelude::{BASE64_STANDARD, Engine};
use quorate_proto::mask::{DISTINCT_BYTES, without};
use quorate_proto::v1::{Activity, JoinMaterial, OrderResult};
use serde_json::Value;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The keys under which charts name their images. A failed pull cannot be explained without them.
const IMAGE_KEYS: [&str; 4] = ["image", "registry", "repository", "tag"];

pub struct Censor {
    /// The secrets that came with the order, longest first. They need no recognizable name or form.
    known: Vec<String>,
    progress: Arc<dyn Progress>,
}

impl Censor {
    pub fn new(material: Option<&JoinMaterial>, progress: Arc<dyn Progress>) -> Self {
        let mut known = BTreeSet::new();
        if let Some(access) = material.and_then(|it| it.access.as_ref()) {
            known.extend(access.registries.values().map(|it| it.password.clone()));
        }
        if let Some(parts) = material.and_then(|it| it.withheld.as_ref()) {
            known.extend(parts.apt_login.rsplit(':').next().map(str::to_owned));
            let mut values = BTreeSet::new();
            let charts = || parts.manifests.iter().flat_map(|it| &it.chart);
            for text in charts().flat_map(|it| &it.values) {
                let document = serde_saphyr::from_str(text).unwrap_or_default();
                strings(&document, &mut values);
            }
            // A release's name and namespace are shown anyway, and advice needs them.
            for addon in &parts.manifests {
                values.remove(&addon.name);
            }
            for chart in charts() {
                values.remove(&chart.namespace);
            }
            // Most short values are no secrets.
            values.retain(|value| value.len() >= DISTINCT_BYTES);
            values.extend(
                charts()
                    .flat_map(|chart| &chart.secrets)
                    .map(|secret| secret.trim().to_owned()),
            );
            // Helm quotes a value as Go does, and the API server as a Secret has it.
            for value in &values {
                known.extend([
                    value.replace('\\', "\\\\").replace('"', "\\\""),
                    BASE64_STANDARD.encode(value),
                ]);
            }
            known.append(&mut values);
        }
        let mut known = Vec::from_iter(known);
        known.sort_by_key(|it| std::cmp::Reverse(it.len()));
        Censor { known, progress }
    }

    pub fn result(&self, result: &mut OrderResult) {
        let findings = result
            .findings
            .iter_mut()
            .filter_map(|it| it.problem.as_mut());
        let problems = findings.chain(&mut result.problem);
        let texts = problems.flat_map(|it| [&mut it.what, &mut it.r#where, &mut it.cause]);
        for text in texts.chain(&mut result.log_tail) {
            *text = self.text(text);
        }
    }

    fn text(&self, text: &str) -> String {
        let known = self.known.iter();
        redact(&known.fold(text.to_owned(), |text, it| without(&text, it)))
    }
}

impl Progress for Censor {
    fn line(&self, text: &str) {
        self.progress.line(&self.text(text));
    }

    fn activity(&self, activity: Activity) {
        let item = self.text(&activity.item);
        self.progress.activity(Activity { item, ..activity });
    }
}

fn strings(value: &Value, found: &mut BTreeSet<String>) {
    match value {
        Value::String(text) => found.extend(text.lines().map(|it| it.trim().to_owned())),
        Value::Array(items) => items.iter().for_each(|it| strings(it, found)),
        Value::Object(fields) => {
            let is_image = |key: &str, it: &Value| IMAGE_KEYS.contains(&key) && it.is_string();
            let others = fields.iter().filter(|(key, it)| !is_image(key, it));
            others.for_each(|it| strings(it.1, found));
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

#[cfg(test)]
mod tests {
    use super::super::executor::Executor;
    use crate::testing::context::{FakeArtifacts, context};
    use quorate_proto::v1::order::Action;
    use quorate_proto::v1::*;
    use std::sync::Arc;

    /// Runs an order that quotes its chart's values. Returns its problem and its progress.
    async fn run(withheld: Option<Withheld>) -> (Problem, Vec<String>) {
        let (context, said) = context(FakeArtifacts::of(&[]));
        let executor = Executor {
            paths: context.paths,
            artifacts: context.artifacts,
            execute: Arc::new(|context| {
                Box::pin(async move {
                    let Some(Action::ApplyManifests(order)) = &context.order.action else {
                        panic!("another action");
                    };
                    let values = order.manifests[0].chart.clone().unwrap().values.concat();
                    context.say(format!("pod webapp-0 in storage: {values}"));
                    Err(Problem::unlisted("failed", "via http://me:pw@proxy").because(values))
                })
            }),
        };
        let mut action = Action::ApplyManifests(ApplyManifests::default());
        action.withhold("digest".into());
        let order = Order {
            action: Some(action),
            ..Order::default()
        };
        let material = JoinMaterial {
            withheld,
            ..JoinMaterial::default()
        };
        let (result, _) = executor.run(order, Some(material), context.progress).await;
        (result.problem.unwrap(), said.lines())
    }

    #[tokio::test]
    async fn an_order_gets_its_withheld_parts_and_does_not_report_them() {
        let chart = Chart {
            namespace: "storage".into(),
            values: vec!["{a: [hunter2, 4711, 80], b: webapp, c: storage, image: busybox}".into()],
            secrets: vec!["4711".into()],
            ..Chart::default()
        };
        let manifests = vec![Manifest {
            chart: Some(chart),
            ..Manifest::default()
        }];
        let (problem, lines) = run(Some(Withheld {
            manifests,
            ..Withheld::default()
        }))
        .await;
        assert_eq!(problem.what, "via http://me:[redacted]@proxy");
        assert_eq!(
            problem.cause,
            "{a: [[redacted], [redacted], 80], b: [redacted], c: storage, image: busybox}"
        );
        assert_eq!(
            lines,
            [format!("pod webapp-0 in storage: {}", problem.cause)]
        );
    }

    #[tokio::test]
    async fn an_order_does_not_run_without_its_withheld_parts() {
        let (problem, lines) = run(None).await;
        assert_eq!((problem.code.as_str(), lines.len()), ("order-outdated", 0));
    }
}
