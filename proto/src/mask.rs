//! Masks a known secret in a text.

/// A shorter value may be in any text by chance.
pub const DISTINCT_BYTES: usize = 6;

/// Replaces the secret, except where it is part of a longer name, such as that of a pod.
///
/// One that could be an ordinary word or a count is replaced only where a value stands. Anything more would garble the text, and reveal
/// the secret by what is missing.
pub fn without(text: &str, secret: &str) -> String {
    let is_short = secret.len() < DISTINCT_BYTES;
    let is_ordinary =
        secret.len() < 3 || (is_short && secret.bytes().all(|byte| byte.is_ascii_lowercase()));
    let is_name = |letter: char| letter.is_alphanumeric() || letter == '-';
    let (mut kept, mut done) = (String::new(), 0);
    for (at, _) in text.match_indices(secret).filter(|_| !secret.is_empty()) {
        let (before, after) = (&text[..at], &text[at + secret.len()..]);
        let is_dotted = before.ends_with('.')
            || after
                .strip_prefix('.')
                .is_some_and(|rest| rest.starts_with(is_name));
        let is_part =
            before.ends_with(is_name) || after.starts_with(is_name) || (is_short && is_dotted);
        let ends_phrase = !after
            .strip_prefix(' ')
            .is_some_and(|rest| rest.starts_with(is_name));
        let is_value = ends_phrase || before.ends_with(['=', ':']);
        if !is_part && (is_value || !is_ordinary) {
            kept = kept + &text[done..at] + "[redacted]";
            done = at + secret.len();
        }
    }
    kept + &text[done..]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_short_secret_is_masked_and_ordinary_text_stays() {
        for (secret, text) in [
            ("4711", "the PIN # is wrong in web-4711"),
            ("the", "error: the value '#' of another key=# is #"),
            ("1", "10.0.0.1 has 1 of 11 pods, pin: #"),
            ("", "a, b"),
        ] {
            assert_eq!(
                without(&text.replace('#', secret), secret),
                text.replace('#', "[redacted]")
            );
        }
    }
}
