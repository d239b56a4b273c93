//! Chooses the proxy for a URL as containerd and other Go programs do.

use quorate_proto::cidr;
use std::collections::BTreeMap;
use std::net::IpAddr;

/// A host and a port.
pub type Address = (String, u16);

pub struct Settings<'a> {
    https: Option<&'a str>,
    http: Option<&'a str>,
    /// The entries of `NO_PROXY`, in lower case.
    exceptions: Vec<String>,
}

impl<'a> Settings<'a> {
    pub fn of(variables: &'a BTreeMap<String, String>) -> Self {
        let value = |name: &str| {
            let names = [name.to_owned(), name.to_lowercase()];
            let mut values = names.into_iter().filter_map(|name| variables.get(&name));
            values.find(|value| !value.is_empty()).map(String::as_str)
        };
        let exceptions = value("NO_PROXY").unwrap_or_default().split(',');
        Settings {
            https: value("HTTPS_PROXY"),
            http: value("HTTP_PROXY"),
            exceptions: exceptions
                .map(|entry| entry.trim().to_lowercase())
                .collect(),
        }
    }

    pub fn has_proxy(&self) -> bool {
        self.https.or(self.http).is_some()
    }

    /// Whether an exception matches the address by name, by domain, or as a CIDR block that contains it.
    pub fn is_exempt(&self, address: &str) -> bool {
        let address = address.to_lowercase();
        let block =
            |text: &str| cidr::parse(text).or_else(|| Some(text.parse::<IpAddr>().ok()?.into()));
        self.exceptions.iter().any(|exception| {
            let domain = exception.trim_start_matches("*.").trim_start_matches('.');
            let named = exception == "*"
                || address == *exception
                || (!domain.is_empty() && address.ends_with(&format!(".{domain}")));
            let held = block(exception)
                .zip(block(&address))
                .is_some_and(|(outer, inner)| outer.contains(&inner));
            named || held
        })
    }

    /// Where a request for this URL connects to. `None` if that URL or the proxy's is not understood.
    pub fn first_hop(&self, url: &str) -> Option<Address> {
        let (host, port) = address_of(url, "https")?;
        let with_port = match host.contains(':') {
            true => format!("[{host}]:{port}"),
            false => format!("{host}:{port}"),
        };
        let is_direct = is_loopback(&host) || self.is_exempt(&host) || self.is_exempt(&with_port);
        let proxy = if url.starts_with("http://") {
            self.http
        } else {
            self.https
        };
        match proxy.filter(|_| !is_direct) {
            Some(proxy) => address_of(proxy, "http"),
            None => Some((host, port)),
        }
    }
}

pub fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

pub fn address_of(url: &str, default_scheme: &str) -> Option<Address> {
    let (scheme, rest) = url.split_once("://").unwrap_or((default_scheme, url));
    let authority: http::uri::Authority = rest.split('/').next()?.parse().ok()?;
    let default_port = match scheme {
        "http" => 80,
        "socks5" | "socks5h" => 1080,
        _ => 443,
    };
    let host = authority.host().trim_matches(['[', ']']);
    Some((
        host.to_owned(),
        authority.port_u16().unwrap_or(default_port),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_goes_to_the_proxy_of_its_scheme_unless_its_server_is_exempt() {
        let variables = [
            ("HTTPS_PROXY", "http://user:secret@proxy:3128/"),
            ("no_proxy", ".Corp, one:5000,10.0.0.0/8,[fd00::1]:443"),
        ];
        let variables = variables
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .into();
        let settings = Settings::of(&variables);
        for (url, host, port) in [
            ("https://quay.io/v2", "proxy", 3128),
            ("one", "proxy", 3128),
            ("http://quay.io", "quay.io", 80),
            ("localhost:5000", "localhost", 5000),
            ("hub.corp", "hub.corp", 443),
            ("one:5000", "one", 5000),
            ("10.1.2.3", "10.1.2.3", 443),
            ("[fd00::1]", "fd00::1", 443),
        ] {
            assert_eq!(
                settings.first_hop(url),
                Some((host.to_owned(), port)),
                "{url}"
            );
        }
    }
}
