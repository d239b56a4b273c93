//! Reads and checks what `installer.yaml` says about a chart's values: its `form`, `hostnamePath` and `licencePath`.

use quorate_installer::deployment::Deployment;
use quorate_installer::path::{Step, ValuePath};
use quorate_proto::v1::{ApplicationChart, ChartPath, FormField};
use serde::Deserialize;
use serde::de::value::MapAccessDeserializer;
use serde::de::{self, Deserializer, MapAccess, Visitor};
use serde_json::Value;
use std::fmt;
use std::marker::PhantomData;

#[derive(Deserialize)]
#[serde(
    untagged,
    expecting = "expected a path such as ingress.hosts[0].host, or a list of paths"
)]
pub enum Paths {
    One(String),
    Several(Vec<String>),
}

pub fn paths(written: Option<&Paths>) -> Result<Vec<ValuePath>, String> {
    match written {
        None => Ok(Vec::new()),
        Some(Paths::One(text)) if text.is_empty() => Ok(Vec::new()),
        Some(Paths::One(text)) => Ok(vec![text.parse()?]),
        Some(Paths::Several(all)) => all.iter().map(|text| text.parse()).collect(),
    }
}

/// Unlike an untagged enum, it names a misspelled field of the mapping.
pub enum PathOr<T> {
    Path(String),
    Mapping(T),
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for PathOr<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Either<T>(PhantomData<T>);

        impl<'de, T: Deserialize<'de>> Visitor<'de> for Either<T> {
            type Value = PathOr<T>;

            fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
                out.write_str("a path, or a mapping with one")
            }

            fn visit_str<E: de::Error>(self, text: &str) -> Result<Self::Value, E> {
                Ok(PathOr::Path(text.to_owned()))
            }

            fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Self::Value, A::Error> {
                T::deserialize(MapAccessDeserializer::new(map)).map(PathOr::Mapping)
            }
        }

        deserializer.deserialize_any(Either(PhantomData))
    }
}

pub type FormEntry = PathOr<Described>;

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct Described {
    path: String,
    #[serde(default, alias = "label")]
    title: String,
    #[serde(default)]
    description: String,
    #[serde(default)]
    required: bool,
    #[serde(default)]
    secret: bool,
    #[serde(default)]
    generate: bool,
    #[serde(default)]
    copy_to: Vec<PathOr<InChart>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct InChart {
    chart: String,
    path: String,
}

impl FormEntry {
    pub fn path(&self) -> &str {
        match self {
            PathOr::Path(path) | PathOr::Mapping(Described { path, .. }) => path,
        }
    }

    /// `None` for a bare path. `chart` is the name of the entry's own chart.
    pub fn described(&self, chart: &str) -> Result<Option<FormField>, String> {
        let PathOr::Mapping(said) = self else {
            return Ok(None);
        };
        let path: ValuePath = said.path.parse()?;
        if said.required && said.generate {
            return Err(format!(
                "{path} has both required and generate, but a customer need not give a password that is generated"
            ));
        }
        let copy = |written: &PathOr<InChart>| {
            let (chart, path) = match written {
                PathOr::Path(path) => (chart, path),
                PathOr::Mapping(other) => (other.chart.as_str(), &other.path),
            };
            path.parse::<ValuePath>().map(|path| ChartPath {
                chart: chart.to_owned(),
                path: path.to_string(),
            })
        };
        Ok(Some(FormField {
            path: path.to_string(),
            title: said.title.clone(),
            description: said.description.clone(),
            required: said.required,
            secret: said.secret || said.generate,
            generate: said.generate,
            copies: said.copy_to.iter().map(copy).collect::<Result<_, _>>()?,
        }))
    }
}

/// Whether the paths fit the chart's values and each other. `deployment` has all charts.
pub fn check(deployment: &Deployment, chart: &ApplicationChart) -> Result<(), String> {
    let defaults = deployment.defaults(chart);
    let (form, _) = deployment.form(chart).map_err(|problem| problem.cause)?;
    let reserved = deployment.reserved(chart).into_iter();
    let mut taken = Vec::from_iter(reserved.map(|it| it.path));
    for path in &taken {
        check_shape(path, &defaults)?;
    }
    let described = deployment.described().into_iter();
    for (_, path, said) in described.filter(|it| it.0.name == chart.name) {
        check_shape(&path, &defaults)?;
        let fields = form.fields(std::slice::from_ref(&said.path))?;
        if !fields.iter().any(|field| field.path == path) {
            return Err(format!(
                "{path} is not one field of the form; name a value beneath it, write an index as [0], and a dot in a key as \\."
            ));
        }
        let default = path.get(&defaults);
        let is_text = matches!(default, Value::Null | Value::String(_));
        if said.generate && !is_text {
            return Err(format!(
                "{path} is not text, so no password can be generated for it"
            ));
        }
        let mut copies = said.copies.iter();
        if let Some(copy) = copies.find(|copy| deployment.chart(&copy.chart).is_none()) {
            let names = Vec::from_iter(deployment.release.charts.iter().map(|it| &*it.name));
            return Err(format!(
                "{path} is copied to the chart {}, but the charts' names are {}",
                copy.chart,
                names.join(", ")
            ));
        }
        taken.push(path);
    }
    for (at, path) in taken.iter().enumerate() {
        let overlaps = |other: &&ValuePath| path.is_within(other) || other.is_within(path);
        if let Some(other) = taken[..at].iter().find(overlaps) {
            return Err(format!(
                "{path} gets a value twice, also as {other}; keep it in only one of the fields that end in Path, copyTo and the form's mappings"
            ));
        }
    }
    Ok(())
}

/// A key in place of an index would replace the chart's list with a mapping, and the other way round.
fn check_shape(path: &ValuePath, defaults: &Value) -> Result<(), String> {
    let steps = path.steps();
    for (at, step) in steps.iter().enumerate() {
        let outer = ValuePath::from_iter(steps[..at].iter().cloned());
        let hint = match (step, outer.get(defaults)) {
            (Step::Key(_), Value::Array(_)) => {
                format!("is a list; name an entry, as in {outer}[0]")
            }
            (Step::Index(_), Value::Object(_)) => "is not a list".to_owned(),
            _ => continue,
        };
        return Err(format!(
            "the chart has no value {path}, because {outer} {hint}"
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::recipe::RecipeChart;
    use super::*;
    use quorate_proto::v1::Manifest;
    use quorate_spec::charts::testing;

    const VALUES: &[u8] = b"{hosts: [{host: a}], admin: {password: public, age: 1}, db: {pass: b}}";

    fn mistake(fields: &str) -> Result<(), String> {
        let written: RecipeChart =
            quorate_proto::yaml::from_str(&format!("{{chart: ., {fields}}}"))
                .map_err(|error| error.to_string())?;
        let addon = Manifest {
            name: "web".to_owned(),
            chart: Some(testing::chart(&[("values.yaml", VALUES)], "")),
            ..Manifest::default()
        };
        let mut deployment = Deployment::default();
        written.add_to(&mut deployment.release, addon)?;
        check(&deployment, &deployment.release.charts[0])
    }

    #[test]
    fn paths_that_fit_the_chart_pass() {
        for fields in [
            "form: [admin, db.pass]",
            "form: [{path: config.database.PASSWD, generate: true}]",
            "hostnamePath: 'hosts[0].host'",
            "hostnamePath: ['hosts[0].host', 'tls[0].hosts[0]'], licencePath: licence",
            "form: [{path: 'hosts[0].host', label: Host, required: true}]",
            "form: [{path: admin.password, generate: true, copyTo: [db.pass, {chart: web, path: c}]}]",
        ] {
            assert_eq!(mistake(fields), Ok(()), "{fields}");
        }
    }

    #[test]
    fn each_mistake_is_named() {
        for (fields, expected) in [
            ("hostnamePath: hosts.host", "as in hosts[0]"),
            ("hostnamePath: 'admin[0]'", "is not a list"),
            ("hostnamePath: 'hosts[a]'", "is not a path"),
            ("hostnamePath: {a: b}", "a list of paths"),
            ("hostnamePath: a.b, licencePath: a", "twice"),
            ("form: [{path: admin.password, requird: true}]", "requird"),
            ("form: [{path: 'hosts[1].host'}]", "no setting"),
            ("form: [{path: admin, title: A}]", "not one field"),
            ("form: [{path: admin.age, generate: true}]", "not text"),
            (
                "form: [{path: db.pass, generate: true, required: true}]",
                "both",
            ),
            ("form: [{path: db.pass, copyTo: [db.pass]}]", "twice"),
            (
                "form: [{path: db.pass, copyTo: [{chart: pg, path: a}]}]",
                "names are web",
            ),
        ] {
            let found = mistake(fields).unwrap_err();
            assert!(found.contains(expected), "{fields}: {found}");
        }
    }
}
