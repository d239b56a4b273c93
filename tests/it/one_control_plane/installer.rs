//! A customer installs the example application on one machine with flags, updates it, and has a failed update rolled back.
//!
//! The machine is [hardened](hardening), and its ufw has only the rules that the installer prints. The version that fails prints the database's password.

pub mod migrations;

use crate::support::expect::ensure_says;
use crate::support::fleets::{FORM, SOON, sh};
use crate::support::vendor::{
    CRASH, IGNORED, PASSWORD, Release, SECRET_PART, installer, packed_chart,
};
use anyhow::{Result, ensure};
use quorate_tests::lab::{Host, Lab, Output, eventually, hardening};
use quorate_tests::product::Fleet;
use quorate_tests::product::kubernetes::kubectl;
use quorate_tests::runner::{Steps, Subject};
use quorate_tests::steps;
use std::borrow::Borrow;
use std::cell::Cell;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::time::Duration;

const WEB_PORT: u16 = 30080;
const WEB_TIMEOUT: Duration = Duration::from_secs(10);
const HEADING: &str = "Notes of the workshop";
/// What a viewer can read about the application, its cluster and its operations.
const READ_STATE: &str = "for format in table json; do
    quorate application status -o $format || true
    quorate status -o $format || true
    quorate operation list -o $format
    for id in $(quorate operation list -o name); do quorate operation show $id -o $format || true; done
done";
/// What an operator can read besides. The bundle has the nodes' logs.
const READ_BUNDLE: &str =
    "quorate support-bundle --force --file /root/bundle.tar.gz; tar -xzOf /root/bundle.tar.gz";

pub fn an_application_is_installed_updated_and_rolled_back() -> Steps<Customer> {
    Steps::on(Customer::hardened)
        .each(steps![ships_no_ignored_file])
        .prepare(steps![installs])
        .each(steps![mends_a_closed_directory])
        .chain(steps![updates, rolls_back, shows_no_secret])
        .each(steps![gets_another_address])
}

pub struct Customer {
    machine: Host,
    address: Cell<Ipv4Addr>,
    /// It only holds the lab, because the installer sets up the machine.
    fleet: Fleet,
}

impl Borrow<Fleet> for Customer {
    fn borrow(&self) -> &Fleet {
        &self.fleet
    }
}

impl Subject for Customer {
    fn on(fleet: Fleet) -> Result<Self> {
        let machine = fleet.node("n1")?.clone();
        let address = Cell::new(machine.ip());
        Ok(Customer {
            machine,
            address,
            fleet,
        })
    }
}

impl Customer {
    fn hardened() -> Result<Self> {
        let customer = Self::on(Fleet::of_hosts(Lab::open()?, &["n1"])?)?;
        hardening::harden(&customer.fleet.lab, &customer.machine)?;
        Ok(customer)
    }

    /// Types a line in the directory of the vendor's files.
    fn types(&self, line: &str) -> Result<Output> {
        let script = format!("umask 077; cd {}; {line}", Lab::STORAGE);
        let output = self.machine.run_within(FORM, ["sh", "-ec", &script])?;
        let printed = output.printed();
        let leak = printed.lines().find(|line| line.contains(SECRET_PART));
        ensure!(leak.is_none(), "{line} shows the secret: {leak:?}");
        Ok(output)
    }

    fn runs(&self, release: Release, flags: &str) -> Result<Output> {
        let file = installer(&self.fleet.lab, release)?;
        let output = self.types(&format!("{} ./{file} {flags}", hardening::AS_ROOT))?;
        println!("{}", output.printed());
        Ok(output)
    }

    /// Returns all that the script prints for a user with this role.
    fn reads_as(&self, role: &str, script: &str) -> Result<String> {
        let context = format!("/root/{role}.yaml");
        let create =
            format!("[ -e {context} ] || quorate user create {role} --role {role} -o {context}");
        let output = self.types(&format!(
            "{create}; export QUORATE_CONTEXT={context}; {script}"
        ))?;
        ensure_says(&output, 0, &[])?;
        Ok(output.printed())
    }

    fn request(&self, request: &str) -> Result<String> {
        let at = SocketAddr::from((self.address.get(), WEB_PORT));
        self.fleet.lab.beside_hosts(|| {
            let mut stream = TcpStream::connect_timeout(&at, WEB_TIMEOUT)?;
            stream.set_read_timeout(Some(WEB_TIMEOUT))?;
            stream.write_all(request.as_bytes())?;
            let mut answer = String::new();
            stream.read_to_string(&mut answer)?;
            Ok(answer)
        })?
    }

    fn writes(&self, note: &str) -> Result<()> {
        let form = format!("note={note}");
        let length = form.len();
        let answer = self.request(&format!(
            "POST / HTTP/1.0\r\nContent-Length: {length}\r\n\r\n{form}"
        ))?;
        ensure!(answer.contains(" 303 "), "the answer was {answer}");
        Ok(())
    }

    /// The page must come from this version, and have the notes.
    fn sees(&self, version: &str, notes: &[&str]) -> Result<()> {
        eventually(SOON, "the application's page", || {
            let page = self.request("GET / HTTP/1.0\r\n\r\n")?;
            for text in [" 200 ", HEADING, version].iter().chain(notes) {
                ensure!(page.contains(text), "no {text} in {page}");
            }
            Ok(Some(()))
        })
    }
}

fn installs(customer: &Customer) -> Result<()> {
    let values = format!("heading: {HEADING}\ndatabase:\n  password: {PASSWORD}\n");
    customer
        .machine
        .write("/root/settings.yaml", values, 0o600)?;
    let open =
        "--firewall 10.77.0.8/29,10.77.0.16/28 >/root/ufw.sh; sh /root/ufw.sh; ufw --force enable";
    ensure_says(&customer.runs(Release::First, open)?, 0, &[])?;
    let flags = "--licence vendor.licence --values /root/settings.yaml --yes";
    ensure_says(
        &customer.runs(Release::First, flags)?,
        0,
        &["ufw is turned on", "1.0.0"],
    )?;
    let modes =
        "stat -c %a /etc/quorate /etc/quorate/context.yaml /var/lib/quorate /var/lib/quorate-agent";
    let modes = sh(&customer.machine, modes)?;
    ensure!(
        modes.split_whitespace().eq(["755", "600", "700", "700"]),
        "{modes}"
    );
    customer.machine.ok(["nft", "list", "tables"])?;
    customer.sees("1.0.0", &[])?;
    customer.writes("after-the-installation")
}

/// Leaves the machine as 0.4.0 did under this umask.
fn close_the_directory(customer: &Customer) -> Result<()> {
    let close = "chmod 700 /etc/quorate; ! systemctl restart quorate-coordinator";
    sh(&customer.machine, close).map(drop)
}

fn mends_a_closed_directory(customer: &Customer) -> Result<()> {
    close_the_directory(customer)?;
    eventually(SOON, "the coordinator to name the cause", || {
        let log = customer.types("journalctl -u quorate-coordinator -n 20")?;
        ensure_says(&log, 0, &["/etc/quorate has mode 0700"]).map(Some)
    })?;
    let init = format!("quorate init --advertise {}:7443", customer.machine.ip());
    ensure_says(&customer.types(&init)?, 0, &["now has mode 0755"])?;
    ensure_says(&customer.types("quorate node list")?, 0, &["n1"])?;
    customer.sees("1.0.0", &["after-the-installation"])
}

/// The update also mends the directory, and brings a newer quorate.
fn updates(customer: &Customer) -> Result<()> {
    close_the_directory(customer)?;
    let updated = customer.runs(Release::Update, "--yes")?;
    ensure_says(&updated, 0, &["now has mode 0755", "1.1.0"])?;
    customer.sees("1.1.0", &["after-the-installation"])?;
    customer.writes("after-the-update")
}

fn rolls_back(customer: &Customer) -> Result<()> {
    let failed = customer.runs(Release::Crashing, "--yes")?;
    ensure_says(&failed, 1, &[CRASH, "mysql -p[redacted]"])?;
    let image = ["get", "deployment/web", "-n=notes", "-o=jsonpath={..image}"];
    let image = kubectl(&customer.machine, &image)?;
    ensure!(image.ends_with(":1.1.0"), "{image}");
    kubectl(&customer.machine, &["get", "pvc/uploads", "-n=notes"])?;
    customer.sees("1.1.0", &["after-the-installation", "after-the-update"])?;
    customer.writes("after-the-rollback")
}

/// [`Customer::types`] looks for the secret in all that is read.
fn shows_no_secret(customer: &Customer) -> Result<()> {
    for (role, script, sees_the_log) in [
        ("viewer", READ_STATE, false),
        ("operator", READ_BUNDLE, false),
        ("admin", READ_STATE, true),
        ("admin", READ_BUNDLE, true),
    ] {
        let read = customer.reads_as(role, script)?;
        ensure!(
            read.contains("is in a crash loop"),
            "{role} sees no failure"
        );
        let quoted = read.lines().find(|line| line.contains(CRASH));
        ensure!(quoted.is_some() == sees_the_log, "{role} reads {quoted:?}");
    }
    customer
        .reads_as("admin", "quorate audit; journalctl --no-pager")
        .map(drop)
}

/// The servers are killed as a reboot would end them, which the lab cannot do without giving the address back.
fn gets_another_address(customer: &Customer) -> Result<()> {
    let old = customer.machine.ip();
    let new = Ipv4Addr::new(10, 77, 0, 29);
    let change = format!(
        "routes=$(ip route show default); ip -4 address flush dev eth0; ip address add {new}/24 dev eth0
        [ -z \"$routes\" ] || ip route add $routes
        pkill -KILL -x etcd; pkill -KILL -x kube-apiserver; systemctl restart kubelet quorate-agent quorate-coordinator"
    );
    sh(&customer.machine, &change)?;
    customer.address.set(new);
    let advice = "quorate cluster recover --address NEW";
    ensure_says(&customer.types("quorate status")?, 4, &[advice])?;
    let recover = |address| {
        customer.types(&format!(
            "quorate cluster recover --address {address} --yes"
        ))
    };
    ensure_says(
        &recover(Ipv4Addr::new(10, 77, 0, 28))?,
        2,
        &["cannot replace"],
    )?;
    let moved = recover(new)?;
    println!("{}", moved.printed());
    ensure_says(&moved, 0, &[])?;

    customer.sees("", &["after-the-installation"])?;
    customer.writes("at-the-new-address")?;
    eventually(SOON, "all checks to pass, with the new link", || {
        let read = "quorate endpoint show; quorate application status; quorate check || [ $? = 3 ]";
        let link = format!("http://{new}:{WEB_PORT}");
        ensure_says(
            &customer.types(read)?,
            0,
            &["State:            ready", &link],
        )
        .map(Some)
    })?;
    let objects = kubectl(
        &customer.machine,
        &["get", "nodes,configmaps,endpoints", "-A", "-o=yaml"],
    )?;
    let files = format!(
        "! grep -rIlwF {old} /etc/kubernetes /etc/quorate /etc/haproxy /var/lib/kubelet/*.*"
    );
    sh(&customer.machine, &files)?;
    let left = objects.lines().find(|line| line.contains(&old.to_string()));
    ensure!(left.is_none(), "{left:?}");
    ensure_says(&recover(new)?, 1, &["as the cluster expects"])
}

fn ships_no_ignored_file(customer: &Customer) -> Result<()> {
    let chart = packed_chart(&customer.fleet.lab, Release::First)?;
    customer.machine.write("/root/chart", chart, 0o600)?;
    let files = sh(&customer.machine, "base64 --decode /root/chart | tar -tz")?;
    ensure!(
        files.contains("values.yaml") && !files.contains(IGNORED),
        "{files}"
    );
    Ok(())
}
