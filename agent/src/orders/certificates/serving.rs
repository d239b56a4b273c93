//! Changes the SANs of this node's serving certificates, and verifies that the new ones are served.

mod names;
pub mod servers;
#[cfg(test)]
mod tests;
pub mod verify;

use crate::context::{Context, Done, Outcome};
use crate::host::key_pair::first_certificate;
use quorate_pki::{Name, PkiError, pair_matches, signed_by};
use quorate_proto::v1::{Code, Problem, SetServingNames};
use servers::{ServerSpec, ServingPair};
use std::time::SystemTime;

pub async fn run(context: &Context, order: &SetServingNames) -> Done {
    let subject = ServerSpec::of(context, context.distro()?)?;
    let add = parse(&order.names)?;
    let drop = parse(&order.drop)?;
    for serving in &subject.serving {
        update_sans(context, &subject, serving, &add, &drop)?;
    }
    for serving in &subject.serving {
        verify::wait_until_served(context, serving).await?;
    }
    Ok(Outcome::done())
}

/// Reissues one certificate with the desired SANs, unless it already has them.
fn update_sans(
    context: &Context,
    subject: &ServerSpec,
    serving: &ServingPair,
    add: &[Name],
    drop: &[Name],
) -> Result<(), Problem> {
    let (certificate, key) = serving.pair.read()?;
    let location = serving.pair.certificate().display().to_string();
    let present = first_certificate(&certificate).ok_or_else(|| missing(&location))?;
    let wanted = names::desired_sans(&present.names, add, drop, &subject.own);
    let valid = pair_matches(&certificate, &key)
        && signed_by(&certificate, subject.ca.cert_pem()).unwrap_or(false);
    if valid && names::same(&present.names, &wanted) {
        return Ok(());
    }
    let listed = Vec::from_iter(wanted.iter().map(ToString::to_string)).join(", ");
    context.say(format!("reissuing {location} for {listed}"));
    let validity = subject.validity.unwrap_or(super::lifetime(&present));
    let issued = subject
        .ca
        .reissue(&certificate, &key, &wanted, validity, SystemTime::now())
        .map_err(|error| issue_failed(&error).at(&location))?;
    serving.pair.install(
        &context.paths,
        &issued.issued.cert_pem,
        &issued.key_pem,
        subject.grant_key_access,
    )
}

fn parse(names: &[String]) -> Result<Vec<Name>, Problem> {
    let parse = |name: &String| {
        Name::parse(name).map_err(|error| {
            Problem::new(Code::NameInvalid, error.to_string())
                .next("use only valid host names and IP addresses in the cluster file")
        })
    };
    names.iter().map(parse).collect()
}

pub fn issue_failed(error: &PkiError) -> Problem {
    Problem::new(
        Code::Certificates,
        format!("cannot issue a certificate: {error}"),
    )
}

fn missing(location: &str) -> Problem {
    Problem::new(Code::NotPrepared, "this node has no serving certificate")
        .at(location)
        .because("an earlier step has not run, or the node has been reset")
        .next("run `quorate apply` again to repeat the missing step")
}
