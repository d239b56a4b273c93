//! Finds what an earlier coordinator has left on this machine, and whether that coordinator still answers.

use crate::containerd::{self, access, config, host_config};
use crate::haproxy::{Instance, parse};
use crate::host::files;
use crate::keepalived;
use crate::net::http::{Connection, Target};
use crate::orders::install::runtime;
use crate::paths::Paths;
use crate::state::{earlier_coordinator, fence, markers};
use quorate_proto::token::parse_endpoint;
use quorate_proto::v1::{ConfigureLoadBalancer, DiscoveredNode, Problem, UnreadSetting, VirtualIp};
use std::sync::Arc;
use std::time::Duration;

/// A coordinator completes a handshake within milliseconds, and a machine that is gone never answers.
const TIMEOUT: Duration = Duration::from_secs(3);

pub async fn discover(paths: &Paths) -> Result<DiscoveredNode, Problem> {
    let markers = markers::load(paths)?;
    let haproxy = |instance: Instance| {
        let text = files::read_text(&paths.at(instance.config_file())).ok();
        text.filter(|_| !instance.marker(&markers).is_empty())
            .map(|it| parse::configuration(&it))
    };
    let unread = [
        (UnreadSetting::Files, paths.written_files().exists()),
        (UnreadSetting::Proxy, access::has_proxy(paths)),
        (UnreadSetting::Containerd, has_drop_ins(paths).await),
    ];
    Ok(DiscoveredNode {
        load_balancer: haproxy(Instance::Balancer).map(|it| ConfigureLoadBalancer {
            virtual_ip: keepalived::address(paths).map(|address| VirtualIp {
                address: address.to_string(),
                peers: Vec::new(),
            }),
            ..it
        }),
        local_proxy: haproxy(Instance::LocalProxy),
        unread: unread
            .iter()
            .filter(|it| it.1)
            .map(|it| it.0 as i32)
            .collect(),
        generation: fence::load(paths)?
            .generations
            .into_values()
            .max()
            .unwrap_or_default(),
        earlier_coordinator: match markers.cluster_id.is_empty() && markers.load_balancer.is_empty()
        {
            true => String::new(),
            false => answering_coordinator(paths).await.unwrap_or_default(),
        },
        ..DiscoveredNode::default()
    })
}

async fn has_drop_ins(paths: &Paths) -> bool {
    if !files::read(&paths.at(containerd::CONFIG)).is_ok_and(|it| config::is_generated(&it)) {
        return false;
    }
    match (host_config::load(paths), runtime::generation().await) {
        (Ok(host), Ok(generation)) => host_config::current(paths).has_drop_ins(&host, generation),
        _ => true,
    }
}

/// The address at which a server presents a certificate from the earlier coordinator's CA.
async fn answering_coordinator(paths: &Paths) -> Option<String> {
    let earlier = earlier_coordinator::load(paths)?;
    let tls = Arc::new(quorate_pki::plain_https_client_config(&earlier.ca_pem, None).ok()?);
    for endpoint in earlier.endpoints {
        let address = parse_endpoint(&endpoint).ok()?;
        let target = Target {
            host: address.host,
            port: address.port.try_into().ok()?,
            tls: Arc::clone(&tls),
        };
        if Connection::open(&target, TIMEOUT).await.is_ok() {
            return Some(endpoint);
        }
    }
    None
}
