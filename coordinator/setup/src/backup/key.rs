//! Reads the key of backups, and generates one for an application's customer, who has no `age-keygen`.

use age::secrecy::ExposeSecret;
use age::{Identity, IdentityFile};
use quorate_text::input;
use std::io::{self, Read};
use zeroize::Zeroizing;

const MAX_FILE_BYTES: u64 = 1 << 20;
const PREFIXES: [&str; 2] = ["AGE-SECRET-KEY-1", "AGE-SECRET-KEY-PQ-1"];
/// 32 bytes and a checksum in Bech32.
const KEY_CHARACTERS: usize = 58;

pub struct Key {
    /// The public key.
    pub recipient: String,
    /// The text of the identity's file. It must not be stored at the site.
    pub file: Zeroizing<String>,
}

#[expect(deprecated, reason = "every release of age reads X25519 keys")]
pub fn generate(application: &str) -> Key {
    let identity = age::x25519::Identity::generate();
    let recipient = identity.to_public().to_string();
    let secret = identity.to_string();
    let file = Zeroizing::new(format!(
        "# The key of the backups of\n# {application}.\n\
         # Keep it away from the site. They cannot be read without it.\n\
         # To restore a lost site:\n\
         # sudo sh INSTALLER --restore-from LOCATION --identity THIS-FILE\n\
         # The public key:\n# {recipient}\n{}\n",
        secret.expose_secret()
    ));
    Key { recipient, file }
}

/// Finds the identities in any text, such as a mail that has wrapped or quoted them. Their checksums show that they are whole.
pub fn read(file: impl Read) -> io::Result<Vec<Box<dyn Identity + Send + Sync>>> {
    let mut bytes = Zeroizing::new(Vec::new());
    file.take(MAX_FILE_BYTES).read_to_end(&mut bytes)?;
    let text = input::unwrapped(&Zeroizing::new(input::decode_lossy(&bytes)));
    let mut identities = Vec::new();
    for prefix in PREFIXES {
        for (start, _) in text.match_indices(prefix) {
            let line = text.get(start..start + prefix.len() + KEY_CHARACTERS);
            let file = line.and_then(|it| IdentityFile::from_buffer(it.as_bytes()).ok());
            if let Some(file) = file {
                identities.extend(file.into_identities().map_err(io::Error::other)?);
            }
        }
    }
    if !identities.is_empty() {
        return Ok(identities);
    }
    Err(io::Error::other(match text.contains("AGE-SECRET-KEY-") {
        true => "its key is incomplete or has been altered",
        false => "it has no key that begins with AGE-SECRET-KEY-",
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_read_as_an_editor_or_a_mail_has_left_it() {
        let hybrid = age::pq::Identity::generate().to_string();
        let file = format!("{}{}\n", *generate("notes").file, hybrid.expose_secret());
        let lines = file.lines().flat_map(|it| it.as_bytes().chunks(72));
        let quoted = Vec::from_iter(lines).join(&b"\r\n> "[..]);
        let wide = format!("\u{feff}{file}");
        for saved in [
            format!("\u{feff}{}", file.replace('\n', " \r\n\t")).into_bytes(),
            [&b"Gr\xfc\xdfe,\r\n> "[..], &quoted, b"\r\nANNA"].concat(),
            wide.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        ] {
            assert_eq!(read(&saved[..]).unwrap().len(), 2);
        }
    }

    #[test]
    fn a_file_without_a_whole_key_is_refused() {
        let key = generate("notes");
        let altered = key.file.replace("KEY-1", "KEY-1Q");
        for (text, cause) in [(&altered, "altered"), (&key.recipient, "no key")] {
            let error = read(text.as_bytes()).err().unwrap();
            assert!(error.to_string().contains(cause), "{error}");
        }
    }

    #[test]
    fn only_the_key_itself_is_long_enough_for_mail_to_wrap() {
        let file = generate(&"n".repeat(63)).file;
        assert_eq!(file.lines().filter(|it| it.len() > 66).count(), 1);
    }
}
