//! Ends this node's etcd ahead of its removal, so that clients go elsewhere. Its data, options and place in the member list stay: it
//! could be started again as it was.

use crate::context::{Context, Done, Outcome};
use crate::etcd::standalone::{ownership, quiesce, unit};
use crate::host::service;
use crate::orders::membership::{Via, before_stop};
use quorate_proto::v1::StopServing;

pub async fn run(context: &Context, order: &StopServing) -> Done {
    ownership::require(context)?;
    context.say(format!("ending this node's etcd: {}", order.reason));
    // One that does not run, or does not come up, leads nobody.
    if !order.for_good && service::active_state(unit::NAME).await? == "active" {
        let via = Via::local(context)?;
        before_stop::require_quorum_of_others(&via).await?;
        before_stop::give_up_leadership(&via).await?;
        quiesce::stop(context).await?;
    } else {
        service::stop(unit::NAME).await?;
    }
    if order.for_good {
        service::disable(unit::NAME).await?;
    }
    Ok(Outcome::done())
}
