//! Runs OpenTofu on the coordinator's host, and plays the cloud for `tests/opentofu/main.tf`.

use crate::support::fleets::{CLUSTER, FORM, edit, sh, with_lab_settings};
use anyhow::{Context, Result, bail, ensure};
use quorate_tests::kit;
use quorate_tests::lab::{Lab, Output};
use quorate_tests::product::cloud_balancer::{Balancer, Check, Kind};
use quorate_tests::product::{Fleet, etcd, kubernetes};
use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

/// A request is a file in the hosts' shared storage, which is deleted once it is served.
const CLIENT: &str = r#"#!/bin/sh -e
cd /media/storage
printf %s "$USER_DATA" >"$*"
mv "$*" requests
while [ -e "requests/$*" ]; do sleep 0.2; done
"#;

pub fn balancer(fleet: &Fleet) -> Balancer<'_> {
    Balancer {
        host: &fleet.coordinator,
        kind: Kind::Passthrough,
    }
}

/// A coordinator with artifacts, a load balancer, and no other machine.
pub fn open() -> Result<Fleet> {
    let tofu = kit::opentofu::folder(&[])?;
    let fleet = kubernetes::fleet(Lab::open()?, &[])?;
    fleet.add_agent_package()?;
    balancer(&fleet).start(&fleet.lab, Check::GOOGLE)?;
    let host = &fleet.coordinator;
    host.install_folder(&fleet.lab.debs(&["jq"])?)?;
    host.push(&tofu.join("bin/tofu"), "/usr/bin/tofu", 0o755)?;
    host.push_dir(&tofu.join("plugins"), "/root/plugins")?;
    host.write("/usr/bin/cloud", CLIENT, 0o755)?;
    Ok(fleet)
}

/// The cluster file is that of the examples, with the lab's Kubernetes and pod network.
pub fn configure(fleet: &Fleet) -> Result<()> {
    let host = &fleet.coordinator;
    let tests = Path::new(env!("CARGO_MANIFEST_DIR"));
    host.push_dir(&tests.join("../packaging/opentofu"), "/root")?;
    host.push(&tests.join("opentofu/main.tf"), "/root/main.tf", 0o644)?;
    let text = kubernetes::with_version(&fleet.applied()?, &kit::folder()?)?;
    let (start, end) = text
        .find("name: flannel")
        .zip(text.find("\ndeadNodes"))
        .context("the file has no Flannel")?;
    let text = edit(&text, &text[start..end], "cni.yaml")?;
    fleet.write_file("cluster.yaml", &with_lab_settings(&text)?)?;
    sh(
        host,
        "rm -rf /media/storage/requests; mkdir /media/storage/requests",
    )?;
    sh(host, "cd /root; tofu init -plugin-dir=/root/plugins").map(drop)
}

/// Runs a command line that ends with `tofu apply` or `tofu destroy` and their flags.
pub fn run(fleet: &mut Fleet, line: &str) -> Result<Output> {
    let script = format!("cd /root; {line} -auto-approve -no-color");
    let mut tofu = fleet.coordinator.spawn(["sh", "-c", &script])?;
    let start = Instant::now();
    let mut serve_all = || -> Result<i32> {
        loop {
            if let Some(status) = tofu.ended()? {
                return Ok(status);
            }
            ensure!(start.elapsed() < FORM, "it has not ended");
            for request in fs::read_dir(fleet.lab.storage().join("requests"))? {
                let request = request?;
                let user_data = fs::read_to_string(request.path())?;
                serve(fleet, &request.file_name().to_string_lossy(), &user_data)?;
                fs::remove_file(request.path())?;
            }
            std::thread::sleep(Duration::from_millis(200));
        }
    };
    let status = serve_all();
    let stdout = tofu.printed()?;
    for (_, printed) in stdout
        .lines()
        .filter_map(|line| line.split_once("(local-exec): "))
    {
        println!("{printed}");
    }
    println!("{line}: {:.0?}", start.elapsed());
    ensure!(!stdout.contains("q1."), "OpenTofu has printed a token");
    Ok(Output {
        status: status?,
        stdout,
        stderr: String::new(),
    })
}

fn serve(fleet: &mut Fleet, request: &str, user_data: &str) -> Result<()> {
    match Vec::from_iter(request.split(' '))[..] {
        ["create", name, address] => {
            let host = fleet.lab.host_at(name, address.parse()?)?;
            if name == "n1" {
                host.install_folder(&fleet.lab.debs(&["etcd-client"])?)?;
            }
            // A container has no cloud-init.
            let config: serde_json::Value = quorate_proto::yaml::from_str(user_data)?;
            let line = config["runcmd"][0][2].as_str().context("no command")?;
            host.write("/root/user-data", line, 0o600)?;
            host.ok(["systemd-run", "--unit=user-data", "sh", "/root/user-data"])?;
            fleet.nodes.push(host);
            Ok(())
        }
        ["attach", _] => set_backends(fleet, None),
        ["detach", name] => {
            ensure_has_left(fleet, name).and_then(|()| set_backends(fleet, Some(name)))
        }
        ["destroy", name] => {
            ensure_has_left(fleet, name)?;
            fleet.node(name)?.down()?;
            fleet.nodes.retain(|host| host.name() != name);
            Ok(())
        }
        _ => bail!("unknown request: {request}"),
    }
}

fn set_backends(fleet: &Fleet, except: Option<&str>) -> Result<()> {
    let mut backends = Vec::from_iter(&fleet.nodes);
    backends.retain(|host| host.name().starts_with('n') && Some(host.name()) != except);
    balancer(fleet).set_backends(&backends)
}

/// Asks Kubernetes and etcd themselves, unless the whole cluster has been given up.
fn ensure_has_left(fleet: &Fleet, name: &str) -> Result<()> {
    let clusters = fleet.coordinator.run(["quorate", "status", "-o", "json"])?;
    let clusters: serde_json::Value = serde_json::from_str(&clusters.stdout)?;
    if clusters["clusters"][0]["name"] != CLUSTER {
        return Ok(());
    }
    let n1 = fleet.node("n1")?;
    ensure!(
        kubernetes::nodes(n1)?.iter().all(|node| node.0 != name),
        "{name} still has a Node"
    );
    ensure!(
        etcd::members(n1)?.iter().all(|member| member.name != name),
        "{name} is still in etcd"
    );
    Ok(())
}
