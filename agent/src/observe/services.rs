//! Follows the LoadBalancer Services on the one control plane that the coordinator asks, and has each change reported at once.

use crate::kubernetes::{client, services};
use crate::paths::Paths;
use quorate_proto::limits::WATCHED_IDLE_REPORT_MS;
use quorate_proto::v1::{KubeView, Pace, Problem, ServiceListing, ServiceWatch};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

/// Nothing watches the Secrets and the other controllers, so the listing is repeated.
const REST: Duration = Duration::from_secs(30);
/// During an operation, a chart's pods may be waiting for the Secret in a new namespace.
const REST_FOR_NAMESPACES: Duration = Duration::from_secs(1);
/// Gives a cloud's controller the time to mark a new Service as its own, and bounds the rate of listings.
const PAUSE: Duration = Duration::from_millis(300);
const PAUSE_AFTER_FAILURE: Duration = Duration::from_secs(2);
const MAX_AGE: Duration = Duration::from_secs(45);
/// How long a report waits for the first listing.
const WAIT: Duration = Duration::from_millis(500);

pub type Notify = Arc<dyn Fn() + Send + Sync>;
type Reading = Option<(Instant, ServiceListing)>;

#[derive(Default)]
pub struct ServiceFollower(Option<Following>);

struct Following {
    request: Request,
    latest: watch::Receiver<Reading>,
    _task: AbortOnDropHandle<()>,
}

#[derive(Clone, PartialEq)]
struct Request {
    watch: ServiceWatch,
    is_at_work: bool,
}

impl ServiceFollower {
    /// After an order that may have changed the objects.
    pub fn invalidate(&mut self) {
        self.0 = None;
    }

    pub async fn fill(
        &mut self,
        paths: &Paths,
        pace: &Pace,
        notify: &Notify,
        view: Option<&mut KubeView>,
    ) {
        let Some((watch, view)) = pace.services.clone().zip(view.filter(|it| it.api_ready)) else {
            return self.invalidate();
        };
        let is_at_work = pace.report_ms < WATCHED_IDLE_REPORT_MS;
        let request = Request { watch, is_at_work };
        let following = match self.0.take().filter(|it| it.request == request) {
            Some(following) => following,
            None => Following::start(paths, request, notify).await,
        };
        let latest = self.0.insert(following).latest.borrow().clone();
        view.services = latest
            .filter(|(read, _)| read.elapsed() <= MAX_AGE)
            .map(|(_, listing)| listing);
    }
}

impl Following {
    async fn start(paths: &Paths, request: Request, notify: &Notify) -> Self {
        let (sender, mut latest) = watch::channel(None);
        let follow = follow(paths.clone(), request.clone(), sender, Arc::clone(notify));
        let _task = AbortOnDropHandle::new(tokio::spawn(follow));
        let _ = timeout(WAIT, latest.changed()).await;
        Following {
            request,
            latest,
            _task,
        }
    }
}

async fn follow(paths: Paths, request: Request, latest: watch::Sender<Reading>, notify: Notify) {
    let started = Instant::now();
    let publish = |listing: ServiceListing| {
        let before = latest.send_replace(Some((Instant::now(), listing.clone())));
        // The report that has started this task waits for the first listing.
        let is_news = before.map_or(started.elapsed() >= WAIT, |(_, old)| old != listing);
        if is_news {
            notify();
        }
    };
    let mut has_failed = false;
    loop {
        let outcome = list_and_wait(&paths, &request, publish).await;
        if let Some(problem) = outcome.as_ref().err().filter(|_| !has_failed) {
            tracing::warn!(%problem, "cannot follow the LoadBalancer Services");
        }
        has_failed = outcome.is_err();
        sleep(if has_failed {
            PAUSE_AFTER_FAILURE
        } else {
            PAUSE
        })
        .await;
    }
}

async fn list_and_wait(
    paths: &Paths,
    request: &Request,
    publish: impl Fn(ServiceListing),
) -> Result<(), Problem> {
    let client = client::admin(paths)?;
    let (listing, version) = services::list(&client, &request.watch).await?;
    let lacks_namespace = listing.secrets.len() < request.watch.certificate_namespaces.len();
    let rest = match request.is_at_work && lacks_namespace {
        true => REST_FOR_NAMESPACES,
        false => REST,
    };
    publish(listing);
    let changed = timeout(rest, services::await_change(&client, &version));
    changed.await.unwrap_or(Ok(()))
}
