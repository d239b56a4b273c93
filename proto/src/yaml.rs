//! Parses YAML for both programs. `clippy.toml` forbids calling the parser anywhere else.
//!
//! By default the parser collects comments, and refuses more than 32 lines of them in a row. These functions skip comments.

#![expect(clippy::disallowed_methods)]

use serde::Deserialize;
use serde_saphyr::{Error, Options};

pub fn from_str<'a, T: Deserialize<'a>>(text: &'a str) -> Result<T, Error> {
    from_str_with_options(text, Options::default())
}

pub fn from_str_with_options<'a, T: Deserialize<'a>>(
    text: &'a str,
    options: Options,
) -> Result<T, Error> {
    serde_saphyr::from_str_with_options(text, skipping_comments(options))
}

/// Parses each of the documents that `---` separates.
pub fn from_multiple<'a, T: Deserialize<'a>>(text: &'a str) -> Result<Vec<T>, Error> {
    from_multiple_with_options(text, Options::default())
}

pub fn from_multiple_with_options<'a, T: Deserialize<'a>>(
    text: &'a str,
    options: Options,
) -> Result<Vec<T>, Error> {
    serde_saphyr::from_multiple_with_options(text, skipping_comments(options))
}

fn skipping_comments(mut options: Options) -> Options {
    options.emit_comments = false;
    options
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    #[test]
    fn a_long_comment_may_stand_before_any_line() {
        let lines = [
            "---", "map:", "  key:", "    1", "list:", "- a", "-", "  b", "flow: [", "  c,", "  ]",
            "empty:", "",
        ];
        let expected = json!({"map": {"key": 1}, "list": ["a", "b"], "flow": ["c"], "empty": null});
        let comment = "# An option that is not in use.\n".repeat(1000);
        for at in 0..lines.len() {
            let (before, after) = lines.split_at(at);
            let text = format!("{}\n{comment}{}", before.join("\n"), after.join("\n"));
            assert_eq!(from_str::<Value>(&text).unwrap(), expected, "line {at}");
            let documents: Vec<Value> = from_multiple(&text.repeat(2)).unwrap();
            assert_eq!(documents, vec![expected.clone(); 2], "line {at}");
        }
    }
}
