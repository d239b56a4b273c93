//! Compares the servers of the running HAProxy with those in an order.

use super::config::is_server_name;
use super::stats::Row;
use quorate_proto::v1::ConfigureLoadBalancer;
use std::collections::BTreeSet;

type Server<'a> = (&'a str, &'a str);

/// The servers to disable before a reload. They stay enabled if their proxy would have no healthy server left, because a moment without any
/// backend is worse than a connection to an old one.
pub fn servers_to_disable(rows: &[Row], order: &ConfigureLoadBalancer) -> Vec<(String, String)> {
    let ordered = desired_servers(order);
    let stays_up = |proxy: &str| {
        rows.iter().any(|row| {
            row.is_server() && row.proxy == proxy && ordered.contains(&server(row)) && row.is_up()
        })
    };
    rows.iter()
        .filter(|row| row.is_server() && !ordered.contains(&server(row)))
        .filter(|row| is_server_name(&row.proxy) && is_server_name(&row.server))
        .filter(|row| stays_up(&row.proxy))
        .map(|row| (row.proxy.clone(), row.server.clone()))
        .collect()
}

pub fn serves_exactly(rows: &[Row], order: &ConfigureLoadBalancer) -> bool {
    let servers: BTreeSet<Server> = rows
        .iter()
        .filter(|row| row.is_server())
        .map(server)
        .collect();
    let fronts = |name: &str| {
        rows.iter()
            .any(|row| row.proxy == name && row.server == "FRONTEND")
    };
    servers == desired_servers(order) && order.frontends.iter().all(|front| fronts(&front.name))
}

fn server(row: &Row) -> Server<'_> {
    (&row.proxy, &row.server)
}

fn desired_servers(order: &ConfigureLoadBalancer) -> BTreeSet<Server<'_>> {
    order
        .frontends
        .iter()
        .flat_map(|front| {
            front
                .backends
                .iter()
                .map(|backend| (front.name.as_str(), backend.name.as_str()))
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::haproxy::stats::parse;
    use crate::testing::fixtures::{balancer_with, frontend_to};
    use quorate_proto::v1::HealthCheck;

    fn order(backends: &[&str]) -> ConfigureLoadBalancer {
        let backends = Vec::from_iter(backends.iter().map(|name| (*name, "", 0)));
        balancer_with(vec![frontend_to("api", 0, HealthCheck::Tcp, &backends)])
    }

    fn rows(servers: &[(&str, &str)]) -> Vec<Row> {
        let mut table =
            "# pxname,svname,status,type,check_status\napi,FRONTEND,OPEN,0,\n".to_owned();
        for (name, status) in servers {
            table += &format!("api,{name},{status},2,L7OK\n");
        }
        parse(&table).unwrap()
    }

    #[test]
    fn removed_servers_are_retired_only_if_another_is_up() {
        for (servers, wanted, out) in [
            (vec![("n1", "UP"), ("n2", "UP")], vec!["n1"], vec!["n2"]),
            (
                vec![("n1", "UP"), ("n2", "DOWN")],
                vec!["n1", "n3"],
                vec!["n2"],
            ),
            (vec![("n1", "DOWN"), ("n2", "UP")], vec!["n1"], vec![]),
            (vec![("n1", "UP"), ("n2", "UP")], vec!["n3"], vec![]),
            (vec![("n1", "UP")], vec!["n1"], vec![]),
            // The connections of a removed frontend are left to close on their own.
            (vec![("n1", "UP"), ("n2", "UP")], vec![], vec![]),
            (
                vec![("n1", "UP"), ("n2;shutdown", "UP")],
                vec!["n1"],
                vec![],
            ),
        ] {
            let names: Vec<String> = servers_to_disable(&rows(&servers), &order(&wanted))
                .into_iter()
                .map(|(_, server)| server)
                .collect();
            assert_eq!(names, out, "{servers:?} -> {wanted:?}");
        }
    }

    #[test]
    fn compares_running_servers_with_the_order() {
        let running = rows(&[("n1", "UP"), ("n2", "DOWN")]);
        assert!(serves_exactly(&running, &order(&["n2", "n1"])));
        assert!(!serves_exactly(&running, &order(&["n1"])));
        assert!(!serves_exactly(&running, &order(&["n1", "n2", "n3"])));
        assert!(!serves_exactly(&[], &order(&[])));
        assert!(serves_exactly(&rows(&[]), &order(&[])));
    }
}
