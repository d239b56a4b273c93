//! An endpoint that gets another port.

use super::*;
use crate::engine::state::load_balancer;
use quorate_planner::model::{ActiveOperation, Rotation, Stage};
use std::collections::BTreeSet;

/// HAProxy would take its servers for down at their first failed check, and cut their clients' connections.
#[tokio::test(start_paused = true)]
async fn the_front_end_in_use_keeps_its_name() {
    let (_world, _store, engine) = formed().await;
    for port in [443, 7379] {
        let to = RotateEndpointRequest {
            to: Some(Endpoint {
                host: NEW.into(),
                port,
            }),
            ..to_new(600)
        };
        engine.rotate_endpoint(WHO, to).await.expect("begun");
        let mut record = engine.shared.cluster_entry("c").expect("c").value;
        let rotation = record.active.rotation().cloned().expect("a rotation");
        let back = Rotation {
            stage: Stage::Soak,
            ..rotation.clone()
        };
        for rotation in [rotation, back.reversed().expect("a way back")] {
            record.active.set(ActiveOperation::Rotation(rotation));
            let found = load_balancer::action(&record, "lb", &BTreeSet::new()).frontends;
            let found: Vec<_> = found.into_iter().map(|it| (it.name, it.port)).collect();
            let expected = [("api".to_owned(), 2379), (format!("api-{port}"), port)];
            assert_eq!(found, expected);
        }
        let request = RollBackEndpointRequest {
            cluster: "c".into(),
        };
        let begun = engine.roll_back_endpoint(WHO, request).await;
        end(&engine, &begun.expect("begun").operation).await;
    }
}
