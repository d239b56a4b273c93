//! Runs kubeadm. Its configuration file is on tmpfs and exists only while the command runs.

use crate::context::Context;
use crate::host::files;
use crate::host::tool::{Output, Tool};
use quorate_proto::v1::{Code, Problem};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};

pub const KUBEADM: &str = "kubeadm";

/// Runs `kubeadm init phase ...`.
pub async fn phase(context: &Context, words: &[&str], config: &str) -> Result<(), Problem> {
    let words: Vec<&str> = ["init", "phase"].iter().chain(words).copied().collect();
    kubeadm(context, &words, config).await
}

/// Runs kubeadm with these arguments and this configuration, which may contain a token.
pub async fn kubeadm(context: &Context, words: &[&str], config: &str) -> Result<(), Problem> {
    let say = |line: &str| report_line(context, line);
    run(context, KUBEADM, words, config, &say).await.map(drop)
}

/// Runs kubeadm and returns its standard output.
pub async fn capture_stdout(
    context: &Context,
    words: &[&str],
    config: &str,
) -> Result<String, Problem> {
    let output = run(context, KUBEADM, words, config, &|_| ()).await?;
    Ok(output.stdout)
}

/// Runs `kubeadm init phase ... --dry-run`, and returns the files that the phase would write, by name.
pub async fn dry_run(
    context: &Context,
    program: &str,
    words: &[&str],
    config: &str,
) -> Result<BTreeMap<String, String>, Problem> {
    let folder = dry_run_folder(context);
    files::remove_tree(&folder)?;
    files::make_folder(&folder, 0o700)?;
    let words = [&["init", "phase"][..], words, &["--dry-run"][..]].concat();
    run(context, program, &words, config, &|_| ()).await?;
    // Older versions of kubeadm write to a subdirectory with a random name.
    let mut written = BTreeMap::new();
    let mut folders = vec![folder.clone()];
    while let Some(parent) = folders.pop() {
        for name in files::entries(&parent)? {
            let path = parent.join(&name);
            if path.is_dir() {
                folders.push(path);
            } else {
                written.insert(name, files::read_text(&path)?);
            }
        }
    }
    files::remove_tree(&folder)?;
    Ok(written)
}

fn dry_run_folder(context: &Context) -> PathBuf {
    context.paths.runtime().join("kubeadm/dry-run")
}

/// `program` is the installed kubeadm, or the path of another.
pub async fn run(
    context: &Context,
    program: &str,
    words: &[&str],
    config: &str,
    say: &(dyn Fn(&str) + Send + Sync),
) -> Result<Output, Problem> {
    let file = ConfigFile::write(context, config)?;
    let output = Tool::new(program)
        .args(words.iter().copied())
        .args(["--config", &file.0.display().to_string()])
        // kubeadm runs only briefly, and would spend a third of that time on garbage collection.
        .env("GOGC", "800")
        .env("KUBEADM_INIT_DRYRUN_DIR", dry_run_folder(context))
        .timeout(context.time_left())
        .on_line(say)
        .run()
        .await?;
    check_exit(words, &output)?;
    Ok(output)
}

pub fn check_exit(words: &[&str], output: &Output) -> Result<(), Problem> {
    if output.success() {
        return Ok(());
    }
    Err(Problem::new(Code::KubeadmFailed, reason(output))
        .at(format!("kubeadm {}", words.join(" ")))
        .next("check kubeadm's output in the step's log; the step is safe to retry"))
}

pub fn report_line(context: &Context, line: &str) {
    let line = line.trim();
    if !line.is_empty() {
        context.say(line);
    }
}

/// The lines that kubeadm marks as errors, or else its last line.
fn reason(output: &Output) -> String {
    let lines = || {
        output
            .stderr
            .lines()
            .map(str::trim)
            .filter(|line| !line.is_empty())
    };
    let named: Vec<&str> = lines()
        .filter(|line| line.starts_with("[ERROR") || line.starts_with("error"))
        .collect();
    if !named.is_empty() {
        return named.join(" | ");
    }
    lines()
        .rfind(|line| !line.starts_with("To see the stack trace"))
        .map_or_else(|| format!("exit code {}", output.code), str::to_owned)
}

/// The file is removed on drop. It is on tmpfs, so a power failure removes it too.
struct ConfigFile(PathBuf);

impl ConfigFile {
    fn write(context: &Context, text: &str) -> Result<Self, Problem> {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let name = format!(
            "{}-{}.yaml",
            Path::new(&context.order.id)
                .file_name()
                .map(|name| name.to_string_lossy().into_owned())
                .unwrap_or_default(),
            NEXT.fetch_add(1, Ordering::Relaxed)
        );
        let path = context.paths.runtime().join("kubeadm").join(name);
        files::write_atomic(&path, text.as_bytes(), 0o600)?;
        Ok(ConfigFile(path))
    }
}

impl Drop for ConfigFile {
    fn drop(&mut self) {
        let _ = files::remove(&self.0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failed(stderr: &str) -> String {
        reason(&Output {
            code: 1,
            stderr: stderr.to_owned(),
            ..Output::default()
        })
    }

    #[test]
    fn prefers_lines_that_kubeadm_marks_as_errors() {
        assert_eq!(
            failed(
                "W1120 a warning\nerror execution phase preflight: x\n\t[ERROR Port-6443]: in use\nTo see the stack trace...\n"
            ),
            "error execution phase preflight: x | [ERROR Port-6443]: in use"
        );
        assert_eq!(
            failed("something\nlast\nTo see the stack trace of this error\n\n"),
            "last"
        );
        assert_eq!(failed(""), "exit code 1");
    }
}
