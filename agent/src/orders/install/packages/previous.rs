//! Rebuilds installed packages from dpkg's database, so that a rollback needs neither the old artifact nor the old apt source.

use super::installed::Installed;
use super::{apt, dpkg_repair};
use crate::context::Context;
use crate::host::tool::Tool;
use crate::host::{files, tool};
use crate::state::rollback::Rollback;
use quorate_proto::v1::Problem;
use std::path::Path;

/// The fields of dpkg's status that a package's control file must not have.
const STATUS_FIELDS: [&str; 5] = [
    "Status:",
    "Conffiles:",
    "Config-Version:",
    "Triggers-Pending:",
    "Triggers-Awaited:",
];

pub async fn keep(
    context: &Context,
    packages: &[String],
    installed: &Installed,
    rollback: &mut Rollback,
) -> Result<(), Problem> {
    for package in packages {
        if let Some(version) = installed.version(package)
            && !rollback.record.packages.contains_key(package)
        {
            context.say(format!("keeping {package} {version} for a rollback"));
            repack(context, package, &rollback.package_file(package)).await?;
            rollback
                .record
                .packages
                .insert(package.clone(), version.to_owned());
            if installed.held(package) {
                rollback.record.held.insert(package.clone());
            }
            rollback.save()?;
        }
    }
    Ok(())
}

/// Reinstalls the previous packages. The binaries return with the other files.
pub async fn restore(context: &Context, rollback: &Rollback) -> Result<(), Problem> {
    if rollback.record.packages.is_empty() {
        return Ok(());
    }
    let installed = Installed::read().await?;
    // The previous version replaces a package that cannot be repaired.
    if let Err(problem) = dpkg_repair::repair(context, &installed.broken).await {
        context.say(problem.to_string());
    }
    let mut debs = Vec::new();
    for (package, version) in &rollback.record.packages {
        if installed.version(package) != Some(version.as_str()) {
            context.say(format!("reinstalling {package} {version}"));
            debs.push(rollback.package_file(package).display().to_string());
        }
    }
    if !debs.is_empty() {
        let _held = dpkg_repair::lock(context).await?;
        dpkg_repair::locked_dpkg()
            .arg("--install")
            .args(debs)
            .timeout(context.time_left())
            .ok()
            .await?;
    }
    let held: Vec<String> = rollback.record.held.iter().cloned().collect();
    apt::hold(&held).await
}

async fn repack(context: &Context, package: &str, deb: &Path) -> Result<(), Problem> {
    let root = files::with_suffix(deb, ".tree");
    files::make_folder(deb.parent().unwrap_or(Path::new("/")), 0o700)?;
    files::remove_tree(&root)?;
    let meta = root.join("DEBIAN");
    files::make_folder(&meta, 0o755)?;
    let control = control(&query(&["--status", package]).await?);
    files::write_atomic(&meta.join("control"), control.as_bytes(), 0o644)?;
    let names = query(&["--control-list", package]).await?;
    for name in names.lines() {
        let text = query(&["--control-show", package, name]).await?;
        let mode = if text.starts_with("#!") { 0o755 } else { 0o644 };
        files::write_atomic(&meta.join(name), text.as_bytes(), mode)?;
    }
    let listed = query(&["--listfiles", package]).await?;
    let verified = Tool::new("dpkg").args(["--verify", package]).run().await?;
    let contents = copy_contents(&root, &without_edited(&listed, &verified.stdout))?;
    // dpkg-query does not list this control file.
    let conffiles = conffiles(
        &query(&["--show", "--showformat", "${Conffiles}", package]).await?,
        &contents,
    );
    files::write_atomic(&meta.join("conffiles"), conffiles.as_bytes(), 0o644)?;
    let tree = root.display().to_string();
    let file = deb.display().to_string();
    let build = Tool::new("dpkg-deb").args(["-Znone", "--build", &tree, &file]);
    build.timeout(context.time_left()).ok().await?;
    files::flush(deb)?;
    files::remove_tree(&root)
}

/// Leaves out the configuration files that were edited. dpkg would take them for the package's own, and let the next upgrade replace them.
fn without_edited(listed: &str, verified: &str) -> String {
    let edited = verified.lines().filter_map(|it| it.split_once(" c "));
    let edited: Vec<&str> = edited.map(|it| it.1).collect();
    let kept = listed.lines().filter(|it| !edited.contains(it));
    kept.flat_map(|it| [it, "\n"]).collect()
}

/// Copies the package's files that exist to `root`, and returns those that are not directories.
fn copy_contents(root: &Path, listed: &str) -> Result<Vec<String>, Problem> {
    let mut contents = Vec::new();
    for path in listed
        .lines()
        .filter(|it| it.starts_with('/') && *it != "/.")
    {
        let Ok(metadata) = Path::new(path).symlink_metadata() else {
            continue;
        };
        let target = root.join(path.trim_start_matches('/'));
        // A directory of the package may be a link on this host, as /lib is.
        if metadata.is_dir() || listed.contains(&format!("\n{path}/")) {
            files::make_folder(&target, 0o755)?;
        } else {
            files::make_folder(target.parent().unwrap_or(root), 0o755)?;
            let copied = match std::fs::read_link(path) {
                Ok(link) => std::os::unix::fs::symlink(link, &target),
                Err(_) => std::fs::copy(path, &target).map(drop),
            };
            copied.map_err(files::cannot("copy a package's file", Path::new(path)))?;
            contents.push(path.to_owned());
        }
    }
    Ok(contents)
}

async fn query(arguments: &[&str]) -> Result<String, Problem> {
    tool::stdout("dpkg-query", arguments).await
}

fn conffiles(listed: &str, contents: &[String]) -> String {
    let paths = listed.lines().filter_map(|it| it.split_whitespace().next());
    let present = paths.filter(|path| contents.iter().any(|it| it == path));
    present.flat_map(|path| [path, "\n"]).collect()
}

fn control(status: &str) -> String {
    let mut text = String::new();
    let mut skipping = false;
    for line in status.lines() {
        if !line.starts_with(' ') {
            skipping = STATUS_FIELDS.iter().any(|it| line.starts_with(it));
        }
        if !skipping {
            text.extend([line, "\n"]);
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_control_file_has_no_status_fields() {
        let status =
            "Package: a\nStatus: hold ok installed\nConffiles:\n /etc/a 12\nDescription: b\n c\n";
        assert_eq!(control(status), "Package: a\nDescription: b\n c\n");
        let contents = ["/etc/a".to_owned()];
        assert_eq!(
            conffiles(" /etc/a 12\n /etc/gone 34", &contents),
            "/etc/a\n"
        );
    }
}
