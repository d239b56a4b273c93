//! `quorate drill`.

use super::change::Change;
use super::{Session, resolve_cluster};
use crate::args::{DownArgs, DrillCommand};
use crate::connect::{Client, LONG};
use crate::exit::Exit;
use crate::failure::Outcome;
use crate::output::show;
use quorate_proto::v1::{DrillPart, DrillRequest, ListOperationsRequest};
use quorate_text::{clean, units};
use std::time::Duration;

pub async fn run(session: &Session<'_>, command: DrillCommand) -> Outcome<Exit> {
    let mut class = None;
    let outage = |part, node, down: DownArgs| (part, node, down.time, down.drill);
    let (part, subject, time, args) = match command {
        DrillCommand::ControlPlane { node, down } => outage(DrillPart::ControlPlane, node, down),
        DrillCommand::LoadBalancer { node, down } => outage(DrillPart::LoadBalancer, node, down),
        DrillCommand::Node { node, down } => outage(DrillPart::Node, Some(node), down),
        DrillCommand::Network { node, down } => outage(DrillPart::Network, Some(node), down),
        DrillCommand::Volume {
            node,
            storage_class,
            time,
            drill,
        } => {
            class = storage_class;
            (DrillPart::Volume, node, time, drill)
        }
        DrillCommand::Pod { pod, drill } => (DrillPart::Pod, Some(pod), Duration::ZERO, drill),
    };
    let mut request = DrillRequest {
        part: part as i32,
        subject: subject.unwrap_or_default(),
        seconds: units::seconds(time),
        storage_class: class.unwrap_or_default(),
        accept_downtime: args.accept_downtime,
        ..DrillRequest::default()
    };
    let streams = session.streams;
    let api = &session.open().await?;
    request.cluster = resolve_cluster(api, args.cluster.cluster).await?;
    let plan = api.long(Client::plan_drill, request.clone()).await?;
    let mut change = Change::new(api, args.change);
    change.dry_run = args.dry_run.then_some(args.output);
    change.present_plan(&plan, &plan.refusals)?;
    // Use the node that was shown, even if the etcd leader has changed since.
    request.subject.clone_from(&plan.subject);
    change.confirm(&format!("Start the drill on {}?", clean(&plan.subject)))?;
    let response = change.start(LONG, Client::run_drill, request).await?;
    let id = response.operation.clone();
    let exit = change.follow(response).await?;
    if !args.change.no_wait && matches!(exit, Exit::Ok | Exit::Failure) {
        let request = ListOperationsRequest {};
        let list = api.call(Client::list_operations, request).await?;
        let operation = list.operations.into_iter().find(|it| it.id == id);
        if let Some(measured) = operation.and_then(|it| it.measured) {
            show(streams, args.output, &measured)?;
        }
    }
    Ok(exit)
}
