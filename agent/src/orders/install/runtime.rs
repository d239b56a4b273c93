//! Configures containerd, restarts it if the configuration has changed, and waits until it responds.

pub mod sandbox_image;

use crate::containerd::config::{
    CNI_ADDONS_DIR, CNI_DEBIAN_DIR, FALLBACK_HOSTS, Generation, HostConfig, Settings,
    default_hosts, is_generated, render,
};
use crate::containerd::{CONFIG, DRAFT, UNIT, access, logins};
use crate::context::Context;
use crate::host::backups::{self, BackupKind};
use crate::host::tool::{self, Tool};
use crate::host::{files, service};
use crate::kubeadm::user_settings::Documents;
use quorate_proto::v1::{Code, ContainerdConfig, NetworkAccess, Problem};
use std::path::{Path, PathBuf};
use std::time::Duration;

const CRICTL: &str = "/etc/crictl.yaml";
const CRICTL_TEXT: &str = "\
# Written by quorate.
runtime-endpoint: unix:///run/containerd/containerd.sock
image-endpoint: unix:///run/containerd/containerd.sock
";
/// containerd loads its plugins in under a second. The rest allows for a slow disk.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);

pub async fn configure(
    context: &Context,
    config: &ContainerdConfig,
    host: &HostConfig,
) -> Result<(), Problem> {
    let (generation, version) = installed().await?;
    let always_pull = Documents::of(context.cluster()?)?.always_pull();
    // The fallback needs local pulls, which run no verifier.
    let has_verifiers = files::readable_entries(&context.paths.at(&host.verifiers()))
        .next()
        .is_some()
        || config
            .drop_ins
            .values()
            .any(|text| text.contains("image-verifier"));
    let settings = Settings {
        fallback: (!has_verifiers && !always_pull).then(|| default_hosts(&version)),
        generation,
        systemd_cgroup: config.systemd_cgroup,
        sandbox_image: config.sandbox_image.clone(),
        restrict_oom_score_adj: config.restrict_oom_score_adj,
    };
    let wanted = context.access().cloned().unwrap_or_default();
    let mut drop_ins = config.drop_ins.clone();
    // The empty name sorts first, so the user's drop-ins override it.
    drop_ins.extend(access::drop_in(&wanted, generation, host).map(|it| (String::new(), it)));
    let text = render(&settings, host, &drop_ins)?;
    if !always_pull && !text.contains(FALLBACK_HOSTS) {
        context.warn("pods with imagePullPolicy: Always need their registry on this node, because containerd has registry.mirrors, registry.configs.tls, image verifiers or settings of the transfer service");
    }
    // A drop-in may have a login too.
    let has_password = logins::record(&context.paths, &text, host)?;
    let mode = if host.private || has_password {
        0o600
    } else {
        0o644
    };
    let previous = write(context, &text, mode).await?;
    write_access_files(context, &wanted).await?;
    cni_plugins(context, generation)?;
    service::enable(UNIT).await?;
    let draft = context.paths.at(DRAFT);
    if draft.exists() || !service::is_active(UNIT).await? {
        context.say("restarting containerd");
        if let Err(problem) = restart().await {
            return Err(roll_back(context, previous, mode, problem).await);
        }
        files::remove(&draft)?;
    }
    check_ready().await?;
    crictl(context)
}

/// The files that the cluster file's proxy and registries have or will have.
pub fn access_files(context: &Context) -> Vec<PathBuf> {
    let wanted = context.access().map(|it| access::files(&context.paths, it));
    wanted
        .unwrap_or_default()
        .into_keys()
        .chain(access::existing_files(&context.paths))
        .collect()
}

async fn write_access_files(context: &Context, wanted: &NetworkAccess) -> Result<(), Problem> {
    for file in access::overriding_files(&context.paths, wanted) {
        let file = context.paths.on_host(&file);
        context.warn(format!("{file} is not quorate's, so it stays and replaces the cluster file's mirrors for this registry"));
    }
    let wanted = access::files(&context.paths, wanted);
    let mut changed = access_files(context);
    changed.retain(|file| files::read_text(file).ok().as_ref() != wanted.get(file));
    let draft = context.paths.at(DRAFT);
    if !changed.is_empty() && !draft.exists() {
        files::write_atomic(&draft, b"", 0o600)?;
    }
    for file in &changed {
        match wanted.get(file) {
            Some(text) => files::write_atomic(file, text.as_bytes(), access::mode(file))?,
            None => access::remove(file)?,
        }
    }
    // An interrupted run may have written or removed the drop-in.
    match draft.exists()
        && (!changed.is_empty() || service::property(UNIT, "NeedDaemonReload").await? == "yes")
    {
        true => service::daemon_reload().await,
        false => Ok(()),
    }
}

pub async fn restart() -> Result<(), Problem> {
    service::restart(UNIT).await?;
    check_ready().await
}

/// Restores the previous configuration, so that a bad setting does not leave the node without a container runtime.
async fn roll_back(
    context: &Context,
    previous: Option<Vec<u8>>,
    mode: u32,
    problem: Problem,
) -> Problem {
    let Some(text) = previous else {
        return problem;
    };
    let back = async {
        BackupKind::Permanent.restore(&context.paths.at(CONFIG), &text, mode)?;
        restart().await?;
        files::remove(&context.paths.at(DRAFT))
    };
    if back.await.is_err() {
        return problem;
    }
    context.say(format!("restored the previous {CONFIG}"));
    problem.next("correct kubernetes.containerd.dropIns in the cluster file or the host's settings; the previous configuration was restored")
}

pub async fn generation() -> Result<Generation, Problem> {
    Ok(installed().await?.0)
}

/// With the output of `containerd --version`.
async fn installed() -> Result<(Generation, String), Problem> {
    let output = tool::stdout("containerd", &["--version"])
        .await
        .map_err(|problem| {
            problem
                .because("containerd is neither installed nor among the packages of this order")
                .next("add containerd's .deb file with `quorate artifacts add`, or set install.hostSources in the cluster file")
        })?;
    let generation = Generation::parse(&output).ok_or_else(|| {
        let what = "this version of containerd is not supported";
        Problem::new(Code::ContainerdVersion, what)
            .at(output.trim())
            .next("install containerd 1.6 or later")
    })?;
    Ok((generation, output))
}

/// Returns the replaced text, if any. containerd validates the new file before it replaces the old one.
async fn write(context: &Context, text: &str, mode: u32) -> Result<Option<Vec<u8>>, Problem> {
    let file = context.paths.at(CONFIG);
    let current = files::read_optional(&file)?;
    if current.as_deref() == Some(text.as_bytes()) {
        return Ok(None);
    }
    let draft = context.paths.at(DRAFT);
    files::write_atomic(&draft, text.as_bytes(), mode)?;
    if let Err(problem) = validate(&draft).await {
        files::remove(&draft)?;
        return Err(problem);
    }
    if file.is_symlink() || current.as_deref().is_some_and(|text| !is_generated(text)) {
        backups::back_up(context, &file)?;
    }
    files::write_atomic(&file, text.as_bytes(), mode)?;
    context.say(format!("wrote {CONFIG}"));
    Ok(current)
}

async fn validate(draft: &Path) -> Result<(), Problem> {
    let output = Tool::new("containerd")
        .args(["--config", &draft.display().to_string(), "config", "dump"])
        .run()
        .await?;
    if output.success() {
        return Ok(());
    }
    Err(Problem::new(Code::ContainerdConfig, format!("containerd rejected its configuration: {}", output.tail(3).join(" | ")))
        .at(CONFIG)
        .because("kubernetes.containerd.dropIns or the host's own configuration has a setting that this containerd does not support")
        .next("correct that setting; the previous configuration is still in place"))
}

/// Add-ons install their plugins in /opt/cni/bin. If containerd supports only one directory, Debian's plugins are copied there.
/// Symlinks would not work, because add-ons see that directory from inside a container.
fn cni_plugins(context: &Context, generation: Generation) -> Result<(), Problem> {
    let from = context.paths.at(CNI_DEBIAN_DIR);
    if generation.is_2_1_or_later() {
        return Ok(());
    }
    let to = context.paths.at(CNI_ADDONS_DIR);
    let mut copied = 0;
    for entry in files::readable_entries(&from) {
        let target = to.join(entry.file_name());
        if target.exists() || !entry.path().is_file() {
            continue;
        }
        files::write_atomic(&target, &files::read(&entry.path())?, 0o755)?;
        copied += 1;
    }
    if copied > 0 {
        context.say(format!("copied {copied} CNI plugins to {CNI_ADDONS_DIR}"));
    }
    Ok(())
}

/// Checks that containerd responds on its socket and that its CRI plugin is running.
async fn check_ready() -> Result<(), Problem> {
    ask_containerd(&["version"]).await?;
    match cri_state(&ask_containerd(&["plugins", "ls"]).await?) {
        Some("ok") => Ok(()),
        state => Err(Problem::new(
            Code::ContainerdCri,
            format!("containerd's CRI plugin is {}", state.unwrap_or("missing")),
        )
        .at(CONFIG)
        .because("a drop-in disables it, or one of its settings is invalid")
        .next("quorate logs NODE containerd")),
    }
}

async fn ask_containerd(arguments: &[&str]) -> Result<String, Problem> {
    let ctr = Tool::new("ctr").args(arguments.iter().copied());
    let answer = ctr.timeout(RESPONSE_TIMEOUT).ok().await;
    answer.map(|it| it.stdout).map_err(|problem| {
        let what = format!("containerd is not responding: {}", problem.what);
        Problem::new(Code::ContainerdSilent, what)
            .at("/run/containerd/containerd.sock")
            .next("quorate logs NODE containerd")
    })
}

/// Returns the status of the CRI gRPC plugin from lines of `TYPE ID PLATFORMS STATUS`.
fn cri_state(listing: &str) -> Option<&str> {
    listing.lines().find_map(|line| {
        let words: Vec<&str> = line.split_whitespace().collect();
        let [kind, id, .., state] = words.as_slice() else {
            return None;
        };
        (kind.starts_with("io.containerd.grpc.v1") && *id == "cri").then_some(*state)
    })
}

fn crictl(context: &Context) -> Result<(), Problem> {
    let places = ["/usr/bin/crictl", "/usr/local/bin/crictl"];
    let installed = places
        .iter()
        .any(|location| context.paths.at(location).exists());
    let file = context.paths.at(CRICTL);
    if installed && file.symlink_metadata().is_err() {
        files::write_atomic(&file, CRICTL_TEXT.as_bytes(), 0o644)?;
        context.say(format!("wrote {CRICTL}"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::orders::testing::{context_at, recording_at, write_file};
    use crate::testing::temp_root::temp_paths;

    #[test]
    fn parses_the_state_of_the_cri_plugin() {
        let header = "TYPE                            ID       PLATFORMS      STATUS\n";
        let other = "io.containerd.snapshotter.v1    zfs      linux/amd64    skip\n";
        let old = "io.containerd.grpc.v1    cri    linux/amd64    ok\n";
        let failed = "io.containerd.grpc.v1    cri    -    error\n";
        let parts = "io.containerd.cri.v1    runtime    linux/amd64    ok\n";
        for (lines, state) in [
            (vec![header, other, old], Some("ok")),
            (vec![header, parts, failed], Some("error")),
            (vec![header, other], None),
        ] {
            assert_eq!(cri_state(&lines.concat()), state);
        }
    }

    #[test]
    fn debian_cni_plugins_are_copied_once_and_overwrite_nothing() {
        let (_root, paths) = temp_paths();
        let [debian, addons] = ["/usr/lib/cni", "/opt/cni/bin"].map(|folder| paths.at(folder));
        for (folder, name, text) in [
            (&debian, "bridge", "debian"),
            (&debian, "loopback", "debian"),
            (&addons, "loopback", "add-on"),
        ] {
            write_file(&folder.join(name), text, 0o644);
        }
        let (context, said) = recording_at(&paths);
        cni_plugins(&context, Generation::One).expect("first");
        cni_plugins(&context, Generation::One).expect("second");
        assert_eq!(said.lines(), ["copied 1 CNI plugins to /opt/cni/bin"]);
        let read = |name: &str| std::fs::read_to_string(addons.join(name)).expect("there");
        assert_eq!(["bridge", "loopback"].map(read), ["debian", "add-on"]);
    }

    #[test]
    fn the_hosts_crictl_configuration_stays() {
        let (_root, paths) = temp_paths();
        let context = context_at(&paths);
        let file = context.paths.at(CRICTL);
        write_file(&context.paths.at("/usr/bin/crictl"), "", 0o755);
        crictl(&context).expect("first");
        assert_eq!(files::read_text(&file).expect("there"), CRICTL_TEXT);
        std::fs::write(&file, "timeout: 30\n").expect("written");
        crictl(&context).expect("second");
        assert_eq!(files::read_text(&file).expect("there"), "timeout: 30\n");
    }
}
