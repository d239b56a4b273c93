//! The ports that Services have, and the HTTPS certificate.

use quorate_proto::v1::{HttpsStatus, PublishedPort};
use quorate_text::units::{ms, rfc3339};
use quorate_text::{Style, Table};

pub fn table(ports: &[PublishedPort], style: &Style) -> String {
    if ports.is_empty() {
        return String::new();
    }
    Table::of(ports)
        .column("PORT", |it| it.port.to_string())
        .column("SERVICE", |it| &it.service)
        .render(style)
}

/// Like [`summary`], above the [`table`] that has the ports.
pub fn heading(ports: &[PublishedPort], external_balancer: bool) -> String {
    let Some(first) = ports.first() else {
        return String::new();
    };
    let addresses = first.addresses.join(", ");
    match external_balancer {
        true => format!(
            "your load balancer must forward these TCP ports to the same ports of {addresses}"
        ),
        false => format!("TCP at {addresses}"),
    }
}

/// Where the ports are, or what the user's own load balancer has to do with them.
pub fn summary(ports: &[PublishedPort], external_balancer: bool) -> String {
    let Some(first) = ports.first() else {
        return String::new();
    };
    let numbers = Vec::from_iter(ports.iter().map(|it| it.port.to_string())).join(", ");
    let addresses = first.addresses.join(", ");
    match external_balancer {
        true => format!(
            "your load balancer must forward TCP {numbers} to the same ports of {addresses}"
        ),
        false => format!("TCP {numbers} at {addresses}"),
    }
}

pub fn https(https: &HttpsStatus) -> String {
    let hostname = &https.hostname;
    let until = rfc3339(ms(https.expires_unix));
    match (https.issuer.as_str(), https.ca_pem.as_str()) {
        ("", _) => format!("{hostname}, without a certificate yet"),
        (issuer, "") => format!("{hostname}, with a certificate from {issuer} until {until}"),
        _ => format!(
            "{hostname}, with a certificate that quorate renews; for its CA: quorate certificates https-ca"
        ),
    }
}
