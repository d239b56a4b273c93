//! Chooses the machines and the endpoint of the change that makes the application highly available.

use super::change::{Balancer, Goal};
use super::record::State;
use super::{Application, refused, remedy};
use quorate_planner::application::{self as planner, Progress};
use quorate_proto::ports::VIRTUAL_IP_PORT;
use quorate_proto::v1::{DeployApplicationRequest, DeployApplicationResponse, Problem};
use quorate_spec::address::{host_port, parse_endpoint};
use quorate_state::{desired, services};
use std::collections::BTreeSet;

const CONTROL_PLANES: usize = 3;
const API_PORT: u16 = 6443;

impl Application {
    pub(super) fn prepare_high_availability(
        &self,
        request: &DeployApplicationRequest,
        state: &mut State,
        plan: &mut DeployApplicationResponse,
    ) -> Result<(), Problem> {
        let endpoint = match (request.virtual_ip.trim(), request.load_balancer.trim()) {
            (address, "") => parse_endpoint(address, virtual_ip_port(state)),
            ("", address) => parse_endpoint(address, API_PORT),
            _ => Err("there is both a virtual IP and a load balancer".to_owned()),
        };
        let endpoint = endpoint.map_err(|what| refused(what, "give an unused address in the machines' subnet, or HOST:PORT of your load balancer"))?;
        let (mut machines, mut free) = self.machines(state);
        if let Some(name) = request
            .machines
            .iter()
            .find(|name| !free.contains(*name) && !machines.contains(*name))
        {
            return Err(refused(
                "the machine is not connected, or is a node already",
                remedy::FREE_MACHINE,
            )
            .at(name));
        }
        match request.machines.is_empty() {
            true => free.truncate(CONTROL_PLANES.saturating_sub(machines.len())),
            false => free.retain(|name| request.machines.contains(name)),
        }
        plan.changes.extend(free.iter().map(|name| {
            format!("{name} joins as a control plane that also runs the application.")
        }));
        machines.extend(free);
        if machines.len() < CONTROL_PLANES {
            return Err(refused(
                format!(
                    "high availability needs three machines, and has {}",
                    machines.len()
                ),
                remedy::ADD_MACHINES,
            ));
        }
        let address = host_port(&endpoint);
        let all = machines.join(", ");
        plan.changes.extend([
            format!("{all} each run a coordinator, with the console, the images and the key of its CA."),
            format!("The endpoint moves to {address}."),
            "The pods of a lost machine move to the others. Their data follows only on replicated or shared storage.".to_owned(),
        ]);
        plan.warnings.extend(self.single_machine_warnings(state));
        let has_virtual_ip = request.load_balancer.trim().is_empty();
        let balancer = if has_virtual_ip {
            Balancer::VirtualIp(endpoint)
        } else {
            plan.warnings.push(format!(
                "your load balancer must forward {address} to port {API_PORT} of {all}, and {}",
                application_ports(state)
            ));
            Balancer::External(endpoint)
        };
        state.change.progress = Progress::new(planner::high_availability(has_virtual_ip));
        state.change.goal = Goal::HighAvailability(balancer);
        state.change.machines = machines;
        Ok(())
    }
}

/// The usual one, unless a Service has it. A cluster that has moved there already keeps its port.
fn virtual_ip_port(state: &State) -> u16 {
    let Some(cluster) = &state.cluster else {
        return VIRTUAL_IP_PORT;
    };
    let endpoint = desired::address(cluster.spec.cluster.endpoint.as_ref());
    if cluster.spec.virtual_ip.as_ref() == Some(&endpoint.host) {
        return endpoint.port;
    }
    let mut ports = VIRTUAL_IP_PORT..u16::MAX;
    let free = ports.find(|port| services::holder(cluster, *port).is_none());
    free.unwrap_or(VIRTUAL_IP_PORT)
}

fn application_ports(state: &State) -> String {
    let services = state.cluster.iter().flat_map(|cluster| &cluster.services);
    let ports = BTreeSet::from_iter(services.flat_map(|service| service.ports.keys()));
    let ports = Vec::from_iter(ports.iter().map(ToString::to_string));
    match ports.is_empty() {
        true => "the application's port too".to_owned(),
        false => format!("TCP {} to the same ports there", ports.join(", ")),
    }
}
