//! Compares the licence in use with its replacement (pure).

use quorate_installer::Licence;
use quorate_text::units::{ms, rfc3339};

fn date(unix: i64) -> String {
    let time = rfc3339(ms(unix));
    time.split('T').next().unwrap_or_default().to_owned()
}

/// Such as `ACME (until 2030-12-31)`.
fn holder(licence: &Licence) -> String {
    match licence.expires_unix {
        0 => format!("{} (no end date)", licence.customer),
        end => format!("{} (until {})", licence.customer, date(end)),
    }
}

pub fn change(old: Option<&Licence>, new: &Licence) -> String {
    match old {
        None => format!("The licence is for {}.", holder(new)),
        Some(old) => format!(
            "The licence for {} is replaced with one for {}.",
            holder(old),
            holder(new)
        ),
    }
}

/// What suggests that `new` is the wrong file.
pub fn warnings(old: Option<&Licence>, new: &Licence, now_unix: i64) -> Vec<String> {
    let end = |licence: &Licence| match licence.expires_unix {
        0 => i64::MAX,
        end => end,
    };
    let mut all = Vec::new();
    if let Some(old) = old.filter(|old| old.customer != new.customer) {
        all.push(format!(
            "the new licence is for another customer: {}, not {}",
            new.customer, old.customer
        ));
    }
    let ends = date(new.expires_unix);
    if end(new) <= now_unix {
        all.push(format!(
            "the new licence expired on {ends}, so no new version can be installed with it"
        ));
    } else if old.is_some_and(|old| end(new) < end(old)) {
        all.push(format!(
            "the new licence ends on {ends}, which is earlier than the one in use"
        ));
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: i64 = 86_400;

    fn licence(customer: &str, day: i64) -> Licence {
        Licence {
            customer: customer.to_owned(),
            expires_unix: day * DAY,
            ..Licence::default()
        }
    }

    #[test]
    fn a_replacement_names_both_and_warns_unless_it_is_a_renewal() {
        assert_eq!(
            change(Some(&licence("ACME", 0)), &licence("Other", 1)),
            "The licence for ACME (no end date) is replaced with one for Other (until 1970-01-02)."
        );
        for (old_day, customer, day, expected) in [
            (20, "ACME", 30, &[][..]),
            (20, "ACME", 20, &[]),
            (5, "ACME", 0, &[]),
            (20, "ACME", 15, &["earlier"]),
            (0, "ACME", 15, &["earlier"]),
            (20, "Other", 30, &["Other, not ACME"]),
            (
                20,
                "Other",
                5,
                &["Other, not ACME", "expired on 1970-01-06"],
            ),
        ] {
            let old = licence("ACME", old_day);
            let found = warnings(Some(&old), &licence(customer, day), 10 * DAY);
            assert_eq!(found.len(), expected.len(), "{found:?}");
            assert!(
                found
                    .iter()
                    .zip(expected)
                    .all(|(it, part)| it.contains(part))
            );
        }
    }
}
