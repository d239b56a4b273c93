//! Reads a proxy's variables as programs in Go do, such as containerd.

use quorate_proto::cidr;
use std::collections::BTreeMap;
use std::net::IpAddr;

/// A host and a port.
pub type Address = (String, u16);

pub struct Settings<'a> {
    /// The URLs for `https` and `http`, if they are set.
    proxies: [Option<&'a str>; 2],
    exceptions: Vec<&'a str>,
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
            proxies: ["HTTPS_PROXY", "HTTP_PROXY"].map(value),
            exceptions: exceptions.map(str::trim).collect(),
        }
    }

    pub fn has_proxy(&self) -> bool {
        self.proxies.iter().any(Option::is_some)
    }

    /// Whether an exception matches the address by name, by domain, or as a CIDR block that contains it.
    pub fn is_exempt(&self, address: &str) -> bool {
        let block =
            |text: &str| cidr::parse(text).or_else(|| Some(text.parse::<IpAddr>().ok()?.into()));
        self.exceptions.iter().any(|exception| {
            let domain = exception.trim_start_matches('*').trim_start_matches('.');
            let named = *exception == "*"
                || address == *exception
                || (!domain.is_empty() && address.ends_with(&format!(".{domain}")));
            let held = block(exception)
                .zip(block(address))
                .is_some_and(|(outer, inner)| outer.contains(&inner));
            named || held
        })
    }

    /// Where a request for `server` connects to, with `https` and with `http`. `None` if a proxy's URL is not understood.
    pub fn first_hops(&self, server: &Address) -> Option<Vec<Address>> {
        let (host, port) = server;
        if is_loopback(host) || self.is_exempt(host) || self.is_exempt(&format!("{host}:{port}")) {
            return Some(vec![server.clone()]);
        }
        let hop = |proxy: Option<&str>| proxy.map_or_else(|| Some(server.clone()), address_of);
        let mut hops = self
            .proxies
            .into_iter()
            .map(hop)
            .collect::<Option<Vec<_>>>()?;
        hops.dedup();
        Some(hops)
    }
}

pub fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

fn address_of(proxy: &str) -> Option<Address> {
    let (scheme, rest) = proxy.split_once("://").unwrap_or(("http", proxy));
    let authority: http::uri::Authority = rest.split('/').next()?.parse().ok()?;
    let usual_port = match scheme {
        "http" => 80,
        "https" => 443,
        _ => 1080,
    };
    let host = authority.host().trim_matches(['[', ']']);
    Some((host.to_owned(), authority.port_u16().unwrap_or(usual_port)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_goes_to_the_proxy_unless_its_server_is_exempt() {
        let hops = |variables: &[(&str, &str)], host: &str| {
            let owned = |(name, value): &(&str, &str)| (name.to_string(), value.to_string());
            let variables = variables.iter().map(owned).collect();
            let hops = Settings::of(&variables).first_hops(&(host.to_owned(), 5000))?;
            let hops = hops.iter().map(|(host, port)| format!("{host}:{port}"));
            Some(Vec::from_iter(hops).join(" "))
        };
        let both = [
            ("HTTPS_PROXY", "http://user:secret@proxy:3128/"),
            ("http_proxy", "proxy:3128"),
            ("no_proxy", ".corp, one:5000,10.0.0.0/8"),
        ];
        assert_eq!(hops(&both, "quay.io").unwrap(), "proxy:3128");
        for direct in ["localhost", "127.0.0.1", "hub.corp", "one", "10.1.2.3"] {
            assert_eq!(hops(&both, direct).unwrap(), format!("{direct}:5000"));
        }
        assert_eq!(
            hops(&both[..1], "quay.io").unwrap(),
            "proxy:3128 quay.io:5000"
        );
        assert_eq!(hops(&[], "quay.io").unwrap(), "quay.io:5000");
        assert_eq!(hops(&[("HTTP_PROXY", "a b")], "quay.io"), None);
    }
}
