//! `quorate certificates`: the certificates on all nodes, with next steps for those that need attention.

use super::{MAX_ROWS, Show, count};
use quorate_proto::v1::{CertificateState, NodeCertificate, ShowCertificatesResponse};
use quorate_text::units::{ms, rfc3339};
use quorate_text::{Cell, Style, Table, Tone, clean, one_line};

/// The number of warnings to print below the table.
const WARNINGS_SHOWN: usize = 20;

impl Show for ShowCertificatesResponse {
    fn table(&self, style: &Style) -> String {
        let rows = match style.is_terminal() && !style.wide {
            true => MAX_ROWS,
            false => usize::MAX,
        };
        table(self, style, rows)
    }

    /// `CLUSTER/NODE:LOCATION` of each certificate.
    fn names(&self) -> Vec<String> {
        let name = |one: &NodeCertificate| {
            let location = one.certificate.as_ref().map(|info| info.location.as_str());
            let location = location.unwrap_or_default();
            match one.cluster.as_str() {
                "" => format!("{}:{location}", one.node),
                cluster => format!("{cluster}/{}:{location}", one.node),
            }
        };
        self.certificates.iter().map(name).collect()
    }
}

/// If there are more than `rows` certificates, shows those that are not ok or expire first.
pub fn table(response: &ShowCertificatesResponse, style: &Style, rows: usize) -> String {
    let mut visible: Vec<&NodeCertificate> = response.certificates.iter().collect();
    let hidden = visible.len().saturating_sub(rows);
    if hidden > 0 {
        visible.sort_by_key(|one| (is_ok(one), expiry(one)));
        visible.truncate(rows);
    }
    let expires = |one: &NodeCertificate| match expiry(one) {
        // An unreadable certificate has no known expiry.
        0 => Cell::from(""),
        end if is_ok(one) => style.when(ms(end)).into(),
        end => Cell::new(tone(one), style.when(ms(end))),
    };
    let info = |one: &NodeCertificate| one.certificate.clone().unwrap_or_default();
    let table = Table::of(visible)
        .column("CLUSTER", |one| &one.cluster)
        .column("NODE", |one| &one.node)
        .column("KIND", |one| info(one).kind)
        .path("LOCATION", |one| info(one).location)
        .column("EXPIRES", expires)
        .optional("ISSUER", |one| Cell::from(common_name(&info(one).issuer)))
        .column("STATE", |one| Cell::new(tone(one), &one.state))
        .wide("EXPIRES AT", |one| rfc3339(ms(expiry(one))))
        .wide("SUBJECT", |one| info(one).subject)
        .wide("SANS", |one| info(one).names.join(", "))
        .wide("SERIAL", |one| info(one).serial);
    let mut out = table.render_or("No certificates have been reported by any node.", style);
    if hidden > 0 {
        out.push_str(&format!(
            "... and {hidden} more that expire later (use -o wide to list all)\n"
        ));
    }
    if !response.certificates.is_empty() {
        out.push_str(&warnings(&response.certificates, style));
        out.push_str(&summary(&response.certificates, style));
    }
    out
}

pub fn all_ok(response: &ShowCertificatesResponse) -> bool {
    response.certificates.iter().all(is_ok)
}

fn expiry(one: &NodeCertificate) -> i64 {
    let info = one.certificate.as_ref();
    info.map_or(0, |info| info.not_after_unix)
}

fn is_ok(one: &NodeCertificate) -> bool {
    one.state() == Some(CertificateState::Ok)
}

fn tone(one: &NodeCertificate) -> Tone {
    match one.state() {
        Some(CertificateState::Ok) => Tone::Good,

        Some(CertificateState::Ended | CertificateState::Unreadable) => Tone::Bad,
        Some(CertificateState::EndsSoon) | None => Tone::Warn,
    }
}

/// Returns `kubernetes` for `CN=kubernetes`, and the whole name if it has no CN.
fn common_name(name: &str) -> &str {
    let parts = name.split(',').map(str::trim);
    let mut common = parts.filter_map(|part| part.strip_prefix("CN="));
    common.next().unwrap_or(name)
}

fn warnings(all: &[NodeCertificate], style: &Style) -> String {
    let bad: Vec<&NodeCertificate> = all.iter().filter(|one| !is_ok(one)).collect();
    let mut out = String::new();
    for one in bad.iter().take(WARNINGS_SHOWN) {
        out.push_str(&warning(one, style));
    }
    if bad.len() > WARNINGS_SHOWN {
        let more = bad.len() - WARNINGS_SHOWN;
        out.push_str(&format!("... and {more} more that are not ok\n"));
    }
    match out.is_empty() {
        true => out,
        false => format!("\n{out}"),
    }
}

fn warning(one: &NodeCertificate, style: &Style) -> String {
    let info = one.certificate.clone().unwrap_or_default();
    let end = ms(info.not_after_unix);
    let what = match (&info.problem, one.state()) {
        (Some(problem), _) => one_line(&problem.what),
        (None, Some(CertificateState::Ended)) => format!("expired {}", style.when(end)),
        (None, Some(CertificateState::EndsSoon)) => {
            format!("expires {}", style.when(end))
        }
        (None, _) => clean(&one.state).into_owned(),
    };
    let symbol = style.symbol(tone(one));
    let mut out = format!(
        "{symbol} {}  {}: {what}\n",
        clean(&one.node),
        clean(&info.location)
    );
    let next = match &info.problem {
        Some(problem) if one.next.is_empty() => &problem.next,
        Some(_) | None => &one.next,
    };
    if !next.is_empty() {
        let label = style.paint(Tone::Dim, "next: ");
        out.push_str(&format!("    {label}{}\n", one_line(next)));
    }
    out
}

fn summary(all: &[NodeCertificate], style: &Style) -> String {
    let bad = all.iter().filter(|one| !is_ok(one)).count();
    let total = count(all.len(), "certificate", "certificates");
    let first = all.iter().map(expiry).filter(|end| *end != 0).min();
    let first = match first {
        Some(end) => format!("; earliest expiry: {}", rfc3339(ms(end))),
        None => String::new(),
    };
    let (symbol, status) = match bad {
        0 => (style.symbol(Tone::Good), "all ok".to_owned()),
        bad => (style.symbol(Tone::Bad), format!("{bad} not ok")),
    };
    format!("\n{symbol} {total}, {status}{first}\n")
}
