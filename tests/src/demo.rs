//! `tests/run demo`: forms a cluster from one file, or installs an application from one, on fresh hosts.

use crate::kit;
use crate::lab::{Host, Lab};
use crate::product::tutorial::{CUSTOMER, Tutorial, VENDOR};
use crate::product::{Fleet, file, kubernetes, virtual_ip, workload};
use anyhow::{Context, Result, ensure};
use std::net::TcpListener;
use std::os::fd::OwnedFd;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};
use std::time::Duration;

const NODES: [&str; 3] = ["n1", "n2", "n3"];
const CONSOLE_PORT: u16 = 7445;
const APPLICATION_PORT: u16 = 30080;

const NEXT_STEPS: &str = "
The cluster is running: n1, n2 and n3 are each a control plane, a worker and a load balancer. The coordinator is on n1.

  kubectl        tests/run lab sh n1 kubectl get pods --all-namespaces
  quorate        tests/run lab sh n1 quorate check
  the console    tests/run lab sh n1 quorate console   (prints a new link)
  a shell        tests/run lab sh n1        (the cluster file is /root/cluster.yaml)
  take it down   tests/run lab down

The next demo or test run also takes it down.";

const APPLICATION_NEXT_STEPS: &str = "
  its state      tests/run lab sh n1 quorate application status
  the console    tests/run lab sh n1 quorate console   (prints a new link)
  take it down   tests/run lab down

docs/ship-an-application.md goes on with an update and a restore. The next demo or test run also takes it down.";

pub fn kubernetes() -> Result<()> {
    let mut lab = Lab::open()?;
    // Also after a failure, so that the hosts can be examined.
    lab.keep();
    let folder = kit::folder()?;
    println!(
        "Kubernetes {} from {}",
        kit::version(&folder)?,
        folder.display()
    );
    println!("Booting three hosts, installing quorate and enrolling the nodes.");
    let fleet = Fleet::on_first_node(lab, &NODES)?;
    publish_console(&fleet)?;
    fleet.add_agent_package()?;
    kubernetes::add_artifacts(&fleet)?;
    virtual_ip::add_artifacts(&fleet)?;
    form(&fleet, &virtual_ip::file_all_roles(&fleet, "demo", &NODES)?)?;

    let n1 = fleet.node("n1")?;
    println!("\nStarting the Deployment hello on another node, and the pod client on {n1}.");
    workload::deploy(n1)?;
    workload::answer(n1)?;
    show(n1, "kubectl", &["get", "nodes"])?;
    show(n1, "kubectl", &["get", "pods", "-o", "wide"])?;
    show(n1, "kubectl", &workload::REQUEST)?;
    show(n1, "quorate", &["console"])?;
    println!("{NEXT_STEPS}");
    Ok(())
}

/// Follows the vendor's tutorial until the application runs.
pub fn application() -> Result<()> {
    let mut lab = Lab::open()?;
    lab.keep();
    println!("Booting a vendor's machine, and a customer's bare machine n1.");
    let fleet = Fleet::of_hosts(lab, &[CUSTOMER, VENDOR])?;
    let tutorial = Tutorial(&fleet.lab);
    tutorial.build(&fleet.packages)?;
    tutorial.follow(CUSTOMER, 3, 0)?;
    publish_console(&fleet)?;
    show(&fleet.coordinator, "quorate", &["console"])?;
    let port = publish(&fleet.coordinator, APPLICATION_PORT)?;
    println!("\nThe application is running at http://localhost:{port}/");
    println!("{APPLICATION_NEXT_STEPS}");
    Ok(())
}

/// Makes the console reachable at localhost.
fn publish_console(fleet: &Fleet) -> Result<()> {
    const FILE: &str = "/etc/quorate/coordinator.yaml";
    let host = &fleet.coordinator;
    let url = format!("https://localhost:{}", publish(host, CONSOLE_PORT)?);
    let text = format!("{}console:\n  url: {url}\n", host.read_text(FILE)?);
    host.write(FILE, text, 0o644)?;
    host.ok(["systemctl", "restart", "quorate-coordinator"])?;
    fleet.wait_none_lost()
}

/// Forwards a port of localhost to the host's, through a process that ends with the lab. Returns the same port if that is free.
fn publish(host: &Host, port: u16) -> Result<u16> {
    let listener =
        TcpListener::bind(("127.0.0.1", port)).or_else(|_| TcpListener::bind("127.0.0.1:0"))?;
    let local_port = listener.local_addr()?.port();
    Command::new(std::env::current_exe()?)
        .args(["forward", host.name(), &port.to_string()])
        .stdin(OwnedFd::from(listener))
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .process_group(0)
        .spawn()?;
    Ok(local_port)
}

/// Forms an etcd cluster from Debian's packages, and takes it down again.
pub fn etcd() -> Result<()> {
    let fleet = Fleet::new(Lab::open()?, &["n1", "n2", "n3", "lb"])?;
    fleet.add_artifacts(&fleet.lab.debs(&["etcd-server", "etcd-client", "haproxy"])?)?;
    let members: Vec<&Host> = fleet.nodes.iter().take(3).collect();
    form(
        &fleet,
        &file::etcd("demo", &members, Some(fleet.node("lb")?)),
    )
}

fn form(fleet: &Fleet, text: &str) -> Result<()> {
    let quorate = |arguments: &[&str]| show(&fleet.coordinator, "quorate", arguments);
    let file = fleet.write_file("cluster.yaml", text)?;
    println!("\n$ cat cluster.yaml\n{text}");
    quorate(&["nodes"])?;
    quorate(&["apply", "-f", &file, "--yes", "--timeout", "20m"])?;
    fleet.wait_health("demo", "healthy", Duration::from_secs(120))?;
    quorate(&["status"])
}

/// Prints a command, and runs it with this terminal.
fn show(host: &Host, program: &str, arguments: &[&str]) -> Result<()> {
    let line = format!("{program} {}", arguments.join(" "));
    println!("\n$ {line}");
    let mut command = host.command([program].iter().chain(arguments))?;
    command.envs(std::env::var_os("TERM").map(|it| ("TERM", it)));
    let status = command.stdin(Stdio::null()).status();
    let status = status.with_context(|| format!("cannot run {program}"))?;
    ensure!(status.success(), "{line} ended with {status}");
    Ok(())
}
