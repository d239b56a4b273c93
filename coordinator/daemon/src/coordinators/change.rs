//! Checks an admin's request to add or remove coordinators, and stores it.

use super::Coordinators;
use quorate_planner::coordinators::{self as planner, CoordinatorFacts, Request};
use quorate_proto::coordinators::NODE_SUFFIX;
use quorate_proto::token::{Address, parse_endpoint};
use quorate_proto::v1::*;
use quorate_setup::coordinators::local;
use quorate_setup::coordinators::record::{Member, Record, Stage};
use quorate_spec::address::nearest;
use quorate_state::OperationKind;
use quorate_store::Transaction;
use std::net::{IpAddr, SocketAddr};

/// etcd recommends no more.
const MAX_COORDINATORS: usize = 7;

fn refused(what: impl Into<String>) -> Problem {
    Problem::new(Code::RefusedCoordinators, what)
}

impl Coordinators {
    pub async fn change(
        &self,
        who: &str,
        request: ChangeCoordinatorsRequest,
    ) -> Result<ChangeCoordinatorsResponse, Problem> {
        if let Some(etcd) = &request.etcd {
            check_etcd(etcd).await?;
        }
        let _turn = self.state.writing.lock().await;
        if !request.add.is_empty() && self.auth.rotation_stage() != CaRotationStage::Unspecified {
            return Err(refused("the coordinator's CA is being rotated")
                .next("end that first: quorate coordinator rotate-ca --complete, or --rollback"));
        }
        let mut response = ChangeCoordinatorsResponse::default();
        let transaction = Record::update(&self.store, Transaction::new(), |record| {
            let facts = self.facts(record)?;
            if planner::is_withdrawing(&facts) {
                return Err(refused("a cancelled addition is still being taken back")
                    .next("try again in a moment"));
            }
            response.changes = [
                self.add(record, &facts, &request)?,
                remove(record, &facts, &request.remove)?,
            ]
            .concat();
            let warning = super::status::size_warning(record, record.staying().count());
            response.warnings.extend(warning);
            Ok(())
        })?;
        if !request.dry_run {
            if !response.changes.is_empty() {
                let transaction =
                    transaction.audit(who, "change-coordinators", response.changes.join(" "));
                response.operation = self
                    .engine
                    .begin_for_coordinators(
                        who,
                        OperationKind::CoordinatorChange,
                        Request::Change,
                        transaction,
                    )
                    .await?;
            }
            // Repeating a request retries at once.
            self.engine.retry_for_coordinators();
        }
        Ok(response)
    }

    fn add(
        &self,
        record: &mut Record,
        facts: &CoordinatorFacts,
        request: &ChangeCoordinatorsRequest,
    ) -> Result<Vec<String>, Problem> {
        if !request.add.is_empty()
            && facts
                .request
                .as_ref()
                .is_some_and(|running| *running != Request::Change)
        {
            return Err(
                refused("another operation on the coordinators is in progress")
                    .next("try again when it has ended: quorate operation list"),
            );
        }
        let mut changes = Vec::new();
        if record.members.is_empty() && request.add.iter().any(|it| *it != facts.own) {
            if facts.etcd.is_some() {
                return Err(
                    refused("the etcd of the earlier coordinators is still being removed")
                        .next("try again in a moment"),
                );
            }
            if facts.own.is_empty() {
                return Err(refused("the coordinator's own machine is not enrolled, or shares its machine ID with another")
                    .next("enroll it like any node: quorate token create"));
            }
            let own = self.new_member(&facts.own, &parse_endpoint(&self.config.advertise)?.host)?;
            record.members.push(Member {
                addresses: self.config.addresses()?,
                user: None,
                ..own
            });
            record.prefix = format!("/quorate/{}", ulid::Ulid::generate());
            record.external = request.etcd.clone();
            changes.push(match &record.external {
                Some(it) => format!("The coordinator on {} moves its state to the etcd at {}.", facts.own, it.endpoints.join(", ")),
                None => format!("The coordinator on {} moves its state to a new etcd, which has a member on each coordinator's machine.", facts.own),
            });
        } else if request.etcd.is_some() && request.etcd != record.external {
            return Err(
                refused("the coordinators' etcd is chosen with the first standby").next(
                    "to change it or its certificate, remove all standbys and add them again",
                ),
            );
        }
        for node in request.add.iter().filter(|it| **it != facts.own) {
            if record.staying().any(|member| member.node == *node) {
                continue;
            }
            let is_lost = |it: &&Member| {
                it.stage == Stage::Running
                    && record.external.is_none()
                    && !facts.of(&it.node).etcd_agent_reports
            };
            if let Some(it) = record
                .members
                .iter()
                .find(|it| it.stage == Stage::Leaving)
                .or(record.members.iter().find(is_lost))
            {
                return Err(refused(format!("{} is lost or is being removed, and etcd takes a new member only while it is healthy", it.node))
                    .next(format!("quorate coordinator remove {}", it.node)));
            }
            let near = record
                .members
                .first()
                .map(|it| it.ip.to_string())
                .unwrap_or_default();
            let member = self.new_member(node, &near)?;
            if let Some(user) = self.stored_user(&member) {
                return Err(refused(format!(
                    "the user {user} exists, and root on {node} needs that name"
                ))
                .next(format!("quorate user revoke {user}")));
            }
            changes.push(format!(
                "{node} ({}) becomes a standby, and gets the private key of the coordinator's CA.",
                member.ip
            ));
            if let Some(placement) = self.engine.node_placements().get(node) {
                changes.push(format!(
                    "Root on {node} can read that key, and so can the operators of its cluster {}.",
                    placement.cluster
                ));
            }
            record.members.push(member);
        }
        match record.members.len() > MAX_COORDINATORS {
            true => Err(refused(format!(
                "there can be at most {MAX_COORDINATORS} coordinators"
            ))
            .next("use three or five")),
            false => Ok(changes),
        }
    }

    /// Of the machine's addresses, it takes the one that is most like `near`.
    fn new_member(&self, node: &str, near: &str) -> Result<Member, Problem> {
        let agent = self
            .engine
            .agent(node)
            .filter(|_| !node.ends_with(NODE_SUFFIX));
        let agent = agent.ok_or_else(|| {
            Problem::new(
                Code::MissingNode,
                format!("no machine is enrolled as {node:.64}"),
            )
            .next("quorate node list")
        })?;
        let addresses = agent
            .host()
            .filter(|_| agent.connected)
            .map_or(&[][..], |it| &it.addresses);
        let Ok(ip) = nearest(near, addresses).parse::<IpAddr>() else {
            return Err(Problem::new(
                Code::RefusedUnreachable,
                format!("the agent of {node} is not connected"),
            )
            .next(format!("on {node}: systemctl status quorate-agent")));
        };
        if node.len() + NODE_SUFFIX.len() > 63 {
            return Err(refused(format!(
                "the name of a coordinator's machine can have at most {} characters",
                63 - NODE_SUFFIX.len()
            ))
            .at(node)
            .next("choose another machine"));
        }
        let at = |offset: u16| {
            SocketAddr::new(ip, self.config.listen.port().saturating_add(offset)).to_string()
        };
        Ok(Member {
            node: node.to_owned(),
            node_id: agent.node_id,
            ip,
            addresses: vec![Address {
                session: at(0),
                enroll: at(1),
            }],
            stage: Stage::Added,
            user: Some(format!("root.{node}")),
        })
    }
}

fn remove(
    record: &mut Record,
    facts: &CoordinatorFacts,
    nodes: &[String],
) -> Result<Vec<String>, Problem> {
    let mut changes = Vec::new();
    for node in nodes {
        match record.members.iter_mut().find(|it| it.node == *node) {
            Some(it) if it.stage == Stage::Leaving => {}
            Some(it) => {
                it.stage = Stage::Leaving;
                changes.push(format!("{node} stops being a coordinator, and deletes the CA's key and the artifacts once it can be reached."));
            }
            None if *node == facts.own => {
                return Err(refused(format!("{node} is the only coordinator"))
                    .next("quorate coordinator add NODE..."));
            }
            None if record.departed.iter().any(|it| it.node == *node) => {}
            None => {
                return Err(Problem::new(
                    Code::MissingNode,
                    format!("{node:.64} is no coordinator"),
                )
                .next("quorate coordinator list"));
            }
        }
    }
    if changes.is_empty() {
        return Ok(changes);
    }
    let staying = Vec::from_iter(record.staying());
    if !staying
        .iter()
        .any(|it| it.node == facts.own || facts.is_ready(&facts.of(&it.node)))
    {
        return Err(
            refused("no coordinator that is ready would remain").next("quorate coordinator list")
        );
    }
    let works = |it: &&&Member| {
        let reports = it.node == facts.own || facts.of(&it.node).lacks_artifacts.is_some();
        reports && facts.of(&it.node).votes
    };
    let voters = staying
        .iter()
        .filter(|it| it.stage == Stage::Running)
        .count();
    if facts.is_shared
        && record.external.is_none()
        && 2 * staying.iter().filter(works).count() <= voters
    {
        return Err(Problem::new(
            Code::RefusedQuorumLoss,
            "the coordinators that would remain have no quorum",
        )
        .next("remove the lost ones first: quorate coordinator list"));
    }
    if !facts.is_shared {
        changes.push("No standby has started yet, so all of them are given up.".to_owned());
    } else if let [only] = staying[..] {
        changes.push(format!(
            "{} moves the state back to its own disk.",
            only.node
        ));
    }
    Ok(changes)
}

async fn check_etcd(etcd: &ExternalEtcd) -> Result<(), Problem> {
    etcd.endpoints
        .iter()
        .try_for_each(|it| parse_endpoint(it).map(drop))?;
    let answer = local::client(&etcd.endpoints, Some(etcd.clone()), "/quorate")
        .get("leader")
        .await;
    answer.map(drop).map_err(|error| {
        refused(error.to_string()).next(
            "check the endpoints and the certificates, which must allow the keys below /quorate/",
        )
    })
}
