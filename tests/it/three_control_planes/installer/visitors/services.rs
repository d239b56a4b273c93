//! Further Services on the one machine. None of them may disturb the wiki's visitors, or end a connection.

use super::customer::{CLUSTER, PROMPTLY, warns_of};
use super::entrances::{HOSTNAME, LINK_PORT, await_page, get, secure, shows, under_visits};
use crate::support::expect::ensure_says;
use crate::support::fleets::SOON;
use anyhow::{Context, Result, ensure};
use quorate_tests::lab::{Host, eventually};
use quorate_tests::product::Fleet;
use quorate_tests::product::kubernetes::{apply, field, kubectl};
use quorate_tests::product::web::Site;
use serde_json::{Value, json};
use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

const MIRROR: &str = include_str!("mirror.yaml");
const PAGE: &str = "the mirror";
/// The mirror's ports.
const WEB: u16 = 8000;
const ECHO: u16 = 9000;
/// Where the long-lived connection goes.
const LASTING: u16 = 8100;
/// The test's own address in the lab.
const VISITOR: &str = "10.77.0.1";
const TIMEOUT: Duration = Duration::from_secs(3);
const INGRESS: &str = "apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: mirror, labels: {trial: mirror}}
spec:
  rules:
    - host: wiki.lab.test
      http:
        paths:
          - {path: /cgi-bin, pathType: Prefix, backend: {service: {name: inner, port: {number: 8700}}}}
";

struct Machine<'a> {
    fleet: &'a Fleet,
    n1: &'a Host,
}

fn port(port: u16, target: u16) -> Value {
    json!({"name": format!("port-{port}"), "port": port, "targetPort": target})
}

fn echoes(stream: &mut TcpStream) -> Result<()> {
    let mut back = [0; 5];
    stream.write_all(b"ping\n")?;
    stream.read_exact(&mut back)?;
    ensure!(&back == b"ping\n", "it sent back {back:?}");
    Ok(())
}

impl Machine<'_> {
    /// A Service of the mirror, by default of the type LoadBalancer.
    fn publish(&self, name: &str, mut spec: Value) -> Result<()> {
        spec["selector"] = json!({"app": "mirror"});
        if spec["type"].is_null() {
            spec["type"] = json!("LoadBalancer");
        }
        let metadata = json!({"name": name, "labels": {"trial": "mirror"}});
        let service =
            json!({"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec});
        apply(self.n1, &service.to_string())
    }

    fn delete(&self, name: &str) -> Result<()> {
        kubectl(self.n1, &["delete", "service", name]).map(drop)
    }

    fn clear(&self) -> Result<()> {
        let delete = ["delete", "ingress,service,deployment", "-l=trial=mirror"];
        kubectl(self.n1, &delete).map(drop)
    }

    fn addresses(&self, name: &str) -> Result<String> {
        field(
            self.n1,
            &format!("service/{name}"),
            ".status.loadBalancer.ingress[*].ip",
        )
    }

    fn site(&self, port: u16) -> Site {
        Site::plain(HOSTNAME, (self.n1.ip(), port))
    }

    fn await_page(&self, port: u16) -> Result<()> {
        await_page(&self.fleet.lab, &self.site(port), PAGE)
    }

    fn connect(&self, port: u16) -> Result<std::io::Result<TcpStream>> {
        let at = (self.n1.ip(), port).into();
        self.fleet
            .lab
            .beside_hosts(|| TcpStream::connect_timeout(&at, TIMEOUT))
    }

    fn await_echo(&self, port: u16) -> Result<TcpStream> {
        eventually(PROMPTLY, &format!("an echo from port {port}"), || {
            let mut stream = self.connect(port)??;
            stream.set_read_timeout(Some(TIMEOUT))?;
            echoes(&mut stream)?;
            Ok(Some(stream))
        })
    }

    fn await_closed(&self, port: u16) -> Result<()> {
        eventually(PROMPTLY, &format!("port {port} to be closed"), || {
            let error = self.connect(port)?.err().map(|error| error.kind());
            Ok((error == Some(ErrorKind::ConnectionRefused)).then_some(()))
        })
    }

    fn status(&self) -> Result<String> {
        let output = self.fleet.quorate_output(&["status", CLUSTER], SOON)?;
        ensure_says(&output, 0, &[])?;
        Ok(output.printed())
    }

    fn await_refusal(&self, name: &str, port: u16) -> Result<()> {
        // The events of an earlier Service of this name may still exist.
        let uid = field(self.n1, &format!("service/{name}"), ".metadata.uid")?;
        let own =
            format!("--field-selector=type=Warning,reason=PortRefused,involvedObject.uid={uid}");
        let service = format!("default/{name}");
        let port = port.to_string();
        eventually(PROMPTLY, &format!("{service} to be refused {port}"), || {
            let events = kubectl(
                self.n1,
                &["get", "events", &own, "-o=jsonpath={.items[*].message}"],
            )?;
            ensure!(events.contains(&port), "its events say {events:?}");
            let status = self.status()?;
            let tells = |line: &str| line.contains(&service) && line.contains(&port);
            ensure!(status.lines().any(tells), "{status}");
            Ok(Some(()))
        })
    }

    fn await_no_refusal(&self, name: &str) -> Result<()> {
        eventually(PROMPTLY, &format!("the warning of {name} to end"), || {
            let problems = self.fleet.status(CLUSTER)?["entrance_problems"].to_string();
            ensure!(!problems.contains(&format!("default/{name}")), "{problems}");
            Ok(Some(()))
        })
    }
}

fn undisturbed(fleet: &Fleet, change: fn(&Machine<'_>) -> Result<()>) -> Result<()> {
    let n1 = fleet.node("n1")?;
    let machine = Machine { fleet, n1 };
    under_visits(&fleet.lab, n1.ip(), || {
        machine.clear()?;
        apply(n1, MIRROR)?;
        machine.publish("lasting", json!({"ports": [port(LASTING, ECHO)]}))?;
        let outcome = machine.await_echo(LASTING).and_then(|mut lasting| {
            change(&machine)?;
            echoes(&mut lasting).context("the long-lived connection has ended")
        });
        outcome.and(machine.clear())?;
        machine.await_closed(LASTING)
    })
}

pub fn a_port_passes_to_the_next_service(fleet: &Fleet) -> Result<()> {
    undisturbed(fleet, |machine| {
        let begun = Instant::now();
        machine.publish("first", json!({"ports": [port(8200, ECHO)]}))?;
        machine.await_echo(8200)?;
        println!("a new Service answered after {:.1?}", begun.elapsed());
        eventually(PROMPTLY, "its address, and its port in the status", || {
            let addresses = machine.addresses("first")?;
            let status = machine.status()?;
            ensure!(
                addresses == machine.n1.ip().to_string(),
                "it has {addresses:?}"
            );
            ensure!(status.contains("8200"), "{status}");
            Ok(Some(()))
        })?;
        let mode = field(
            machine.n1,
            "service/first",
            ".status.loadBalancer.ingress[0].ipMode",
        )?;
        ensure!(mode == "Proxy", "its ipMode is {mode:?}");

        machine.publish(
            "later",
            json!({"ports": [port(8200, WEB), port(8201, WEB)]}),
        )?;
        machine.await_refusal("later", 8200)?;
        machine.await_page(8201)?;
        machine.await_echo(8200)?;
        machine.delete("first")?;
        machine.await_page(8200)?;
        machine.await_no_refusal("later")?;
        machine.delete("later")?;
        [8200, 8201]
            .into_iter()
            .try_for_each(|it| machine.await_closed(it))
    })
}

pub fn taken_ports_are_refused(fleet: &Fleet) -> Result<()> {
    undisturbed(fleet, |machine| {
        let mut program = machine
            .n1
            .spawn(["socat", "TCP-LISTEN:8300,fork,reuseaddr", "PIPE"])?;
        machine.await_echo(8300)?;
        let taken = [
            ("api", 6443),
            ("login", 22),
            ("coordinator", 7443),
            ("node-port", 31999),
            ("rival", LINK_PORT),
            ("program", 8300),
        ];
        for (name, number) in taken {
            machine.publish(name, json!({"ports": [port(number, WEB)]}))?;
        }
        machine.publish(
            "datagrams",
            json!({"ports": [{"port": 8301, "protocol": "UDP"}]}),
        )?;
        for (name, number) in taken.into_iter().chain([("datagrams", 8301)]) {
            machine.await_refusal(name, number)?;
        }
        println!("{}", machine.status()?);
        let check = machine.fleet.report(&["check", CLUSTER])?;
        ensure!(
            warns_of(&check, "LoadBalancerService-default-rival"),
            "{check}"
        );
        machine.await_closed(22)?;
        machine.await_closed(8301)?;

        machine.await_echo(8300)?;
        program.kill()?;
        // The program may be restarting, so its port stays free.
        std::thread::sleep(std::time::Duration::from_secs(10));
        machine.await_closed(8300)?;
        machine.await_refusal("program", 8300)
    })
}

pub fn source_ranges_are_enforced(fleet: &Fleet) -> Result<()> {
    undisturbed(fleet, |machine| {
        let lab = &machine.fleet.lab;
        let n2 = machine.fleet.node("n2")?;
        let url = format!("http://{}:8400/", machine.n1.ip());
        let admits = |address: &str, expected: [bool; 2]| {
            let ranges = [format!("{address}/32")];
            machine.publish(
                "guarded",
                json!({"ports": [port(8400, WEB)], "loadBalancerSourceRanges": ranges}),
            )?;
            eventually(PROMPTLY, &format!("only {address} to be admitted"), || {
                let test = shows(lab, &machine.site(8400), PAGE).is_ok();
                let other = n2.run(["curl", "--silent", "--max-time", "2", &url])?;
                let served = [test, other.stdout.contains(PAGE)];
                ensure!(served == expected, "served, of the test and n2: {served:?}");
                Ok(Some(()))
            })
        };
        admits(VISITOR, [true, false])?;
        admits(&n2.ip().to_string(), [false, true])
    })
}

pub fn services_of_others_are_left_alone(fleet: &Fleet) -> Result<()> {
    const FOREIGN: &str = "10.77.0.200";
    undisturbed(fleet, |machine| {
        machine.publish(
            "classed",
            json!({"ports": [port(8500, WEB)], "loadBalancerClass": "lab.example/other"}),
        )?;
        machine.publish("foreign", json!({"ports": [port(8501, WEB)]}))?;
        let status =
            json!({"status": {"loadBalancer": {"ingress": [{"ip": FOREIGN}]}}}).to_string();
        let patch = [
            "patch",
            "service/foreign",
            "--subresource=status",
            "--type=merge",
            "-p",
            &status,
        ];
        kubectl(machine.n1, &patch)?;
        // Once a later Service has its address, quorate has seen the other two.
        machine.publish("witness", json!({"ports": [port(8502, WEB)]}))?;
        machine.await_page(8502)?;
        eventually(PROMPTLY, "the address of the later Service", || {
            Ok((!machine.addresses("witness")?.is_empty()).then_some(()))
        })?;
        for (name, number, expected) in [("classed", 8500, ""), ("foreign", 8501, FOREIGN)] {
            machine.await_closed(number)?;
            let addresses = machine.addresses(name)?;
            ensure!(addresses == expected, "{name} has {addresses:?}");
        }
        Ok(())
    })
}

pub fn pods_see_the_visitors_address(fleet: &Fleet) -> Result<()> {
    undisturbed(fleet, |machine| {
        let lab = &machine.fleet.lab;
        machine.publish(
            "inner",
            json!({"type": "ClusterIP", "ports": [port(8700, WEB)]}),
        )?;
        apply(machine.n1, INGRESS)?;
        let site = secure(lab, machine.n1.ip(), 443)?;
        let headers = eventually(PROMPTLY, "the new Ingress", || {
            let answer = get(lab, &site, "/cgi-bin/headers")?;
            ensure!(answer.status == 200, "it answers {}", answer.status);
            Ok(Some(answer.body))
        })?;
        for header in ["X_FORWARDED_FOR", "X_REAL_IP"] {
            let expected = format!("HTTP_{header}={VISITOR}");
            ensure!(
                headers.lines().any(|it| it == expected),
                "no {expected} in {headers}"
            );
        }
        Ok(())
    })
}
