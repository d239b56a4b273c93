//! Reads the files of an HTTPS certificate, which may be binary or encrypted.

use crate::files;
use quorate_proto::v1::{CertificateFile, Code, HttpsAnswer, Problem};
use quorate_system::clock;
use quorate_system::files::problem;
use std::io::Read;
use std::path::Path;

const MAX_BYTES: u64 = 1024 * 1024;

pub fn read(path: &Path) -> Result<CertificateFile, Problem> {
    let mut content = Vec::new();
    let file = std::fs::File::open(path);
    file.and_then(|file| file.take(MAX_BYTES + 1).read_to_end(&mut content))
        .map_err(|error| problem("read", path, &error))?;
    Ok(CertificateFile {
        name: path.display().to_string(),
        content,
    })
}

/// Reads a password from the first line of a file.
pub fn password(path: &Path) -> Result<String, Problem> {
    let text = files::read_text(path, MAX_BYTES)?;
    Ok(text.lines().next().unwrap_or_default().to_owned())
}

/// The file as plain PEM, so that its password stays on this machine.
pub fn pem(path: &Path, password_file: Option<&Path>) -> Result<String, Problem> {
    let file = read(path)?;
    let password = password_file.map(password).transpose()?;
    quorate_spec::https::pem(&file, password.as_deref())
}

/// Finds what the coordinator would refuse, before an installer changes the machine. Without a host name, only the coordinator can tell.
pub fn check(answer: &HttpsAnswer) -> Result<(), Problem> {
    if answer.hostname.is_empty() {
        return Ok(());
    }
    let hostname = quorate_spec::https::hostname(&answer.hostname)
        .map_err(|what| Problem::new(Code::InvalidName, what).at("--hostname"))?;
    match answer.files.is_empty() {
        true => Ok(()),
        false => quorate_spec::https::read(answer, &hostname, clock::now()).map(drop),
    }
}
