//! The health of DNS, kube-proxy, the add-ons and this node's controllers. It takes a dozen API calls and a DNS query, so it is read in
//! the background, and a report carries the last result.

use crate::findings::warning;
use crate::kubernetes::health::findings;
use crate::kubernetes::kubeconfig::Kubeconfig;
use crate::observe::LocalApi;
use crate::paths::Paths;
use quorate_proto::v1::{CheckName, Code, Finding, KubeView, Markers, Problem, Severity};
use std::time::{Duration, Instant};
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;

const READ_TIMEOUT: Duration = Duration::from_secs(20);
const INTERVAL_WHILE_HEALTHY: Duration = Duration::from_secs(9);
const INTERVAL_WHILE_UNHEALTHY: Duration = Duration::from_secs(2);
/// How long a report waits for a reading that has just been started because the add-ons were applied.
const WAIT_AFTER_APPLY: Duration = Duration::from_secs(2);

#[derive(Clone, Debug, Default)]
struct Reading {
    own: Vec<Finding>,
    cluster: Vec<Finding>,
    addons: Vec<Finding>,
}

#[derive(Default)]
pub struct Components {
    last: Reading,
    task: Option<AbortOnDropHandle<Reading>>,
    started: Option<Instant>,
    /// The completion marker of the add-ons when the last reading was started.
    manifests: String,
}

impl Components {
    /// Fills in the components on a control plane that has joined and whose API server is ready.
    pub async fn fill(
        &mut self,
        paths: &Paths,
        local: &LocalApi,
        markers: &Markers,
        view: Option<&mut KubeView>,
    ) {
        let Some(view) = view.filter(|it| it.api_ready && !markers.finished.is_empty()) else {
            *self = Components::default();
            return;
        };
        // The status right after `apply` must not show the state from before it.
        let applied = self.started.is_some() && self.manifests != markers.manifests;
        if applied {
            self.start(paths, local, markers);
        }
        if let Some(task) = self.task.as_mut().filter(|it| applied || it.is_finished())
            && let Ok(reading) = timeout(WAIT_AFTER_APPLY, task).await
        {
            (self.last, self.task) = (reading.unwrap_or_default(), None);
        }
        if self.task.is_none()
            && self
                .started
                .is_none_or(|it| it.elapsed() >= self.interval())
        {
            self.start(paths, local, markers);
        }
        view.own_components.clone_from(&self.last.own);
        view.cluster_components.clone_from(&self.last.cluster);
        view.addons.clone_from(&self.last.addons);
    }

    fn interval(&self) -> Duration {
        let mut findings = self.last.own.iter().chain(&self.last.cluster);
        match findings.all(|it| it.severity() == Severity::Ok) {
            true => INTERVAL_WHILE_HEALTHY,
            false => INTERVAL_WHILE_UNHEALTHY,
        }
    }

    fn start(&mut self, paths: &Paths, local: &LocalApi, markers: &Markers) {
        let (paths, local) = (paths.clone(), local.clone());
        self.task = Some(AbortOnDropHandle::new(tokio::spawn(async move {
            let late = |_| {
                Err(Problem::new(
                    Code::NoAnswer,
                    "kube-apiserver did not respond in time",
                ))
            };
            let reading = timeout(READ_TIMEOUT, read(&paths, local)).await;
            reading.unwrap_or_else(late).unwrap_or_else(unknown)
        })));
        self.started = Some(Instant::now());
        self.manifests.clone_from(&markers.manifests);
    }
}

async fn read(paths: &Paths, local: LocalApi) -> Result<Reading, Problem> {
    let client = local?;
    let own = findings::check_node(&client, paths, &node_name(paths)?).await?;
    let (cluster, addons) = findings::check_cluster_and_addons(&client, paths).await?;
    Ok(Reading {
        own,
        cluster,
        addons,
    })
}

/// The name in the kubelet's client certificate.
fn node_name(paths: &Paths) -> Result<String, Problem> {
    let kubelet = Kubeconfig::read(&paths.kubernetes("kubelet.conf"))?;
    let certificates = quorate_pki::inspect_pem(&kubelet.certificate_pem).unwrap_or_default();
    let name = certificates
        .first()
        .and_then(|it| it.common_name.strip_prefix("system:node:"));
    name.map(str::to_owned).ok_or_else(|| {
        Problem::new(
            Code::Kubeconfig,
            "the kubelet's client certificate contains no node name",
        )
    })
}

fn unknown(cause: Problem) -> Reading {
    let problem = Problem::new(
        Code::ComponentsUnknown,
        "the state of DNS, kube-proxy, the controllers and the add-ons is unknown",
    )
    .because(cause.what)
    .next("check the API server of this node");
    Reading {
        own: vec![warning(CheckName::Components, problem)],
        ..Reading::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::testing::FakeApi;

    #[tokio::test]
    async fn a_failed_reading_is_reported_and_a_node_that_has_not_joined_reports_nothing() {
        let api = FakeApi::start().await;
        let mut view = KubeView {
            api_ready: true,
            ..KubeView::default()
        };
        let mut components = Components::default();
        let mut markers = Markers::default();
        components
            .fill(&api.paths, &Ok(api.kube()), &markers, Some(&mut view))
            .await;
        assert!(components.task.is_none());

        markers.finished = "joined".to_owned();
        components
            .fill(&api.paths, &Ok(api.kube()), &markers, Some(&mut view))
            .await;
        assert_eq!(view.own_components, [], "a report does not wait");
        markers.manifests = "applied".to_owned();
        components
            .fill(&api.paths, &Ok(api.kube()), &markers, Some(&mut view))
            .await;
        assert_eq!(view.own_components[0].severity(), Severity::Warning);
    }
}
