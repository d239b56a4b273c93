//! Escapes untrusted text. A host name must not move the cursor with an escape sequence, or pass for another name with
//! a right-to-left mark.

use std::borrow::Cow;
use std::path::Path;

/// Whether `c` controls a terminal, is invisible, or changes how adjacent characters are displayed.
pub fn needs_escape(c: char) -> bool {
    c.is_control()
        || matches!(c,
            '\u{ad}' | '\u{34f}' | '\u{180e}' // soft hyphen, joiner, vowel separator
            | '\u{61c}'               // Arabic letter mark
            | '\u{115f}' | '\u{1160}' | '\u{3164}' | '\u{ffa0}' // fillers
            | '\u{200b}'..='\u{200f}' // zero width, direction marks
            | '\u{2028}'..='\u{202e}' // separators, embeddings, overrides
            | '\u{2060}'..='\u{206f}' // invisible operators, isolates
            | '\u{feff}'
            | '\u{fff9}'..='\u{fffb}' // annotations
            | '\u{e0000}'..='\u{e0fff}') // tags, selectors
}

/// Replaces every such character, including line breaks, with its escape sequence.
pub fn clean(text: &str) -> Cow<'_, str> {
    if !text.contains(needs_escape) {
        return Cow::Borrowed(text);
    }
    let mut out = String::with_capacity(text.len() + 8);
    for c in text.chars() {
        if needs_escape(c) {
            out.extend(c.escape_default());
        } else {
            out.push(c);
        }
    }
    Cow::Owned(out)
}

/// Joins and escapes lines, for a table cell or a log line.
pub fn one_line(text: &str) -> String {
    let lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
    let lines: Vec<Cow<'_, str>> = lines.map(clean).collect();
    lines.join("; ")
}

/// Escapes what a program has printed, except its line breaks and tabs. The last line gets a line break too.
pub fn clean_output(text: &str) -> String {
    let line = |line: &str| Vec::from_iter(line.split('\t').map(clean)).join("\t") + "\n";
    text.lines().map(line).collect()
}

/// Escapes each line, and ends it with a line break.
pub fn clean_lines(lines: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    let line = |text: &str| format!("{}\n", clean(text));
    lines.into_iter().map(|it| line(it.as_ref())).collect()
}

pub fn clean_path(path: &Path) -> String {
    clean(&path.display().to_string()).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_become_visible() {
        for (text, want) in [
            ("plain – text ✓", "plain – text ✓"),
            ("a\x1b[2Jb", "a\\u{1b}[2Jb"),
            ("a\nb\tc\r", "a\\nb\\tc\\r"),
            ("\u{9b}31m", "\\u{9b}31m"),
            ("\u{7f}", "\\u{7f}"),
            ("cp1\u{202e}2pc", "cp1\\u{202e}2pc"),
            ("a\u{200b}b", "a\\u{200b}b"),
            ("a\u{61c}b\u{ad}c", "a\\u{61c}b\\u{ad}c"),
            ("a\u{3164}b\u{e0100}", "a\\u{3164}b\\u{e0100}"),
        ] {
            assert_eq!(clean(text), want);
        }
    }

    #[test]
    fn joins_lines() {
        assert_eq!(
            one_line("it failed (n1)\n  cause: no\x07 disk\n\n  next:  get one\n"),
            "it failed (n1); cause: no\\u{7} disk; next:  get one"
        );
        assert_eq!(one_line("plain"), "plain");
    }
}
