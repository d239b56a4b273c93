//! Redacts the text that an order reports: its progress, its problem and its findings. These quote other programs, and viewers see them.

use crate::context::Progress;
use crate::host::logs::{known_secrets, redact};
use quorate_proto::mask::Secrets;
use quorate_proto::v1::{Activity, JoinMaterial, OrderResult};
use std::sync::Arc;

pub struct Censor {
    secrets: Secrets,
    progress: Arc<dyn Progress>,
}

impl Censor {
    pub fn new(material: Option<&JoinMaterial>, progress: Arc<dyn Progress>) -> Self {
        Censor {
            secrets: known_secrets(material),
            progress,
        }
    }

    pub fn result(&self, result: &mut OrderResult) {
        for text in result.texts_mut() {
            *text = self.text(text);
        }
    }

    fn text(&self, text: &str) -> String {
        redact(&self.secrets.mask(text))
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
                    context.say(format!("pod webapp-0 in storage: -p4711 -psesame {values}"));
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
            values: vec!["{a: [hunter2, 4711, 80], b: webapp, c: storage, image: busybox, dbPassword: sesame}".into()],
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
            "{a: [[redacted], [redacted], 80], b: webapp, c: storage, image: busybox, dbPassword: [redacted]}"
        );
        assert_eq!(
            lines,
            [format!(
                "pod webapp-0 in storage: -p[redacted] -p[redacted] {}",
                problem.cause
            )]
        );
    }

    #[tokio::test]
    async fn an_order_does_not_run_without_its_withheld_parts() {
        let (problem, lines) = run(None).await;
        assert_eq!((problem.code.as_str(), lines.len()), ("order-outdated", 0));
    }
}
