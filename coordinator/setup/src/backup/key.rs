//! Generates the key of an application's backups, for a customer who has no `age-keygen`.

use age::secrecy::ExposeSecret;
use zeroize::Zeroizing;

pub struct Key {
    /// The public key.
    pub recipient: String,
    /// The text of the identity's file. It must not be stored at the site.
    pub file: Zeroizing<String>,
}

#[expect(deprecated, reason = "every release of age reads X25519 keys")]
pub fn generate(application: &str) -> Key {
    let identity = age::x25519::Identity::generate();
    let (recipient, secret) = (identity.to_public().to_string(), identity.to_string());
    let file = Zeroizing::new(format!(
        "# The key of the backups of {application}. Keep it away from the site. They cannot be read without it.\n\
         # To restore a lost site: sudo sh INSTALLER --restore-from LOCATION --identity THIS-FILE\n\
         # public key: {recipient}\n{}\n",
        secret.expose_secret()
    ));
    Key { recipient, file }
}
