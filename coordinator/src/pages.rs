//! Lists that grow with the number of nodes are given out in pages: an answer stays small, and others are served between two of them.
//! A token says after what the next page begins, so that a list that changes meanwhile neither repeats nor skips what stays in it.

/// Most nodes at a time: each comes with its machine's facts, half a kilobyte.
pub const NODES: usize = 2_000;
/// Most certificates at a time: a quarter of a kilobyte each.
pub const CERTIFICATES: usize = 4_000;
/// Most tokens at a time: a hundred bytes each.
pub const TOKENS: usize = 5_000;
/// Most nodes in one answer of status: a hundred bytes each, and every page looks at its cluster anew.
pub const STATUS_NODES: usize = 5_000;

/// How many at a time, of those that were asked for. 0 is what older command lines say, which look for no next page: they get all.
pub fn size(asked: u32, most: usize) -> usize {
    match usize::try_from(asked).unwrap_or(most) {
        0 => usize::MAX,
        asked => asked.min(most),
    }
}

/// A place in a list that is sorted by two keys, as text.
pub fn token(first: &str, second: &str) -> String {
    format!("{first}/{second}")
}

/// Nothing is refused here: whatever was sent is a place in the list.
pub fn place(token: &str) -> (&str, &str) {
    token.split_once('/').unwrap_or((token, ""))
}

/// Whether a name is one of those that a pattern means: `*` stands for any characters, and nothing for every name.
pub fn fits(pattern: &str, name: &str) -> bool {
    let Some((start, rest)) = pattern.split_once('*') else {
        return pattern.is_empty() || pattern == name;
    };
    let Some(mut left) = name.strip_prefix(start) else {
        return false;
    };
    let mut parts: Vec<&str> = rest.split('*').collect();
    let end = parts.pop().unwrap_or_default();
    for part in parts {
        match left.split_once(part) {
            Some((_, after)) => left = after,
            None => return false,
        }
    }
    left.ends_with(end)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns() {
        for (pattern, name, is) in [
            ("", "n1", true),
            ("n1", "n1", true),
            ("n1", "n12", false),
            ("n*", "n12", true),
            ("*2", "n12", true),
            ("*2", "n123", false),
            ("w*-a*9", "w1-a-a9", true),
            ("w*-a*9", "w1-b-9", false),
            // The end is not also the start.
            ("ab*ba", "aba", false),
            ("a*b*b", "ab", false),
            ("*", "", true),
        ] {
            assert_eq!(fits(pattern, name), is, "{pattern} {name}");
        }
    }

    #[test]
    fn sizes_are_bounded_for_who_knows_of_pages() {
        let sizes = [size(0, 9), size(5, 9), size(u32::MAX, 9)];
        assert_eq!(sizes, [usize::MAX, 5, 9]);
    }
}
