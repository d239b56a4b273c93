//! Tests rotations that change the endpoint's port.

use super::*;
use quorate_planner::model::{ActiveOperation, EndpointRotation, EndpointRotationStage};
use quorate_state::load_balancer;
use std::collections::BTreeSet;

/// After a rename, HAProxy would mark the servers down at their first failed check and close their clients' connections.
#[tokio::test(start_paused = true)]
async fn the_frontend_in_use_keeps_its_name() {
    let (_world, _store, engine) = formed().await;
    for port in [443, 7379] {
        let to = RotateEndpointRequest {
            soak_seconds: 600,
            ..rotation_to(NEW, port)
        };
        engine.rotate_endpoint(WHO, to).await.expect("begun");
        let mut record = cluster_record(&engine);
        let rotation = record
            .active
            .endpoint_rotation()
            .cloned()
            .expect("a rotation");
        let soaking = EndpointRotation {
            stage: EndpointRotationStage::Soak,
            ..rotation.clone()
        };
        for rotation in [rotation, soaking.rollback().expect("a rollback")] {
            record
                .active
                .set(ActiveOperation::EndpointRotation(rotation));
            let found = load_balancer::action(&record, "lb", &BTreeSet::new()).frontends;
            let found: Vec<_> = found.into_iter().map(|it| (it.name, it.port)).collect();
            let expected = [("api".to_owned(), 2379), (format!("api-{port}"), port)];
            assert_eq!(found, expected);
        }
        let rollback = roll_back(&engine).await;
        end(&engine, &rollback).await;
    }
}
