//! Finds and reads the user's context file.

use super::failure::Outcome;
use super::files;
use quorate_proto::v1::{Code, Problem};
use quorate_setup::context_file::ContextFile;
use std::path::{Path, PathBuf};
use zeroize::Zeroizing;

/// Root's context on the coordinator host, written by `quorate init`.
pub const SYSTEM_CONTEXT: &str = "/etc/quorate/context.yaml";
/// Leaves room for five certificates in each field.
const MAX_CONTEXT_BYTES: u64 = 64 * 1024;

/// The paths at which to look for a context file.
#[derive(Clone, Debug, Default)]
pub struct ContextPaths {
    /// `--context` or `QUORATE_CONTEXT`.
    pub explicit: Option<PathBuf>,
    pub config_home: Option<PathBuf>,
    pub system: PathBuf,
}

impl ContextPaths {
    pub fn of_process(explicit: Option<PathBuf>) -> Self {
        let var = |name| {
            std::env::var_os(name)
                .filter(|v| !v.is_empty())
                .map(PathBuf::from)
        };
        ContextPaths {
            explicit,
            config_home: var("XDG_CONFIG_HOME").or_else(|| var("HOME").map(|h| h.join(".config"))),
            system: PathBuf::from(SYSTEM_CONTEXT),
        }
    }
}

pub fn load(paths: &ContextPaths) -> Outcome<ContextFile> {
    Ok(read(&find(paths)?)?)
}

pub fn find(paths: &ContextPaths) -> Outcome<PathBuf> {
    if let Some(path) = &paths.explicit {
        return Ok(path.clone());
    }
    let home = paths.config_home.iter();
    let mut candidates = Vec::from_iter(home.map(|home| home.join("quorate/context.yaml")));
    candidates.push(paths.system.clone());
    if let Some(path) = candidates.iter().find(|path| path.exists()) {
        return Ok(path.clone());
    }
    let tried: Vec<String> = candidates.iter().map(|p| p.display().to_string()).collect();
    Err(Problem::new(Code::ContextMissing, "no context file found")
        .at(tried.join(", "))
        .next("on the coordinator host, use sudo; elsewhere, pass the file from `quorate user create` with --context")
        .into())
}

fn read(path: &Path) -> Result<ContextFile, Problem> {
    let text = files::read_text(path, MAX_CONTEXT_BYTES).map_err(|problem| {
        problem.next("pass another file with --context, or use sudo on the coordinator host")
    })?;
    let text = Zeroizing::new(text);
    // Report only the location, because the parser's message could quote the private key.
    quorate_proto::yaml::from_str(&text).map_err(|error| {
        let line = error.location().map(|at| format!(", line {}", at.line()));
        Problem::new(Code::ContextUnreadable, "invalid context file")
            .at(format!("{}{}", path.display(), line.unwrap_or_default()))
            .because("expected exactly these fields: name, server, ca_pem, cert_pem, key_pem")
            .next(
                "ask an admin for a new one: quorate user create NAME --role ROLE -o context.yaml",
            )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample() -> ContextFile {
        ContextFile {
            name: "lab".into(),
            server: "[fd00::1]:7443".into(),
            ca_pem: "-----BEGIN CERTIFICATE-----\nQ0E=\n-----END CERTIFICATE-----\n".into(),
            cert_pem: "-----BEGIN CERTIFICATE-----\nQ0U=\n-----END CERTIFICATE-----\n".into(),
            key_pem: Zeroizing::new(
                "-----BEGIN PRIVATE KEY-----\nS0VZ\n-----END PRIVATE KEY-----\n".into(),
            ),
        }
    }

    fn save(context: &ContextFile, path: &Path) {
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, context.to_file_text().as_bytes()).unwrap();
    }

    #[test]
    fn round_trips_in_the_released_format() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("context.yaml");
        save(&sample(), &path);
        let paths = ContextPaths {
            explicit: Some(path),
            ..ContextPaths::default()
        };
        let back = load(&paths).unwrap();
        let expected = "\
ca_pem: |
  -----BEGIN CERTIFICATE-----
  Q0E=
  -----END CERTIFICATE-----
cert_pem: |
  -----BEGIN CERTIFICATE-----
  Q0U=
  -----END CERTIFICATE-----
name: lab
server: \"[fd00::1]:7443\"
key_pem: |
  -----BEGIN PRIVATE KEY-----
  S0VZ
  -----END PRIVATE KEY-----
";
        assert_eq!(*sample().to_file_text(), expected);
        assert_eq!(*back.to_file_text(), expected);
        assert!(!format!("{:?}", sample()).contains("S0VZ"));
    }

    #[test]
    fn user_context_precedes_system_context() {
        let folder = tempfile::tempdir().unwrap();
        let home = folder.path().join("config");
        let paths = ContextPaths {
            explicit: None,
            config_home: Some(home.clone()),
            system: folder.path().join("system.yaml"),
        };
        let missing = load(&paths).unwrap_err();
        assert_eq!(missing.problems[0].code, "context-missing");
        assert!(missing.problems[0].r#where.contains("system.yaml"));
        save(&sample(), &paths.system);
        assert_eq!(load(&paths).unwrap().name, "lab");
        let own = ContextFile {
            name: "own".into(),
            ..sample()
        };
        save(&own, &home.join("quorate/context.yaml"));
        assert_eq!(load(&paths).unwrap().name, "own");
    }

    #[test]
    fn errors_do_not_quote_the_key() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("context.yaml");
        for text in [
            "key_pem: S0VZ\nserver: [",
            "key_pem: {a: S0VZ}\nserver: x",
            "S0VZ: 1",
        ] {
            std::fs::write(&path, text).unwrap();
            let failure = read(&path).unwrap_err();
            assert_eq!(failure.code, "context-unreadable");
            assert!(!failure.to_string().contains("S0VZ"), "{failure}");
        }
    }
}
