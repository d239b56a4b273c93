//! Client credentials for an etcd cluster: three PEM files and the environment variables for etcdctl.

use super::files::{PRIVATE_FOLDER, write_private};
use quorate_proto::v1::Problem;
use quorate_system::files::{make_folder, problem};
use quorate_text::kubeconfig::Credentials;
use std::path::{Path, PathBuf};

const CA: &str = "ca.crt";
const CERTIFICATE: &str = "client.crt";
const KEY: &str = "client.key";
const ENVIRONMENT: &str = "etcdctl.env";

/// The first of the four files that already exists.
pub fn existing_file(folder: &Path) -> Option<PathBuf> {
    [CA, CERTIFICATE, KEY, ENVIRONMENT]
        .map(|name| folder.join(name))
        .into_iter()
        .find(|path| path.exists())
}

/// Writes the four files and returns the path of the environment file.
pub fn write(folder: &Path, credentials: &Credentials, force: bool) -> Result<PathBuf, Problem> {
    make_folder(folder, PRIVATE_FOLDER)?;
    // The variables need absolute paths to work from any directory.
    let folder = folder
        .canonicalize()
        .map_err(|error| problem("read", folder, &error))?;
    for (name, content) in [
        (CA, &credentials.ca_pem),
        (CERTIFICATE, &credentials.certificate_pem),
        (KEY, &*credentials.key_pem),
        (ENVIRONMENT, &environment(&folder, &credentials.server)),
    ] {
        write_private(&folder.join(name), content.as_bytes(), force)?;
    }
    Ok(folder.join(ENVIRONMENT))
}

fn environment(folder: &Path, server: &str) -> String {
    let path = |name: &str| folder.join(name).display().to_string();
    [
        ("ETCDCTL_API", "3".to_owned()),
        ("ETCDCTL_ENDPOINTS", server.to_owned()),
        ("ETCDCTL_CACERT", path(CA)),
        ("ETCDCTL_CERT", path(CERTIFICATE)),
        ("ETCDCTL_KEY", path(KEY)),
    ]
    .map(|(name, value)| format!("export {name}={}\n", quoted(&value)))
    .concat()
}

/// Quotes `text` for a POSIX shell.
fn quoted(text: &str) -> String {
    format!("'{}'", text.replace('\'', r"'\''"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;
    use std::process::Command;

    #[test]
    fn a_shell_reads_the_variables() {
        let base = tempfile::tempdir().unwrap();
        let folder = base.path().join("it's $(odd) `here`");
        let credentials = Credentials {
            server: "https://10.0.0.1:2379".into(),
            ca_pem: "CA".into(),
            certificate_pem: "CERT".into(),
            key_pem: "KEY".to_owned().into(),
            ..Credentials::default()
        };
        assert_eq!(existing_file(&folder), None);
        let env = write(&folder, &credentials, false).unwrap();
        let output = Command::new("sh")
            .arg("-c")
            .arg(". \"$1\" && cat \"$ETCDCTL_CACERT\" \"$ETCDCTL_CERT\" \"$ETCDCTL_KEY\" && echo $ETCDCTL_ENDPOINTS")
            .arg("sh")
            .arg(&env)
            .output()
            .unwrap();
        assert_eq!(
            String::from_utf8_lossy(&output.stdout),
            "CACERTKEYhttps://10.0.0.1:2379\n"
        );
        let mode = folder.join(KEY).metadata().unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        assert_eq!(existing_file(&folder), Some(folder.join(CA)));
        assert_eq!(
            write(&folder, &credentials, false).unwrap_err().code,
            "file-exists"
        );
        write(&folder, &credentials, true).unwrap();
    }
}
