//! Starts etcd on a joining node as a learner. Another member promotes it later.

use super::order_target;
use crate::context::{Context, Done, Outcome};
use crate::etcd::standalone::environment::{self, StartMode};
use crate::etcd::standalone::{certificates, data, health, ownership, unit};
use crate::state::markers;
use quorate_proto::v1::{Code, MemberAddress, Problem, StartMember};

pub async fn run(context: &Context, order: &StartMember) -> Done {
    let (cluster, node, address) = order_target(context)?;
    ownership::require(context)?;
    certificates::required(&context.paths, cluster)?;
    let own_url = environment::peer_url(address);
    check_members(&order.initial_cluster, &node.name, &own_url)?;
    let start = StartMode::Join(order.member_id);
    let options = environment::render(cluster, node, address, start, &order.initial_cluster)?;
    markers::clear_finished(&context.paths)?;
    data::prepare(context, &cluster.id, start).await?;
    context.say("starting etcd as a learner");
    unit::run(&context.paths, &options).await?;
    health::wait_started(context, &health::client(context)?).await?;
    Ok(Outcome::done())
}

/// Validates the member list before the start, because etcd's own error is less helpful.
fn check_members(members: &[MemberAddress], name: &str, own_url: &str) -> Result<(), Problem> {
    let listed = members
        .iter()
        .any(|member| member.name == name && member.peer_url == own_url);
    if listed && members.len() > 1 {
        return Ok(());
    }
    Err(Problem::new(
        Code::MembersIncomplete,
        "the initial cluster must list this node and at least one other member",
    )
    .at(format!("{name}={own_url}"))
    .because("the node's name or address differs from what was added to etcd")
    .next("remove the learner, then run `quorate apply` again"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::fixtures::member_at;

    #[test]
    fn the_initial_cluster_must_list_this_node_and_another() {
        let first = member_at("n1", "u1");
        let own = member_at("n2", "u2");
        for (members, good) in [
            (vec![first.clone(), own.clone()], true),
            (vec![own.clone()], false),
            (vec![first.clone()], false),
            (vec![first.clone(), member_at("n2", "u3")], false),
            (vec![first, member_at("n3", "u2")], false),
            (vec![], false),
        ] {
            let found = check_members(&members, "n2", "u2").is_ok();
            assert_eq!(found, good, "{members:?}");
        }
    }
}
