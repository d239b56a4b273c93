//! Reads the key of backups, and generates one for an application's customer, who has no `age-keygen`.

use age::secrecy::ExposeSecret;
use age::{Identity, IdentityFile};
use std::io::{self, Read};
use zeroize::Zeroizing;

const MAX_FILE_BYTES: u64 = 1 << 20;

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
        "# The key of the backups of {application}. Keep it away from the site. They cannot be read without it.\n\
         # To restore a lost site: sudo sh INSTALLER --restore-from LOCATION --identity THIS-FILE\n\
         # public key: {recipient}\n{}\n",
        secret.expose_secret()
    ));
    Key { recipient, file }
}

/// Also takes a file that an editor or a password manager has given a byte order mark or spaces.
pub fn read(file: impl Read) -> io::Result<Vec<Box<dyn Identity + Send + Sync>>> {
    let text = Zeroizing::new(io::read_to_string(file.take(MAX_FILE_BYTES))?);
    let lines = text.trim_start_matches('\u{feff}').lines().map(str::trim);
    let tidy = Zeroizing::new(Vec::from_iter(lines).join("\n"));
    let identities = IdentityFile::from_buffer(tidy.as_bytes())?.into_identities();
    identities.map_err(io::Error::other)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_read_as_an_editor_has_saved_it() {
        let file = generate("notes").file;
        let saved = format!("\u{feff}{}", file.replace('\n', " \r\n\t"));
        assert_eq!(read(saved.as_bytes()).unwrap().len(), 1);
        assert!(read(&b"AGE-SECRET-KEY-1CUT"[..]).is_err());
    }
}
