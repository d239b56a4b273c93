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
    if text.contains('\0') {
        let what = "it seems to be UTF-16 without a byte order mark; save it as UTF-8";
        return Err(Problem::new(Code::FileUnreadable, what).at(path.display().to_string()));
    }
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::attachments;

    #[test]
    fn a_password_is_read_as_windows_saves_it() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("p");
        let wide = |text: &str| Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes));
        let text = "\u{feff}gr\u{fc}n\r\n";
        for bytes in [Vec::from(text), wide(text)] {
            std::fs::write(&path, bytes).unwrap();
            assert_eq!(password(&path).unwrap(), "gr\u{fc}n");
            let file = "registries: {r.example: {passwordFile: p}}".to_owned();
            let request = attachments::collect(file, folder.path(), "file").unwrap();
            assert_eq!(request.attachments["p"], "gr\u{fc}n\r\n");
        }
        std::fs::write(&path, wide("green")).unwrap();
        assert!(password(&path).unwrap_err().what.contains("UTF-16"));
    }

    #[test]
    fn a_file_for_the_nodes_is_not_converted() {
        let folder = tempfile::tempdir().unwrap();
        let collect = |bytes: &[u8]| {
            std::fs::write(folder.path().join("p"), bytes).unwrap();
            attachments::collect("files: [{source: p}]".to_owned(), folder.path(), "file")
        };
        let marked = "\u{feff}a";
        assert_eq!(collect(marked.as_bytes()).unwrap().attachments["p"], marked);
        assert!(
            collect(b"\xff\xfea\0").unwrap_err()[0]
                .what
                .contains("UTF-16")
        );
    }
}
