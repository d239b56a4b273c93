//! Keeps the visitors of a frontend away from a node that has just returned, and ends their connections to one that is lost.
//!
//! Its node port answers at once, but its kube-proxy still routes to the pods that were deleted meanwhile, which its kubelet is about to kill.
//! So a lost node has the weight 0 until it has been back for a while.
//!
//! HAProxy's `rise` cannot do this, because a healthy node is down too if its checks meet lost pods, or if it has no pod of a Service with the
//! traffic policy `Local`. The loop runs in `quorate-fence.service`.

use super::api_proxies::{is_managed, is_sound};
use super::probe::{ATTEMPTS_TO_CONFIRM, Reach, SECOND_PORT, knock};
use crate::haproxy::Instance::Balancer;
use crate::haproxy::config::{API, BACKUP_SUFFIX, is_server_name};
use crate::haproxy::socket;
use crate::haproxy::stats::Row;
use crate::paths::Paths;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::{Duration, Instant};
use tokio::task::JoinSet;

const ROUND: Duration = Duration::from_secs(3);
/// By then, a load balancer that is itself cut off has lost the API.
const LOST_AFTER: Duration = Duration::from_secs(12);
/// kube-proxy usually needs less than ten seconds to catch up, but backs off after failed requests.
const CATCH_UP: Duration = Duration::from_secs(30);

/// Runs forever.
pub async fn run(paths: Paths) {
    let mut machines = BTreeMap::<IpAddr, Machine>::new();
    loop {
        tokio::time::sleep(ROUND).await;
        if is_managed(&paths, Balancer)
            && let Ok(rows) = socket::stats(&paths, Balancer).await
        {
            round(&paths, &rows, &mut machines).await;
        }
    }
}

async fn round(paths: &Paths, rows: &[Row], machines: &mut BTreeMap<IpAddr, Machine>) {
    let nodes = node_ports(rows);
    machines.retain(|ip, _| nodes.contains_key(ip));
    let probes = JoinSet::from_iter(nodes.keys().map(|&ip| async move {
        let reply = knock(&[(ip, SECOND_PORT).into()], ATTEMPTS_TO_CONFIRM).await;
        (ip, reply.reach())
    }));
    let reaches_api = rows.iter().any(|row| row.proxy == API && is_sound(row));
    for (ip, reach) in probes.join_all().await {
        let may_be_lost = reaches_api && nodes[&ip].iter().all(|row| row.is_down());
        let machine = machines.entry(ip).or_default();
        let may_be_stale = machine.observe(reach, may_be_lost, Instant::now());
        if reach == Reach::Silent && machine.last_heard.is_some() {
            disconnect(paths, &nodes[&ip]).await;
        }
        for row in &nodes[&ip] {
            let weight = match (row.has_weight, may_be_stale && can_be_spared(row, rows)) {
                (true, true) => "0",
                (false, false) => "100%",
                (true, false) | (false, true) => continue,
            };
            let frontend = &row.proxy;
            let node = &row.server;
            let command = format!("set server {frontend}/{node} weight {weight}");
            match socket::send_command(paths, Balancer, &command).await {
                Ok(_) => tracing::info!(frontend, node, weight, "set the weight of a node"),
                Err(problem) => tracing::warn!(%problem, "cannot set the weight of a node"),
            }
        }
    }
}

/// HAProxy leaves the connections of a Service alone when a check fails, because that also happens to a node that still serves them.
async fn disconnect(paths: &Paths, rows: &[&Row]) {
    for row in rows
        .iter()
        .filter(|row| row.is_down() && row.connections().0 > 0)
    {
        let command = format!("shutdown sessions server {}/{}", row.proxy, row.server);
        if let Err(problem) = socket::send_command(paths, Balancer, &command).await {
            tracing::warn!(%problem, "cannot end the connections to a lost node");
        }
    }
}

/// If the only other node were lost, all retries would go to it until HAProxy marks it down.
fn can_be_spared(row: &Row, all: &[Row]) -> bool {
    let others = all
        .iter()
        .filter(|other| other.proxy == row.proxy && other.server != row.server);
    others
        .filter(|other| other.is_server() && other.is_up() && other.has_weight)
        .count()
        >= 2
}

/// The servers that have a backup server, by machine.
fn node_ports(rows: &[Row]) -> BTreeMap<IpAddr, Vec<&Row>> {
    let backups: BTreeSet<_> = rows
        .iter()
        .filter_map(|row| Some((&row.proxy, row.server.strip_suffix(BACKUP_SUFFIX)?)))
        .filter(|(proxy, server)| is_server_name(proxy) && is_server_name(server))
        .collect();
    let mut nodes = BTreeMap::<_, Vec<_>>::new();
    for row in rows {
        if let Some(address) = row.address
            && backups.contains(&(&row.proxy, row.server.as_str()))
        {
            nodes.entry(address.ip()).or_default().push(row);
        }
    }
    nodes
}

#[derive(Default)]
struct Machine {
    /// A machine that has never answered may be behind a firewall.
    last_heard: Option<Instant>,
    last_lost: Option<Instant>,
}

impl Machine {
    /// Returns whether it is lost or has only just returned.
    fn observe(&mut self, reach: Reach, may_be_lost: bool, now: Instant) -> bool {
        let is_overdue = self.last_heard.is_some_and(|at| now - at >= LOST_AFTER);
        let is_lost = (may_be_lost && is_overdue) || self.last_lost > self.last_heard;
        match reach {
            Reach::Answers => self.last_heard = Some(now),
            Reach::Silent if is_lost => self.last_lost = Some(now),
            Reach::Silent | Reach::Unknown => {}
        }
        self.last_lost.is_some_and(|at| now - at < CATCH_UP)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::haproxy::stats;

    #[test]
    fn a_lost_machine_is_held_until_it_has_been_back_for_a_while() {
        let mut machine = Machine::default();
        let start = Instant::now();
        for (second, reach, may_be_lost, is_held) in [
            (0, Reach::Silent, true, false),
            (99, Reach::Silent, true, false),
            (100, Reach::Answers, true, false),
            (111, Reach::Silent, true, false),
            (112, Reach::Unknown, true, false),
            (113, Reach::Silent, false, false),
            (114, Reach::Silent, true, true),
            (200, Reach::Silent, false, true),
            (229, Reach::Answers, false, true),
            (230, Reach::Answers, true, false),
        ] {
            let now = start + Duration::from_secs(second);
            let observed = machine.observe(reach, may_be_lost, now);
            assert_eq!(observed, is_held, "{second}");
        }
    }

    #[test]
    fn a_node_is_spared_only_while_two_others_serve() {
        for (third, expected) in [
            ("web,c,2,UP,L4OK,1", true),
            ("web,c,2,UP,L4OK,0", false),
            ("web,c,2,DOWN,L4TOUT,1", false),
            ("web,b:backup,2,UP,L4OK,1", false),
            ("api,c,2,UP,L7OK,1", false),
        ] {
            let table = format!(
                "# pxname,svname,type,status,check_status,weight\nweb,a,2,UP,L4OK,1\nweb,b,2,UP,L4OK,1\n{third}\n"
            );
            let rows = stats::parse(&table).unwrap();
            assert_eq!(can_be_spared(&rows[0], &rows), expected, "{third}");
        }
    }

    #[test]
    fn a_server_without_a_backup_is_left_alone() {
        let table = "# pxname,svname,addr,type,status,check_status\napi,a,192.0.2.1:1\nweb,a,192.0.2.1:2\nweb,a:backup,192.0.2.1:2\n";
        let rows = stats::parse(table).unwrap();
        let servers = Vec::from_iter(node_ports(&rows).into_values());
        assert_eq!(servers, [[&rows[1]]]);
    }
}
