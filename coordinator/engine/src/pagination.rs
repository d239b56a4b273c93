//! Pagination of lists that grow with the number of nodes. It keeps responses small and lets other calls run between pages. A page token
//! names the last item returned, so a list that changes between pages neither repeats nor skips its remaining items.

/// Nodes per page. Each takes about 500 bytes with its host facts.
pub const NODES: usize = 2_000;
/// Certificates per page. Each takes about 250 bytes.
pub const CERTIFICATES: usize = 4_000;
/// Tokens per page. Each takes about 100 bytes.
pub const TOKENS: usize = 5_000;
/// Nodes per status page. Each takes about 100 bytes, and every page recomputes its cluster's status.
pub const STATUS_NODES: usize = 5_000;

/// The effective page size. A caller that asks for 0 gets everything.
pub fn size(asked: u32, most: usize) -> usize {
    match usize::try_from(asked).unwrap_or(most) {
        0 => usize::MAX,
        asked => asked.min(most),
    }
}

/// Shortens a sorted list to one page. Returns the token of the next page, which is empty if there is none.
pub fn cut<T>(items: &mut Vec<T>, size: usize, token: impl FnOnce(&T) -> String) -> String {
    let has_more = items.len() > size;
    items.truncate(size);
    let last = items.last().filter(|_| has_more);
    last.map(token).unwrap_or_default()
}

/// Encodes a position in a list that is sorted by two keys.
pub fn token(first: &str, second: &str) -> String {
    format!("{first}/{second}")
}

/// Decodes a page token. Every string is a valid position.
pub fn parse_token(token: &str) -> (&str, &str) {
    token.split_once('/').unwrap_or((token, ""))
}

/// Matches a name against a pattern in which `*` stands for any characters. The empty pattern matches every name.
pub fn matches_pattern(pattern: &str, name: &str) -> bool {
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
            // The prefix and the suffix must not overlap.
            ("ab*ba", "aba", false),
            ("a*b*b", "ab", false),
            ("*", "", true),
        ] {
            assert_eq!(matches_pattern(pattern, name), is, "{pattern} {name}");
        }
    }

    #[test]
    fn page_sizes_are_capped_unless_everything_is_asked_for() {
        let sizes = [size(0, 9), size(5, 9), size(u32::MAX, 9)];
        assert_eq!(sizes, [usize::MAX, 5, 9]);
    }
}
