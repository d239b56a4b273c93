//! Tests which servers a probe expects behind an address.

use super::*;
use crate::observe::Observation;
use crate::observe::endpoint::servers_behind_target;
use quorate_planner::model::{ActiveOperation, Address};

/// A probe that expected the other control planes there would fail.
#[tokio::test(start_paused = true)]
async fn a_control_planes_own_address_leads_only_to_that_node() {
    let (_world, _store, engine) = formed().await;
    rotate(&engine, 60).await;
    let shared = &engine.shared;
    let record = shared.cluster_entry("c").expect("c").value;
    let Observation {
        mut desired, facts, ..
    } = Observation::of(shared, &record).expect("facts");
    let all = THREE.to_vec();
    for (host, external, names) in [
        ("10.0.0.2", false, vec!["n2"]),
        ("10.0.0.2", true, all.clone()),
        (NEW, false, all),
    ] {
        let Some(ActiveOperation::EndpointRotation(rotation)) = &mut desired.operation else {
            panic!("no rotation");
        };
        rotation.external = external;
        rotation.target = Address {
            host: host.into(),
            port: 2379,
        };
        let found = servers_behind_target(&facts, &desired);
        let found: Vec<&str> = found.iter().map(|it| it.name.as_str()).collect();
        assert_eq!(found, names, "{host} {external}");
    }
}
