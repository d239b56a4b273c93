//! The releases' data, and how it is compared with today's.

use anyhow::{Context, Result, bail, ensure};
use quorate_spec::backups::encryptor;
use quorate_state::{ClusterRecord, migrations};
use quorate_store::{Copy, Key, Store, Transaction};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, from_value, json};
use std::collections::BTreeMap;
use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;
use tempfile::TempDir;

/// A release is named by its commit, like the folder of its data.
pub const V0_1: &str = "c6bafd5";
pub const V0_2: &str = "67d21198";
pub const V0_3: &str = "c47807a7";
pub const V0_4: &str = "718503ae";
pub const V0_5: &str = "71e29009";

/// Runs the test on the data of each release.
pub fn each(test: impl Fn(Release) -> Result<()>) -> Result<()> {
    let run = |commit| test(Release::unpack(commit)?).context(commit);
    [V0_1, V0_2, V0_3, V0_4, V0_5].into_iter().try_for_each(run)
}

/// An unpacked copy of a release's data, which a test may change.
pub struct Release {
    pub commit: &'static str,
    folder: TempDir,
}

impl Release {
    pub fn unpack(commit: &'static str) -> Result<Self> {
        let folder = tempfile::tempdir()?;
        let archive = format!("{}/{commit}/data.tar.xz", env!("CARGO_MANIFEST_DIR"));
        let mut tar = Command::new("tar");
        run(tar.arg("-xf").arg(archive).current_dir(&folder))?;
        Ok(Release { commit, folder })
    }

    pub fn backup(&self, name: &str) -> Result<Backup> {
        Backup::read(&self.path("backups").join(name))
    }

    /// The state directory of an agent.
    pub fn agent(&self, name: &str) -> PathBuf {
        self.path("agents").join(name).join("var/lib/quorate-agent")
    }

    /// A location of backups, which `location-key.txt` opens. Ciphertext cannot be compressed, so the cluster's archives are encrypted here.
    pub fn location(&self) -> Result<PathBuf> {
        let key = fs::read_to_string(self.path("location-key.txt"))?;
        let recipient = key.split_whitespace().find(|it| it.starts_with("age1"));
        let recipients = [recipient.context("no public key")?.to_owned()];
        for archive in self.list("location/wiki")? {
            if archive.extension().is_some_and(|it| it == "tar") {
                let encryptor = encryptor(&recipients).map_err(anyhow::Error::msg)?;
                let file = fs::File::create(archive.with_extension("tar.age"))?;
                let mut encrypted = encryptor.wrap_output(file)?;
                encrypted.write_all(&fs::read(&archive)?)?;
                encrypted.finish()?;
                fs::remove_file(archive)?;
            }
        }
        Ok(self.path("location"))
    }

    pub fn path(&self, path: impl AsRef<Path>) -> PathBuf {
        self.folder.path().join(path)
    }

    /// The entries of a folder. An empty folder is an error, so that no test passes without data.
    pub fn list(&self, folder: impl AsRef<Path>) -> Result<Vec<PathBuf>> {
        let folder = self.path(folder);
        let entries = fs::read_dir(&folder).with_context(|| folder.display().to_string())?;
        let paths = entries.map(|entry| Ok(entry?.path()));
        let paths: Vec<PathBuf> = paths.collect::<Result<_>>()?;
        ensure!(!paths.is_empty(), "{} is empty", folder.display());
        Ok(paths)
    }
}

pub fn name(path: &Path) -> String {
    let name = path.file_stem().unwrap_or_default();
    name.to_string_lossy().into_owned()
}

pub fn json(path: &Path) -> Result<Value> {
    let bytes = fs::read(path).with_context(|| path.display().to_string())?;
    Ok(serde_json::from_slice(&bytes)?)
}

/// A backup, read without the coordinator's code.
pub struct Backup {
    pub header: Value,
    pub records: BTreeMap<String, Value>,
}

impl Backup {
    pub fn read(path: &Path) -> Result<Self> {
        let text = fs::read_to_string(path)?;
        // The first and last lines are not "CHECKSUM JSON".
        let parse = |line: &str| serde_json::from_str::<Value>(line.split_once(' ')?.1).ok();
        let mut lines = text.lines().filter_map(parse);
        let header = lines.next().context("no header")?;
        let record = |line: Value| Some((line["key"].as_str()?.to_owned(), line["value"].clone()));
        let records: BTreeMap<_, _> = lines.filter_map(record).collect();
        ensure!(header["records"] == records.len(), "records are missing");
        Ok(Backup { header, records })
    }

    pub fn transaction(&self) -> Result<Transaction> {
        let mut all = Transaction::new();
        for (key, value) in &self.records {
            all = all.put(from_value(json!(key))?, value);
        }
        Ok(all)
    }

    /// The records as today's coordinator works with them.
    pub fn migrated(&self) -> Result<Copy> {
        let store = Store::in_memory();
        let all = self.transaction()?;
        // The caller may be a task, which must not block.
        let written = std::thread::scope(|scope| scope.spawn(|| store.commit_blocking(all)).join());
        written.ok().context("the store has panicked")??;
        Ok(migrations::migrated(&store.copy())?)
    }

    pub fn cluster(&self, name: &str) -> Result<ClusterRecord> {
        let record = self.migrated()?.read(&Key::cluster(name))?;
        record.context("no such cluster")
    }
}

/// Today's program of this name. Cargo puts it in the profile's folder, and the test somewhere below that.
pub fn program(name: &str) -> Result<Command> {
    let test = std::env::current_exe()?;
    let profile = test
        .ancestors()
        .find(|it| it.ends_with("build"))
        .and_then(Path::parent);
    let path = profile
        .context("the test is not in a build folder of Cargo")?
        .join(name);
    ensure!(path.is_file(), "no {name}: run cargo build --workspace");
    Ok(Command::new(path))
}

/// Returns the standard output of a command that has to succeed.
pub fn run(command: &mut Command) -> Result<String> {
    let output = command.output()?;
    ensure!(output.status.success(), "{command:?}: {output:?}");
    Ok(String::from_utf8(output.stdout)?)
}

/// Decodes into today's type and encodes again. A renamed field is lost on the way, even if it has a default.
pub fn round_trip<T: Serialize + DeserializeOwned>(old: &Value) -> Result<()> {
    contains(old, &serde_json::to_value(T::deserialize(old)?)?)
}

/// Checks that `new` has every field of `old` with the same value. It may have more fields.
pub fn contains(old: &Value, new: &Value) -> Result<()> {
    match (old, new) {
        (Value::Object(old), Value::Object(new)) => old.iter().try_for_each(|(key, old)| {
            let new = new.get(key).with_context(|| format!("{key} is missing"))?;
            contains(old, new).with_context(|| key.clone())
        }),
        (Value::Array(old), Value::Array(new)) if old.len() == new.len() => {
            let mut pairs = old.iter().zip(new);
            pairs.try_for_each(|(old, new)| contains(old, new))
        }
        _ if old == new => Ok(()),
        _ => bail!("{old} became {new}"),
    }
}
