//! Reads a customer's settings, licence and certificate from the files that the flags name.

use crate::args::AnswerArgs;
use crate::attachments::MAX_FILE_BYTES;
use crate::failure::{Failure, Outcome};
use crate::{certificate_files, files};
use quorate_proto::v1::*;
use quorate_spec::charts;
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::Path;

/// What a customer would enter in the console.
#[derive(Default)]
pub struct Answers {
    pub licence: Option<String>,
    pub data_directory: Option<String>,
    pub https: Option<HttpsAnswer>,
    /// Each with its chart's name, which may be empty.
    values: Vec<(String, Value)>,
}

impl Answers {
    pub fn is_empty(&self) -> bool {
        self.licence.is_none()
            && self.data_directory.is_none()
            && self.https.is_none()
            && self.values.is_empty()
    }

    pub fn read(args: &AnswerArgs) -> Result<Self, Problem> {
        let mut values = Vec::new();
        for given in &args.values {
            let (chart, path) = given
                .split_once('=')
                .filter(|_| !Path::new(given).exists())
                .unwrap_or(("", given.as_str()));
            // The parser's message is left out, because it could quote a password.
            let invalid = |line: Option<String>| {
                Problem::new(Code::FileSyntax, "the values are not a YAML map")
                    .at(format!("{path}{}", line.unwrap_or_default()))
                    .next("write each setting as NAME: VALUE")
            };
            let documents = charts::documents(&files::read_text(Path::new(path), MAX_FILE_BYTES)?);
            let documents = documents.map_err(|error| {
                invalid(error.location().map(|at| format!(", line {}", at.line())))
            })?;
            if !documents.iter().all(Value::is_object) {
                return Err(invalid(None));
            }
            values.extend(
                documents
                    .into_iter()
                    .map(|document| (chart.to_owned(), document)),
            );
        }
        // Even an empty file gets a line break, because the coordinator takes no text for no new licence.
        let licence = args.licence.as_ref().map(|path| {
            files::read_mail(path, MAX_FILE_BYTES).map(|text| text.trim().to_owned() + "\n")
        });
        Ok(Answers {
            licence: licence.transpose()?,
            data_directory: None,
            https: Self::read_https(args)?,
            values,
        })
    }

    fn read_https(args: &AnswerArgs) -> Result<Option<HttpsAnswer>, Problem> {
        let files = args
            .certificate
            .iter()
            .map(|path| certificate_files::read(path));
        let password = args.certificate_password_file.as_deref();
        let password = password.map(certificate_files::password).transpose()?;
        let answer = HttpsAnswer {
            hostname: args.hostname.clone().unwrap_or_default(),
            files: files.collect::<Result<_, _>>()?,
            password: password.unwrap_or_default(),
            issue: args.issue_certificate,
            redirect: args.https_redirect,
        };
        Ok((answer != HttpsAnswer::default()).then_some(answer))
    }

    /// The request that enters these answers into the forms of `status`.
    pub fn request(&self, status: &ApplicationStatus) -> Outcome<ConfigureApplicationRequest> {
        let (forms, chart_names) = (&status.forms, &status.chart_names);
        let mut settings = BTreeMap::<String, Value>::new();
        let release_of = |title: &String| {
            let mut names = chart_names.iter();
            names.find_map(|(release, name)| (name == title).then_some(release))
        };
        let asking = Vec::from_iter(
            forms
                .iter()
                .filter(|form| forms.len() == 1 || !form.schema.is_empty()),
        );
        for (chart, values) in &self.values {
            let chart = match (chart.as_str(), &asking[..]) {
                ("", [only]) => &only.chart,
                ("", _) if !forms.is_empty() => {
                    let flags = Vec::from_iter(
                        forms
                            .iter()
                            .map(|form| chart_names.get(&form.chart).unwrap_or(&form.chart))
                            .map(|title| format!("--values {title}=FILE")),
                    );
                    return Err(Failure::usage(
                        "the application has several charts",
                        &flags.join(" or "),
                    ));
                }
                _ => release_of(chart).unwrap_or(chart),
            };
            charts::merge(settings.entry(chart.clone()).or_default(), values);
        }
        let texts = settings
            .into_iter()
            .map(|(chart, values)| (chart, values.to_string()));
        Ok(ConfigureApplicationRequest {
            settings: texts.collect(),
            licence: self.licence.clone().unwrap_or_default(),
            data_directory: self.data_directory.clone().unwrap_or_default(),
            https: self.https.clone(),
            ..Default::default()
        })
    }
}
