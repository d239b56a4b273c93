//! `quorate cluster recover`.

use super::Session;
use super::change::Change;
use crate::args::RecoverArgs;
use crate::connect::Client;
use crate::exit::Exit;
use crate::failure::Outcome;
use quorate_proto::v1::RecoveryRequest;
use quorate_text::clean;
use quorate_text::units::rfc3339;

pub async fn run(session: &Session<'_>, args: RecoverArgs) -> Outcome<Exit> {
    let streams = session.streams;
    let mut request = RecoveryRequest {
        cluster: args.cluster.name(),
        from_member: args.from_member.unwrap_or_default(),
        without: args.without,
        snapshot: args.snapshot.unwrap_or_default(),
    };
    let api = &session.open().await?;
    let plan = api.long(Client::plan_recovery, request.clone()).await?;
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
    change.confirm_typed(&warning, &plan.cluster)?;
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
