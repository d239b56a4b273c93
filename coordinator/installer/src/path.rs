//! A path into a chart's values, as `helm --set` writes it (pure).

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::fmt;
use std::str::FromStr;

/// A list is padded up to its index, so an index needs a limit.
const MAX_INDEX: usize = 999;
/// JSON that is nested much deeper cannot be read back.
const MAX_STEPS: usize = 32;

/// Such as `ingress.hosts[0].host`. A backslash makes the next character part of a key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct ValuePath(Vec<Step>);

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    Key(String),
    Index(usize),
}

impl Step {
    fn of<'a>(&self, value: &'a Value) -> &'a Value {
        match self {
            Step::Key(key) => &value[key],
            Step::Index(index) => &value[index],
        }
    }

    /// The key, or the index as a key.
    pub fn name(&self) -> String {
        match self {
            Step::Key(key) => key.clone(),
            Step::Index(index) => index.to_string(),
        }
    }
}

impl ValuePath {
    /// The value at this path, or null.
    pub fn get<'a>(&self, values: &'a Value) -> &'a Value {
        self.0.iter().fold(values, |value, step| step.of(value))
    }

    /// Sets the value in `values`, which Helm lays over `defaults`. Helm replaces a list as a whole, so a list that `values` lacks
    /// is first copied from `defaults`.
    pub fn set(&self, values: &mut Value, defaults: &Value, value: Value) {
        let (mut place, mut defaults) = (values, defaults);
        for step in &self.0 {
            match step {
                Step::Key(key) => {
                    if !place.is_object() {
                        *place = json!({});
                    }
                    (place, defaults) = (&mut place[key], &defaults[key]);
                }
                Step::Index(index) => {
                    let list = place.as_array().or(defaults.as_array());
                    let mut list = list.cloned().unwrap_or_default();
                    list.resize(list.len().max(index + 1), Value::Null);
                    *place = Value::Array(list);
                    (place, defaults) = (&mut place[index], &Value::Null);
                }
            }
        }
        *place = value;
    }

    /// Removes the key. An entry of a list becomes null, so that the others keep their indexes.
    pub fn remove(&self, values: &mut Value) {
        let Some((last, above)) = self.0.split_last() else {
            return;
        };
        let outer = above.iter().try_fold(values, |value, step| match step {
            Step::Key(key) => value.get_mut(key),
            Step::Index(index) => value.get_mut(index),
        });
        match (outer, last) {
            (Some(Value::Object(map)), Step::Key(key)) => drop(map.remove(key)),
            (Some(Value::Array(list)), Step::Index(index)) if *index < list.len() => {
                list[*index] = Value::Null;
            }
            _ => {}
        }
    }

    pub fn steps(&self) -> &[Step] {
        &self.0
    }

    /// Such as `ingress.hosts.0.host`. Settings, secrets and the schema's problems have such names.
    pub fn dotted(&self) -> String {
        Vec::from_iter(self.0.iter().map(Step::name)).join(".")
    }

    /// The path with each index as a key, which is how a patch names an entry of a list.
    pub fn keys(&self) -> ValuePath {
        self.0.iter().map(|step| Step::Key(step.name())).collect()
    }

    /// The path of the outermost list on the way.
    pub fn list(&self) -> Option<ValuePath> {
        let is_index = |step: &Step| matches!(step, Step::Index(_));
        let at = self.0.iter().position(is_index)?;
        Some(ValuePath(self.0[..at].to_vec()))
    }

    /// Whether it is `outer`, or beneath it.
    pub fn is_within(&self, outer: &ValuePath) -> bool {
        self.0.starts_with(&outer.0)
    }
}

impl FromIterator<Step> for ValuePath {
    fn from_iter<T: IntoIterator<Item = Step>>(steps: T) -> Self {
        ValuePath(Vec::from_iter(steps))
    }
}

impl FromStr for ValuePath {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let invalid = |why: &str| {
            format!("{text:?} is not a path such as ingress.hosts[0].host, because {why}")
        };
        let mut steps = Vec::new();
        let mut letters = text.chars().peekable();
        loop {
            let mut key = String::new();
            while let Some(letter) = letters.next_if(|letter| !".[]".contains(*letter)) {
                match letter {
                    '\\' => key.extend(letters.next()),
                    _ => key.push(letter),
                }
            }
            if key.is_empty() {
                return Err(invalid("a key is empty"));
            }
            steps.push(Step::Key(key));
            while letters.next_if_eq(&'[').is_some() {
                let digits = std::iter::from_fn(|| letters.next_if(char::is_ascii_digit));
                let index = String::from_iter(digits).parse::<usize>();
                match (index, letters.next()) {
                    (Ok(index), Some(']')) if index <= MAX_INDEX => steps.push(Step::Index(index)),
                    _ => {
                        return Err(invalid(&format!(
                            "an index is not from [0] to [{MAX_INDEX}]"
                        )));
                    }
                }
            }
            match letters.next() {
                _ if steps.len() > MAX_STEPS => return Err(invalid("it is too long")),
                None => return Ok(ValuePath(steps)),
                Some('.') => {}
                Some(other) => return Err(invalid(&format!("it has a stray {other:?}"))),
            }
        }
    }
}

impl fmt::Display for ValuePath {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, step) in self.0.iter().enumerate() {
            match step {
                Step::Index(index) => write!(out, "[{index}]")?,
                Step::Key(key) => {
                    out.write_str(if at == 0 { "" } else { "." })?;
                    for letter in key.chars() {
                        let escape = if ".[]\\".contains(letter) { "\\" } else { "" };
                        write!(out, "{escape}{letter}")?;
                    }
                }
            }
        }
        Ok(())
    }
}

impl TryFrom<String> for ValuePath {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<ValuePath> for String {
    fn from(path: ValuePath) -> String {
        path.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn path(text: &str) -> ValuePath {
        text.parse().unwrap()
    }

    #[test]
    fn a_path_is_read_as_it_is_written() {
        for text in ["a", "a.b[0].c", "a[1][2]", r"annotations.example\.com/host"] {
            assert_eq!(path(text).to_string(), text);
        }
        assert_eq!(path(r"a[0].b\.c").dotted(), "a.0.b.c");
        for text in [
            "", ".a", "a.", "a..b", "[0]", "a[", "a[]", "a[-1]", "a[0]b", "a]", "a[1000]",
        ] {
            assert!(text.parse::<ValuePath>().is_err(), "{text}");
        }
    }

    #[test]
    fn the_rest_of_a_list_is_kept() {
        let defaults = json!({"hosts": [{"host": "a", "paths": ["/"]}, {"host": "b"}], "other": 1});
        let mut values = json!({});
        path("hosts[0].host").set(&mut values, &defaults, json!("new"));
        path("tls[0].hosts[0]").set(&mut values, &defaults, json!("new"));
        let hosts = json!([{"host": "new", "paths": ["/"]}, {"host": "b"}]);
        assert_eq!(values, json!({"hosts": hosts, "tls": [{"hosts": ["new"]}]}));

        let mut own = json!({"hosts": [{"paths": ["/own"]}]});
        path("hosts[0].host").set(&mut own, &defaults, json!("new"));
        assert_eq!(own, json!({"hosts": [{"host": "new", "paths": ["/own"]}]}));
        path("hosts[0].host").remove(&mut own);
        assert_eq!(own, json!({"hosts": [{"paths": ["/own"]}]}));
    }
}
