//! Withdraws a lost node's pods from their Services, beside the real EndpointSlice controller.

use crate::support::client::{PODS, SERVICES, SLICES};
use crate::support::cluster::Cluster;
use crate::support::objects::{pod_on, service};
use crate::support::wait_until;
use anyhow::Result;
use quorate_agent::traffic::objects::withdraw;
use quorate_agent::traffic::scope::Scope;
use std::collections::BTreeSet;

/// The names of the pods with a ready endpoint, in order.
fn ready_pods(cluster: &Cluster) -> Result<Vec<String>> {
    let slices = cluster.api.within("default", SLICES).list()?;
    let endpoints = slices
        .iter()
        .filter_map(|slice| slice["endpoints"].as_array())
        .flatten();
    let ready = endpoints.filter(|endpoint| endpoint["conditions"]["ready"] == true);
    let names = ready.filter_map(|endpoint| endpoint["targetRef"]["name"].as_str());
    Ok(BTreeSet::from_iter(names)
        .into_iter()
        .map(str::to_owned)
        .collect())
}

#[test]
fn a_lost_nodes_pods_stay_withdrawn_unless_they_are_the_last() -> Result<()> {
    let cluster = Cluster::start()?;
    cluster.add_node("n2")?;
    let pods = cluster.api.within("default", PODS);
    for app in ["db", "web"] {
        cluster
            .api
            .within("default", SERVICES)
            .create(&service(app))?;
        pods.create(&pod_on("n1", app))?;
    }
    pods.create(&pod_on("n2", "web"))?;
    wait_until("three endpoints", || Ok(ready_pods(&cluster)?.len() == 3))?;

    let lost = BTreeSet::from(["n1".to_owned()]);
    let answering = BTreeSet::from(["n2".to_owned()]);
    // The agent reads from the API server's cache, which may lag, so it repeats this too.
    wait_until("the withdrawal", || {
        let is_settled = cluster
            .api
            .call(async |api| withdraw(api, Scope::AllServices, &lost, &answering).await)?;
        Ok(is_settled && ready_pods(&cluster)? == ["db-n1", "web-n2"])
    })?;

    // The controller writes the whole slice again for another pod.
    cluster.add_node("n3")?;
    pods.create(&pod_on("n3", "web"))?;
    wait_until("the new endpoint", || {
        Ok(ready_pods(&cluster)?.contains(&"web-n3".to_owned()))
    })?;
    assert_eq!(ready_pods(&cluster)?, ["db-n1", "web-n2", "web-n3"]);
    Ok(())
}
