//! The `backups` section. It holds a secret key, and a user may paste an age identity by mistake, so no message quotes those values.

use super::FieldError;
use super::duration::{DAY, seconds_in};
use super::file::{self, Secret};
use super::syntax::split_url;
use age::{Recipient, pq, x25519};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;

const DEFAULT_KEEP_SECONDS: u32 = 14 * DAY;
/// Most stores other than AWS accept any region, and expect this one by default.
const DEFAULT_REGION: &str = "us-east-1";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backups {
    pub location: Location,
    /// age's public keys.
    pub recipients: Vec<String>,
    pub keep_seconds: u32,
    /// The file has `volumes: false`.
    #[serde(default, skip_serializing_if = "quorate_proto::is_default")]
    pub without_volumes: bool,
    /// A person has said that something else copies the directory away from the machine.
    #[serde(default, skip_serializing_if = "quorate_proto::is_default")]
    pub copied_elsewhere: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Location {
    Folder(PathBuf),
    Bucket(Bucket),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bucket {
    pub name: String,
    /// Empty, or ends in a slash.
    pub prefix: String,
    /// `None` is AWS.
    pub endpoint: Option<String>,
    pub region: String,
    pub access_key_id: String,
    pub secret_access_key: Secret,
    pub session_token: Option<Secret>,
    /// Replaces the system's CAs.
    pub ca_pem: Option<String>,
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Location::Folder(path) => path.display().fmt(f),
            Location::Bucket(it) => {
                f.write_str(format!("s3://{}/{}", it.name, it.prefix).trim_end_matches('/'))
            }
        }
    }
}

pub fn resolve(
    section: Option<&file::Backups>,
    attachments: &BTreeMap<String, String>,
) -> Result<Option<Backups>, FieldError> {
    let Some(section) = section else {
        return Ok(None);
    };
    let recipients = Vec::from_iter(section.recipients.iter().map(|it| it.trim().to_owned()));
    encryptor(&recipients).map_err(|what| ("backups.recipients", what))?;
    let keep = |text| {
        seconds_in(
            "backups.keepFor",
            text,
            DAY..=3_650 * DAY,
            "from 1d to 3650d",
        )
    };
    Ok(Some(Backups {
        location: location(&section.location, section.s3.as_ref(), attachments)?,
        recipients,
        keep_seconds: section
            .keep_for
            .as_deref()
            .map_or(Ok(DEFAULT_KEEP_SECONDS), keep)?,
        without_volumes: matches!(section.volumes, Some(file::Switch::Enabled(false))),
        copied_elsewhere: section.copied_elsewhere,
    }))
}

#[expect(deprecated, reason = "age-keygen makes X25519 keys by default")]
pub fn encryptor(recipients: &[String]) -> Result<age::Encryptor, String> {
    let parse = |text: &String| -> Result<Box<dyn Recipient>, &str> {
        match (
            text.parse::<x25519::Recipient>(),
            text.parse::<pq::Recipient>(),
        ) {
            (Ok(it), _) => Ok(Box::new(it)),
            (_, Ok(it)) => Ok(Box::new(it)),
            _ if text.starts_with("AGE-SECRET-KEY") => Err(
                "this is the private key; keep it away from the site, and write the public key that `age-keygen -y` prints",
            ),
            _ => Err(
                "each must be an age public key, which begins with age1; `age-keygen -o key.txt` prints one",
            ),
        }
    };
    let parsed: Vec<_> = recipients.iter().map(parse).collect::<Result<_, _>>()?;
    age::Encryptor::with_recipients(parsed.iter().map(|it| &**it))
        .map_err(|error| error.to_string())
}

pub fn location(
    text: &str,
    s3: Option<&file::S3>,
    attachments: &BTreeMap<String, String>,
) -> Result<Location, FieldError> {
    const FIELD: &str = "backups.location";
    let Some(path) = text.strip_prefix("s3://") else {
        return match (text.starts_with('/'), s3) {
            (true, None) => Ok(Location::Folder(text.into())),
            (true, Some(_)) => Err(("backups.s3", "the location is a directory; remove this section".to_owned())),
            (false, _) => Err((FIELD, "write s3://BUCKET/PREFIX, or the absolute path of a directory on the coordinator's machine".to_owned())),
        };
    };
    let is_plain = |it: &str| {
        it.bytes()
            .all(|b| b.is_ascii_alphanumeric() || b"._-".contains(&b))
            && !["", ".", ".."].contains(&it)
    };
    let mut parts = path.trim_end_matches('/').split('/');
    if !parts.clone().all(is_plain) {
        return Err((
            FIELD,
            "write s3://BUCKET/PREFIX, with letters, digits, '.', '_' and '-' between the slashes"
                .to_owned(),
        ));
    }
    let s3 = s3.cloned().unwrap_or_default();
    let read = |field, path: &String| {
        attachments.get(path).ok_or((
            field,
            format!("the file {path} was not sent with the cluster file"),
        ))
    };
    let (access_key_id, secret) =
        match (
            s3.access_key_id,
            s3.secret_access_key,
            &s3.secret_access_key_file,
        ) {
            (Some(id), Some(secret), None) => (id, secret.0),
            (Some(id), None, Some(path)) => (
                id,
                read("backups.s3.secretAccessKeyFile", path)?
                    .trim()
                    .to_owned(),
            ),
            _ => return Err((
                "backups.s3",
                "it needs accessKeyID together with either secretAccessKey or secretAccessKeyFile"
                    .to_owned(),
            )),
        };
    let endpoint = s3.endpoint.map(|it| {
        if it.contains("://") {
            it
        } else {
            format!("https://{it}")
        }
    });
    if endpoint
        .as_ref()
        .is_some_and(|it| split_url(it).is_none_or(|(host, _)| host.contains('@')))
    {
        return Err((
            "backups.s3.endpoint",
            "it is not a URL such as https://s3.example.com, or it contains credentials".to_owned(),
        ));
    }
    let region = s3.region.unwrap_or(DEFAULT_REGION.to_owned());
    if !is_plain(&region) {
        return Err((
            "backups.s3.region",
            format!("{region:?} is not a region such as eu-central-1"),
        ));
    }
    let ca_pem = s3
        .ca
        .map(|it| read("backups.s3.ca", &it).cloned())
        .transpose()?;
    if ca_pem
        .as_ref()
        .is_some_and(|it| !it.contains("BEGIN CERTIFICATE") || it.contains("PRIVATE KEY"))
    {
        return Err((
            "backups.s3.ca",
            "it is not a file of PEM certificates".to_owned(),
        ));
    }
    Ok(Location::Bucket(Bucket {
        name: parts.next().unwrap_or_default().to_owned(),
        prefix: parts.map(|it| format!("{it}/")).collect(),
        endpoint,
        region,
        access_key_id,
        secret_access_key: Secret(secret),
        session_token: None,
        ca_pem,
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use age::secrecy::ExposeSecret;

    fn resolved(fields: &str) -> Result<Backups, FieldError> {
        let section = quorate_proto::yaml::from_str(&format!("{{{fields}}}")).expect(fields);
        let attachments = BTreeMap::from([("key".to_owned(), "hunter2\r\n".to_owned())]);
        resolve(Some(&section), &attachments).map(Option::unwrap)
    }

    #[test]
    fn a_bucket_needs_only_a_location_a_recipient_and_credentials() {
        let recipient = pq::Identity::generate().to_public();
        let s3 = "s3: {endpoint: s3.example.com, accessKeyId: a, secretAccessKeyFile: key}";
        let backups = resolved(&format!(
            "location: 's3://b/x/y/', recipient: {recipient}, {s3}"
        ))
        .unwrap();
        assert_eq!(backups.location.to_string(), "s3://b/x/y");
        assert!(!format!("{backups:?}").contains("hunter2"));
        let Location::Bucket(bucket) = backups.location else {
            panic!("a folder")
        };
        assert_eq!(
            (&*bucket.prefix, &*bucket.secret_access_key.0),
            ("x/y/", "hunter2")
        );
        assert_eq!(bucket.endpoint.unwrap(), "https://s3.example.com");
    }

    #[test]
    fn volumes_are_backed_up_unless_the_file_says_no() {
        let recipient = pq::Identity::generate().to_public();
        let every = |volumes: &str| {
            let node = "{name: a, address: 192.0.2.1, roles: [control-plane]}";
            let backups = format!("{{location: /a, recipient: {recipient}{volumes}}}");
            let text = format!(
                "{{name: c, distribution: kubeadm, version: v1.33.4, nodes: [{node}], backups: {backups}}}"
            );
            let spec = crate::resolve::resolve(&text, &BTreeMap::new(), &|_| None).unwrap();
            spec.volume_schedule()
                .map(|it| (it.every_seconds, it.is_thinned))
        };
        assert_eq!(every(""), Some((3_600, true)));
        assert_eq!(every(", volumes: true"), Some((3_600, true)));
        assert_eq!(every(", volumes: {maxPause: 5s}"), Some((3_600, true)));
        assert_eq!(every(", volumes: {every: 1h}"), Some((3_600, false)));
        assert_eq!(every(", volumes: {every: 24h}"), Some((DAY, false)));
        assert_eq!(every(", volumes: false"), None);
    }

    #[test]
    fn a_syntax_error_does_not_show_the_neighbouring_key() {
        let text = "backups:\n  s3:\n    secretAccessKey: hunter2\n    endpont: a\n";
        let error = file::parse(text).unwrap_err();
        assert!(
            error.contains("endpont") && !error.contains("hunter2"),
            "{error}"
        );
    }

    #[test]
    fn a_key_of_digits_stays_as_written() {
        let s3 =
            quorate_proto::yaml::from_str("{accessKeyID: 007, secretAccessKey: 1e10}").unwrap();
        let Ok(Location::Bucket(bucket)) = location("s3://b", Some(&s3), &BTreeMap::new()) else {
            panic!("no bucket")
        };
        assert_eq!(
            (&*bucket.access_key_id, &*bucket.secret_access_key.0),
            ("007", "1e10")
        );
    }

    #[test]
    fn mistakes_name_their_field_and_quote_no_secret() {
        let identity = pq::Identity::generate();
        let public: &str = &identity.to_public().to_string();
        let private = identity.to_string();
        let login =
            "s3: {accessKeyID: a, secretAccessKey: hunter2, endpoint: 'http://a:hunter2@b'}";
        for (location, recipients, field) in [
            ("/a", private.expose_secret(), "recipients"),
            ("/a", "[]", "recipients"),
            ("a", public, "location"),
            ("'s3://'", public, "location"),
            ("'s3://a:hunter2@b'", public, "location"),
            ("'s3://b/../c'", public, "location"),
            ("'s3://b'", public, "s3"),
            ("/a, keepFor: 1h", public, "keepFor"),
            (&format!("'s3://b', {login}"), public, "s3.endpoint"),
        ] {
            let fields = format!("location: {location}, recipients: {recipients}");
            let (at, what) = resolved(&fields).unwrap_err();
            assert_eq!(at, format!("backups.{field}"), "{fields}");
            assert!(
                !what.contains("hunter2") && !what.contains(private.expose_secret()),
                "{what}"
            );
        }
    }
}
