//! Reads a flag of a service from its command line, unit file or environment file (pure).

/// The last value that is given as `NAME=VALUE` or `NAME VALUE` under one of these names. Comment lines are skipped.
pub fn value<'a>(text: &'a str, names: &[&str]) -> Option<&'a str> {
    let mut words = text
        .lines()
        .filter(|line| !line.trim_start().starts_with(['#', ';']))
        .flat_map(|line| line.split([' ', '\t', '"', '\'']))
        .filter(|word| !word.is_empty());
    let mut found = None;
    while let Some(word) = words.next() {
        // The first flag may follow the name of a variable, as in `ARGS=--flag`.
        let flag = match word.split_once('=') {
            Some((_, rest)) if !word.starts_with('-') => rest,
            _ => word,
        };
        match flag.split_once('=') {
            Some((name, value)) if names.contains(&name) => found = Some(value),
            None if names.contains(&flag) => found = words.next(),
            _ => {}
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_value_wins_in_any_form() {
        for (text, expected) in [
            ("ARGS=--dir=/a=b", Some("/a=b")),
            ("ARGS=\"--v=2 --dir /a\"", Some("/a")),
            ("Environment=\"ARGS=--dir=/a\"\nMORE='--dir=/b'", Some("/b")),
            ("# ARGS=--dir=/a\nARGS=--dir-mode=1 --dir", None),
        ] {
            assert_eq!(value(text, &["--dir"]), expected, "{text}");
        }
    }
}
