//! Downloads packages with all their dependencies. This machine's apt resolves them for an empty system, in a directory of its own, so
//! nothing changes on this machine. apt also verifies the signatures and resumes downloads.

use super::cache::Cache;
use super::distribution::{Mirrors, SourceFile};
use super::{repository, tool};
use crate::progress;
use quorate_artifacts::Platform;
use quorate_proto::debian::repository::copying;
use quorate_proto::debian::version::apt_argument;
use quorate_proto::v1::{AptSource, HostFacts, Problem};
use quorate_system::clock;
use quorate_system::files::problem;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Stdio;

/// The key of [`Sources::extra`], beside apt's configuration.
const KEY_FILE: &str = "key.asc";

/// Where the packages come from.
pub struct Sources<'a> {
    /// The cluster file's source, or that of Kubernetes.
    pub extra: Option<AptSource>,
    pub mirrors: Mirrors<'a>,
}

pub fn own_platform() -> Platform {
    let text = fs::read_to_string("/etc/os-release").unwrap_or_default();
    let name = text
        .lines()
        .find_map(|it| it.strip_prefix("PRETTY_NAME="))
        .unwrap_or_default();
    Platform::of(&HostFacts {
        os: name.trim_matches('"').to_owned(),
        architecture: std::env::consts::ARCH.to_owned(),
        ..HostFacts::default()
    })
}

/// Each of `wanted` is `NAME` or `NAME=VERSION`.
pub async fn download(
    cache: &Cache<'_>,
    sources: &Sources<'_>,
    platform: &Platform,
    wanted: &[String],
) -> Result<Vec<PathBuf>, Problem> {
    let folder = cache.folder.join(format!(
        "apt/{}-{}",
        platform.release, platform.architecture
    ));
    let mirror = sources.mirrors.sources(platform)?;
    let config = cache.scratch_file("apt.conf")?;
    configure(&config, &folder, sources, mirror, platform)
        .map_err(|error| problem("write", &folder, &error))?;
    let apt = async |arguments: &[&str], packages: &[String]| {
        let bar = progress::percent(cache.streams, &format!("packages for {platform}"));
        let mut command = tool::download_command("apt-get");
        command
            .arg("-c")
            .arg(&config)
            .args(arguments)
            .arg("--")
            .args(packages);
        let percent = |line: &str| {
            line.strip_prefix("dlstatus:")?
                .split([':', '.'])
                .nth(1)?
                .parse()
                .ok()
        };
        let output = tool::run_with(&mut command, Stdio::null(), |line| {
            percent(line)
                .into_iter()
                .for_each(|it| bar.set_position(it))
        })
        .await;
        output.map_err(|it| it.at(platform.to_string()))
    };
    // A source that fails may not be needed.
    let update = async || apt(&["update", "--error-on=any"], &[]).await;
    let mut updated = update().await;
    // Before Debian 13, apt refuses an expired key.
    if updated.is_err()
        && let Some(source) = &sources.extra
        && let Some(key) =
            repository::renewed_key(cache, source, clock::unix().unsigned_abs()).await
    {
        let file = config.with_file_name(KEY_FILE);
        fs::write(&file, key).map_err(|error| problem("write", &file, &error))?;
        updated = update().await;
    }
    let argument = |text: &String| match text.split_once('=') {
        Some((package, version)) => apt_argument(package, Some(version)),
        None => text.clone(),
    };
    let wanted = Vec::from_iter(wanted.iter().map(argument));
    let planned = apt(&["install", "--simulate"], &wanted).await.map_err(|mut problem| {
        problem.cause.extend(updated.err().map(|it| format!("\n{}", it.cause)));
        problem.next("check version, install.apt and install.packages in the cluster file, and name a mirror that has this platform with --mirror RELEASE/ARCH=URL; this command needs apt, so run it on Debian or Ubuntu")
    })?;
    if !has_security_suite(&folder) {
        cache.streams.note(format!(
            "warning: no security suite was found for {platform}, so the packages may be too old for updated nodes; name it with a further --mirror"
        ));
    }
    apt(&["install", "--download-only"], &wanted)
        .await
        .map_err(|it| it.next("run the command again; downloads resume"))?;
    Ok(planned
        .lines()
        .filter_map(file_name)
        .map(|it| folder.join("archives").join(it))
        .collect())
}

fn has_security_suite(folder: &Path) -> bool {
    let lists = fs::read_dir(folder.join("lists")).into_iter().flatten();
    let mut names = lists.flatten().map(|it| it.file_name());
    names.any(|it| it.to_string_lossy().contains("-security_main_"))
}

/// From `Inst socat (1.7.4.4-2 Debian:12.5/stable [amd64])`.
fn file_name(line: &str) -> Option<String> {
    let (package, rest) = line.strip_prefix("Inst ")?.split_once(" (")?;
    let (rest, _) = rest.split_once("])")?;
    let version = rest.split(' ').next()?;
    let architecture = rest.rsplit('[').next()?;
    Some(format!(
        "{}_{}_{architecture}.deb",
        package.split(':').next()?,
        version.replace(':', "%3a")
    ))
}

/// The machine's own settings, such as a proxy, stay in effect. Its hooks do not, because they act on the machine. Neither does its
/// variant of the architecture, such as amd64v3, whose packages need a newer processor than a node may have.
fn configure(
    config: &Path,
    folder: &Path,
    sources: &Sources<'_>,
    mut files: Vec<SourceFile>,
    platform: &Platform,
) -> io::Result<()> {
    let parts = config.with_file_name("sources");
    for it in [
        &parts,
        &folder.join("lists/partial"),
        &folder.join("archives/partial"),
    ] {
        fs::create_dir_all(it)?;
    }
    if let Some(source) = &sources.extra {
        let key = config.with_file_name(KEY_FILE);
        fs::write(&key, &source.key_pem)?;
        let fields = source.line.lines();
        let fields = Vec::from_iter(fields.filter(|it| !it.trim_end().ends_with(':')));
        let stanza = format!("{}\nSigned-By: {}\n", fields.join("\n"), key.display());
        files.push(("quorate-extra.sources".to_owned(), stanza));
    }
    for (name, text) in files {
        fs::write(parts.join(name), copying(&text))?;
    }
    let status = config.with_file_name("status");
    fs::write(&status, "")?;
    let status = status.display();
    let parts = parts.display();
    let folder = folder.display();
    let architecture = &platform.architecture;
    let text = format!(
        r#"#clear APT::Architectures;
#clear APT::Architecture-Variants;
#clear APT::Default-Release;
#clear APT::Update;
#clear APT::Install;
#clear DPkg;
APT {{ Architecture "{architecture}"; Install-Recommends "0"; Install-Suggests "0"; Status-Fd "1"; Get::Assume-Yes "1"; Sandbox::User "root"; }};
APT::Architectures {{ "{architecture}"; }};
Acquire {{ Languages "none"; Retries "3"; }};
Dir::State "{folder}";
Dir::State::lists "{folder}/lists";
Dir::State::status "{status}";
Dir::Cache "{folder}";
Dir::Cache::archives "{folder}/archives";
Dir::Log "{folder}";
Dir::Etc {{ sourcelist "/dev/null"; sourceparts "{parts}"; preferences "/dev/null"; preferencesparts "/dev/null"; }};
"#
    );
    fs::write(config, text)
}

/// The images of this package's kubeadm, which has to be built for this machine.
pub async fn kubeadm_images(
    cache: &Cache<'_>,
    package: &Path,
    version: &str,
) -> Result<Vec<String>, Problem> {
    let root = cache.scratch_file("kubeadm")?;
    let mut dpkg = tool::command("dpkg-deb");
    tool::run(dpkg.arg("--extract").arg(package).arg(&root)).await?;
    let mut kubeadm = tool::command(root.join("usr/bin/kubeadm"));
    kubeadm.args(["config", "images", "list", "--kubernetes-version", version]);
    let listed = tool::run(&mut kubeadm).await?;
    Ok(listed.lines().map(str::to_owned).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::download::distribution;
    use crate::download::tests::cache;
    use sha2::{Digest, Sha256};

    /// Runs this machine's apt, with only a directory as its source.
    #[tokio::test]
    async fn packages_of_a_local_source_end_up_in_the_cache() {
        if !Path::new("/usr/bin/apt-get").exists() {
            return;
        }
        let folder = tempfile::tempdir().unwrap();
        let content = "a package";
        let index = format!(
            "Package: open-iscsi\nVersion: 1:2-3\nArchitecture: arm64\nFilename: a.deb\nSize: {}\nSHA256: {}\n",
            content.len(),
            hex::encode(Sha256::digest(content))
        );
        fs::write(folder.path().join("Packages"), index).unwrap();
        fs::write(folder.path().join("a.deb"), content).unwrap();
        let line = format!("deb [trusted=yes] file:{} /\n", folder.path().display());
        let platform = distribution::parse_platform("debian-12/arm64").unwrap();
        let mirrors = Mirrors {
            named: &[],
            keyring: None,
            own_release: platform.release.clone(),
            own_sources: vec![("local.list".into(), line)],
        };
        let cache = cache(folder.path());
        let extra = None;
        let wanted = ["open-iscsi".to_owned()];
        let files = download(&cache, &Sources { extra, mirrors }, &platform, &wanted).await;
        assert_eq!(fs::read_to_string(&files.unwrap()[0]).unwrap(), content);
    }

    #[test]
    fn file_names_are_read_from_apts_plan() {
        let name = |line| super::file_name(line).unwrap_or_default();
        assert_eq!(
            name("Inst conntrack (1:1.4.7-1+b2 Debian:12.5/stable [amd64]) []"),
            "conntrack_1%3a1.4.7-1+b2_amd64.deb"
        );
        assert_eq!(
            name("Inst netbase (6.4 Debian:12.5/stable, Other:1 [all]) [libc6:amd64 ]"),
            "netbase_6.4_all.deb"
        );
        assert_eq!(name("Conf netbase (6.4 Debian:12.5/stable [all])"), "");
    }
}
