//! The firewall's rules for an application's machines, whose customer has no cluster file.

use crate::commands::cluster::firewall;
use crate::exit::Exit;
use crate::failure::Outcome;
use crate::streams::Streams;
use ipnet::IpNet;
use quorate_proto::ports::VIRTUAL_IP_PORT;
use quorate_proto::v1::{ApplicationRelease, Code, Problem};
use quorate_spec::address::placeholder;
use quorate_spec::file::{self, Role};
use quorate_spec::{Spec, resolve};
use serde_json::{Value, json};

const UFW_CONFIG: &str = "/etc/ufw/ufw.conf";

pub fn print(
    streams: &Streams,
    release: &ApplicationRelease,
    machines: Vec<IpNet>,
) -> Outcome<Exit> {
    let spec = highly_available(release)?;
    let nodes = Vec::from_iter(spec.nodes.iter().map(|node| &node.config));
    firewall::print(streams, &spec, &nodes, machines)
}

/// The first machine gets the rules that it needs once others have joined it.
fn highly_available(release: &ApplicationRelease) -> Outcome<Spec> {
    let text = file::without_empty_documents(&release.cluster_file);
    let mut file: Value = quorate_proto::yaml::from_str(text).map_err(|error| {
        Problem::new(
            Code::FileSyntax,
            "cannot read the application's cluster file",
        )
        .because(error.without_snippet().to_string())
        .next("ask the vendor for a corrected file")
    })?;
    let roles = [Role::ControlPlane, Role::Worker, Role::LoadBalancer];
    file["nodes"] = json!([{"name": "machine", "roles": roles}]);
    file["loadBalancer"]["mode"] = json!("managed");
    let virtual_ip = placeholder(1).unwrap_or_default();
    file["endpoint"] = json!(format!("{virtual_ip}:{VIRTUAL_IP_PORT}"));
    file["loadBalancer"]["virtualIP"] = json!(virtual_ip);
    Ok(resolve::without_machines(
        &file.to_string(),
        &release.attachments,
    )?)
}

pub fn warn_if_enabled(streams: &Streams) {
    let config = std::fs::read_to_string(UFW_CONFIG).unwrap_or_default();
    if config.lines().any(|line| line.trim() == "ENABLED=yes") {
        streams.warn("ufw is turned on. Unless you have done so, run this file with --firewall SUBNET, and run the commands that it prints on each machine");
    }
}
