//! Reads a chart's files and values without Helm, which the coordinator never runs (pure).

use data_encoding::BASE64;
use flate2::read::GzDecoder;
use quorate_proto::limits::MAX_MESSAGE_BYTES;
use quorate_proto::v1::Chart;
use serde_json::Value;
use serde_saphyr::budget::BudgetBreach;
use serde_saphyr::{Budget, DuplicateKeyPolicy, Error, NonFiniteFloatPolicy};
use std::collections::BTreeMap;
use std::io::Read;

/// Far more than a chart unpacks to. An image archive is not read to its end.
const MAX_UNPACKED_BYTES: u64 = 64 * 1024 * 1024;
/// The archive is unpacked again for each of them.
const MAX_SUBCHARTS: usize = 32;

/// Parses YAML as Helm does, which lets the last of two equal keys win.
pub fn documents(text: &str) -> Result<Vec<Value>, serde_saphyr::Error> {
    let options = serde_saphyr::options! {
        duplicate_keys: DuplicateKeyPolicy::LastWins,
        legacy_octal_numbers: true,
        non_finite_float_policy: NonFiniteFloatPolicy::AsString,
    };
    let mut documents: Vec<Value> = quorate_proto::yaml::from_multiple_with_options(text, options)?;
    documents.retain(|it| !it.is_null());
    Ok(documents)
}

/// The documents of a values file. An error continues a sentence about that file, and quotes nothing, because values may be secret.
pub fn values_documents(text: &str) -> Result<Vec<Value>, String> {
    let documents = documents(text).map_err(|error| {
        let line = error.location().map(|at| format!(" at line {}", at.line()));
        flaw(error.without_snippet()) + &line.unwrap_or_default()
    })?;
    match documents.iter().all(Value::is_object) {
        true => Ok(documents),
        false => Err("is not a YAML map".to_owned()),
    }
}

fn flaw(error: &Error) -> String {
    // The parser meets its own limit first if it looks ahead through many brackets.
    let is_deep = matches!(error, Error::ExternalMessage { msg, .. } if msg.contains("recursion limit"))
        || matches!(
            error,
            Error::Budget {
                breach: BudgetBreach::Depth { .. },
                ..
            }
        );
    if is_deep {
        return format!(
            "is nested more than {} levels deep",
            Budget::default().max_depth
        );
    }
    match matches!(error, Error::Budget { .. }) {
        true => "has too many values or aliases".to_owned(),
        false => "is not a YAML map, because it has a syntax error".to_owned(),
    }
}

/// The first file whose path below the chart's directory is wanted.
pub fn file(archive: impl Read, is_wanted: impl Fn(&str) -> bool) -> Option<Vec<u8>> {
    find(archive, |path, content| {
        is_wanted(path).then(|| content.to_vec())
    })
}

/// The first result for a file's path below the chart's directory, and its content.
pub fn find<T>(archive: impl Read, examine: impl Fn(&str, &[u8]) -> Option<T>) -> Option<T> {
    let mut archive = tar::Archive::new(GzDecoder::new(archive).take(MAX_UNPACKED_BYTES));
    archive
        .entries()
        .ok()?
        .map_while(Result::ok)
        .find_map(|entry| {
            let path = String::from_utf8_lossy(&entry.path_bytes()).into_owned();
            let mut content = Vec::new();
            entry
                .take(MAX_MESSAGE_BYTES as u64)
                .read_to_end(&mut content)
                .ok()?;
            examine(path.trim_start_matches("./").split_once('/')?.1, &content)
        })
}

/// The text files of a chart in base64, by path.
pub fn texts(archive: &str) -> Vec<(String, String)> {
    let packed = BASE64.decode(archive.as_bytes()).unwrap_or_default();
    let mut archive = tar::Archive::new(GzDecoder::new(&packed[..]).take(MAX_UNPACKED_BYTES));
    let entries = archive
        .entries()
        .into_iter()
        .flatten()
        .map_while(Result::ok);
    let texts = entries.filter_map(|entry| {
        let path = String::from_utf8_lossy(&entry.path_bytes()).into_owned();
        Some((path, std::io::read_to_string(entry).ok()?))
    });
    texts.collect()
}

/// What people call each chart, by release: its own name, unless another of these releases has that too.
pub fn titles<'a>(
    releases: impl IntoIterator<Item = (&'a str, &'a Chart)>,
) -> BTreeMap<String, String> {
    let own_name = |chart: &Chart| {
        let archive = BASE64.decode(chart.archive.as_bytes()).ok()?;
        yaml(&archive, "Chart.yaml")?["name"]
            .as_str()
            .map(str::to_owned)
    };
    let releases = releases.into_iter();
    let named = Vec::from_iter(releases.map(|(release, chart)| (release, own_name(chart))));
    let title = |(release, name): &(&str, Option<String>)| {
        let is_unique = |name: &&String| {
            let mut others = named.iter().filter(|(other, _)| other != release);
            others.all(|(other, other_name)| other != name && other_name.as_ref() != Some(name))
        };
        let title = name
            .as_ref()
            .filter(is_unique)
            .map_or(*release, String::as_str);
        ((*release).to_owned(), title.to_owned())
    };
    named.iter().map(title).collect()
}

/// The values in effect for the chart, and for each of its enabled subcharts with the key that holds them.
pub fn values(chart: &Chart) -> Vec<(Option<String>, Value)> {
    let archive = BASE64.decode(chart.archive.as_bytes()).unwrap_or_default();
    let mut own = yaml(&archive, "values.yaml").unwrap_or_default();
    let given = chart.values.iter().filter_map(|it| documents(it).ok());
    given.flatten().for_each(|it| merge(&mut own, &it));
    let metadata = yaml(&archive, "Chart.yaml").unwrap_or_default();
    let dependencies = metadata["dependencies"].as_array().into_iter().flatten();
    let subcharts = dependencies.take(MAX_SUBCHARTS);
    let mut all = Vec::from_iter(subcharts.filter_map(|it| subchart(&archive, it, &own)));
    all.push((None, own));
    all
}

fn subchart(archive: &[u8], dependency: &Value, parent: &Value) -> Option<(Option<String>, Value)> {
    let name = dependency["name"].as_str()?;
    let key = dependency["alias"].as_str().unwrap_or(name);
    let mut conditions = dependency["condition"]
        .as_str()
        .unwrap_or_default()
        .split(',');
    let condition = |path: &str| {
        path.trim()
            .split('.')
            .fold(parent, |it, key| &it[key])
            .as_bool()
    };
    if conditions.find_map(condition) == Some(false) {
        return None;
    }
    let is_packed = |path: &str| {
        let version = path.strip_prefix(&format!("charts/{name}-"));
        version.is_some_and(|it| it.trim_start_matches('v').starts_with(char::is_numeric))
    };
    let mut values = yaml(archive, &format!("charts/{name}/values.yaml"))
        .or_else(|| yaml(&file(archive, is_packed)?, "values.yaml"))?;
    if parent[key].is_object() {
        merge(&mut values, &parent[key]);
    }
    Some((Some(key.to_owned()), values))
}

fn yaml(archive: &[u8], path: &str) -> Option<Value> {
    let text = String::from_utf8(file(archive, |it| it == path)?).ok()?;
    documents(&text).ok()?.into_iter().next()
}

pub fn merge(under: &mut Value, over: &Value) {
    match (under, over) {
        (Value::Object(under), Value::Object(over)) => {
            for (key, value) in over {
                merge(under.entry(key).or_insert(Value::Null), value);
            }
        }
        (under, over) => *under = over.clone(),
    }
}

#[cfg(any(test, feature = "testing"))]
#[allow(clippy::unwrap_used)]
pub mod testing {
    use super::*;

    pub fn archive(files: &[(&str, &[u8])]) -> Vec<u8> {
        let packed = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        let mut archive = tar::Builder::new(packed);
        for (path, content) in files {
            let mut header = tar::Header::new_gnu();
            header.set_size(content.len() as u64);
            archive
                .append_data(&mut header, format!("chart/{path}"), *content)
                .unwrap();
        }
        archive.into_inner().unwrap().finish().unwrap()
    }

    pub fn chart(files: &[(&str, &[u8])], values: &str) -> Chart {
        Chart {
            archive: BASE64.encode(&archive(files)),
            namespace: "default".to_owned(),
            values: vec![values.to_owned()],
            ..Chart::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refused_values_name_their_flaw_and_quote_nothing() {
        let blocks = |depth| String::from_iter((0..depth).map(|at| " ".repeat(at) + "a:\n"));
        let brackets = |depth| format!("a: {}{}", "[".repeat(depth), "]".repeat(depth));
        assert!(values_documents(&blocks(60)).is_ok());
        for (text, expected) in [
            (blocks(70), "nested more than 64 levels deep at line"),
            (brackets(70), "nested more than 64 levels deep"),
            (brackets(5000), "nested more than 64 levels deep"),
            ("a: 'hunter2".to_owned(), "syntax error at line"),
            ("- hunter2".to_owned(), "is not a YAML map"),
        ] {
            let flaw = values_documents(&text).unwrap_err();
            assert!(
                flaw.contains(expected) && !flaw.contains("hunter2"),
                "{flaw}"
            );
        }
    }
}
