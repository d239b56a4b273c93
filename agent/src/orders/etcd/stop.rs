//! Stops this node's etcd before its removal, so that clients move to other members. Its data, environment file and membership are kept, so
//! it can be started again.

use crate::context::{Context, Done, Outcome};
use crate::etcd::standalone::{ownership, quiesce, unit};
use crate::host::service;
use crate::orders::membership::{LocalMember, before_stop};
use quorate_proto::v1::StopServing;

pub async fn run(context: &Context, order: &StopServing) -> Done {
    ownership::require(context)?;
    context.say(format!("stopping etcd on this node: {}", order.reason));
    // A member that is not running cannot be the leader.
    if !order.for_good && service::is_active(unit::name()).await? {
        let via = LocalMember::local(context)?;
        before_stop::require_quorum_of_others(&via).await?;
        before_stop::give_up_leadership(&via).await?;
        quiesce::stop(context).await?;
    } else {
        service::stop(unit::name()).await?;
    }
    if order.for_good {
        service::disable(unit::name()).await?;
    }
    Ok(Outcome::done())
}
