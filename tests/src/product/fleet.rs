//! A coordinator and enrolled nodes.

use super::packages::{Packages, packages};
use crate::lab::{Host, Lab, Output, each, eventually, with_margin};
use crate::locked;
use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;
use std::path::Path;
use std::sync::Mutex;
use std::time::Duration;

/// The coordinator's host; its address is what agents dial.
pub const COORDINATOR: &str = "co";
const PORT: u16 = 7443;

pub struct Fleet {
    pub lab: Lab,
    pub coordinator: Host,
    pub nodes: Vec<Host>,
    pub packages: Packages,
    /// Join tokens that were used.
    pub(super) tokens: Mutex<Vec<String>>,
}

impl Fleet {
    /// Fresh hosts, both packages installed, every node enrolled and connected.
    pub fn new(lab: Lab, nodes: &[&str]) -> Result<Self> {
        Self::also_at(lab, nodes, None)
    }

    /// Like [`Fleet::new`], and agents also get the node `second` as an alternative coordinator address.
    pub fn also_at(lab: Lab, nodes: &[&str], second: Option<&str>) -> Result<Self> {
        Self::start(lab, nodes, second, packages()?.clone())
    }

    /// The same as [`Fleet::new`], with the packages of another release.
    pub fn of_release(lab: Lab, nodes: &[&str], packages: Packages) -> Result<Self> {
        Self::start(lab, nodes, None, packages)
    }

    /// Like [`Fleet::new`], but the coordinator runs on the first node.
    pub fn on_first_node(lab: Lab, nodes: &[&str]) -> Result<Self> {
        Self::on_first_node_with(lab, nodes, packages()?.clone())
    }

    pub fn on_first_node_with(lab: Lab, nodes: &[&str], packages: Packages) -> Result<Self> {
        let hosts = lab.hosts(nodes)?;
        Self::on_first_host(lab, hosts, packages)
    }

    /// The same on hosts that the caller has prepared.
    pub fn on_first_host(lab: Lab, hosts: Vec<Host>, packages: Packages) -> Result<Self> {
        let coordinator = hosts.first().context("no nodes")?.clone();
        Self::install(lab, coordinator, hosts, None, packages)
    }

    /// Fresh hosts on which nothing is installed. They are all nodes, and commands run on the first.
    pub fn of_hosts(lab: Lab, names: &[&str]) -> Result<Self> {
        let packages = packages()?.clone();
        let nodes = lab.hosts(names)?;
        Ok(Fleet {
            coordinator: nodes.first().context("no hosts")?.clone(),
            lab,
            nodes,
            packages,
            tokens: Mutex::default(),
        })
    }

    fn start(lab: Lab, nodes: &[&str], second: Option<&str>, packages: Packages) -> Result<Self> {
        let mut hosts = lab.hosts(&[&[COORDINATOR], nodes].concat())?;
        let coordinator = hosts.remove(0);
        Self::install(lab, coordinator, hosts, second, packages)
    }

    fn install(
        lab: Lab,
        coordinator: Host,
        nodes: Vec<Host>,
        second: Option<&str>,
        packages: Packages,
    ) -> Result<Self> {
        let fleet = Fleet {
            lab,
            coordinator,
            nodes,
            packages,
            tokens: Mutex::default(),
        };
        fleet.start_coordinator(second)?;
        fleet.enroll_all(&fleet.nodes)?;
        Ok(fleet)
    }

    fn start_coordinator(&self, second: Option<&str>) -> Result<()> {
        self.coordinator
            .install_debs(&[&self.packages.coordinator])?;
        let mut at = vec![format!("{}:{PORT}", self.coordinator.ip())];
        if let Some(second) = second {
            at.push(format!("{second}:{PORT}"));
        }
        let mut init = vec!["init"];
        init.extend(at.iter().flat_map(|it| ["--advertise", it]));
        self.quorate(&init)?;
        self.wait_coordinator()
    }

    pub fn wait_coordinator(&self) -> Result<()> {
        let answers = || self.json(&["nodes"]).map(|_| Some(()));
        eventually(
            Duration::from_secs(60),
            "the coordinator to answer",
            answers,
        )
    }

    /// Starts a coordinator with another CA and no state on a new host, and returns the earlier one's host. No node is enrolled with it.
    pub fn replace_coordinator(&mut self, name: &str) -> Result<Host> {
        let earlier = std::mem::replace(&mut self.coordinator, self.lab.host(name)?);
        self.start_coordinator(None)?;
        Ok(earlier)
    }

    /// Creates and enrolls more hosts.
    pub fn add(&mut self, names: &[&str]) -> Result<()> {
        let hosts = self.lab.hosts(names)?;
        self.enroll_all(&hosts)?;
        self.nodes.extend(hosts);
        Ok(())
    }

    /// Runs the line of `token create --install` on all these hosts at once. The agent's package must be among the artifacts.
    pub fn paste(&self, names: &[&str], flags: &[&str]) -> Result<()> {
        let count = names.len().to_string();
        let line =
            self.quorate(&[&["token", "create", "--install", "--count", &count], flags].concat())?;
        let start = |name: &&str| self.node(name)?.spawn(["sh", "-c", &line]);
        for mut running in names.iter().map(start).collect::<Result<Vec<_>>>()? {
            ensure!(
                running.wait(Duration::from_secs(120))? == 0,
                "{}",
                running.printed()?
            );
        }
        names.iter().try_for_each(|it| self.wait_connected(it))
    }

    pub fn enroll_all(&self, hosts: &[Host]) -> Result<()> {
        each(hosts, |host| self.enroll(host))?;
        for host in hosts {
            self.wait_connected(host.name())?;
        }
        Ok(())
    }

    /// Enrolls a host as a user would, with a new token.
    pub fn enroll(&self, host: &Host) -> Result<()> {
        host.install_debs(&[&self.packages.agent])?;
        let token = self.new_token(host)?;
        host.ok(["quorate-agent", "enroll", &token])?;
        Ok(())
    }

    fn new_token(&self, host: &Host) -> Result<String> {
        let printed = self.quorate(&["token", "create", "--node", host.name()])?;
        let token = token_in(&printed)?.to_owned();
        locked(&self.tokens).push(token.clone());
        Ok(token)
    }

    /// The join tokens that were used, so that a test can search for leaks.
    pub fn tokens(&self) -> Vec<String> {
        locked(&self.tokens).clone()
    }

    /// Enrolls a host whose certificate was revoked, such as after its removal.
    pub fn enroll_again(&self, host: &Host) -> Result<()> {
        let token = self.new_token(host)?;
        host.ok(["quorate-agent", "enroll", "--force", &token])?;
        self.wait_connected(host.name())
    }

    pub fn wait_connected(&self, node: &str) -> Result<()> {
        eventually(
            Duration::from_secs(60),
            &format!("{node} to be connected"),
            || {
                let nodes = self.json(&["nodes"])?;
                // A revoked machine with the same name may be listed too.
                let connected = |one: &Value| one["name"] == node && one["connected"] == true;
                let nodes = nodes["nodes"].as_array().context("no nodes")?;
                Ok(nodes.iter().any(connected).then_some(()))
            },
        )
    }

    /// Waits until all nodes are connected, except revoked ones.
    pub fn wait_none_lost(&self) -> Result<()> {
        eventually(Duration::from_secs(60), "all nodes to be connected", || {
            let lost = self.json(&["nodes", "--state", "lost"])?;
            let lost = lost["nodes"].as_array().context("no nodes")?;
            ensure!(lost.is_empty(), "{lost:?}");
            Ok(Some(()))
        })
    }

    /// Stops the agent before cutting the power, which saves the half minute that detecting a silent node takes.
    pub fn stop_agent_and_cut_power(&self, host: &Host) -> Result<()> {
        host.ok(["systemctl", "stop", "quorate-agent"])?;
        host.power_cut()
    }

    pub fn node(&self, name: &str) -> Result<&Host> {
        self.nodes
            .iter()
            .find(|host| host.name() == name)
            .with_context(|| format!("no node {name}"))
    }

    // ---- the command line

    /// Runs `quorate` on the coordinator; a non-zero exit is an error.
    pub fn quorate(&self, arguments: &[&str]) -> Result<String> {
        self.coordinator.ok(command(arguments))
    }

    pub fn quorate_output(&self, arguments: &[&str], timeout: Duration) -> Result<Output> {
        self.coordinator
            .run_within(with_margin(timeout), command(arguments))
    }

    pub fn json(&self, arguments: &[&str]) -> Result<Value> {
        let mut with_output = arguments.to_vec();
        with_output.extend(["-o", "json"]);
        let text = self.quorate(&with_output)?;
        serde_json::from_str(&text).with_context(|| format!("not JSON: {text}"))
    }

    /// Like [`Self::quorate_output`], but a failure is an error that has the daemons' last lines.
    pub fn succeeds(&self, arguments: &[&str], timeout: Duration) -> Result<Output> {
        let output = self.quorate_output(arguments, timeout)?;
        self.ensure_success(&arguments.join(" "), &output)?;
        Ok(output)
    }

    /// Like [`Self::json`], but exit code 3, for something unhealthy, is accepted.
    pub fn report(&self, arguments: &[&str]) -> Result<Value> {
        let arguments = [arguments, &["-o", "json"]].concat();
        let output = self.quorate_output(&arguments, Duration::from_secs(90))?;
        ensure!(matches!(output.status, 0 | 3), "{arguments:?}: {output:?}");
        serde_json::from_str(&output.stdout).with_context(|| format!("not JSON: {}", output.stdout))
    }

    pub fn status(&self, cluster: &str) -> Result<Value> {
        Ok(self.report(&["status", cluster])?["clusters"][0].clone())
    }

    /// Uploads a folder of packages, binaries, images.
    pub fn add_artifacts(&self, folder: &Path) -> Result<()> {
        self.coordinator.push_dir(folder, "/var/tmp/artifacts")?;
        let add = ["artifacts", "add", "/var/tmp/artifacts"];
        self.succeeds(&add, Duration::from_secs(300))?;
        self.coordinator.ok(["rm", "-rf", "/var/tmp/artifacts"])?;
        Ok(())
    }

    /// Lets a token's line install the agent.
    pub fn add_agent_package(&self) -> Result<()> {
        self.add_package(&self.packages.agent)
    }

    /// Adds a Debian package to the artifacts, and leaves it on the coordinator's host as `/var/tmp/NAME.deb`.
    pub fn add_package(&self, file: &Path) -> Result<()> {
        let file_name = file.file_name().unwrap_or_default().to_string_lossy();
        let (name, _) = file_name
            .split_once('_')
            .context("no NAME_VERSION_ARCH.deb")?;
        let path = format!("/var/tmp/{name}.deb");
        self.coordinator.push(file, &path, 0o644)?;
        self.quorate(&["artifacts", "add", &path]).map(drop)
    }

    pub fn write_file(&self, name: &str, text: &str) -> Result<String> {
        let path = format!("/root/{name}");
        self.coordinator.write(&path, text, 0o644)?;
        Ok(path)
    }

    /// Applies a cluster file and waits for the operation, whether it succeeds or fails.
    pub fn try_apply(&self, text: &str, timeout: Duration) -> Result<Output> {
        let file = self.write_file("cluster.yaml", text)?;
        self.quorate_output(
            &["apply", "-f", &file, "--yes", "--progress", "plain"],
            timeout,
        )
    }

    /// Applies a cluster file and waits until the operation succeeds.
    pub fn apply(&self, text: &str, timeout: Duration) -> Result<Output> {
        let output = self.try_apply(text, timeout)?;
        self.ensure_success("apply", &output)?;
        Ok(output)
    }

    /// The cluster file that was last passed to [`Self::try_apply`], [`Self::apply`] or [`Self::begin_apply`].
    pub fn applied(&self) -> Result<String> {
        self.coordinator.read_text("/root/cluster.yaml")
    }

    /// Starts to apply a cluster file, and returns the operation's ID.
    pub fn begin_apply(&self, text: &str) -> Result<String> {
        let file = self.write_file("cluster.yaml", text)?;
        self.quorate(&["apply", "-f", &file, "--yes", "--no-wait"])?;
        self.newest_operation()
    }

    /// Like [`eventually`], but gives up as soon as the newest operation has failed.
    pub fn during_operation(
        &self,
        timeout: Duration,
        what: &str,
        mut happened: impl FnMut() -> Result<bool>,
    ) -> Result<()> {
        let failed = eventually(timeout, what, || {
            if happened()? {
                return Ok(Some(None));
            }
            let newest = self.newest()?;
            ensure!(newest["state"] == "failed", "the operation is {newest}");
            Ok(Some(Some(newest)))
        })?;
        match failed {
            None => Ok(()),
            Some(it) => bail!("failed while waiting for {what}: {it}\n{}", self.journals()),
        }
    }

    /// The newest operation, as `operation list` shows it.
    pub fn newest(&self) -> Result<Value> {
        Ok(self.json(&["operation", "list"])?["operations"][0].clone())
    }

    /// The ID of the newest operation.
    pub fn newest_operation(&self) -> Result<String> {
        let newest = self.newest()?;
        let id = newest["id"].as_str();
        Ok(id.context("no operation")?.to_owned())
    }

    /// Waits until the operation succeeds.
    pub fn wait_operation(&self, id: &str, timeout: Duration) -> Result<()> {
        self.succeeds(&["operation", "watch", id], timeout)
            .map(drop)
    }

    pub fn ensure_success(&self, what: &str, output: &Output) -> Result<()> {
        let status = output.status;
        let printed = output.printed();
        ensure!(
            output.success(),
            "{what} ended with {status}:\n{printed}\n{}",
            self.journals()
        );
        Ok(())
    }

    /// The last lines of every daemon, for a failure's message.
    pub fn journals(&self) -> String {
        let mut text = String::new();
        let daemons = std::iter::once((&self.coordinator, "quorate-coordinator"));
        for (host, unit) in daemons.chain(self.nodes.iter().map(|host| (host, "quorate-agent"))) {
            let lines = host.run(["journalctl", "--no-pager", "-n", "40", "-u", unit]);
            let lines = lines
                .map(|o| o.stdout)
                .unwrap_or_else(|error| format!("{error:#}"));
            text.push_str(&format!("--- {} {unit}\n{lines}\n", host.name()));
        }
        text
    }

    /// Waits until the cluster has this health.
    pub fn wait_health(&self, cluster: &str, health: &str, timeout: Duration) -> Result<Value> {
        eventually(timeout, &format!("{cluster} to be {health}"), || {
            let status = self.status(cluster)?;
            if status["health"] == health {
                return Ok(Some(status));
            }
            let (failing, waits) = (&status["conditions"], &status["waiting_on"]);
            bail!("it is {}: {failing} {waits}", status["health"]);
        })
    }
}

pub fn token_in(printed: &str) -> Result<&str> {
    let token = printed.split_whitespace().find(|it| it.starts_with("q1."));
    token.with_context(|| format!("no token in: {printed}"))
}

fn command<'a>(arguments: &[&'a str]) -> Vec<&'a str> {
    [&["quorate"], arguments].concat()
}
