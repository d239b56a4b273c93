//! `quorate endpoint show`: a cluster's endpoint and every reference to it.

use super::endpoint_rotation::{address, from_to};
use super::{Show, collapse, count, section, short_list};
use quorate_proto::v1::{
    EndpointRefStatus, MemberNames, ReferenceState, RotationInfo, ShowEndpointResponse,
};
use quorate_text::units::rfc3339;
use quorate_text::{Cell, Style, Table, Tone, clean, group_by, one_line};

/// The NODE column of a Kubernetes object.
const NO_NODE: &str = "(cluster)";

impl Show for ShowEndpointResponse {
    fn table(&self, style: &Style) -> String {
        let mut out = format!(
            "{}  {}{}\n",
            style.strong(&self.cluster),
            address(self.endpoint.as_ref()),
            served_by(&self.served_by),
        );
        if let Some(rotation) = &self.rotation {
            out.push_str(&rotation_lines(rotation, style));
        }
        let references = reference_table(&self.references, style);
        section(&mut out, "  ", "References", "", &references, style);
        let sans = members(&self.members, style);
        section(&mut out, "  ", "Certificate SANs", "", &sans, style);
        out.push_str(&manual_steps(&self.references, style));
        out.push_str(&summary(self, style));
        out
    }

    /// `NODE:LOCATION` of each reference.
    fn names(&self) -> Vec<String> {
        let name = |one: &EndpointRefStatus| format!("{}:{}", node(one), one.location);
        self.references.iter().map(name).collect()
    }
}

/// Whether every reference and certificate is known and matches the endpoint.
pub fn is_in_sync(response: &ShowEndpointResponse) -> bool {
    response.references.iter().all(is_current) && response.members.iter().all(has_all_sans)
}

/// What `endpoint repair` would fix: drifted references, and certificates that lack SANs.
pub fn drift(response: &ShowEndpointResponse, style: &Style) -> String {
    let drifted = response
        .references
        .iter()
        .filter(|one| one.state() == Some(ReferenceState::Stray));
    let incomplete = response
        .members
        .iter()
        .filter(|one| one.known && !one.missing.is_empty());
    let mut out = String::new();
    let drifted: Vec<EndpointRefStatus> = drifted.cloned().collect();
    out.push_str(&reference_table(&drifted, style));
    for member in incomplete {
        let missing = member.missing.join(", ");
        out.push_str(&format!(
            "the certificate of {} is missing the SANs {}\n",
            clean(&member.node),
            clean(&missing)
        ));
    }
    let cluster = clean(&response.cluster);
    let endpoint = address(response.endpoint.as_ref());
    match out.is_empty() {
        true => {
            format!("No known drift from endpoint {endpoint} in {cluster}.\n")
        }
        false => format!("Drift from endpoint {endpoint} in {cluster}:\n\n{out}"),
    }
}

/// Lists the good states, so that an unknown state from a newer coordinator does not pass.
fn is_current(reference: &EndpointRefStatus) -> bool {
    use ReferenceState::{Earlier, InLine, Local, Outside};
    matches!(reference.state(), Some(InLine | Local | Earlier | Outside))
}

fn has_all_sans(member: &MemberNames) -> bool {
    member.known && member.missing.is_empty()
}

fn node(reference: &EndpointRefStatus) -> &str {
    match reference.node.as_str() {
        "" => NO_NODE,
        name => name,
    }
}

fn served_by(word: &str) -> String {
    match word {
        "" => String::new(),
        "first-member" => ", served by the first node".to_owned(),
        "managed" => ", served by managed load balancers".to_owned(),
        "external" => ", managed externally".to_owned(),
        other => format!(", served by {}", clean(other)),
    }
}

fn rotation_lines(rotation: &RotationInfo, style: &Style) -> String {
    let direction = if rotation.rolling_back {
        style.paint(Tone::Warn, ", rolling back")
    } else {
        String::new()
    };
    let mut out = format!(
        "  rotation: {}, stage {}{direction}\n",
        from_to(rotation.from.as_ref(), rotation.to.as_ref()),
        style.strong(&rotation.stage),
    );
    for reason in &rotation.waiting_on {
        out.push_str(&format!("  waiting for: {}\n", one_line(reason)));
    }
    if !rotation.behind.is_empty() {
        let nodes = clean(&rotation.behind.join(", ")).into_owned();
        let nodes = style.paint(Tone::Warn, nodes);
        out.push_str(&format!("  behind: {nodes} (updated when reachable)\n"));
    }
    let end = rotation.soak_ends_unix_ms;
    if end != 0 {
        let when = style.when(end);
        out.push_str(&format!("  soak ends: {when} ({})\n", rfc3339(end)));
    }
    if !rotation.operation.is_empty() {
        let id = clean(&rotation.operation);
        out.push_str(&format!("  in progress: quorate operation watch {id}\n"));
    }
    out
}

fn reference_table(all: &[EndpointRefStatus], style: &Style) -> String {
    Table::of(&grouped(all, style))
        .column("NODE", |(nodes, _)| nodes)
        .path("LOCATION", |(_, one)| &one.location)
        .column("VALUE", |(_, one)| &one.value)
        .column("STATE", |(_, one)| Cell::state(&one.state))
        .wide("NEXT", |(_, one)| &one.next)
        .render(&style.indented())
}

/// The rows of the table: the node names, and the reference that they share.
fn grouped<'a>(
    all: &'a [EndpointRefStatus],
    style: &Style,
) -> Vec<(String, &'a EndpointRefStatus)> {
    let groups = collapse(
        all,
        |it| (&it.location, &it.value, &it.state, &it.next),
        style,
    );
    let row = |group: Vec<&'a EndpointRefStatus>| {
        let nodes: Vec<&str> = group.iter().map(|one| node(one)).collect();
        (short_list(&nodes), group[0])
    };
    groups.into_iter().map(row).collect()
}

fn members(all: &[MemberNames], style: &Style) -> String {
    Table::of(all)
        .column("NODE", |member| &member.node)
        .column("COUNT", |member| match member.known {
            true => member.names.len().to_string(),
            false => String::new(),
        })
        .text("MISSING", |member| match member.missing.join(", ") {
            _ if !member.known => Cell::state("unknown"),
            none if none.is_empty() => Cell::from(none),
            names => Cell::new(Tone::Bad, names),
        })
        .wide("SANS", |member| member.names.join(", "))
        .render(&style.indented())
}

/// The manual steps, which are too long for a table column.
fn manual_steps(all: &[EndpointRefStatus], style: &Style) -> String {
    let mut out = String::new();
    for (nodes, one) in grouped(all, style) {
        if one.next.is_empty() {
            continue;
        }
        let symbol = style.symbol(Tone::Warn);
        let location = clean(&one.location);
        let value = clean(&one.value);
        let next = style.paint(Tone::Dim, "next: ");
        out.push_str(&format!(
            "{symbol} {}  {location}: {value}\n    {next}{}\n",
            clean(&nodes),
            one_line(&one.next)
        ));
    }
    if out.is_empty() {
        return out;
    }
    format!("\n{out}")
}

fn summary(response: &ShowEndpointResponse, style: &Style) -> String {
    let states = group_by(&response.references, |&one| &one.state);
    let mut parts: Vec<String> = states
        .iter()
        .map(|(state, all)| format!("{} {}", all.len(), clean(state)))
        .collect();
    let incomplete = response
        .members
        .iter()
        .filter(|one| !has_all_sans(one))
        .count();
    if incomplete > 0 {
        parts.push(format!(
            "{incomplete} of {} with missing or unknown SANs",
            count(response.members.len(), "certificate", "certificates")
        ));
    }
    let healthy = is_in_sync(response);
    let symbol = style.symbol(if healthy { Tone::Good } else { Tone::Bad });
    if parts.is_empty() {
        // In an etcd cluster, only the certificates contain the address.
        let members = count(response.members.len(), "certificate", "certificates");
        return format!("\n{symbol} {members} with all SANs\n");
    }
    let references = count(response.references.len(), "reference", "references");
    format!("\n{symbol} {references}: {}\n", parts.join(", "))
}
