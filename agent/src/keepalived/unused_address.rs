//! Checks that the virtual IP is on a network segment of this load balancer, and that no machine uses it.

use crate::findings::{fatal, ok};
use crate::host::tool::Tool;
use crate::net::dial::{DialResult, connect};
use crate::net::interfaces::{self, Address};
use quorate_proto::v1::{CheckName, Code, Finding, Problem};
use std::net::IpAddr;

const NAME: CheckName = CheckName::VirtualIP;
/// Any port will do, because a refusal is an answer too.
const DISCARD_PORT: u32 = 9;

/// Returns nothing if `address` is empty.
pub async fn check(address: &str) -> Option<Finding> {
    let ip: IpAddr = address.parse().ok()?;
    let neighbours = |verb: &'static str| Tool::new("ip").args(["neighbour", verb, "to", address]);
    // An old entry would pass for an answer. Without `ip`, only the connection counts.
    let _ = neighbours("flush").run().await;
    let answer = connect(address, DISCARD_PORT).await;
    // A machine behind a firewall still answers ARP and neighbor discovery.
    let table = neighbours("show")
        .run()
        .await
        .map(|it| it.stdout)
        .unwrap_or_default();
    let mut words = table.split_whitespace().skip_while(|it| *it != "lladdr");
    Some(evaluate(
        ip,
        &interfaces::addresses(),
        &answer,
        words.nth(1),
    ))
}

fn evaluate(ip: IpAddr, own: &[Address], answer: &DialResult, mac: Option<&str>) -> Finding {
    const NEXT: &str =
        "set loadBalancer.virtualIP to an unused address in the load balancers' subnet";
    let problem = |code, what: String| Problem::new(code, what).at(ip.to_string()).next(NEXT);
    let user = match own.iter().find(|it| it.network.addr() == ip) {
        Some(own) => Some(format!("this node's interface {}", own.interface)),
        None if mac.is_some() => mac.map(|mac| format!("the machine with the MAC address {mac}")),
        None if matches!(answer, DialResult::NoResponse(_)) => None,
        None => Some("another machine".to_owned()),
    };
    match (interfaces::on_segment(own, ip), user) {
        (None, _) => fatal(
            NAME,
            problem(Code::VirtualIpOffSegment, format!("the virtual IP {ip} is in no subnet of this node"))
                .because("a virtual IP can only move between machines on one network segment"),
        ),
        (Some(_), Some(user)) => fatal(
            NAME,
            problem(Code::VirtualIpInUse, format!("the virtual IP {ip} is in use by {user}"))
                .because("it belongs to a machine or to another cluster, or the network answers for every address, as some clouds do"),
        ),
        (Some(own), None) => ok(NAME, format!("{ip} is unused on {}", own.interface)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_address_must_be_unused_and_on_the_segment() {
        let own = [Address {
            interface: "eth0".into(),
            network: "10.0.0.1/24".parse().unwrap(),
        }];
        let silent = DialResult::NoResponse("no route to host".into());
        let vip = "10.0.0.100";
        let in_use = "virtual-ip-in-use";
        for (ip, answer, mac, code) in [
            (vip, &silent, None, "ok"),
            (vip, &silent, Some("02:00:00:00:00:01"), in_use),
            (vip, &DialResult::Refused, None, in_use),
            ("10.0.1.100", &silent, None, "virtual-ip-off-segment"),
        ] {
            let finding = evaluate(ip.parse().unwrap(), &own, answer, mac);
            assert_eq!(
                finding.problem.unwrap().code,
                code,
                "{ip} {answer:?} {mac:?}"
            );
        }
    }
}
