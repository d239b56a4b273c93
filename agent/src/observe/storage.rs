//! Ceph and the volume claims, on the one control plane that the coordinator asks. Ceph takes seconds to read, so that happens in the
//! background, and a report carries the last result.

mod claims;

use crate::ceph::state::State;
use crate::ceph::toolbox::Rook;
use crate::ceph::view;
use crate::host::clock::now_ms;
use crate::kubernetes::objects::nodes;
use crate::observe::LocalApi;
use crate::paths::Paths;
use quorate_proto::v1::{CephView, KubeNode, KubeView, Problem, StorageView, StorageWatch};
use std::time::{Duration, Instant};
use tokio_util::task::AbortOnDropHandle;

const READ_TIMEOUT: Duration = Duration::from_secs(30);
const INTERVAL_WHILE_CALM: Duration = Duration::from_secs(30);
const INTERVAL_WHILE_CHANGING: Duration = Duration::from_secs(10);

#[derive(Default)]
pub struct StorageCache {
    watch: StorageWatch,
    last: Option<CephView>,
    task: Option<AbortOnDropHandle<Option<CephView>>>,
    due: Option<Instant>,
    claims: claims::ClaimCache,
}

impl StorageCache {
    pub async fn fill(
        &mut self,
        paths: &Paths,
        local: &LocalApi,
        watch: Option<&StorageWatch>,
        view: Option<&mut KubeView>,
    ) {
        let Some((watch, view)) = watch.zip(view.filter(|it| it.api_ready)) else {
            *self = StorageCache::default();
            return;
        };
        if self.watch != *watch {
            *self = StorageCache {
                watch: watch.clone(),
                ..StorageCache::default()
            };
        }
        if let Some(task) = self.task.take_if(|it| it.is_finished()) {
            self.last = task.await.ok().flatten();
            self.due = Some(Instant::now() + self.interval(&view.nodes));
        }
        if self.task.is_none() && self.due.is_none_or(|it| it <= Instant::now()) {
            let reading = read(paths.clone(), local.clone(), watch.clone());
            self.task = Some(AbortOnDropHandle::new(tokio::spawn(reading)));
        }
        view.storage = Some(StorageView {
            ceph: self.last.clone(),
            claims: self.claims.current(paths, local, &view.nodes).await,
            ..StorageView::default()
        });
    }

    /// After an order that may have changed claims or tidied Ceph.
    pub fn invalidate(&mut self) {
        self.claims.invalidate();
        if let Some(ceph) = self.last.as_mut().filter(|it| it.untidy) {
            (ceph.untidy, self.task, self.due) = (false, None, None);
        }
    }

    fn interval(&self, nodes: &[KubeNode]) -> Duration {
        let is_calm = |ceph: &CephView| {
            let mut osds = ceph.nodes.iter().flat_map(|it| &it.osds);
            ceph.problem.is_none()
                && ceph.clean_placement_groups == ceph.placement_groups
                && osds.all(|it| !it.noout)
        };
        let ceph = self.last.as_ref();
        match ceph.is_none_or(|it| is_calm(it) && nodes.iter().all(|it| it.ready)) {
            true => INTERVAL_WHILE_CALM,
            false => INTERVAL_WHILE_CHANGING,
        }
    }
}

async fn read(paths: Paths, local: LocalApi, watch: StorageWatch) -> Option<CephView> {
    match watch.rook_namespace.as_str() {
        "" => None,
        namespace => Some(
            ceph(&paths, local, namespace)
                .await
                .unwrap_or_else(view::unknown),
        ),
    }
}

async fn ceph(paths: &Paths, local: LocalApi, namespace: &str) -> Result<CephView, Problem> {
    let state = State::read(&Rook {
        paths,
        namespace,
        within: READ_TIMEOUT,
    })
    .await?;
    Ok(view::of(&state, &nodes::uids(&local?).await?, now_ms()))
}
