//! YAML output that YAML 1.1 and 1.2 parsers read alike and that is safe to print on a terminal.

use super::escape::needs_escape;
use serde_json::Value;

pub fn to_yaml(value: &Value) -> String {
    // A block scalar cannot contain escape sequences.
    let options = serde_saphyr::ser_options! { prefer_block_scalars: false };
    let yaml = serde_saphyr::to_string_with_options(&mark(value), options);
    let mut out = String::new();
    for c in yaml.expect("JSON values always serialize").chars() {
        if is_left_raw(c) {
            out.truncate(out.strip_suffix(r"\0").unwrap_or(&out).len());
            out.push_str(&format!("\\U{:08x}", u32::from(c)));
        } else {
            out.push(c);
        }
    }
    out
}

/// The invisible characters that the serializer does not escape.
fn is_left_raw(c: char) -> bool {
    needs_escape(c) && !c.is_control() && !matches!(c, '\u{2028}' | '\u{2029}' | '\u{feff}')
}

/// Puts a NUL before each such character, which makes the serializer double-quote the string and write `\0` there.
/// [`to_yaml`] then replaces the pair with the character's escape sequence.
fn mark(value: &Value) -> Value {
    let text = |text: &str| -> String {
        let marked = |c| is_left_raw(c).then_some('\0').into_iter().chain([c]);
        text.chars().flat_map(marked).collect()
    };
    match value {
        Value::String(string) => text(string).into(),
        Value::Array(list) => list.iter().map(mark).collect(),
        Value::Object(map) => map.iter().map(|(key, it)| (text(key), mark(it))).collect(),
        Value::Null | Value::Bool(_) | Value::Number(_) => value.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn quotes_strings_that_look_like_other_types() {
        let words = "yes No ON off y n true null ~ 1 1.5 1e3 0x1f 0123 1_000 1:30 .inf 2026-11-21 2026-11-21T01:43:00Z";
        for word in words.split(' ') {
            let expected = format!("\"{word}\":\n- \"{word}\"\n- plain\n");
            assert_eq!(to_yaml(&json!({word: [word, "plain"]})), expected);
        }
    }

    /// A file must mean the same in every release of quorate, whichever release of the parser it has.
    #[test]
    fn the_parser_reads_what_users_have_written() {
        use quorate_proto::yaml::{from_str, from_str_with_options};
        use serde_saphyr::options;
        use std::collections::BTreeMap;

        for text in ["names: # all commented out", "names: ~"] {
            let lists: BTreeMap<String, Vec<String>> = from_str(text).unwrap();
            assert!(lists["names"].is_empty());
        }
        assert_eq!(from_str::<u16>("\"6443\"").unwrap(), 6443);
        let key = "0x0123456789abcdef0123456789abcdef";
        for (text, expected) in [
            (key, json!(key)),
            ("100000000000000000000", json!(1e20)),
            ("089", json!(89.0)),
            ("!str 1", json!("1")),
        ] {
            let as_helm = options! { legacy_octal_numbers: true };
            assert_eq!(
                from_str_with_options::<Value>(text, as_helm).unwrap(),
                expected
            );
        }
    }

    #[test]
    fn round_trips_without_control_characters() {
        for value in [
            json!({"a": {"b": [1, 2.5, null, true, "yes", "", " x", "a: b", "# c", "\u{1b}[2J", "ü\u{202e}\u{e0041}😀", "-", "~", "0x1f"]}}),
            json!({"pem": "line\n\n  indented\nend\n", "raw": "no end\nhere", "double": "x\n\n", "lead": "\nx\n", "tab": "\tx\n"}),
            json!([[["deep"]], {"": "empty key", "a b": {}}]),
            json!({"k\u{202e}": "\0\u{200b}\\0\u{ad}\u{feff}\u{2028}\u{9b}"}),
            json!([[], ["x"], [{"k": 1}]]),
            json!("one"),
            json!({}),
        ] {
            let text = to_yaml(&value);
            let back: Value =
                quorate_proto::yaml::from_str(&text).unwrap_or_else(|e| panic!("{e}\n{text}"));
            assert_eq!(back, value, "{text}");
            assert!(
                !text.chars().any(|c| c != '\n' && needs_escape(c)),
                "{text:?}"
            );
        }
    }
}
