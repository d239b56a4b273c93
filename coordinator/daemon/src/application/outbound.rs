//! Takes the company's CAs and proxy into the draft, and says what they change (pure).

use super::refused;
use quorate_installer::deployment::Deployment;
use quorate_installer::outbound::Outbound;
use quorate_proto::v1::{OutboundAnswer, Problem};
use std::time::SystemTime;

/// What the draft has after the answer. One that no chart would get is refused.
pub fn choose(
    drafted: &Deployment,
    answer: &OutboundAnswer,
    new_id: String,
    now: SystemTime,
) -> Result<Outbound, Problem> {
    let has_proxy = answer
        .proxy
        .as_ref()
        .is_some_and(|url| !url.trim().is_empty());
    for (is_given, is_taken, what) in [
        (!answer.ca_files.is_empty(), drafted.takes_cas(), "CA"),
        (has_proxy, drafted.takes_proxy(), "proxy"),
    ] {
        if is_given && !is_taken {
            return Err(refused(
                format!("this version of the application takes no {what}"),
                "ask the vendor for a version whose installer.yaml passes it to the charts",
            ));
        }
    }
    drafted.outbound.clone().answered(answer, new_id, now)
}

/// The sentences for the review of a change.
pub fn changes(old: &Deployment, new: &Deployment) -> Vec<String> {
    let (before, after) = (&old.outbound, &new.outbound);
    let mut lines = Vec::new();
    if before.cas != after.cas {
        lines.push(match after.cas.is_empty() {
            true => "The application no longer trusts your CAs.".to_owned(),
            false => format!(
                "The application trusts these CAs: {}.",
                after.describe().cas.join("; ")
            ),
        });
    }
    if before.proxy != after.proxy {
        lines.push(match &after.proxy {
            Some(proxy) => format!("The application uses the proxy at {}.", proxy.address()),
            None => "The application no longer uses a proxy.".to_owned(),
        });
    }
    if before.no_proxy != after.no_proxy {
        lines.push("The exceptions from the proxy change.".to_owned());
    }
    if !after.cas.is_empty() && old.takes_cas() && !new.takes_cas() {
        lines.push("This version no longer gets your CAs.".to_owned());
    }
    if after.proxy.is_some() && old.takes_proxy() && !new.takes_proxy() {
        lines.push("This version no longer gets your proxy.".to_owned());
    }
    lines
}
