//! Reads an Ansible inventory in INI form into the structure of one in YAML.

use super::inventory::Mention;
use quorate_proto::v1::{Code, Problem};
use serde_json::{Value, json};

/// Whether a line is a section's header. A YAML document has none at the start of a line.
pub fn is_inventory(text: &str) -> bool {
    text.lines().any(|line| section(line).is_some())
}

fn section(line: &str) -> Option<&str> {
    let (name, rest) = line.strip_prefix('[')?.split_once(']')?;
    let is_name = name
        .chars()
        .all(|c| c.is_ascii_alphanumeric() || "_-:.".contains(c));
    (is_name && !name.is_empty() && is_blank(rest)).then_some(name)
}

fn is_blank(text: &str) -> bool {
    text.trim().is_empty() || text.trim_start().starts_with(['#', ';'])
}

pub fn parse(text: &str) -> Result<(Value, Vec<Mention>), Problem> {
    let mut groups = json!({});
    let mut mentions = Vec::new();
    let mut current = "all";
    for (number, line) in (1..)
        .zip(text.lines().map(str::trim))
        .filter(|it| !is_blank(it.1))
    {
        // The line itself may hold a password.
        let invalid = || {
            Problem::new(
                Code::FileSyntax,
                format!("line {number} of the inventory cannot be read"),
            )
            .next("write a host as NAME KEY=VALUE ..., and put quotes around a value with spaces")
        };
        if let Some(name) = section(line) {
            current = name;
            continue;
        }
        match current.split_once(':') {
            Some((group, "vars")) => {
                let (key, text) = line.split_once('=').ok_or_else(invalid)?;
                groups[group]["vars"][key.trim()] = value(text.trim());
            }
            Some((group, "children")) => {
                groups[group]["children"][line.split_whitespace().next().unwrap_or(line)] =
                    Value::Null;
            }
            Some(_) => return Err(invalid()),
            None => {
                let words = shlex::split(line).ok_or_else(invalid)?;
                let (name, variables) = words.split_first().ok_or_else(invalid)?;
                mentions.push((current.to_owned(), name.clone()));
                let host = &mut groups[current]["hosts"][name];
                for variable in variables {
                    let (key, text) = variable.split_once('=').ok_or_else(invalid)?;
                    host[key] = value(text);
                }
            }
        }
    }
    Ok((groups, mentions))
}

/// Ansible reads lists, maps and quoted texts as Python literals, which are valid YAML too.
fn value(text: &str) -> Value {
    let literal = Some(text).filter(|it| it.starts_with(['[', '{', '"', '\'']));
    literal
        .and_then(|it| quorate_proto::yaml::from_str(it).ok())
        .unwrap_or_else(|| json!(text))
}
