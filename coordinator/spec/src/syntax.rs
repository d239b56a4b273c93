//! Syntax rules for the values in a cluster file. They end up in YAML, units, configuration files, arguments and terminals, and must be
//! safe in all of them.

use quorate_proto::token::is_dns_name;

/// Whether every load balancer already uses this frontend name: `api`, `api-PORT` or the statistics page.
pub fn is_reserved(name: &str) -> bool {
    let api = name.strip_prefix("api").is_some_and(|rest| {
        rest.is_empty()
            || rest
                .strip_prefix('-')
                .is_some_and(|port| port.parse::<u16>().is_ok())
    });
    api || name == "quorate-stats"
}

/// Whether the text starts with a letter or digit and contains only those and the `further` characters. Such a text needs no quoting in
/// YAML, a unit or a command line.
pub fn is_word(text: &str, further: &[u8]) -> bool {
    text.len() <= 253
        && text.starts_with(|c: char| c.is_ascii_alphanumeric())
        && text
            .bytes()
            .all(|b| b.is_ascii_alphanumeric() || further.contains(&b))
}

pub fn is_dns_label(text: &str) -> bool {
    !text.contains('.') && is_dns_name(text)
}

/// Kubernetes' syntax: `[DOMAIN/]NAME`.
pub fn is_label_key(text: &str) -> bool {
    let (domain, name) = match text.split_once('/') {
        Some((domain, name)) => (Some(domain), name),
        None => (None, text),
    };
    domain.is_none_or(is_dns_name) && !name.is_empty() && is_label_value(name)
}

pub fn is_label_value(text: &str) -> bool {
    text.is_empty()
        || (text.len() <= 63
            && is_word(text, b"-_.")
            && text.ends_with(|c: char| c.is_ascii_alphanumeric()))
}

/// Kubernetes prescribes no form. This one is safe in the kubelet's file of flags, and long enough for Azure.
pub fn is_provider_id(text: &str) -> bool {
    text.len() <= 512
        && text
            .bytes()
            .all(|b| b.is_ascii_graphic() && !b"\"'`\\$".contains(&b))
}

/// The authority and the path of an HTTP URL that is safe in an environment file and in TOML.
pub fn split_url(url: &str) -> Option<(&str, &str)> {
    let rest = url
        .strip_prefix("https://")
        .or(url.strip_prefix("http://"))?;
    let is_plain = rest
        .bytes()
        .all(|b| b.is_ascii_graphic() && !b"\"'`\\#?".contains(&b));
    let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    (is_plain && !authority.is_empty()).then_some((authority, path))
}

/// The items of a list. Any other value has none.
pub fn items(list: &serde_json::Value) -> impl Iterator<Item = &serde_json::Value> {
    list.as_array().into_iter().flatten()
}
