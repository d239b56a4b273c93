//! Downloads packages with all their dependencies. This machine's apt resolves them for an empty system, in a directory of its own, so
//! nothing changes on this machine. apt also verifies the signatures and resumes downloads.

use super::cache::Cache;
use super::tool;
use crate::artifacts::Platform;
use crate::cli::progress;
use crate::files::problem;
use quorate_proto::debian::version::apt_argument;
use quorate_proto::v1::{AptSource, HostFacts, Problem};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use tokio::process::Command;

/// The releases, with their code names.
pub const RELEASES: [(&str, &str); 6] = [
    ("debian-11", "bullseye"),
    ("debian-12", "bookworm"),
    ("debian-13", "trixie"),
    ("ubuntu-22.04", "jammy"),
    ("ubuntu-24.04", "noble"),
    ("ubuntu-26.04", "resolute"),
];

/// Where the packages come from.
pub struct Sources<'a> {
    /// The cluster file's source, or that of Kubernetes.
    pub extra: Option<AptSource>,
    /// `URL` or `RELEASE=URL`.
    pub mirrors: &'a [String],
    pub keyring: Option<&'a Path>,
}

/// The apt repository of a Kubernetes version, unless the user has named another.
pub fn kubernetes_repository(named: Option<&str>, version: &str) -> String {
    let minor = version.rsplit_once('.').map_or(version, |it| it.0);
    let url = named.map_or_else(
        || format!("https://pkgs.k8s.io/core:/stable:/{minor}/deb"),
        str::to_owned,
    );
    format!("{}/", url.trim_end_matches('/'))
}

pub async fn kubernetes_source(cache: &Cache<'_>, repository: &str) -> Result<AptSource, Problem> {
    let key = cache.document(&format!("{repository}Release.key")).await?;
    Ok(AptSource {
        line: format!("Types: deb\nURIs: {repository}\nSuites: /\n"),
        key_pem: String::from_utf8_lossy(&key).into_owned(),
    })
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
    let mirror = mirror(sources, platform)?;
    let config = cache.scratch_file("apt.conf")?;
    configure(&config, &folder, sources, mirror, platform)
        .map_err(|error| problem("write", &folder, &error))?;
    let apt = async |arguments: &[&str], packages: &[String]| {
        let bar = progress::percent(cache.console, &format!("packages for {platform}"));
        let mut command = Command::new("apt-get");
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
        let output = tool::run(&mut command, |line| {
            percent(line)
                .into_iter()
                .for_each(|it| bar.set_position(it))
        })
        .await;
        output.map_err(|it| it.at(platform.to_string()))
    };
    // A source that fails may not be needed.
    let updated = apt(&["update", "--error-on=any"], &[]).await;
    let argument = |text: &String| match text.split_once('=') {
        Some((package, version)) => apt_argument(package, Some(version)),
        None => text.clone(),
    };
    let wanted = Vec::from_iter(wanted.iter().map(argument));
    let planned = apt(&["install", "--simulate"], &wanted).await.map_err(|mut problem| {
        problem.cause.extend(updated.err().map(|it| format!("\n{}", it.cause)));
        problem.next("check the version and install.apt in the cluster file, and --mirror; this command needs apt, so run it on Debian or Ubuntu")
    })?;
    apt(&["install", "--download-only"], &wanted)
        .await
        .map_err(|it| it.next("run the command again; downloads resume"))?;
    Ok(planned
        .lines()
        .filter_map(file_name)
        .map(|it| folder.join("archives").join(it))
        .collect())
}

/// From `Inst socat (1.7.4.4-2 Debian:12.5/stable [amd64])`.
fn file_name(line: &str) -> Option<String> {
    let (package, rest) = line.strip_prefix("Inst ")?.split_once(" (")?;
    let (rest, _) = rest.split_once("])")?;
    let (version, architecture) = (rest.split(' ').next()?, rest.rsplit('[').next()?);
    Some(format!(
        "{}_{}_{architecture}.deb",
        package.split(':').next()?,
        version.replace(':', "%3a")
    ))
}

/// The distribution's source. `None` stands for this machine's own sources.
fn mirror(sources: &Sources<'_>, platform: &Platform) -> Result<Option<String>, Problem> {
    let release = &platform.release;
    let named = sources
        .mirrors
        .iter()
        .find_map(|it| it.strip_prefix(&format!("{release}=")));
    let named = named.or(sources
        .mirrors
        .iter()
        .map(String::as_str)
        .find(|it| !it.contains('=')));
    let suite = RELEASES.iter().find(|it| it.0 == release).map(|it| it.1);
    let (url, suite) = match named.zip(suite) {
        Some(found) => found,
        None if *release == own_platform().release => return Ok(None),
        None => {
            return Err(Problem::new(
                "mirror-needed",
                format!("this machine has no package sources for {release}"),
            )
            .next(format!(
                "name a mirror of that distribution: --mirror {release}=URL"
            )));
        }
    };
    let distribution = release.split('-').next().unwrap_or_default();
    let keyring = sources.keyring.map_or_else(
        || format!("/usr/share/keyrings/{distribution}-archive-keyring.gpg").into(),
        Path::to_owned,
    );
    let keyring = keyring.canonicalize().map_err(|error| {
        problem("read", &keyring, &error).next(format!("install the package {distribution}-archive-keyring, or name the mirror's keys with --keyring"))
    })?;
    let components = if distribution == "ubuntu" {
        "main universe"
    } else {
        "main"
    };
    Ok(Some(format!(
        "Types: deb\nURIs: {url}\nSuites: {suite} {suite}-updates\nComponents: {components}\nSigned-By: {}\n",
        keyring.display()
    )))
}

/// The machine's own settings, such as a proxy, stay in effect. Its hooks do not, because they act on the machine.
fn configure(
    config: &Path,
    folder: &Path,
    sources: &Sources<'_>,
    mirror: Option<String>,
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
    let extra = sources.extra.as_ref().map_or("", |it| &it.line);
    if let Some(source) = &sources.extra {
        let key = config.with_file_name("key.asc");
        fs::write(&key, &source.key_pem)?;
        let fields = extra.lines().filter(|it| !it.trim_end().ends_with(':'));
        fs::write(
            parts.join("quorate-extra.sources"),
            format!(
                "{}\nSigned-By: {}\n",
                Vec::from_iter(fields).join("\n"),
                key.display()
            ),
        )?;
    }
    match mirror {
        Some(stanza) => fs::write(parts.join("quorate-mirror.sources"), stanza)?,
        None => copy_own_sources(
            &parts,
            extra.lines().find_map(|it| it.strip_prefix("URIs: ")),
        )?,
    }
    let status = config.with_file_name("status");
    fs::write(&status, "")?;
    let (status, parts, folder, architecture) = (
        status.display(),
        parts.display(),
        folder.display(),
        &platform.architecture,
    );
    let text = format!(
        r#"#clear APT::Architectures;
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

/// apt reads no source at all if one is listed twice with different keys, so a file that lists `except` is left out.
fn copy_own_sources(to: &Path, except: Option<&str>) -> io::Result<()> {
    let parts = fs::read_dir("/etc/apt/sources.list.d")
        .into_iter()
        .flatten()
        .flatten();
    for file in parts
        .map(|it| it.path())
        .chain(["/etc/apt/sources.list".into()])
    {
        if let (Ok(text), Some(name)) = (fs::read_to_string(&file), file.file_name())
            && except.is_none_or(|it| !text.contains(it.trim_end_matches('/')))
        {
            fs::write(to.join(name), text)?;
        }
    }
    Ok(())
}

/// The images of this package's kubeadm, which has to be built for this machine.
pub async fn kubeadm_images(
    cache: &Cache<'_>,
    package: &Path,
    version: &str,
) -> Result<Vec<String>, Problem> {
    let root = cache.scratch_file("kubeadm")?;
    tool::run(
        Command::new("dpkg-deb")
            .arg("--extract")
            .arg(package)
            .arg(&root),
        |_| (),
    )
    .await?;
    let mut kubeadm = Command::new(root.join("usr/bin/kubeadm"));
    let listed = tool::run(
        kubeadm.args(["config", "images", "list", "--kubernetes-version", version]),
        |_| (),
    )
    .await?;
    Ok(listed.lines().map(str::to_owned).collect())
}

#[cfg(test)]
mod tests {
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
