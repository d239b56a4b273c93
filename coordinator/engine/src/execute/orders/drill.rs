//! Builds the orders of a drill, for the node that measures and for the node that is taken down.

use super::ports::KUBELET_PORT;
use quorate_planner::model::{Drill, DrillTarget};
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{DrillPart, Endpoint, Measure, ReplacePod, TakeDown, VolumeDrill};
use quorate_spec::resolve::ETCD_CLIENT_PORT;
use quorate_state::ClusterRecord;

pub fn measure(record: &ClusterRecord, drill: &Drill) -> Option<Action> {
    if drill.part == DrillTarget::Pod {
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
        volume: (drill.part == DrillTarget::Volume).then(|| VolumeDrill {
            node: drill.node.0.clone(),
            storage_class: drill.storage_class.clone(),
            seconds: drill.seconds,
            only_look: false,
        }),
    }))
}

pub fn take_down(drill: &Drill) -> Action {
    let target = if drill.part.cuts_network() {
        DrillTarget::Network
    } else {
        drill.part
    };
    Action::TakeDown(TakeDown {
        part: part(target) as i32,
        seconds: drill.seconds,
    })
}

/// The address at which the observer sees the target go down and recover.
fn watched(record: &ClusterRecord, drill: &Drill) -> Option<Endpoint> {
    let spec = &record.spec;
    let config = &spec.node(&drill.node.0)?.config;
    let has_own_port = ![DrillTarget::LoadBalancer, DrillTarget::Pod].contains(&drill.part);
    let port = match has_own_port {
        true if config.etcd => ETCD_CLIENT_PORT.into(),
        true if config.member => spec.api_port().into(),
        true if config.worker => KUBELET_PORT,
        true | false => spec.cluster.endpoint.as_ref()?.port,
    };
    Some(Endpoint::new(config.address.clone(), port))
}

pub fn part(part: DrillTarget) -> DrillPart {
    match part {
        DrillTarget::ControlPlane => DrillPart::ControlPlane,
        DrillTarget::LoadBalancer => DrillPart::LoadBalancer,
        DrillTarget::Node => DrillPart::Node,
        DrillTarget::Network => DrillPart::Network,
        DrillTarget::Pod => DrillPart::Pod,
        DrillTarget::Volume => DrillPart::Volume,
    }
}
