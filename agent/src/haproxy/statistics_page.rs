//! The frontend of HAProxy's statistics, on which keepalived also checks HAProxy (pure).

use std::net::IpAddr;

/// The frontend's name. It is not one of the cluster's frontends.
pub const STATS: &str = "quorate-stats";
/// The name of the ACL that matches the requests which get the page.
pub const ADMITTED: &str = "admitted";
const DENY_OTHERS: &str = "http-request deny unless admitted";

/// The page has no authentication, so it answers only the machine itself and at `addresses`, wherever the frontend listens.
pub fn section(bind: &str, addresses: &[IpAddr]) -> String {
    let mut lines = vec![
        "mode http".to_owned(),
        bind.to_owned(),
        "timeout client 30s".to_owned(),
        format!("acl {ADMITTED} src 127.0.0.0/8 ::1"),
    ];
    for address in addresses {
        let all = if address.is_unspecified() { "/0" } else { "" };
        lines.push(format!("acl {ADMITTED} dst {address}{all}"));
    }
    lines.extend(
        [
            DENY_OTHERS,
            "stats enable",
            "stats uri /",
            "stats refresh 5s",
        ]
        .map(String::from),
    );
    format!("\nfrontend {STATS}\n    {}\n", lines.join("\n    "))
}

/// Whether the page of this configuration answers everyone, as in the files that releases up to 0.5.0 wrote.
pub fn is_unguarded(configuration: &str) -> bool {
    configuration.contains(&format!("\nfrontend {STATS}\n")) && !configuration.contains(DENY_OTHERS)
}
