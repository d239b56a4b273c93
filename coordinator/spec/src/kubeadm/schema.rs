//! Checks the names and types of a document's fields against `schema.txt`.
//!
//! kubeadm only warns about an unknown field and ignores it. Here it is an error if it resembles a known field or belongs elsewhere, and a
//! warning otherwise, because a newer Kubernetes may have it.

use super::{Findings, text};
use quorate_proto::kubeadm::documents::Kind;
use quorate_proto::releases::Minor;
use quorate_proto::token::is_dns_name;
use serde_json::{Map, Value};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::LazyLock;

/// The newest Kubernetes 1.x whose fields are all in `schema.txt`.
const NEWEST_MINOR: Minor = Minor(1, 37);

/// The type of each field, by its name.
type Fields = BTreeMap<&'static str, &'static str>;

static TYPES: LazyLock<BTreeMap<&'static str, Fields>> = LazyLock::new(|| {
    let lines = include_str!("schema.txt").lines();
    let lines = lines.filter(|line| !line.starts_with('#'));
    let mut types: BTreeMap<&str, Fields> = BTreeMap::new();
    let mut current = "";
    for word in lines.flat_map(str::split_whitespace) {
        match word.split_once(':') {
            Some((name, of)) => drop(types.entry(current).or_default().insert(name, of)),
            None => current = word,
        }
    }
    types
});

/// `version` is the cluster's Kubernetes version.
pub fn check(kind: Kind, document: &Value, version: &str, findings: &mut Findings) {
    let mut walk = Walk {
        kind,
        newer: Minor::parse(version).is_some_and(|minor| minor > NEWEST_MINOR),
        findings,
    };
    walk.value("", kind.name(), document);
}

struct Walk<'a> {
    kind: Kind,
    /// The cluster's Kubernetes may have fields that the schema lacks.
    newer: bool,
    findings: &'a mut Findings,
}

impl Walk<'_> {
    fn value(&mut self, path: &str, of: &str, value: &Value) {
        let of = of.trim_end_matches('!');
        match (value, inside(of, '[', ']'), inside(of, '{', '}')) {
            (Value::Null, ..) => {}
            (Value::Array(items), Some(item), _) => {
                for (at, value) in items.iter().enumerate() {
                    // In v1beta3 arguments are a map, so an index would not lead the user to one.
                    let path = match value["name"].as_str().filter(|_| item == "Arg") {
                        Some(name) => child(path, name),
                        None => format!("{path}[{at}]"),
                    };
                    self.value(&path, item, value);
                }
            }
            (Value::Object(map), _, Some(item)) => {
                for (name, value) in map {
                    self.value(&child(path, name), item, value);
                }
            }
            (Value::Object(map), ..) if TYPES.contains_key(of) => self.fields(path, of, map),
            (Value::String(word), ..) if of.contains('|') => self.word(path, of, word),
            (Value::String(name), ..) if of == "host" => self.host(path, name),
            _ if is_scalar_of(of, value) => {}
            _ => {
                let what = format!("must be {}, not {}", expected(of), described(value));
                let next = format!("write it as {}", example(of, value));
                self.findings.mistake(self.kind, path, &what, next);
            }
        }
    }

    fn fields(&mut self, path: &str, of: &str, map: &Map<String, Value>) {
        let Some(fields) = TYPES.get(of) else {
            return;
        };
        let before = self.findings.mistakes.len();
        for (name, value) in map {
            match fields.get(name.as_str()) {
                Some(of) => self.value(&child(path, name), of, value),
                None => self.unknown(path, name, fields),
            }
        }
        let absent = |name: &str| map.get(name).is_none_or(Value::is_null);
        let mut missing = fields.iter().filter(|(_, of)| of.ends_with('!'));
        // A misspelled field has been reported already.
        if let Some((name, _)) = missing.find(|(name, _)| absent(name))
            && self.findings.mistakes.len() == before
        {
            let next = format!("write it as {}", example(of, &Value::Null));
            let what = format!("has no {name}");
            self.findings.mistake(self.kind, path, &what, next);
        }
    }

    fn unknown(&mut self, path: &str, name: &str, fields: &Fields) {
        let field = child(path, name);
        let similar = closest(name, fields.keys().copied());
        let certain = !self.newer || similar.is_some_and(|it| folded(it) == folded(name));
        let hint = match similar {
            Some(known) => Some(format!("did you mean {known}?")),
            None => self.suggest_location(path, name),
        };
        match hint {
            Some(hint) if certain => {
                let what = format!("is not a known field: {hint}");
                let next = "correct or remove it; Kubernetes would ignore it";
                self.findings.mistake(self.kind, &field, &what, next);
            }
            hint => {
                let hint = hint.map(|it| format!("; {it}")).unwrap_or_default();
                let what = format!(
                    "is not a field of Kubernetes up to {NEWEST_MINOR}; it is passed on, and a version that lacks it ignores it{hint}"
                );
                self.findings.warn(self.kind, &field, &what);
            }
        }
    }

    /// Suggests the right location for a field that is indented wrongly or is in the wrong document.
    fn suggest_location(&self, path: &str, name: &str) -> Option<String> {
        let found = paths_of(self.kind.name(), name);
        if !found.is_empty() {
            return Some(format!("did you mean {}?", found.join(" or ")));
        }
        let has = |kind: &Kind| {
            TYPES
                .get(kind.name())
                .is_some_and(|it| it.contains_key(name))
        };
        let other = Kind::ALL
            .into_iter()
            .find(has)
            .filter(|_| path.is_empty())?;
        Some(format!("it belongs in a {} document", other.name()))
    }

    /// A name in a certificate: an IP address or a DNS name, which may be a wildcard.
    fn host(&mut self, path: &str, name: &str) {
        let domain = name.strip_prefix("*.").unwrap_or(name);
        if name.parse::<IpAddr>().is_err() && !is_dns_name(&domain.to_lowercase()) {
            let what = format!("is {name:?}, which is neither an IP address nor a DNS name");
            let next = "write one name or address, without a scheme or a port";
            self.findings.mistake(self.kind, path, &what, next);
        }
    }

    /// A value that resembles no known one is accepted, because Kubernetes adds new values.
    fn word(&mut self, path: &str, known: &str, word: &str) {
        if known.split('|').any(|it| it == word) {
            return;
        }
        if let Some(known) = closest(word, known.split('|')) {
            let what = format!("cannot be {word:?}: did you mean {known}?");
            self.findings
                .mistake(self.kind, path, &what, "correct the value");
        }
    }
}

/// Paths of the fields with this name below a type, outside of lists.
fn paths_of(of: &str, name: &str) -> Vec<String> {
    let mut found = Vec::new();
    for (field, of) in TYPES.get(of).into_iter().flatten() {
        if *field == name {
            found.push(name.to_owned());
        }
        found.extend(paths_of(of, name).iter().map(|below| child(field, below)));
    }
    found
}

/// The known name that `name` is most likely a misspelling or a shortening of.
fn closest<'a>(name: &str, known: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    const LONG: usize = 6;
    let name = folded(name);
    let allowed = if name.len() < LONG { 1 } else { 2 };
    let near = known.filter_map(|known| {
        let other = folded(known);
        // The name is user input, and the cost of the distance is the product of both lengths.
        if name.len() > other.len() + allowed {
            return None;
        }
        let distance = strsim::osa_distance(&name, &other);
        let shortened = name.len() >= LONG && other.contains(&name);
        (distance <= allowed || shortened).then_some((distance, known))
    });
    near.min().map(|(_, known)| known)
}

fn folded(name: &str) -> String {
    name.replace(['-', '_'], "").to_lowercase()
}

fn child(path: &str, name: &str) -> String {
    match path {
        "" => name.to_owned(),
        _ => format!("{path}.{name}"),
    }
}

fn inside(of: &str, open: char, close: char) -> Option<&str> {
    of.strip_prefix(open)?.strip_suffix(close)
}

fn is_scalar_of(of: &str, value: &Value) -> bool {
    match of {
        "any" => true,
        "string" => value.is_string(),
        "bool" => value.is_boolean(),
        "int" => value.is_i64(),
        "number" => value.is_number(),
        "duration" => value.as_str().is_some_and(is_duration),
        _ => false,
    }
}

/// Go's duration syntax: numbers with units, such as `1h30m`, or `0`.
fn is_duration(text: &str) -> bool {
    const UNITS: [&str; 8] = ["ns", "us", "µs", "μs", "ms", "s", "m", "h"];
    let text = text.strip_prefix(['+', '-']).unwrap_or(text);
    let numeric = |c: char| c.is_ascii_digit() || c == '.';
    let mut units = text.split(numeric).filter(|unit| !unit.is_empty());
    let framed = text.starts_with(numeric) && !text.ends_with(numeric);
    text == "0" || (framed && units.all(|unit| UNITS.contains(&unit)))
}

fn expected(of: &str) -> &'static str {
    match of {
        "bool" => "true or false",
        "int" => "a whole number",
        "number" => "a number",
        "duration" => "a duration in h, m, s or ms",
        "[Arg]" => "a list of name and value",
        _ if of.starts_with('[') => "a list",
        _ if of.starts_with('{') || TYPES.contains_key(of) => "a map",
        _ => "a string",
    }
}

fn described(value: &Value) -> String {
    match value {
        Value::Array(_) => "a list".to_owned(),
        Value::Object(_) => "a map".to_owned(),
        Value::String(_) => format!("the string {value}"),
        Value::Number(_) => format!("the number {value}"),
        Value::Bool(_) | Value::Null => format!("the boolean {value}"),
    }
}

/// An example of the correct form, built from the user's value where possible.
fn example(of: &str, value: &Value) -> String {
    let of = of.trim_end_matches('!');
    let plain = (!value.is_array() && !value.is_object() && !value.is_null()).then(|| text(value));
    let argument = |name: &str, value: &str| {
        let name = name.trim_start_matches('-');
        format!("{{name: {name}, value: {value:?}}}")
    };
    if let Some(map) = value.as_object().filter(|_| of == "[Arg]") {
        let arguments = map.iter().map(|(name, value)| argument(name, &text(value)));
        return format!("[{}]", arguments.collect::<Vec<_>>().join(", "));
    }
    if let Some(item) = inside(of, '[', ']') {
        return format!("[{}]", example(item, value));
    }
    if let Some(item) = inside(of, '{', '}') {
        return format!("{{NAME: {}}}", example(item, &Value::Null));
    }
    match (of, plain) {
        ("Arg", plain) => {
            let pair = plain.as_deref().and_then(|it| it.split_once('='));
            let (name, value) = pair.unwrap_or(("NAME", "VALUE"));
            argument(name, value)
        }
        ("bool", _) => "true or false, without quotes".to_owned(),
        ("int" | "number", _) => "digits, without quotes or a unit".to_owned(),
        ("duration", _) => "30s, 5m or 8760h".to_owned(),
        (_, plain) => match TYPES.get(of) {
            Some(fields) => {
                let names = fields.keys().map(|name| format!("{name}: ..."));
                format!("{{{}}}", names.collect::<Vec<_>>().join(", "))
            }
            None => format!("{:?}", plain.as_deref().unwrap_or("TEXT")),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_type_in_the_schema_is_defined() {
        const SCALARS: [&str; 7] = ["any", "string", "bool", "int", "number", "duration", "host"];
        let used = TYPES.values().flat_map(|fields| fields.values().copied());
        for of in used.chain(Kind::ALL.map(Kind::name)) {
            let of = of.trim_matches(['[', ']', '{', '}', '!']);
            let known = SCALARS.contains(&of) || of.contains('|') || TYPES.contains_key(of);
            assert!(known, "{of}");
        }
    }

    #[test]
    fn durations_are_read_as_go_reads_them() {
        for right in ["0", "0s", "4m0s", "1.5h", "-1s", "100ms", "87600h0m0s"] {
            assert!(is_duration(right), "{right}");
        }
        for wrong in ["", "30", "365d", "1y", "5 m", "m", "1h30", "5min"] {
            assert!(!is_duration(wrong), "{wrong}");
        }
    }
}
