//! Finds out, by trying, whether the network carries a virtual IP.

use crate::context::{Done, Outcome, malformed};
use crate::net::dial::{DialResult, connect};
use quorate_proto::v1::{Code, ProbeVirtualIp, Problem};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// A keepalived that has just started takes the address within four seconds.
const TAKEOVER_TIMEOUT: Duration = Duration::from_secs(6);
const POLL: Duration = Duration::from_millis(250);

pub async fn run(order: &ProbeVirtualIp) -> Done {
    let endpoint = order.endpoint.as_ref();
    let endpoint = endpoint.ok_or_else(|| malformed("the order names no virtual IP"))?;
    let deadline = Instant::now() + TAKEOVER_TIMEOUT;
    loop {
        let answer = connect(&endpoint.host, endpoint.port).await;
        match evaluate(&endpoint.host, &order.holders, &answer) {
            Ok(()) => return Ok(Outcome::done()),
            Err(problem) if Instant::now() > deadline => return Err(problem.at(&endpoint.host)),
            Err(_) => sleep(POLL).await,
        }
    }
}

/// A refused connection also shows that the packets arrive.
fn evaluate(address: &str, holders: &[String], answer: &DialResult) -> Result<(), Problem> {
    match (holders, answer) {
        ([_, _, ..], _) => Err(Problem::split_virtual_ip(address, holders)),
        (_, DialResult::Accepted | DialResult::Refused) => Ok(()),
        ([], DialResult::NoResponse(_)) => Err(Problem::unheld_virtual_ip(address)),
        ([holder], DialResult::NoResponse(reason)) => Err(Problem::new(
            Code::VirtualIpNotCarried,
            format!("the network does not carry the virtual IP {address}: {holder} holds it, but this node cannot reach it ({reason})"),
        )
        .because("most clouds deliver only the addresses that they have assigned to a machine, and a firewall may drop the packets")
        .next("allow the address on the load balancers' ports (in OpenStack, as an allowed address pair), or remove loadBalancer.virtualIP and use loadBalancer.nodeLocal or an external load balancer; if it is the endpoint of a new cluster, first run quorate cluster forget --reset")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_the_cause() {
        let silent = DialResult::NoResponse("no answer".into());
        for (holders, answer, code) in [
            (&["a"][..], &DialResult::Accepted, None),
            (&["a"], &DialResult::Refused, None),
            (&["a"], &silent, Some("virtual-ip-not-carried")),
            (&["a", "b"], &DialResult::Accepted, Some("virtual-ip-split")),
            (&[], &silent, Some("virtual-ip-unheld")),
        ] {
            let holders: Vec<String> = holders.iter().map(|it| (*it).to_owned()).collect();
            let problem = evaluate("10.0.0.100", &holders, answer).err();
            assert_eq!(
                problem.map(|it| it.code).as_deref(),
                code,
                "{holders:?} {answer:?}"
            );
        }
    }
}
