//! The registry's errors, in the form that its clients print.

use axum::response::{IntoResponse, Response};
use http::{StatusCode, header};
use quorate_proto::v1::{Code, Problem};

#[derive(Debug, thiserror::Error)]
pub enum Refusal {
    #[error(
        "the password is not a live push token; create one: quorate token create --push PREFIX"
    )]
    Unauthorized,
    #[error(
        "this token covers only the names under {0}; for others: quorate token create --push PREFIX"
    )]
    OutsidePrefix(String),
    #[error(
        "{0} is the name of one of Kubernetes' own images; choose another, or use: quorate artifacts add"
    )]
    Reserved(String),
    #[error("the name or the tag is not valid for an image")]
    Name,
    #[error("a digest must be sha256: followed by 64 hex digits")]
    DigestForm,
    #[error("the content has the digest {actual}, not {declared}; push it again")]
    Digest { declared: String, actual: String },
    #[error("the repository has no such blob")]
    NoBlob,
    #[error("the repository has no such tag or manifest")]
    NoManifest,
    #[error("the upload has failed or expired, or the coordinator has restarted; push again")]
    NoUpload,
    #[error("the upload has stalled or broken off; push again")]
    Broken,
    #[error("the range does not fit the {0} bytes that the registry has")]
    Range(u64),
    #[error("the manifest is invalid: {0}")]
    Manifest(String),
    #[error("the manifest names {0}, which the repository lacks; push again")]
    Incomplete(String),
    #[error("the content exceeds the limit of {} MiB", .0 >> 20)]
    TooLarge(u64),
    #[error("too many uploads are unfinished; try again in a few minutes")]
    Busy,
    #[error("the coordinator has {0} pushed artifacts; delete old ones: quorate artifacts remove")]
    TooMany(usize),
    #[error("the registry does not support this request")]
    Unsupported,
    #[error("{}", .0.to_string().replace("\n  ", "; "))]
    Failed(#[from] Problem),
}

impl From<std::io::Error> for Refusal {
    fn from(error: std::io::Error) -> Self {
        quorate_system::files::problem(
            "access",
            std::path::Path::new("the coordinator's artifacts"),
            &error,
        )
        .into()
    }
}

impl IntoResponse for Refusal {
    fn into_response(self) -> Response {
        let (status, code) = match &self {
            Self::Unauthorized => (StatusCode::UNAUTHORIZED, "UNAUTHORIZED"),
            Self::OutsidePrefix(_) | Self::Reserved(_) | Self::TooMany(_) => {
                (StatusCode::FORBIDDEN, "DENIED")
            }
            Self::Name => (StatusCode::BAD_REQUEST, "NAME_INVALID"),
            Self::DigestForm | Self::Digest { .. } => (StatusCode::BAD_REQUEST, "DIGEST_INVALID"),
            Self::NoBlob => (StatusCode::NOT_FOUND, "BLOB_UNKNOWN"),
            Self::NoManifest => (StatusCode::NOT_FOUND, "MANIFEST_UNKNOWN"),
            Self::NoUpload => (StatusCode::NOT_FOUND, "BLOB_UPLOAD_UNKNOWN"),
            Self::Broken => (StatusCode::BAD_REQUEST, "BLOB_UPLOAD_INVALID"),
            Self::Range(_) => (StatusCode::RANGE_NOT_SATISFIABLE, "SIZE_INVALID"),
            Self::Manifest(_) => (StatusCode::BAD_REQUEST, "MANIFEST_INVALID"),
            Self::Incomplete(_) => (StatusCode::BAD_REQUEST, "MANIFEST_BLOB_UNKNOWN"),
            Self::TooLarge(_) => (StatusCode::PAYLOAD_TOO_LARGE, "SIZE_INVALID"),
            Self::Busy => (StatusCode::TOO_MANY_REQUESTS, "TOOMANYREQUESTS"),
            Self::Unsupported => (StatusCode::METHOD_NOT_ALLOWED, "UNSUPPORTED"),
            // Not 507, because skopeo and Docker print no message of a server error.
            Self::Failed(problem) if problem.code == Code::ExhaustedDisk => {
                (StatusCode::PAYLOAD_TOO_LARGE, "DENIED")
            }
            Self::Failed(problem) => {
                tracing::warn!(%problem, "a request to the registry failed");
                (StatusCode::SERVICE_UNAVAILABLE, "UNAVAILABLE")
            }
        };
        let errors = serde_json::json!({"errors": [{"code": code, "message": self.to_string()}]});
        let kind = [(header::CONTENT_TYPE, "application/json")];
        let challenge = [(header::WWW_AUTHENTICATE, r#"Basic realm="quorate""#)];
        let challenge = (status == StatusCode::UNAUTHORIZED).then_some(challenge);
        (status, kind, challenge, errors.to_string()).into_response()
    }
}
