//! Reads the containers' grace periods from the runtime, where the kubelet has noted them.

use super::cri::{Container, Cri};
use crate::paths::Paths;
use std::time::Duration;

const ANNOTATION: &str = "io.kubernetes.pod.terminationGracePeriod";
const CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// The default of a pod.
const DEFAULT_SECONDS: u64 = 30;
/// The kubelet never gives less.
const MIN_SECONDS: u64 = 2;
/// What systemd gives a container when the machine shuts down.
const MAX_SECONDS: u64 = 90;

pub struct GracePeriods(Vec<Container>);

impl GracePeriods {
    /// If the runtime does not answer, every container has the default.
    pub async fn read(paths: &Paths) -> Self {
        let containers = Cri::new(paths).containers(CALL_TIMEOUT).await;
        GracePeriods(containers.unwrap_or_default())
    }

    pub fn of(&self, id: &str) -> Duration {
        let container = self.0.iter().find(|container| container.id == id);
        let seconds = container.and_then(|found| found.annotations.get(ANNOTATION)?.parse().ok());
        Duration::from_secs(
            seconds
                .unwrap_or(DEFAULT_SECONDS)
                .clamp(MIN_SECONDS, MAX_SECONDS),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_container_gets_the_grace_period_of_its_pod_within_bounds() {
        let noted = ["0", "6", "3600", "odd"];
        let containers = noted.map(|seconds| Container {
            id: seconds.to_owned(),
            annotations: [(ANNOTATION.to_owned(), seconds.to_owned())].into(),
            ..Container::default()
        });
        let periods = GracePeriods(containers.into());
        assert_eq!(noted.map(|id| periods.of(id).as_secs()), [2, 6, 90, 30]);
    }
}
