//! A customer's licence. It is sealed JSON in base64, so that it survives mail, editors and a form's text field.

use super::key::{SigningKey, unseal};
use data_encoding::BASE64;
use quorate_proto::v1::{Code, Problem};
use quorate_text::input::{self, BlockError};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

const PURPOSE: &[u8] = b"quorate licence\0";
const LABEL: &str = "LICENCE";
/// They make 64 columns, which mail does not wrap even in a reply.
const BYTES_PER_LINE: usize = 48;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Licence {
    pub application: String,
    pub customer: String,
    /// Zero if it never expires.
    pub expires_unix: i64,
    pub fields: Map<String, Value>,
}

impl Licence {
    pub fn sign(&self, key: &SigningKey) -> String {
        let sealed = key.seal(PURPOSE, json!(self).to_string().as_bytes());
        let lines = sealed.chunks(BYTES_PER_LINE);
        let lines = String::from_iter(lines.map(|it| BASE64.encode(it) + "\n"));
        format!("-----BEGIN {LABEL}-----\n{lines}-----END {LABEL}-----\n")
    }

    /// What a chart gets.
    pub fn values(&self) -> Value {
        let expires = (self.expires_unix != 0)
            .then(|| quorate_system::clock::rfc3339(self.expires_unix.saturating_mul(1000)));
        json!({"customer": self.customer, "expires": expires.unwrap_or_default(), "fields": self.fields})
    }
}

/// An expired licence passes too.
pub fn verify(text: &str, vendor_key: &str, application: &str) -> Result<Licence, Problem> {
    let sealed = input::block(text, LABEL).map_err(|error| match error {
        BlockError::Absent => invalid(&format!("it lacks the line -----BEGIN {LABEL}-----")),
        BlockError::Incomplete => invalid("it is incomplete"),
        BlockError::Altered => invalid("it has been altered"),
    })?;
    let (signer, json) = unseal(PURPOSE, &sealed).ok_or_else(|| invalid("it has been altered"))?;
    if signer != vendor_key {
        return Err(invalid("another vendor has signed it"));
    }
    let licence: Licence =
        serde_json::from_slice(json).map_err(|_| invalid("its content cannot be read"))?;
    match licence.application == application {
        true => Ok(licence),
        false => Err(invalid(&format!("it is for {}", licence.application))),
    }
}

fn invalid(cause: &str) -> Problem {
    Problem::new(Code::InvalidLicence, "the licence is not valid")
        .because(cause)
        .next("use the file as the vendor sent it, or ask the vendor for a new one")
}

#[cfg(test)]
mod tests {
    use super::verify;
    use crate::testing::{key, licence};

    #[test]
    fn a_licence_holds_only_unaltered_for_its_vendor_and_application() {
        let text = licence(1, "notes", 60);
        let vendor = key(1).public();
        let mailed = format!("\u{feff}Hello,\n{}Regards", text.replace('\n', " \r\n> "));
        assert!(text.lines().all(|line| line.len() <= 64));
        assert_eq!(verify(&mailed, &vendor, "notes").unwrap().expires_unix, 60);
        for (text, cause) in [
            (licence(2, "notes", 0), "another vendor has signed it"),
            (licence(1, "shop", 0), "it is for shop"),
            (text.replace("eyJh", "eyJi"), "it has been altered"),
        ] {
            assert_eq!(verify(&text, &vendor, "notes").unwrap_err().cause, cause);
        }
    }
}
