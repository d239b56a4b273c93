//! Reports how far the long parts of an order have come, at a fixed rate.

use crate::context::Context;
use quorate_proto::limits::ACTIVITY_INTERVAL_MS;
use quorate_proto::v1::Activity;
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

pub const INTERVAL: Duration = Duration::from_millis(ACTIVITY_INTERVAL_MS);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Task {
    DownloadArtifacts,
    WaitForApt,
    RefreshLists,
    DownloadPackages,
    UnpackPackages,
    SetUpPackages,
    ImportImages,
    PullImages,
    ApplyChart,
    AwaitJob,
    AwaitPods,
    EvictPods,
}

impl Task {
    /// `item` is what the task is working on, if that is known.
    pub fn at(self, done: u64, total: u64, item: &str) -> Activity {
        let (task, unit) = match self {
            Task::DownloadArtifacts => ("downloading artifacts", "bytes"),
            Task::WaitForApt => ("waiting for another apt", ""),
            Task::RefreshLists => ("refreshing package lists", ""),
            Task::DownloadPackages => ("downloading packages", "bytes"),
            Task::UnpackPackages => ("unpacking packages", "packages"),
            Task::SetUpPackages => ("setting up packages", "packages"),
            Task::ImportImages => ("importing images", "images"),
            Task::PullImages => ("pulling images", "images"),
            Task::ApplyChart => ("applying the charts", ""),
            Task::AwaitJob => ("waiting for a migration or another job", ""),
            Task::AwaitPods => ("waiting for the components to be ready", "workloads"),
            Task::EvictPods => ("evicting pods", ""),
        };
        Activity {
            task: task.to_owned(),
            unit: unit.to_owned(),
            done: done.min(total),
            total,
            item: item.to_owned(),
            seconds: 0,
        }
    }
}

/// Sends a sample in each interval, however many waits the work consists of. An unchanged sample is sent too, because any may be lost,
/// and because the coordinator takes silence for the end of the task.
#[derive(Default)]
pub struct Meter {
    next: Option<Instant>,
    /// The task of the last sample, and the time of its first.
    running: Option<(String, Instant)>,
}

impl Meter {
    /// Awaits `work`. Nothing is sent for work that is already done.
    pub async fn during<T>(
        &mut self,
        context: &Context,
        sample: impl Fn() -> Option<Activity>,
        work: impl Future<Output = T>,
    ) -> T {
        let mut work = Box::pin(work);
        loop {
            tokio::select! {
                biased;
                result = &mut work => return result,
                () = sleep_until(self.next.unwrap_or_else(Instant::now)) => {}
            }
            self.offer(context, sample());
        }
    }

    /// Sends the sample if one is due.
    pub fn offer(&mut self, context: &Context, sample: Option<Activity>) {
        let now = Instant::now();
        if self.next.is_some_and(|next| now < next) {
            return;
        }
        self.next = Some(now + INTERVAL);
        if let Some(mut activity) = sample {
            self.running.take_if(|(task, _)| *task != activity.task);
            let (_, since) = self.running.get_or_insert((activity.task.clone(), now));
            activity.seconds = (now - *since).as_secs();
            context.progress.activity(activity);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::context::{FakeArtifacts, context};

    #[tokio::test]
    async fn many_short_waits_send_one_sample_in_each_interval() {
        let (context, said) = context(FakeArtifacts::of(&[]));
        let mut meter = Meter::default();
        let start = Instant::now();
        let sample = || Some(Task::PullImages.at(1, 3, "etcd"));
        meter.during(&context, sample, async {}).await;
        assert_eq!(said.activities(), []);
        while said.activities().len() < 2 {
            let wait = tokio::time::sleep(Duration::from_millis(20));
            meter.during(&context, sample, wait).await;
        }
        assert!(start.elapsed() >= INTERVAL);
        let sent = said.activities();
        assert_eq!(Some(&sent[0]), sample().as_ref());
        assert!(sent[1].seconds >= 1 && said.lines().is_empty());
    }
}
