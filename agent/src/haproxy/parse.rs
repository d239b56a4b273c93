//! Reads back a configuration that [`super::config`] has rendered (pure).

use super::config::{BACKUP_SUFFIX, LEFT_OUT};
use super::statistics_page::{ADMITTED, STATS};
use quorate_proto::v1::{Backend, ConfigureLoadBalancer, Frontend};
use std::net::SocketAddr;

/// The frontends with their backends, and where the statistics answer.
pub fn configuration(text: &str) -> ConfigureLoadBalancer {
    let mut found = ConfigureLoadBalancer::default();
    for line in text.lines() {
        let words = Vec::from_iter(line.split_whitespace());
        match (words.as_slice(), found.frontends.last_mut()) {
            (["listen" | "frontend", name], _) => found.frontends.push(Frontend {
                name: (*name).to_owned(),
                ..Frontend::default()
            }),
            (["bind", address, ..], Some(frontend)) => {
                let port = address.rsplit(':').next().and_then(|it| it.parse().ok());
                frontend.port = port.unwrap_or_default();
            }
            (["server", name, address, ..], Some(frontend)) if !name.ends_with(BACKUP_SUFFIX) => {
                frontend
                    .backends
                    .extend(address.parse().ok().map(|it: SocketAddr| Backend {
                        name: (*name).to_owned(),
                        address: it.ip().to_string(),
                        port: it.port().into(),
                    }));
            }
            (["acl", ADMITTED, "dst", address], _) => {
                let address = address.trim_end_matches("/0");
                found.stats_addresses.push(address.to_owned());
            }
            _ => {}
        }
    }
    let statistics = found.frontends.pop_if(|it| it.name == STATS);
    found.stats_port = statistics.map_or(0, |it| it.port);
    found
}

/// The ports of Services that the file lacks.
pub fn left_out(text: &str) -> Vec<u32> {
    let ports = text.lines().filter_map(|line| line.strip_prefix(LEFT_OUT));
    ports.filter_map(|port| port.parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::haproxy::Instance;
    use crate::haproxy::config::{IpFamily, render};
    use crate::testing::fixtures::{balancer_with, frontend_to};
    use quorate_proto::v1::HealthCheck;

    #[test]
    fn a_rendered_configuration_is_read_back() {
        let frontend = |name, port, address| {
            frontend_to(name, port, HealthCheck::Tcp, &[("n1", address, 6443)])
        };
        let mut order = balancer_with(vec![
            frontend("api", 8443, "fd00::1"),
            frontend("web", 80, "10.0.0.1"),
        ]);
        order.stats_addresses = ["10.0.0.9", "::"].map(String::from).into();
        let text = render(Instance::Balancer, &order, IpFamily::Both).unwrap();
        order.digest.clear();
        order.frontends.iter_mut().for_each(|it| it.check = 0);
        assert_eq!(configuration(&text), order);
    }
}
