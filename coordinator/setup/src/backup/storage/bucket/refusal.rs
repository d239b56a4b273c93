//! What a store's error response means.

use http::StatusCode;
use std::fmt;
use std::io::{Error, ErrorKind};

/// The store sends these with the status 200 or 400 too.
const PASSING: [&str; 4] = [
    "InternalError",
    "RequestTimeout",
    "ServiceUnavailable",
    "SlowDown",
];
const BAD_LOGIN: [&str; 4] = [
    "ExpiredToken",
    "InvalidAccessKeyId",
    "RequestTimeTooSkewed",
    "SignatureDoesNotMatch",
];

/// The rest of an error document may quote the credentials.
#[derive(Debug)]
pub struct Refusal {
    status: StatusCode,
    code: String,
    message: String,
}

impl Refusal {
    pub fn new(status: StatusCode, document: &str) -> Self {
        let text = |name| format!("{:.300}", element(document, name).unwrap_or_default());
        Refusal {
            status,
            code: text("Code"),
            message: text("Message"),
        }
    }

    pub fn of(error: &Error) -> Option<&Self> {
        error.get_ref()?.downcast_ref()
    }

    pub fn may_pass(&self) -> bool {
        let is_busy = [StatusCode::TOO_MANY_REQUESTS, StatusCode::REQUEST_TIMEOUT]
            .contains(&self.status)
            || self.status.is_server_error() && self.status != StatusCode::NOT_IMPLEMENTED;
        (is_busy || PASSING.contains(&self.code.as_str())) && !self.is_full()
    }

    /// Each store that requires virtual-hosted names has another code for that.
    pub fn may_concern_the_address(&self) -> bool {
        !self.may_pass() && !BAD_LOGIN.contains(&self.code.as_str())
    }

    pub fn is_by_policy(&self) -> bool {
        self.code == "AccessDenied"
    }

    /// AWS has no quotas, so the other stores agree on no code. With the status 429, the quota is one of requests.
    fn is_full(&self) -> bool {
        let names_room = self.code.contains("Quota")
            || self.code.contains("StorageFull")
            || self.message.to_lowercase().contains("storage cap exceeded");
        self.status == StatusCode::INSUFFICIENT_STORAGE
            || names_room && self.status != StatusCode::TOO_MANY_REQUESTS
    }
}

impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Self {
        let kind = if refusal.is_full() {
            ErrorKind::StorageFull
        } else if refusal.status == StatusCode::NOT_FOUND {
            ErrorKind::NotFound
        } else {
            ErrorKind::Other
        };
        Error::new(kind, refusal)
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.status.fmt(f)?;
        let details = [&self.code, &self.message];
        let mut details = details.into_iter().filter(|it| !it.is_empty());
        details.try_for_each(|it| write!(f, ": {it}"))
    }
}

impl std::error::Error for Refusal {}

/// The text at the start of the first element with this name.
pub fn element<'a>(document: &'a str, name: &str) -> Option<&'a str> {
    let (_, rest) = document.split_once(&format!("<{name}>"))?;
    rest.split('<').next()
}

pub fn unexpected(cause: impl fmt::Display) -> Error {
    let cause = format!("unexpected response: {cause}");
    Error::new(ErrorKind::InvalidData, cause)
}
