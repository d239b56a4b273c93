//! Reads environment variables from files and from systemd's units.

use super::{files, service, tool};
use crate::paths::Paths;
use quorate_proto::v1::Problem;
use std::collections::BTreeMap;

pub type Variables = BTreeMap<String, String>;

/// `NAME=value` lines.
pub fn parse(text: &str) -> Variables {
    text.lines().filter_map(assignment).collect()
}

fn assignment(text: &str) -> Option<(String, String)> {
    let (name, value) = text.trim().trim_start_matches("export ").split_once('=')?;
    let value = value.trim_matches(['"', '\'']);
    (!name.starts_with('#')).then(|| (name.trim().to_owned(), value.to_owned()))
}

/// What the unit gets at its start. The agent's sandbox does not let it read the environment of the running process.
pub async fn of_unit(paths: &Paths, unit: &str) -> Result<Variables, Problem> {
    let mut variables = parse(&tool::stdout("systemctl", &["show-environment"]).await?);
    variables.extend(parse_property(
        &service::property(unit, "Environment").await?,
    ));
    for line in service::property(unit, "EnvironmentFiles").await?.lines() {
        let (file, _options) = line.rsplit_once(" (").unwrap_or((line, ""));
        variables.extend(parse(&files::text_or_empty(&paths.at(file))));
    }
    Ok(variables)
}

/// systemd separates the assignments by spaces, and puts one that has a space in double quotes.
fn parse_property(text: &str) -> Variables {
    let mut is_quoted = false;
    let words = text.split(|letter| {
        is_quoted ^= letter == '"';
        letter == ' ' && !is_quoted
    });
    words
        .filter_map(|word| assignment(word.trim_matches('"')))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_units_variable_may_have_spaces() {
        let shown = r#"HTTPS_PROXY=http://proxy:3128 "NO_PROXY=one, other" LANG=C"#;
        let lines = "HTTPS_PROXY=http://proxy:3128\nNO_PROXY='one, other'\nLANG=C\n";
        assert_eq!(parse_property(shown), parse(lines));
        assert_eq!(parse(lines)["NO_PROXY"], "one, other");
    }
}
