//! The section of `plan` and `status` that says what the loss of a machine or a zone takes down.

use crate::render::{section, short_list};
use quorate_proto::v1::{Availability, Loss};
use quorate_text::availability::single_points;
use quorate_text::{Cell, Style, Table, Tone, group_by, one_line};

/// Appends the section at `indent`, with `note` after its title.
pub fn append(out: &mut String, indent: &str, note: &str, of: &Availability, style: &Style) {
    let mut body = losses(of, style);
    for problem in single_points(of) {
        let symbol = style.symbol(Tone::Warn);
        let what = one_line(&problem.what);
        let next = one_line(&problem.next);
        body.push_str(&format!(
            "{symbol} single point of failure: {what}\n  {next}\n"
        ));
    }
    for note in &of.notes {
        body.push_str(&format!("note: {}\n", one_line(note)));
    }
    section(out, indent, "Availability", note, &body, style);
}

/// "etcd, endpoint, DNS".
pub fn parts(keys: &[String]) -> String {
    let names = keys.iter().map(|key| match key.as_str() {
        "api-servers" => "API",
        "dns" => "DNS",
        "ceph-monitors" => "Ceph monitors",
        "ceph-osds" => "Ceph OSDs",
        other => other,
    });
    one_line(&names.collect::<Vec<_>>().join(", "))
}

/// Machines with the same effect share a row, and so do zones.
fn losses(of: &Availability, style: &Style) -> String {
    let nothing = match (of.unknown.is_empty(), of.down.is_empty()) {
        (true, true) => "nothing".to_owned(),
        (true, false) => "nothing more".to_owned(),
        (false, _) => format!("unknown: {}", parts(&of.unknown)),
    };
    let mut lines = Vec::new();
    for (is_zone, others) in [(false, of.other_machines), (true, of.other_zones)] {
        let losses = of
            .losses
            .iter()
            .filter(|it| it.machine.is_empty() == is_zone);
        let rows = group_by(losses, |loss| effect(loss));
        let (kind, prefix) = if is_zone {
            ("zone", "zone ")
        } else {
            ("machine", "")
        };
        for (effect, losses) in &rows {
            let names = losses
                .iter()
                .map(|it| if is_zone { &*it.zone } else { &*it.machine });
            let names = format!("{prefix}{}", short_list(&Vec::from_iter(names)));
            lines.push((names, Cell::new(Tone::Bad, effect)));
        }
        if others > 0 {
            let any = if rows.is_empty() { "any" } else { "any other" };
            lines.push((format!("{any} {kind}"), Cell::from(&nothing)));
        }
    }
    Table::of(&lines)
        .column("LOSS OF", |(lost, _)| lost)
        .text("TAKES DOWN", |(_, effect)| effect.clone())
        .render(&style.indented())
}

fn effect(loss: &Loss) -> String {
    let parts = parts(&loss.down);
    match loss.outside_clients_only {
        true => parts.replace("endpoint", "endpoint (outside clients only)"),
        false => parts,
    }
}
