//! Reads the API objects that refer to the endpoint through this node's API server, and caches them.

use crate::kubernetes::endpoint;
use crate::kubernetes::objects::in_system;
use crate::kubernetes::objects::tokens;
use crate::kubernetes::objects::{
    cluster_info, cni_settings, kube_proxy, kubeadm_config, serving_csrs,
};
use crate::kubernetes::prelude::*;
use crate::observe::{Changed, LocalApi};
use jiff::Timestamp;
use quorate_proto::v1::{ClusterObjects, Code, Pace, Problem};
use std::time::{Duration, Instant};
use tokio::time::timeout;

/// The timeout for all calls together.
const TIMEOUT: Duration = Duration::from_secs(2);
/// Nothing waits for the objects while no operation is running.
const IDLE_TTL: Duration = Duration::from_secs(60);
/// A shorter report interval means that an operation is running.
const OPERATION_REPORT_MS: u32 = 5_000;
/// During an operation, the cache lasts this many times as long as the read took, because the list of kube-proxy pods grows with the
/// cluster.
const TTL_FACTOR: u32 = 4;
/// A read takes nine calls, which burdens a starting or busy API server. An order that writes the objects clears the cache.
const OPERATION_TTL: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub struct ObjectCache {
    cache: Option<Cached>,
}

#[derive(Debug)]
struct Cached {
    began: Instant,
    took: Duration,
    view: ClusterObjects,
}

impl ObjectCache {
    /// Returns no objects if there is no API server or it does not respond. An expired cache is never used as a fallback.
    pub async fn view(
        &mut self,
        local: &LocalApi,
        has_api_server: bool,
        pace: &Pace,
        changed: Changed,
    ) -> (Option<ClusterObjects>, Option<Problem>) {
        if !has_api_server {
            self.cache = None;
            return (None, None);
        }
        let fresh = |cache: &&Cached| is_fresh(cache, pace, changed);
        if let Some(cache) = self.cache.as_ref().filter(fresh) {
            return (Some(cache.reported()), None);
        }
        let began = Instant::now();
        let answer = timeout(TIMEOUT, read(local)).await;
        self.cache = None;
        let view = match answer {
            Ok(Ok(view)) => view,
            Ok(Err(problem)) => return (None, Some(problem)),
            Err(_) => {
                let what = "kube-apiserver did not return the cluster's objects within 2 s";
                return (None, Some(Problem::new(Code::NoAnswer, what)));
            }
        };
        let took = began.elapsed();
        let cache = self.cache.insert(Cached { began, took, view });
        (Some(cache.reported()), None)
    }
}

/// The report after an order that changed this node uses the cache, so that it is not delayed. The next report reads the objects again.
fn is_fresh(cache: &Cached, pace: &Pace, changed: Changed) -> bool {
    let ttl = match pace.report_ms < OPERATION_REPORT_MS && changed != Changed::Node {
        true => cache
            .took
            .saturating_mul(TTL_FACTOR)
            .clamp(OPERATION_TTL, IDLE_TTL),
        false => IDLE_TTL,
    };
    cache.began.elapsed() < ttl.saturating_add(cache.took)
}

impl Cached {
    /// Includes the age, so that the coordinator does not mistake a cached copy for the result of a later write.
    fn reported(&self) -> ClusterObjects {
        let age = u32::try_from(self.began.elapsed().as_millis());
        ClusterObjects {
            age_ms: age.unwrap_or(u32::MAX),
            ..self.view.clone()
        }
    }
}

/// Reads over three connections, because a rotation waits for this three times and a busy API server takes 100 ms per call.
async fn read(local: &LocalApi) -> Result<ClusterObjects, Problem> {
    let client = &local.clone()?;
    let mut view = ClusterObjects::default();
    let discovery = async {
        if let Some(info) = cluster_info::api(client).find(cluster_info::NAME).await? {
            let list = tokens::list(client).await?;
            view.info_endpoint = text(cluster_info::endpoint(&info));
            view.info_signed = tokens::unsigned(&info, &list) == 0;
            view.join_tokens = tokens::foreign_join_ids(&list, Timestamp::now());
        }
        Ok::<(), Problem>(())
    };
    let of_nodes = async {
        if let Some(object) = in_system(client).find(kube_proxy::NAME).await? {
            view.proxy_endpoint = text(kube_proxy::endpoint(&object));
            let pods = in_system(client).list_cached(&kube_proxy::pods()).await?;
            view.proxies = kube_proxy::ready_by_node(&pods);
        }
        let requests = Api::all(client.clone())
            .list_cached(&serving_csrs::for_serving())
            .await?;
        view.serving_requests = serving_csrs::nodes(&requests);
        Ok(())
    };
    let settings = async {
        if let Some(object) = in_system(client).find(kubeadm_config::NAME).await? {
            let config = kubeadm_config::read(&object)?;
            view.kubeadm_endpoint = config.endpoint;
            view.kubeadm_names = config.names;
        }
        view.outside = cni_settings::read(client).await?;
        Ok(())
    };
    tokio::try_join!(discovery, of_nodes, settings)?;
    Ok(view)
}

fn text(location: Option<(String, u16)>) -> String {
    location
        .map(|it| endpoint::format_host_port(&it))
        .unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cache_expires_sooner_during_an_operation() {
        let second = Duration::from_secs(1);
        let now = Instant::now();
        for (age, took_ms, report_ms, fresh) in [
            (0, 20, 500, true),
            (1, 20, 500, true),
            (3, 20, 500, false),
            (3, 900, 500, true),
            (3, 400, 500, false),
            (3, 20, 15_000, true),
            (59, 20, 15_000, true),
            (61, 20, 15_000, false),
            (61, 9_000, 500, false),
        ] {
            let Some(began) = now.checked_sub(second * age) else {
                continue;
            };
            let cache = Cached {
                began,
                took: Duration::from_millis(took_ms),
                view: ClusterObjects::default(),
            };
            let pace = Pace {
                report_ms,
                ..Pace::default()
            };
            assert_eq!(
                is_fresh(&cache, &pace, Changed::Nothing),
                fresh,
                "{age} s, {took_ms}, {report_ms}"
            );
            let after_order = is_fresh(&cache, &pace, Changed::Node);
            assert!(after_order || age > 60, "{age} s, after an order");
            let reported = u64::from(cache.reported().age_ms);
            assert!(
                reported >= u64::from(age) * 1_000,
                "{age} s: reported {reported}"
            );
        }
    }
}
