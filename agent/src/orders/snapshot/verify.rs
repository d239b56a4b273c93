//! Restores a snapshot into a scratch etcd, counts its objects, and decrypts them if the order has keys.
//! That etcd listens only on sockets in a directory of root's.

use super::{check_space, decrypt};
use crate::context::{Context, Done, Outcome};
use crate::etcd::EtcdClient;
use crate::etcd::image_tool::{self, Purpose};
use crate::etcd::restore::{self, Member};
use crate::host::files;
use quorate_proto::environment;
use quorate_proto::kubeadm::encryption;
use quorate_proto::v1::{Code, Decryption, Problem, VerifySnapshot};
use std::collections::BTreeMap;
use std::fs::File;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;
use tokio::process::Command;

/// etcd takes the host and port of such a URL as the name of a socket in its working directory.
const CLIENT_URL: &str = "unix://client:0";
const PEER_URL: &str = "unix://peer:0";
const CALL_TIMEOUT: Duration = Duration::from_secs(30);
const POLL: Duration = Duration::from_millis(200);
/// Further kinds of keys are counted together, so that the result fits into a message.
const MAX_RESOURCES: usize = 1_000;

pub async fn run(context: &Context, order: &VerifySnapshot) -> Done {
    let folder = context.paths.state().join("scratch-etcd");
    files::remove_tree(&folder)?;
    files::make_folder(&folder, 0o700)?;
    let counted = restore_and_count(context, order, &folder).await;
    files::remove_tree(&folder)?;
    counted
}

async fn restore_and_count(context: &Context, order: &VerifySnapshot, folder: &Path) -> Done {
    let info = restore::verified_snapshot(&context.paths, &context.cluster()?.id, &order.snapshot)?;
    check_space(folder, info.bytes)?;
    let tool = image_tool::of_member(&context.paths, Purpose::Verification).await?;
    let member = Member {
        name: "scratch",
        peer_url: PEER_URL,
        token: "scratch",
    };
    tool.restorer
        .restore(Path::new(&info.location), &member, &folder.join("data"))
        .await?;

    let log = folder.join("log");
    let failed = |cause: String| {
        Problem::new(
            Code::SnapshotNotRestored,
            "etcd does not serve the restored snapshot",
        )
        .at(&info.location)
        .because(cause)
    };
    let mut etcd = Command::from(environment::command(tool.server()))
        .args([
            "--name",
            member.name,
            "--data-dir",
            "data",
            "--listen-peer-urls",
            PEER_URL,
        ])
        .args([
            "--listen-client-urls",
            CLIENT_URL,
            "--advertise-client-urls",
            CLIENT_URL,
        ])
        .current_dir(folder)
        .stdout(Stdio::null())
        .stderr(File::create(&log).map_err(|error| failed(error.to_string()))?)
        .kill_on_drop(true)
        .spawn()
        .map_err(|error| failed(error.to_string()))?;
    let client = EtcdClient::at_socket(folder.join("client:0"), CALL_TIMEOUT);
    let counting = async {
        while client.linearizable_read().await.is_err() {
            tokio::time::sleep(POLL).await;
        }
        count(context, &client).await
    };
    let counted = tokio::select! {
        counted = counting => counted,
        _ = etcd.wait() => Err(failed(files::read_text(&log)?.lines().last().unwrap_or_default().to_owned())),
        () = tokio::time::sleep(context.time_left()) => Err(failed("it did not answer in time".to_owned())),
    };
    // It may have exited already.
    let _ = etcd.kill().await;
    counted
}

async fn count(context: &Context, client: &EtcdClient) -> Done {
    let config = context
        .material
        .as_ref()
        .and_then(|sealed| sealed.files.get(encryption::FLAG));
    let secrets = config.map(|content| encryption::keys(content).unwrap_or_default());
    let mut decryption = Decryption::default();
    let mut counts = BTreeMap::<String, u64>::new();
    let mut after = Vec::new();
    loop {
        let keys = client.keys_after(after).await?;
        for key in &keys {
            let resource = resource(&String::from_utf8_lossy(key));
            let has_room = counts.len() < MAX_RESOURCES || counts.contains_key(&resource);
            *counts
                .entry(if has_room { resource } else { OTHER.to_owned() })
                .or_default() += 1;
        }
        if let Some(secrets) = &secrets {
            client
                .visit(&keys, |key, value| {
                    decrypt::count(&mut decryption, secrets, key, value)
                })
                .await?;
        }
        match keys.into_iter().next_back() {
            Some(last) => after = last,
            None => break,
        }
    }
    let mut outcome = Outcome::done();
    outcome.result.objects = counts;
    outcome.result.decryption = secrets.map(|_| Box::new(decryption));
    Ok(outcome)
}

const OTHER: &str = "(other)";

/// The resource as kubectl names it. For another program's key it is the first directory, because a whole key may be secret.
fn resource(key: &str) -> String {
    match Vec::from_iter(key.trim_start_matches('/').splitn(4, '/'))[..] {
        ["registry", "minions", ..] => "nodes".to_owned(),
        ["registry", "services", "specs", ..] => "services".to_owned(),
        ["registry", "services", "endpoints", ..] => "endpoints".to_owned(),
        ["registry", group, plural, _] if group.contains('.') => format!("{plural}.{group}"),
        ["registry", plural, _, ..] => plural.to_owned(),
        [first, _, ..] => format!("{:.64}/", first),
        _ => OTHER.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_counted_under_the_names_that_users_know() {
        for (key, expected) in [
            ("/registry/secrets/default/a", "secrets"),
            ("/registry/minions/n1", "nodes"),
            ("/registry/services/specs/default/kubernetes", "services"),
            (
                "/registry/cert-manager.io/issuers/default/a",
                "issuers.cert-manager.io",
            ),
            ("/vault/core/keyring", "vault/"),
            ("a-session-token", OTHER),
        ] {
            assert_eq!(resource(key), expected);
        }
    }
}
