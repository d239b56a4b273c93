//! `quorate kubeconfig`: has the cluster CA sign a locally generated key.

use super::user::make_key;
use super::{Session, resolve_cluster};
use crate::args::KubeconfigArgs;
use crate::connect::{Api, Client};
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::kubeconfig::merge_file;
use crate::streams::Streams;
use crate::{etcd_credentials, files};
use quorate_proto::v1::{Distribution, SignUserRequest, StatusRequest};
use quorate_text::kubeconfig::{self, Credentials};
use quorate_text::{clean, clean_path, units};
use std::path::{Path, PathBuf};
use zeroize::Zeroizing;

/// The user name if neither `--user` nor the context has one.
const DEFAULT_USER: &str = "admin";

/// Where the credentials go. This is checked before anything is signed.
enum Target {
    Print,
    File(PathBuf),
    Merge(PathBuf),
    Folder(PathBuf),
}

pub async fn run(session: &Session<'_>, args: KubeconfigArgs) -> Outcome<Exit> {
    let api = &session.open().await?;
    let cluster = resolve_cluster(api, args.cluster.name()).await?;
    let distribution = distribution(api, &cluster).await?;
    let target = target(&args, &cluster, distribution, merge_target())?;
    let credentials = sign(api, &cluster, &args).await?;
    save(session.streams, &credentials, target, args.force)?;
    session.streams.note(format!(
        "Credentials for {} are valid for {}.",
        clean(&credentials.user),
        units::duration(args.ttl)
    ));
    Ok(Exit::Ok)
}

async fn distribution(api: &Api<'_>, cluster: &str) -> Outcome<Distribution> {
    let request = StatusRequest {
        cluster: cluster.to_owned(),
        page_size: 1,
        ..StatusRequest::default()
    };
    let status = api.call(Client::status, request).await?;
    let found = status.clusters.iter().find(|one| one.name == cluster);
    Ok(found.map_or(Distribution::Unspecified, |one| one.distribution()))
}

async fn sign(api: &Api<'_>, cluster: &str, args: &KubeconfigArgs) -> Outcome<Credentials> {
    let key = make_key()?;
    let own = Some(api.context.user()).filter(|name| !name.is_empty());
    let user = args
        .user
        .clone()
        .or(own)
        .unwrap_or_else(|| DEFAULT_USER.to_owned());
    let request = SignUserRequest {
        cluster: cluster.to_owned(),
        csr_pem: key.csr_pem.clone(),
        user: user.clone(),
        validity_seconds: units::seconds(args.ttl),
    };
    let response = api.long(Client::sign_user, request).await?;
    Ok(Credentials::new(user, key, response)?)
}

fn target(
    args: &KubeconfigArgs,
    cluster: &str,
    distribution: Distribution,
    merge_into: Option<PathBuf>,
) -> Outcome<Target> {
    let print = args.file.as_deref() == Some(Path::new("-"));
    let target = match (distribution, &args.file) {
        (Distribution::Etcd, _) if print || args.merge => {
            return Err(Failure::usage(
                "an etcd cluster has no kubeconfig; its certificates are written to a directory",
                "specify one with -f DIR",
            ));
        }
        (Distribution::Etcd, Some(folder)) => Target::Folder(folder.clone()),
        (Distribution::Etcd, None) => Target::Folder(PathBuf::from(format!("{cluster}-etcd"))),
        (Distribution::Kubeadm | Distribution::Unspecified, _) if print => Target::Print,
        (Distribution::Kubeadm | Distribution::Unspecified, Some(file)) => {
            Target::File(file.clone())
        }
        (Distribution::Kubeadm | Distribution::Unspecified, None) => {
            Target::Merge(merge_into.ok_or_else(|| {
                Failure::usage(
                    "cannot find ~/.kube/config because HOME is not set",
                    "specify a file with -f OUT",
                )
            })?)
        }
    };
    let existing = match &target {
        Target::File(file) => Some(file.clone()).filter(|file| file.exists()),
        Target::Folder(folder) => etcd_credentials::existing_file(folder),
        Target::Print | Target::Merge(_) => None,
    };
    match existing {
        Some(path) if !args.force => Err(files::exists(&path).into()),
        Some(_) | None => Ok(target),
    }
}

/// Like kubectl, uses the first file in `KUBECONFIG`, or else `~/.kube/config`.
fn merge_target() -> Option<PathBuf> {
    let listed = std::env::var_os("KUBECONFIG").unwrap_or_default();
    let first = std::env::split_paths(&listed).find(|path| !path.as_os_str().is_empty());
    let home = || std::env::var_os("HOME").filter(|home| !home.is_empty());
    first.or_else(|| home().map(|home| PathBuf::from(home).join(".kube/config")))
}

fn save(streams: &Streams, credentials: &Credentials, target: Target, force: bool) -> Outcome<()> {
    let text = || Zeroizing::new(kubeconfig::text(credentials));
    let note = match target {
        Target::Print => return streams.print(&text()),
        Target::File(path) => {
            files::write_private(&path, text().as_bytes(), force)?;
            let path = clean_path(&path);
            format!("To use it, run: kubectl --kubeconfig {path} get nodes")
        }
        Target::Merge(path) => {
            let backup = merge_file(&path, credentials, force)?;
            let backup =
                backup.map(|it| format!("\nBackup of the previous file: {}", clean_path(&it)));
            let path = clean_path(&path);
            let context = clean(&credentials.cluster);
            format!("Merged into {path} and switched to context {context}.")
                + &backup.unwrap_or_default()
        }
        Target::Folder(folder) => {
            let env = clean_path(&etcd_credentials::write(&folder, credentials, force)?);
            format!("To use it, run: . {env} && etcdctl endpoint status -w table")
        }
    };
    streams.note(note);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args::{Cli, Command};
    use clap::Parser;

    fn args(line: &str) -> KubeconfigArgs {
        let words = ["quorate", "kubeconfig", "prod"]
            .into_iter()
            .chain(line.split_whitespace());
        let cli = Cli::try_parse_from(words).unwrap();
        let Command::Kubeconfig(args) = cli.command else {
            panic!("{:?}", cli.command);
        };
        args
    }

    #[test]
    fn chooses_the_target() {
        let folder = tempfile::tempdir().unwrap();
        let existing = folder.path().join("taken");
        std::fs::write(&existing, "x").unwrap();
        let existing_line = format!("-f {}", existing.display());
        let force_line = format!("{existing_line} --force");
        use Distribution::{Etcd, Kubeadm};
        let home = || Some(PathBuf::from("/home/a/.kube/config"));
        let overwritten = format!("file {}", existing.display());
        for (line, distribution, home, want) in [
            ("", Kubeadm, home(), "merge /home/a/.kube/config"),
            ("--merge", Kubeadm, home(), "merge /home/a/.kube/config"),
            ("", Kubeadm, None, "exit 2"),
            ("-f -", Kubeadm, home(), "print"),
            ("-f new", Kubeadm, home(), "file new"),
            (&existing_line, Kubeadm, home(), "exit 1"),
            (&force_line, Kubeadm, home(), &overwritten),
            ("", Etcd, home(), "folder prod-etcd"),
            ("-f here", Etcd, home(), "folder here"),
            ("-f -", Etcd, home(), "exit 2"),
            ("--merge", Etcd, home(), "exit 2"),
        ] {
            let got = match target(&args(line), "prod", distribution, home) {
                Ok(Target::Print) => "print".to_owned(),
                Ok(Target::File(path)) => format!("file {}", path.display()),
                Ok(Target::Merge(path)) => format!("merge {}", path.display()),
                Ok(Target::Folder(path)) => format!("folder {}", path.display()),
                Err(failure) => format!("exit {}", failure.exit.code()),
            };
            assert_eq!(got, want, "{line:?} {distribution:?}");
        }
    }
}
