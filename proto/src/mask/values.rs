//! Finds the secrets among a chart's values that no schema declares. A value gives itself away by its key or by its form.

use super::DISTINCT_BYTES;
use crate::withheld::split_login;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// Endings of the names of secret values, in lower case and without dashes or underscores.
const SECRET_NAMES: [&str; 17] = [
    "token",
    "secret",
    "password",
    "passwd",
    "passphrase",
    "credential",
    "credentials",
    "authorization",
    "cookie",
    "apikey",
    "accesskey",
    "secretkey",
    "privatekey",
    "certificatekey",
    "encryptionkey",
    "keydata",
    "dockerconfigjson",
];

/// Endings of names that often stand for a secret, or for a map of them.
#[rustfmt::skip]
const VAGUE_NAMES: [&str; 17] = [
    "pass", "pwd", "pw", "key", "keys", "secrets", "passwords", "tokens", "stringdata", "salt", "pepper", "seed", "phrase", "pin", "dsn",
    "licence", "license",
];
/// Endings of names whose values only say where a secret is, or have a `key` that is a label.
#[rustfmt::skip]
const REFERENCES: [&str; 9] = [
    "ref", "secretkeys", "passwordkey", "pullsecrets", "topologykey", "tolerations", "affinity", "matchexpressions", "items",
];
/// Endings of names that stand beside a secret, and are none.
#[rustfmt::skip]
const PUBLIC_NAMES: [&str; 7] = ["name", "user", "database", "path", "file", "type", "mode"];
/// Endings of names whose values are hosts, which often look like a weak password.
const HOST_NAMES: [&str; 6] = ["host", "hostname", "addr", "address", "server", "domain"];
/// The keys under which charts name their images. A failed pull cannot be explained without them, so only a login is masked.
const IMAGE_KEYS: [&str; 4] = ["image", "registry", "repository", "tag"];
/// Common words that look like a weak password.
#[rustfmt::skip]
const TERMS: [&str; 14] = [
    "k8s", "v1beta1", "v1alpha1", "sqlite3", "utf8mb4", "oauth2", "base64", "sha256", "sha512", "argon2", "pbkdf2", "ed25519", "python3",
    "apache2",
];
/// No word of a language or of a configuration is longer.
const MAX_WORD_CHARACTERS: usize = 24;

/// What the keys above a value say about it.
#[derive(Clone, Copy, PartialEq)]
enum Place {
    Plain,
    Host,
    Image,
    Reference,
    Sensitive,
    Secret,
}

/// The type does not implement `Debug`, so that nothing prints it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Found {
    Secret(String),
    Suspect(String),
}

impl Found {
    pub fn text(&self) -> &str {
        match self {
            Found::Secret(text) | Found::Suspect(text) => text,
        }
    }

    fn suspect(text: &str) -> Self {
        Found::Suspect(text.to_owned())
    }
}

/// The name in lower case, and without dashes or underscores.
pub fn normalized(name: &str) -> String {
    name.replace(['-', '_'], "").to_ascii_lowercase()
}

pub fn names_secret(name: &str) -> bool {
    let name = normalized(name);
    SECRET_NAMES.iter().any(|ending| name.ends_with(ending))
}

pub fn find_in_values(values: &Value) -> Vec<Found> {
    let mut found = Vec::new();
    walk(values, Place::Plain, &mut found);
    // A shorter value may be in any text by chance.
    found.retain(|it| it.text().len() >= DISTINCT_BYTES);
    found
}

fn walk(value: &Value, place: Place, found: &mut Vec<Found>) {
    match value {
        Value::String(text) => {
            for line in text.lines() {
                found.extend(in_line(line.trim(), place));
            }
        }
        Value::Array(items) => {
            let mut flag = None;
            for item in items {
                walk(item, flag.map_or(place, |flag| place.below(flag)), found);
                flag = item.as_str().filter(|it| is_flag(it));
            }
        }
        Value::Object(fields) => {
            // An environment variable has its name beside its value.
            let variable = fields.get("name").and_then(Value::as_str);
            for (key, field) in fields {
                let place = match (key.as_str(), variable) {
                    (key, _) if IMAGE_KEYS.contains(&key) && field.is_string() => Place::Image,
                    ("auth", _) if field.is_string() => Place::Sensitive,
                    ("value", Some(name)) => place.below(name),
                    (key, _) => place.below(key),
                };
                walk(field, place, found);
            }
        }
        Value::Number(number) if place.may_hold_secret() => {
            found.extend(in_line(&number.to_string(), place));
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

fn is_flag(word: &str) -> bool {
    word.starts_with('-') && !word.contains(['=', ' '])
}

impl Place {
    fn below(self, key: &str) -> Place {
        let name = normalized(key);
        let ends = |endings: &[&str]| endings.iter().any(|it| name.ends_with(it));
        if name.starts_with("existing") || ends(&REFERENCES) {
            Place::Reference
        } else if names_secret(key) {
            Place::Secret
        } else if self == Place::Reference {
            Place::Reference
        } else if ends(&HOST_NAMES) {
            Place::Host
        } else if ends(&PUBLIC_NAMES) {
            Place::Plain
        } else if ends(&VAGUE_NAMES) || key == "-p" || self.may_hold_secret() {
            Place::Sensitive
        } else {
            Place::Plain
        }
    }

    fn may_hold_secret(self) -> bool {
        matches!(self, Place::Sensitive | Place::Secret)
    }
}

fn in_line(line: &str, place: Place) -> Vec<Found> {
    if place == Place::Secret {
        return vec![Found::Secret(line.to_owned())];
    }
    let login = split_login(line).map(|(login, _)| login);
    let password = login.map(|login| login.split_once(':').map_or(login, |it| it.1));
    if place == Place::Image {
        return Vec::from_iter(password.map(Found::suspect));
    }
    let mut inner = Vec::from_iter(password.into_iter().chain(assigned_secrets(line)));
    inner.retain(|it| !is_path(it));
    let is_sensitive = place == Place::Sensitive && !is_path(line);
    let is_host = place == Place::Host && !line.contains(['@', '/', ' ']);
    let is_suspect = is_sensitive || !inner.is_empty() || !(is_host || is_ordinary(line));
    let suspects = inner.into_iter().chain(is_suspect.then_some(line));
    suspects.map(Found::suspect).collect()
}

/// A key is often given as its file, and `-p` is also an option of mkdir.
fn is_path(text: &str) -> bool {
    text.starts_with('/') && is_ordinary(text)
}

/// The values in a line of a script or of a configuration that follow the name of a secret, as in `password = x` and `-px`.
fn assigned_secrets(line: &str) -> Vec<&str> {
    let is_quote = |letter| matches!(letter, '"' | '\'');
    let mut values = Vec::new();
    for (at, _) in line.match_indices(['=', ':', ' ']) {
        let name = line[..at].split_whitespace().next_back();
        let name = name.unwrap_or_default().trim_end_matches(is_quote);
        let is_assigned = !line[at..].starts_with(' ') || is_flag(name);
        if is_assigned && Place::Plain.below(name).may_hold_secret() {
            values.extend(line[at + 1..].split_whitespace().next());
        }
    }
    values.extend(line.split(' ').filter_map(|word| word.strip_prefix("-p")));
    let unquoted = values.into_iter().map(|it| it.trim_matches(is_quote));
    unquoted.filter(|it| !it.is_empty()).collect()
}

/// Whether the text consists of words, small numbers and names, as a sentence, a path or a host name does.
pub fn is_ordinary(text: &str) -> bool {
    let has_symbol = text.contains(['!', '#', '$', '%', '&', '*', '+', '?', '^', '~', '\\']);
    if has_symbol && !text.contains(' ') {
        return false;
    }
    let has_host = text.contains('.') && !text.contains(char::is_uppercase);
    let mut words = text.split(|letter: char| !letter.is_alphanumeric());
    words.all(|word| is_word(word, has_host))
}

fn is_word(word: &str, may_be_host: bool) -> bool {
    let is_digit = |letter: char| letter.is_ascii_digit();
    let letters = word.trim_matches(is_digit);
    let length = letters.chars().count();
    let capitals = letters.chars().filter(|it| it.is_uppercase()).count();
    if TERMS.contains(&word.to_lowercase().as_str()) {
        true
    } else if letters.contains(is_digit) || length > MAX_WORD_CHARACTERS {
        false
    } else if letters == word {
        capitals == length || capitals <= length.div_ceil(4)
    } else {
        let is_quantity = (1..=2).contains(&length) && word.ends_with(letters);
        let is_numbered_host = may_be_host && length > 0 && word.starts_with(letters);
        word.len() < DISTINCT_BYTES || is_quantity || is_numbered_host
    }
}

#[cfg(test)]
mod tests {
    use super::super::{CUT, MASK, Secrets};

    fn masked(values: &str, text: &str) -> String {
        let mut secrets = Secrets::default();
        secrets.add_values(&crate::yaml::from_str(values).unwrap(), |_| false);
        secrets.mask_output(text)
    }

    #[test]
    fn ordinary_values_stay() {
        for (values, text) in [
            ("initContainers: [{name: '#'}]", "migrate"),
            ("command: [gitea, '#']", "migrate"),
            ("script: '#'", "gitea migrate --config /data/app.ini"),
            ("script: '#'", "mkdir -p /data/gitea"),
            ("title: '#'", "Pages of the workshop"),
            ("mailer: {SMTP_ADDR: '#'}", "mail01.example.com"),
            ("mailer: {SMTP_ADDR: '#'}", "mail01:25"),
            ("database: {HOST: '#'}", "gitea-postgresql:5432"),
            ("database: {DB_TYPE: '#'}", "sqlite3"),
            ("dir: '#'", "/var/lib/postgresql/17/data"),
            ("accessModes: ['#']", "ReadWriteOnce"),
            ("limits: {memory: '#'}", "1024Mi"),
            ("auth: {username: '#'}", "wikiuser"),
            ("existingSecret: '#'", "database"),
            ("secretKeyRef: {key: '#'}", "password"),
            ("credentials: {username: '#'}", "postgres"),
            ("env: [{name: MODE, value: '#'}]", "production"),
        ] {
            assert_eq!(masked(&values.replace('#', text), text), text, "{values}");
        }
    }

    #[test]
    fn a_secret_is_recognized_by_its_place() {
        for values in [
            "dbPassword: sesame",
            "mailer: {PASSWD: sesame}",
            "smtp: {pass: sesame}",
            "auth: sesame",
            "secrets: {mail: sesame}",
            "password: {value: sesame}",
            "env: [{name: DB_PASSWORD, value: sesame}]",
            "args: [--password, sesame]",
            "args: [-p, sesame]",
            "args: [--db-password=sesame]",
            "script: mysql -psesame",
            "script: login --token sesame",
            r#"config: "[db]\npassword = 'sesame'""#,
            "url: 'postgres://me:sesame@db/app'",
        ] {
            assert_eq!(masked(values, "sesame"), MASK, "{values}");
        }
    }

    #[test]
    fn only_the_login_of_a_repository_is_masked() {
        let url = "https://me:sesame@git.example.com/x";
        let shown = masked(&format!("repository: '{url}'"), url);
        assert_eq!(shown, url.replace("sesame", MASK));
        assert_eq!(masked("tag: 3f9a1c7e", "3f9a1c7e"), "3f9a1c7e");
    }

    #[test]
    fn a_number_is_masked_only_in_the_place_of_a_secret() {
        for (values, expected) in [
            ("smtp: {pass: 84731920}", MASK),
            ("password: 84731920", MASK),
            ("args: [--password, 84731920]", MASK),
            ("maxBytes: 84731920", "84731920"),
        ] {
            assert_eq!(masked(values, "84731920"), expected, "{values}");
        }
    }

    #[test]
    fn a_number_is_masked_as_helm_prints_it() {
        for (values, float) in [
            ("smtp: {pass: 84731920}", "8.473192e+07"),
            ("password: 84731920", "8.473192e+07"),
            ("password: 84731920", "OC40NzMxOTJlKzA3"),
            ("password: 7000000", "7e+06"),
            ("password: 1234567890123456789", "1.2345678901234568e+18"),
        ] {
            assert_eq!(masked(values, float), MASK, "{values}");
        }
    }

    #[test]
    fn the_start_of_a_suspect_is_masked_where_a_line_is_cut() {
        let shown = masked("smtp: {pass: swordfish}", &format!("as swordfi{CUT}"));
        assert_eq!(shown, format!("as {MASK}{CUT}"));
    }

    #[test]
    fn a_suspect_is_masked_in_any_line_of_a_quoted_text() {
        for escape in [r"\n", r"\r\n", r"\n\t", r"\n\r"] {
            let quoted = format!(r#""first{escape}hunter2{escape}last""#);
            let shown = masked(&format!("config: {quoted}"), &quoted);
            assert_eq!(shown, quoted.replace("hunter2", MASK));
        }
        assert_eq!(masked("a: hunter2", "nhunter2"), "nhunter2");
    }

    #[test]
    fn a_secret_is_recognized_by_its_form() {
        for secret in [
            "hunter2",
            "p@ss-w0rd",
            "open!sesame",
            "XkqPzmWvRtYb",
            "471108",
            "0f8fad5b-d9cb-469f-a165-70867728950e",
            "https://hooks.example.com/T0A1B2C3/x9y8z7",
        ] {
            assert_eq!(masked(&format!("a: '{secret}'"), secret), MASK, "{secret}");
        }
    }
}
