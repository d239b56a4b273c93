//! Reads a customer's settings, licence and certificate from the files that the flags name.

use crate::args::AnswerArgs;
use crate::attachments::MAX_FILE_BYTES;
use crate::failure::{Failure, Outcome};
use crate::{certificate_files, files};
use quorate_installer::outbound::Outbound;
use quorate_proto::v1::*;
use quorate_spec::{charts, traefik};
use quorate_system::clock;
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::Path;

/// What a customer would enter in the console.
#[derive(Default)]
pub struct Answers {
    pub licence: Option<String>,
    pub data_directory: Option<String>,
    pub https: Option<HttpsAnswer>,
    ingress: Option<IngressAnswer>,
    outbound: Option<OutboundAnswer>,
    continue_draft: bool,
    /// Each with its chart's name, which may be empty.
    values: Vec<(String, Value)>,
}

impl Answers {
    pub fn is_empty(&self) -> bool {
        self.licence.is_none()
            && self.data_directory.is_none()
            && self.https.is_none()
            && self.ingress.is_none()
            && self.outbound.is_none()
            && !self.continue_draft
            && self.values.is_empty()
    }

    pub fn read(args: &AnswerArgs) -> Result<Self, Problem> {
        let mut values = Vec::new();
        for given in &args.values {
            let (chart, path) = given
                .split_once('=')
                .filter(|_| !Path::new(given).exists())
                .unwrap_or(("", given.as_str()));
            let text = files::read_text(Path::new(path), MAX_FILE_BYTES)?;
            let documents = charts::values_documents(&text).map_err(|flaw| {
                Problem::new(Code::FileSyntax, format!("the values file {flaw}"))
                    .at(path)
                    .next("correct the file; a setting is written as NAME: VALUE")
            })?;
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
            ingress: Self::read_ingress(args)?,
            outbound: Self::read_outbound(args)?,
            continue_draft: args.continue_draft,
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

    /// The addresses are checked here too, so that an installer refuses them before it changes the machine.
    fn read_ingress(args: &AnswerArgs) -> Result<Option<IngressAnswer>, Problem> {
        let proxies = (!args.trusted_proxies.is_empty()).then(|| args.trusted_proxies.join(","));
        traefik::settings::listed_proxies(proxies.as_deref().unwrap_or_default())
            .map_err(|what| Problem::new(Code::Usage, what).at("--trusted-proxies"))?;
        let answer = IngressAnswer {
            trusted_proxies: proxies,
            access_log: args.access_log,
        };
        Ok((answer != IngressAnswer::default()).then_some(answer))
    }

    /// The answer is checked here too, so that an installer refuses it before it changes the machine.
    fn read_outbound(args: &AnswerArgs) -> Result<Option<OutboundAnswer>, Problem> {
        let files = args.ca.iter().map(|path| certificate_files::read(path));
        let password = args.proxy_password_file.as_deref();
        let password = password.map(certificate_files::password).transpose()?;
        let answer = OutboundAnswer {
            ca_files: files.collect::<Result<_, _>>()?,
            removes_cas: args.remove_ca,
            proxy: args.proxy.clone(),
            proxy_password: password.unwrap_or_default(),
            no_proxy: args.no_proxy.clone(),
        };
        Outbound::default().answered(&answer, String::new(), clock::now())?;
        Ok((answer != OutboundAnswer::default()).then_some(answer))
    }

    /// The request that enters these answers into the forms of `status`.
    pub fn request(&self, status: &ApplicationStatus) -> Outcome<ConfigureApplicationRequest> {
        // A coordinator that an installer has yet to upgrade would drop these answers without a word.
        let is_installed = !status.version.is_empty();
        if is_installed && self.ingress.is_some() && status.ingress.is_none() {
            return Err(Failure::usage(
                "this installation has no Traefik that takes --trusted-proxies or --access-log",
                "leave them out; if this update upgrades quorate, give them afterwards to: quorate application apply",
            ));
        }
        if self.outbound.is_some() && !status.takes_cas && !status.takes_proxy {
            return Err(Failure::usage(
                "this installation takes neither a CA nor a proxy",
                "leave out --ca and --proxy; if this update upgrades quorate, give them afterwards to: quorate application apply",
            ));
        }
        let (forms, chart_names) = (&status.forms, &status.chart_names);
        let mut settings = BTreeMap::<String, Value>::new();
        let release_of = |title: &String| {
            let mut names = chart_names.iter();
            names.find_map(|(release, name)| (name == title).then_some(release))
        };
        let has_schema = forms.iter().any(|form| !form.schema.is_empty());
        let asks = |form: &&ApplicationForm| match has_schema {
            true => !form.schema.is_empty(),
            false => forms.len() == 1 || !form.described.is_empty(),
        };
        let asking = Vec::from_iter(forms.iter().filter(asks));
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
            continue_draft: self.continue_draft,
            ingress: self.ingress.clone(),
            outbound: self.outbound.clone(),
            ..Default::default()
        })
    }
}
