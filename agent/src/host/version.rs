//! Parses the version number that a program prints.

/// Parses a version such as `v1.33.13` into major, minor and patch.
pub fn parse_version(version: &str) -> Option<(u32, u32, u32)> {
    let plain = version.trim().trim_start_matches('v');
    let core = plain.split(['-', '+', '~']).next()?;
    let mut parts = core.split('.').map(str::parse);
    let major = parts.next()?.ok()?;
    let minor = parts.next()?.ok()?;
    let patch = parts.next().and_then(Result::ok).unwrap_or(0);
    Some((major, minor, patch))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_component_versions() {
        assert_eq!(parse_version("v1.33.13\n"), Some((1, 33, 13)));
        assert_eq!(parse_version("1.6.20~ds1"), Some((1, 6, 20)));
        assert_eq!(parse_version("v2.1.0-rc.1"), Some((2, 1, 0)));
        assert_eq!(parse_version("unknown"), None);
    }
}
