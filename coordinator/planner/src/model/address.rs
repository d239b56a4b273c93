//! The address of a cluster endpoint.

use serde::{Deserialize, Serialize};
use std::fmt;

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Address {
    /// IPv4, IPv6 without brackets, or a DNS name.
    pub host: String,
    pub port: u16,
}

impl Address {
    /// Where the node-local proxy listens.
    pub fn local_proxy() -> Self {
        Address {
            host: "127.0.0.1".to_owned(),
            port: 6444,
        }
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.host.contains(':') {
            write!(f, "[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{}:{}", self.host, self.port)
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::address;

    #[test]
    fn addresses_are_formatted_as_in_kubeconfigs() {
        for (host, text) in [
            ("10.0.0.1", "10.0.0.1:6443"),
            ("fd00::1", "[fd00::1]:6443"),
            ("api.example", "api.example:6443"),
        ] {
            assert_eq!(address(host, 6443).to_string(), text);
        }
    }
}
