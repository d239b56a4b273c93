//! Builds the orders of a drill, for the node that measures and for the node that is taken down.

use super::ports::KUBELET_PORT;
use crate::engine::state::ClusterRecord;
use quorate_planner::model::{Drill, Part};
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{DrillPart, Endpoint, Measure, ReplacePod, TakeDown};

pub fn measure(record: &ClusterRecord, drill: &Drill) -> Option<Action> {
    if drill.part == Part::Pod {
        let (namespace, name) = drill.pod.split_once('/')?;
        return Some(Action::ReplacePod(ReplacePod {
            namespace: namespace.to_owned(),
            name: name.to_owned(),
            accept_downtime: drill.accept_downtime,
            only_look: false,
        }));
    }
    Some(Action::Measure(Measure {
        endpoint: record.spec.cluster.endpoint.clone(),
        watched: Some(watched(record, drill)?),
    }))
}

pub fn take_down(drill: &Drill) -> Action {
    Action::TakeDown(TakeDown {
        part: part(drill.part) as i32,
        seconds: drill.seconds,
    })
}

/// Where it is seen to go and to come back.
fn watched(record: &ClusterRecord, drill: &Drill) -> Option<Endpoint> {
    let spec = &record.spec;
    let config = &spec.node(&drill.node.0)?.config;
    let balancer = || spec.cluster.endpoint.as_ref().map(|it| it.port);
    let port = match drill.part {
        Part::LoadBalancer => balancer()?,
        Part::ControlPlane | Part::Node if config.member => spec.api_port().into(),
        Part::ControlPlane | Part::Node if config.worker => KUBELET_PORT,
        Part::ControlPlane | Part::Node | Part::Pod => balancer()?,
    };
    Some(Endpoint {
        host: config.address.clone(),
        port,
    })
}

pub fn part(part: Part) -> DrillPart {
    match part {
        Part::ControlPlane => DrillPart::ControlPlane,
        Part::LoadBalancer => DrillPart::LoadBalancer,
        Part::Node => DrillPart::Node,
        Part::Pod => DrillPart::Pod,
    }
}
