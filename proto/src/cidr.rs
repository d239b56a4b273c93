//! Parses and compares IP networks in CIDR notation.

pub use ipnet::IpNet;

/// Reads `ADDRESS/PREFIX`. std parses the address because, like Kubernetes, it rejects octets with leading zeros.
pub fn parse(text: &str) -> Option<IpNet> {
    let (address, prefix) = text.trim().split_once('/')?;
    IpNet::new(address.parse().ok()?, prefix.parse().ok()?).ok()
}

/// Reads a comma-separated list. The error is the first entry that is not a network.
pub fn parse_list(text: &str) -> Result<Vec<IpNet>, String> {
    text.split(',')
        .map(str::trim)
        .filter(|part| !part.is_empty())
        .map(|part| parse(part).ok_or_else(|| part.to_owned()))
        .collect()
}

/// Whether two networks have an address in common.
pub fn overlap(one: &IpNet, other: &IpNet) -> bool {
    one.contains(other) || other.contains(one)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn block(text: &str) -> IpNet {
        parse(text).expect(text)
    }

    #[test]
    fn networks_overlap_if_one_contains_the_other() {
        for (one, other, expected) in [
            ("10.244.0.0/16", "10.244.3.0/24", true),
            ("10.244.0.0/16", "10.245.0.0/16", false),
            ("10.0.0.0/8", "10.244.0.0/16", true),
            ("10.96.0.0/12", "10.111.255.255/32", true),
            ("10.96.0.0/12", "10.112.0.0/16", false),
            ("0.0.0.0/0", "10.0.0.0/8", true),
            ("0.0.0.0/0", "::/0", false),
            ("fd00::/8", "fd12:3456::/32", true),
            ("fd00:1::/32", "fd00:2::/32", false),
            ("::/0", "fe80::1/128", true),
        ] {
            for (a, b) in [(one, other), (other, one)] {
                assert_eq!(overlap(&block(a), &block(b)), expected, "{a} {b}");
            }
        }
        assert!(block("10.80.0.0/24").contains(&block("10.80.0.9/32").addr()));
    }

    #[test]
    fn a_list_error_names_the_invalid_entry() {
        assert_eq!(
            parse_list("10.244.0.0/16, fd00::/64").map(|list| list.len()),
            Ok(2)
        );
        assert_eq!(parse_list(""), Ok(vec![]));
        for wrong in ["10.244.0.0", "10.0.0.0/33", "x/8", "010.0.0.0/8"] {
            assert_eq!(
                parse_list(&format!("10.0.0.0/8,{wrong}")),
                Err(wrong.to_owned())
            );
        }
    }
}
