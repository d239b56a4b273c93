//! A customer's licence. It is sealed JSON in base64, so that it survives mail, editors and a form's text field.

use super::key::{SigningKey, VendorKey, unseal};
use data_encoding::{BASE64, BASE64_MIME};
use jiff::civil::Date;
use quorate_proto::v1::{Code, Problem};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

const PURPOSE: &[u8] = b"quorate licence\0";
const BEGIN: &str = "-----BEGIN LICENCE-----";
const END: &str = "-----END LICENCE-----";

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Licence {
    pub application: String,
    pub customer: String,
    /// The last day on which it is valid, in UTC.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expires: Option<Date>,
    pub fields: Map<String, Value>,
}

impl Licence {
    pub fn sign(&self, key: &SigningKey) -> Result<String, Problem> {
        let json = serde_json::to_vec(self).map_err(|error| invalid(&error.to_string()))?;
        let lines = BASE64_MIME
            .encode(&key.seal(PURPOSE, &json))
            .replace('\r', "");
        Ok(format!("{BEGIN}\n{lines}{END}\n"))
    }

    /// An expired licence opens too.
    pub fn open(text: &str, vendor: &VendorKey, application: &str) -> Result<Licence, Problem> {
        let (_, rest) = text
            .split_once(BEGIN)
            .ok_or_else(|| invalid(&format!("it lacks the line {BEGIN}")))?;
        let (lines, _) = rest
            .split_once(END)
            .ok_or_else(|| invalid("it is incomplete"))?;
        let sealed = BASE64
            .decode(String::from_iter(lines.split_whitespace()).as_bytes())
            .unwrap_or_default();
        let (signer, json) =
            unseal(PURPOSE, &sealed).ok_or_else(|| invalid("it has been altered"))?;
        if signer != *vendor {
            return Err(invalid("another vendor has signed it"));
        }
        let licence: Licence =
            serde_json::from_slice(json).map_err(|_| invalid("its content cannot be read"))?;
        if licence.application != application {
            return Err(invalid(&format!(
                "it is for {}, not for {application}",
                licence.application
            )));
        }
        Ok(licence)
    }

    pub fn has_expired(&self, unix_ms: i64) -> bool {
        let now = jiff::Timestamp::from_millisecond(unix_ms).unwrap_or_default();
        self.expires
            .is_some_and(|last| last < jiff::tz::Offset::UTC.to_datetime(now).date())
    }
}

fn invalid(cause: &str) -> Problem {
    Problem::new(Code::InvalidLicence, "the licence is not valid")
        .because(cause)
        .next("use the file as the vendor sent it, or ask the vendor for a new one")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::installer::testing::key;

    #[test]
    fn a_licence_opens_only_unaltered_for_its_vendor_and_application() {
        let licence = Licence {
            application: "notes".into(),
            expires: "1970-01-01".parse().ok(),
            ..Licence::default()
        };
        let text = licence.sign(&key(1)).unwrap();
        let open = |text: &str, seed, name| {
            Licence::open(text, &key(seed).vendor(), name).map_err(|problem| problem.cause)
        };
        let mailed = format!("\u{feff}Hello,\n{}Regards", text.replace('\n', " \r\n  "));
        assert_eq!(open(&mailed, 1, "notes").unwrap(), licence);
        assert_eq!(
            open(&text, 2, "notes").unwrap_err(),
            "another vendor has signed it"
        );
        assert_eq!(
            open(&text, 1, "shop").unwrap_err(),
            "it is for notes, not for shop"
        );
        assert_eq!(
            open(&text.replace("eyJh", "eyJi"), 1, "notes").unwrap_err(),
            "it has been altered"
        );
        assert!(!licence.has_expired(86_399_999) && licence.has_expired(86_400_000));
    }
}
