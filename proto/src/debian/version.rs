//! Compares Debian versions, `[epoch:]upstream[-revision]`, as deb-version(7) specifies.

use std::cmp::Ordering;

/// Compares two versions as `dpkg --compare-versions` does.
pub fn compare(a: &str, b: &str) -> Ordering {
    let a = Version::split(a);
    let b = Version::split(b);
    compare_number(a.epoch, b.epoch)
        .then_with(|| compare_part(a.upstream, b.upstream))
        .then_with(|| compare_part(a.revision, b.revision))
}

/// Whether `version` equals the requested version, or has it as its upstream part. Debian's marks for repacked sources are ignored.
pub fn matches(version: &str, asked: &str) -> bool {
    let is_mark = |rest: &str| {
        let mark = rest.strip_prefix(['~', '+']);
        rest.is_empty() || mark.is_some_and(|it| it.starts_with("ds") || it.starts_with("dfsg"))
    };
    let rest = Version::split(version).upstream.strip_prefix(asked);
    compare(version, asked).is_eq() || rest.is_some_and(is_mark)
}

struct Version<'a> {
    epoch: &'a str,
    upstream: &'a str,
    revision: &'a str,
}

impl<'a> Version<'a> {
    fn split(text: &'a str) -> Self {
        let (epoch, rest) = text.split_once(':').unwrap_or(("0", text));
        // No revision compares like revision 0.
        let (upstream, revision) = rest.rsplit_once('-').unwrap_or((rest, "0"));
        Version {
            epoch,
            upstream,
            revision,
        }
    }
}

/// Compares alternating runs of non-digits and digits.
fn compare_part(mut a: &str, mut b: &str) -> Ordering {
    while !a.is_empty() || !b.is_empty() {
        let (word_a, rest_a) = a.split_at(prefix(a, |c| !c.is_ascii_digit()));
        let (word_b, rest_b) = b.split_at(prefix(b, |c| !c.is_ascii_digit()));
        let (digits_a, next_a) = rest_a.split_at(prefix(rest_a, |c| c.is_ascii_digit()));
        let (digits_b, next_b) = rest_b.split_at(prefix(rest_b, |c| c.is_ascii_digit()));
        let order = compare_text(word_a, word_b).then_with(|| compare_number(digits_a, digits_b));
        if order != Ordering::Equal {
            return order;
        }
        (a, b) = (next_a, next_b);
    }
    Ordering::Equal
}

fn prefix(text: &str, of: impl Fn(char) -> bool) -> usize {
    text.find(|c| !of(c)).unwrap_or(text.len())
}

/// '~' sorts first, then the end of the text, then letters, then all other characters.
fn compare_text(a: &str, b: &str) -> Ordering {
    let weigh = |text: &str, at: usize| match text.as_bytes().get(at) {
        None => 0,
        Some(b'~') => -1,
        Some(letter) if letter.is_ascii_alphabetic() => i32::from(*letter),
        Some(other) => i32::from(*other) + 256,
    };
    (0..a.len().max(b.len()))
        .map(|at| weigh(a, at).cmp(&weigh(b, at)))
        .find(|order| order.is_ne())
        .unwrap_or(Ordering::Equal)
}

/// Compares numbers of any length.
fn compare_number(a: &str, b: &str) -> Ordering {
    let a = a.trim_start_matches('0');
    let b = b.trim_start_matches('0');
    a.len().cmp(&b.len()).then_with(|| a.cmp(b))
}

/// The argument with which `apt-get install` gets a version that [`matches`] accepts.
pub fn apt_argument(package: &str, asked: Option<&str>) -> String {
    match asked {
        // A version with a Debian revision is exact. Without one, any revision matches.
        Some(asked) if asked.contains('-') => format!("{package}={asked}"),
        // Debian appends `~ds1` to containerd's version. apt takes one `*` for itself, and matches the rest as a pattern.
        Some(asked) if package == "containerd" => format!("{package}={asked}[-~+]**"),
        Some(asked) => format!("{package}={asked}-*"),
        None => package.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The versions in each line are in ascending order.
    const LINES: [&str; 7] = [
        "0~~ 0~~a 0~ 0 0.0 1.0~beta1~svn1245 1.0~beta1 1.0 1.0-0+b1 1.0-1~ 1.0-1 1.0-1.1 1.0+dfsg-1 1.2 1.10 \
         1.33.9-1.1 1.33.13-1.1 99999999999999999999999 1:0 1:0-a 1:0-+ 2:0",
        "1.0~rc1 1.0 1.0a 1.0+b1 1.0.1",
        "9 10 1:0.1 2:0",
        "1.6.20~ds1-1+b1 1.6.20~ds1-1+deb12u1 1.6.20~ds1-1+deb12u3 1.6.21",
        "1.33.2-1.1 1.33.13-1.1 1.33.13-1.2 1.34.0~beta1-1 1.34.0-1",
        "3.4.23+dfsg-4 3.4.23+dfsg-4+b6 3.5.16-4",
        "1.0~~ 1.0~~a 1.0~ 1.0",
    ];

    /// Returns dpkg's answer, or `None` if dpkg is not installed.
    fn dpkg(a: &str, relation: &str, b: &str) -> Option<bool> {
        let status = std::process::Command::new("dpkg")
            .args(["--compare-versions", a, relation, b])
            .stderr(std::process::Stdio::null())
            .status();
        status.ok().map(|status| status.success())
    }

    #[test]
    fn all_pairs_as_dpkg_orders_them() {
        for line in LINES {
            for (i, a) in line.split(' ').enumerate() {
                for (j, b) in line.split(' ').enumerate() {
                    assert_eq!(compare(a, b), i.cmp(&j), "{a} {b}");
                    assert_ne!(dpkg(a, "lt", b), Some(i >= j), "{a} lt {b}");
                }
            }
        }
    }

    #[test]
    fn a_requested_version_matches_in_full_or_by_upstream_part() {
        for (version, asked, same) in [
            ("1.33.13-1.1", "1.33.13", true),
            ("1.33.13-1.1", "1.33.13-1.1", true),
            ("1.33.13-1.1", "1.33.1", false),
            ("1.33.13-1.1", "1.33.13-1.2", false),
            ("1.33.1-1.1", "1.33.13", false),
            ("0:1.33.13-1.1", "1.33.13-1.1", true),
            ("3.4.23+dfsg-4+b6", "3.4.23+dfsg-4+b6", true),
            ("3.4.23+dfsg-4+b6", "3.4.23+dfsg", true),
            ("1.7.24~ds1-6", "1.7.24", true),
            ("1.7.24~rc1-1", "1.7.24", false),
        ] {
            assert_eq!(matches(version, asked), same, "{version} for {asked}");
        }
    }

    #[test]
    fn edge_cases_compare_symmetrically() {
        let cases = [
            ("1.0", "1.0-0", Ordering::Equal),
            ("0:1", "1", Ordering::Equal),
            ("1:1", "2", Ordering::Greater),
            ("01.002", "1.2", Ordering::Equal),
            ("1.0a", "1.0+", Ordering::Less),
            ("", "", Ordering::Equal),
            ("", "0", Ordering::Equal),
        ];
        for (a, b, expected) in cases {
            assert_eq!(compare(a, b), expected, "{a} {b}");
            assert_eq!(compare(b, a), expected.reverse(), "{b} {a}");
        }
    }

    proptest::proptest! {
        #![proptest_config(crate::fuzz::config())]

        #[test]
        fn fuzz_versions(a in "[0-9a-z.+~:-]{0,12}", b in "[0-9a-z.+~:-]{0,12}", c in crate::fuzz::text()) {
            proptest::prop_assert_eq!(compare(&a, &b), compare(&b, &a).reverse());
            proptest::prop_assert_eq!(compare(&c, &c), Ordering::Equal);
            // Without transitivity, the newest version would depend on the order of the input.
            if compare(&a, &b) == Ordering::Less && compare(&b, &c) == Ordering::Less {
                proptest::prop_assert_eq!(compare(&a, &c), Ordering::Less);
            }
        }
    }
}
