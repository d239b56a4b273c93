//! The virtual IPs at which the coordinators answer. Each listens on all its machine's addresses, whenever they appear, and a standby
//! passes connections on, so only the names have to follow.

use super::Coordinators;
use quorate_proto::v1::{Problem, StatusRequest};
use quorate_setup::coordinators::record::{Member, Record, Stage};
use quorate_state::ClusterRecord;
use quorate_state::records::COORDINATOR;
use std::net::{IpAddr, SocketAddr};

/// Whether a coordinator answers at a virtual IP.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Answers {
    Never,
    /// Only while the right load balancer holds it.
    Sometimes,
    Always,
}

/// `members` is empty for a single coordinator, whose node is `own`.
fn answers(balancers: &[&str], members: &[Member], own: Option<&str>) -> Answers {
    let stage = |node: &&str| match own == Some(*node) {
        true => Some(Stage::Running),
        false => members
            .iter()
            .find(|it| it.node == *node)
            .map(|it| it.stage),
    };
    let stages = Vec::from_iter(balancers.iter().map(stage));
    if stages.iter().all(Option::is_none) {
        Answers::Never
    } else if stages.iter().all(|it| *it == Some(Stage::Running)) {
        Answers::Always
    } else {
        Answers::Sometimes
    }
}

pub(super) struct VirtualIp {
    pub address: IpAddr,
    cluster: String,
    answers: Answers,
}

impl VirtualIp {
    /// None if the cluster has none at which a coordinator may answer.
    pub fn of(cluster: &ClusterRecord, record: &Record, own: Option<&str>) -> Option<Self> {
        let address = cluster.spec.virtual_ip.as_ref()?.parse().ok()?;
        let balancers = Vec::from_iter(cluster.spec.balancers().map(|it| it.config.name.as_str()));
        let answers = answers(&balancers, &record.members, own);
        (answers != Answers::Never).then(|| VirtualIp {
            address,
            cluster: cluster.name.clone(),
            answers,
        })
    }

    fn reaches(&self, listener: SocketAddr) -> bool {
        listener.ip().is_unspecified() && (listener.is_ipv6() || self.address.is_ipv4())
    }
}

impl Coordinators {
    pub(super) fn virtual_ips(&self, record: &Record) -> Vec<VirtualIp> {
        let own = self.own_node(record);
        let clusters = self.engine.shared.cached_clusters();
        let found = clusters
            .iter()
            .filter_map(|it| VirtualIp::of(&it.record, record, own.as_deref()));
        found.collect()
    }

    /// The registry's addresses, as `HOST:PORT`.
    pub fn registries(&self) -> Result<Vec<String>, Problem> {
        let mut all = Vec::from_iter(self.addresses()?.into_iter().map(|it| it.enroll));
        let port = self.config.enroll_listen()?.port();
        for ip in self.virtual_ips(&Record::load(&self.store)?) {
            let address = SocketAddr::new(ip.address, port).to_string();
            if !all.contains(&address) {
                all.push(address);
            }
        }
        Ok(all)
    }

    /// A virtual IP that is held, and has a console whichever load balancer holds it.
    pub async fn console_ip(&self) -> Option<IpAddr> {
        let settings = self.config.console_settings();
        // The user's own address and certificate are for another name.
        if settings.url.is_some() || settings.certificate.is_some() {
            return None;
        }
        let mut candidates = self.virtual_ips(&Record::load(&self.store).ok()?);
        candidates.retain(|it| it.answers == Answers::Always && it.reaches(settings.listen));
        for candidate in candidates {
            let request = StatusRequest {
                cluster: candidate.cluster,
                page_size: 1,
                ..StatusRequest::default()
            };
            let status = self
                .engine
                .status(COORDINATOR, request)
                .await
                .unwrap_or_default();
            let mut balancers = status.clusters.iter().flat_map(|it| &it.load_balancers);
            if balancers.any(|it| it.holds_virtual_ip) {
                return Some(candidate.address);
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_virtual_ip_always_answers_only_if_every_load_balancer_runs_a_coordinator() {
        let member = |(node, stage): (&str, Stage)| Member {
            node: node.into(),
            node_id: node.into(),
            ip: [10, 0, 0, 1].into(),
            addresses: Vec::new(),
            stage,
            user: None,
        };
        let members = [
            ("n1", Stage::Running),
            ("n2", Stage::Running),
            ("new", Stage::Added),
            ("old", Stage::Leaving),
        ]
        .map(member);
        for (balancers, expected) in [
            (&["n1", "n2"][..], Answers::Always),
            (&["n1", "lb"], Answers::Sometimes),
            (&["n1", "new"], Answers::Sometimes),
            (&["old"], Answers::Sometimes),
            (&["lb"], Answers::Never),
            (&[], Answers::Never),
        ] {
            assert_eq!(
                answers(balancers, &members, Some("n1")),
                expected,
                "{balancers:?}"
            );
        }
        assert_eq!(answers(&["n1"], &[], Some("n1")), Answers::Always);
        assert_eq!(answers(&["n1", "n2"], &[], Some("n1")), Answers::Sometimes);
        assert_eq!(answers(&["n1"], &[], None), Answers::Never);
    }
}
