//! Creates, holds, releases and deletes the volumes of claims. An order may come late or twice, and beside another one, so every item
//! is checked against the live objects.
//!
//! - `class`: quorate's storage class; `provisioner`: the life of its volumes; `own_volume`: the object of one;
//! - `recreate`: brings a deleted claim back, on restored data; `grow`: enlarges one;
//! - `hold` and `release`: keep pods off a claim, and let them on again; `users`: stops those pods;
//! - [`restore_gate`]: holds the volumes of a restored cluster; `webhooks`: lets that pass the webhooks that cannot answer yet.

mod class;
mod grow;
mod hold;
mod own_volume;
mod provisioner;
mod recreate;
mod release;
pub mod restore_gate;
mod users;
mod webhooks;

use super::problems::Problems;
use crate::context::{Context, Done, Outcome};
use crate::kubeadm::ownership;
use crate::kubernetes::prelude::*;
use quorate_proto::v1::ChangeClaims;

pub async fn run(context: &Context, action: &ChangeClaims) -> Done {
    ownership::require(context)?;
    let client = &client::admin(&context.paths)?;
    let mut problems = Problems::default();
    problems.note(hold::delete_ended(client).await);
    problems.note(class::ensure(context, client, action.local_class()).await);
    for claim in &action.provision {
        problems.note(provisioner::provision(context, client, claim).await);
    }
    for claim in &action.recreate {
        problems.note(recreate::run(context, client, claim).await);
    }
    for claim in &action.grow {
        problems.note(Box::pin(grow::run(context, client, claim)).await);
    }
    for claim in &action.reschedule {
        problems.note(provisioner::reschedule(client, claim).await);
    }
    problems.note(provisioner::forget(client, &action.forget).await);
    problems.note(Box::pin(release::run(context, client, &action.release)).await);
    problems.note(Box::pin(hold::run(context, client, &action.hold)).await);
    problems.first().map_err(webhooks::advise)?;
    Ok(Outcome::done())
}
