//! `quorate cluster recover`.

mod local_coordinator;

use super::change::Change;
use super::{Session, resolve_cluster};
use crate::args::RecoverArgs;
use crate::connect::Client;
use crate::exit::Exit;
use crate::failure::Outcome;
use quorate_proto::v1::{Code, Problem, RecoveryRequest};
use quorate_text::clean;
use quorate_text::units::rfc3339;

pub async fn run(session: &Session<'_>, args: RecoverArgs) -> Outcome<Exit> {
    let streams = session.streams;
    if let Some(address) = args.address
        && local_coordinator::follow(session, address, &args.plan)
            .await?
            .is_break()
    {
        return Ok(Exit::Ok);
    }
    let api = &session.open().await?;
    let named = Some(args.cluster.name()).filter(|name| !name.is_empty());
    let mut request = RecoveryRequest {
        address: args.address.map(|it| it.to_string()).unwrap_or_default(),
        cluster: resolve_cluster(api, named).await?,
        from_member: args.from_member.unwrap_or_default(),
        without: args.without,
        snapshot: args.snapshot.unwrap_or_default(),
    };
    let plan = api.long(Client::plan_recovery, request.clone()).await?;
    // A recovery that has begun goes on without the address.
    if args.address.is_some() && plan.previous_address.is_empty() {
        let what = "the coordinator does not plan to change the address";
        let next = "let the recovery that has begun finish first";
        return Err(Problem::new(Code::InvalidAddress, what).next(next).into());
    }
    let change = Change::planned(api, &args.plan);
    change.present_plan(&plan, &plan.refusals)?;
    let warning = match &plan.snapshot {
        Some(snapshot) => format!(
            "This restores {} to its state at {}. All later writes are lost.",
            clean(&plan.cluster),
            rfc3339(snapshot.taken_unix_ms)
        ),
        None => format!(
            "This rebuilds etcd of {} from {} alone. Writes that it has not applied are lost.",
            clean(&plan.cluster),
            clean(&plan.source)
        ),
    };
    match args.address {
        Some(address) => change.confirm(&format!("Move {} to {address}?", clean(&plan.source)))?,
        None => change.confirm_typed(&warning, &plan.cluster)?,
    }
    // Use the member that was confirmed, even if another one is ahead by now.
    request.from_member.clone_from(&plan.source);
    let exit = change.run(Client::recover, request).await?;
    if exit == Exit::Ok && !args.plan.change.no_wait && !plan.lost.is_empty() {
        streams.note(format!(
            "Next: replace {} with new nodes in the cluster file, then apply it.",
            clean(&plan.lost.join(", "))
        ));
        if plan.kubernetes {
            streams.note(format!(
                "Also delete their Node objects: kubectl delete node {}",
                clean(&plan.lost.join(" "))
            ));
        }
    }
    Ok(exit)
}
