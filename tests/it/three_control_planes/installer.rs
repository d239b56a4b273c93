//! A customer installs the example application from one file, makes it highly available, updates it and loses the first machine.
//!
//! quorate 9.0.0 is today's under another version.

pub mod data;
pub mod flags;
pub mod replicas;
pub mod visitors;

use crate::support::expect::ensure_says;
use crate::support::fleets::{FORM, SOON, sh};
use crate::support::timing::timed;
use crate::support::vendor::{self, CRASH, PASSWORD, Release, SECRET_PART, database, installer};
use anyhow::{Result, ensure};
use quorate_tests::lab::{Host, Lab, Output, each, eventually};
use quorate_tests::product::browser::Browser;
use quorate_tests::product::kubernetes::kubectl;
use quorate_tests::product::visitors::visit;
use quorate_tests::product::{Fleet, virtual_ip};
use quorate_tests::runner::{Steps, Subject};
use quorate_tests::steps;
use std::borrow::Borrow;
use std::cell::RefCell;
use std::net::Ipv4Addr;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

/// A visit looks for `shop-`.
const HEADING: &str = "<i>shop-floor</i> $(notes)";
const FIRST_NOTE: &str = "Written on one machine";

pub fn an_application_ships_as_one_file() -> Steps<Customer> {
    Steps::on(Customer::with_bare_machines)
        .each(steps![damaged_files])
        .prepare(steps![interrupted_start, fills_in_the_form])
        .each(steps![runs_it_again, foreign_file])
        .prepare(steps![adds_two_machines, expired_licence, uploaded_update])
        .chain(steps![failed_update, rejected_update])
        .each(steps![loses_the_first_machine, settings_without_it])
}

pub struct Customer {
    browser: Browser,
    /// The failed visits. They fail the step only at its end.
    harm: RefCell<Vec<String>>,
    /// It only holds the lab, because the installer sets up the machines.
    fleet: Fleet,
}

impl Borrow<Fleet> for Customer {
    fn borrow(&self) -> &Fleet {
        &self.fleet
    }
}

impl Subject for Customer {
    fn on(fleet: Fleet) -> Result<Self> {
        Ok(Customer {
            browser: Browser::start(&fleet.lab)?,
            harm: RefCell::default(),
            fleet,
        })
    }

    fn run(&mut self, step: fn(&mut Self) -> Result<()>) -> Result<()> {
        let outcome = step(self);
        if outcome.is_err() {
            let _ = self.page("failure", "body", "");
        }
        // Both are collected after a failure too, so that they do not count against the next step.
        let harm = self.harm.take();
        let browser_errors = self.browser.ensure_no_errors();
        outcome?;
        ensure!(harm.is_empty(), "visits have failed: {harm:#?}");
        browser_errors
    }

    fn is_healthy(&self) -> bool {
        let serves = |host: &Host| host.running() && visit((host.ip(), 30080).into()).is_ok();
        let hosts = self.lab().all();
        let served = eventually(SOON, "a machine to serve the application", || {
            let is_served = self.lab().beside_hosts(|| hosts.iter().any(serves))?;
            Ok(is_served.then_some(()))
        });
        served.is_ok()
    }
}

impl Customer {
    fn with_bare_machines() -> Result<Self> {
        Self::on(Fleet::of_hosts(Lab::open()?, &["n1", "n2", "n3", "spare"])?)
    }

    fn lab(&self) -> &Lab {
        &self.fleet.lab
    }

    fn host(&self, name: &str) -> Result<Host> {
        self.lab().find(name)
    }

    /// Types a line in the directory of the vendor's files.
    fn types(&self, host: &str, line: &str) -> Result<Output> {
        // An open console would keep refreshing itself.
        self.browser.open("about:blank")?;
        let script = format!("cd {}; {line}", Lab::STORAGE);
        let output = self
            .host(host)?
            .run_within(2 * FORM, ["sh", "-ec", &script])?;
        println!("{host}# {line}\n{}", output.printed());
        ensure!(!output.printed().contains(SECRET_PART), "it shows a secret");
        Ok(output)
    }

    fn is_refused(&self, host: &str, line: &str, cause: &str) -> Result<()> {
        let output = self.types(host, line)?;
        ensure!(
            !output.success() && output.printed().contains(cause),
            "expected: {cause}"
        );
        Ok(())
    }

    fn signs_in(&self) -> Result<&Browser> {
        self.browser
            .open(&sh(&self.host("n1")?, "quorate console")?)?;
        self.browser.shows("header", "admin", SOON)?;
        Ok(&self.browser)
    }

    /// Waits for the text, and records the page.
    fn page(&self, name: &str, selector: &str, text: &str) -> Result<String> {
        self.browser.shows(selector, text, 2 * SOON)?;
        self.browser.screenshot(&format!("installer-{name}"))?;
        let shown = self.browser.shows("body", "", SOON)?;
        println!("--- {name}\n{shown}");
        Ok(shown)
    }

    fn gives_licence(&self, file: &str) -> Result<()> {
        self.browser.fill(
            "licence",
            &std::fs::read_to_string(self.lab().storage().join(file))?,
        )?;
        self.browser.click("Continue")
    }

    fn uploads(&self, file: &str) -> Result<()> {
        self.signs_in()?.click("Update")?;
        self.browser
            .fill("upload", &self.lab().storage().join(file).to_string_lossy())?;
        self.browser.click("Upload")
    }

    /// Confirms a plan, and follows the change without reloading the page.
    fn confirms(&self, name: &str, button: &str) -> Result<()> {
        self.page(&format!("{name}-plan"), "#confirm", button)?;
        self.browser
            .shows("#confirm .primary:enabled", button, Duration::from_secs(1))?;
        timed(name, || {
            self.browser.click(button)?;
            self.page(&format!("{name}-progress"), "#steps h2", "")?;
            self.browser
                .shows("#steps h2", "Last change", 2 * FORM)
                .map(drop)
        })?;
        ensure!(!self.browser.shows("#steps", "", SOON)?.contains("failed"));
        self.page(&format!("{name}-done"), "#state", "ready")
            .map(drop)
    }

    /// The address of the first link that the selector finds.
    fn link(&self, selector: &str) -> Result<String> {
        self.browser.shows(selector, "", SOON)?;
        let script = "return document.querySelector(arguments[0]).href";
        Ok(serde_json::from_value(
            self.browser.script(script, selector)?,
        )?)
    }

    /// Adds a note in the application, which must have this version and the first note.
    fn writes(&self, link: &str, version: &str, note: &str) -> Result<()> {
        self.browser.open(link)?;
        self.browser.fill("note", note)?;
        self.browser.click("Add")?;
        let shown = self.page("notes", "main", note)?;
        for text in [HEADING, FIRST_NOTE, version, "Smith & <Sons>"] {
            ensure!(shown.contains(text), "the page lacks {text}");
        }
        Ok(())
    }

    fn awaits_notes(&self, at: Ipv4Addr) -> Result<()> {
        timed("the notes are back", || {
            eventually(4 * SOON, "the database to answer", || {
                self.lab()
                    .beside_hosts(|| visit((at, 30080).into()))?
                    .map(Some)
            })
        })
    }

    /// Loads the application's page from its database twice a second meanwhile.
    fn under_visits(&self, at: Ipv4Addr, change: impl FnOnce() -> Result<()>) -> Result<()> {
        let ((stop, stopped), begun) = (mpsc::channel::<()>(), Instant::now());
        let visits = move || {
            let mut failed = Vec::new();
            while stopped.recv_timeout(Duration::from_millis(500)) == Err(RecvTimeoutError::Timeout)
            {
                if let Err(error) = visit((at, 30080).into()) {
                    // All hosts share the machine's cores.
                    let load = std::fs::read_to_string("/proc/loadavg").unwrap_or_default();
                    let after = begun.elapsed();
                    let error = error.to_string();
                    failed.push(format!("{after:.0?}, load {load:.4}: {error:.60}"));
                }
            }
            failed
        };
        let visitor = self.lab().beside_hosts(|| std::thread::spawn(visits))?;
        let outcome = change();
        drop(stop);
        let failed = visitor.join().expect("no panic");
        println!("failed visits: {failed:#?}");
        self.harm.borrow_mut().extend(failed);
        outcome
    }
}

fn damaged_files(customer: &Customer) -> Result<()> {
    let file = installer(customer.lab(), Release::First)?;
    let alter = "printf changed | dd of=bad.run bs=1M seek=300 conv=notrunc status=none";
    customer.is_refused(
        "n1",
        &format!("cp {file} bad.run; {alter}; ./bad.run"),
        "altered",
    )?;
    customer.is_refused("n1", "truncate -s 20M bad.run; ./bad.run", "incomplete")?;
    sh(
        &customer.host("n1")?,
        "test ! -e /usr/bin/quorate; test ! -e /var/lib/quorate",
    )
    .map(drop)
}

fn interrupted_start(customer: &Customer) -> Result<()> {
    let file = installer(customer.lab(), Release::First)?;
    let kill = "until grep -qs Copying /root/log; do kill -0 $! || break; sleep 0.5; done; cat /root/log; kill -9 $!; wait";
    ensure_says(
        &customer.types("n1", &format!("./{file} >/root/log 2>&1 & {kill}"))?,
        0,
        &["Copying"],
    )?;
    let link = customer.types("n1", &format!("./{file}"))?.or_fail(&file)?;
    customer.browser.open(&link)?;
    customer.page("licence", "main", "Your licence").map(drop)
}

fn fills_in_the_form(customer: &Customer) -> Result<()> {
    let browser = customer.signs_in()?;
    browser.open("/application/licence")?;
    browser.fill("licence", "the invoice")?;
    browser.click("Continue")?;
    customer.page("wrong-licence", "main .bad", "not valid")?;
    customer.gives_licence("vendor.licence")?;
    customer.page("settings", "main", "Password")?;
    browser.fill("'notes.heading'", HEADING)?;
    browser.fill("'notes.database.password'", "short")?;
    browser.click("Continue")?;
    customer.page("wrong-setting", "main .bad", "8")?;
    browser.fill("'notes.database.password'", PASSWORD)?;
    browser.click("Continue")?;
    customer.confirms("install", "Install Notes")?;
    customer.writes(&customer.link("#open")?, "1.0.0", FIRST_NOTE)
}

fn runs_it_again(customer: &Customer) -> Result<()> {
    let file = installer(customer.lab(), Release::First)?;
    let line =
        format!("./{file} --yes; quorate application status -o json; quorate cluster export notes");
    ensure_says(
        &customer.types("n1", &line)?,
        0,
        &["othing to do", "1.0.0 is ready"],
    )?;
    customer.signs_in()?.click("Settings")?;
    customer.page("saved-settings", "main", "A value is saved")?;
    let source = customer
        .browser
        .script("return document.body.outerHTML", "")?;
    ensure!(!source.to_string().contains(SECRET_PART));
    Ok(())
}

fn foreign_file(customer: &Customer) -> Result<()> {
    let file = vendor::foreign(customer.lab())?;
    let n1 = customer.host("n1")?;
    let state = || {
        sh(
            &n1,
            "dpkg-query --show 'quorate*'; quorate artifacts list -o name",
        )
    };
    let before = state()?;
    customer.is_refused("n1", &format!("./{file} --yes"), "another vendor")?;
    customer.is_refused(
        "n1",
        "quorate application apply --licence stranger.licence --yes",
        "another vendor",
    )?;
    customer.uploads(&file)?;
    customer.page("foreign-file", "main .bad", "another vendor")?;
    let first = installer(customer.lab(), Release::First)?;
    sh(
        &n1,
        &format!("cd {}; head -c 20M {first} >bad.run", Lab::STORAGE),
    )?;
    customer.uploads("bad.run")?;
    customer.page("truncated-file", "main .bad", "incomplete")?;
    ensure!(state()? == before);
    Ok(std::fs::remove_file(customer.lab().storage().join(file))?)
}

fn adds_two_machines(customer: &Customer) -> Result<()> {
    let browser = customer.signs_in()?;
    let n1 = customer.host("n1")?;
    browser.open(&customer.link("#machines .button")?)?;
    browser.click("Create the line")?;
    let line = browser.shows("#line", "enroll", SOON)?;
    each(&[customer.host("n2")?, customer.host("n3")?], |host| {
        sh(
            host,
            &format!("test -e /var/lib/quorate-agent/identity || {line}"),
        )
        .map(drop)
    })?;
    customer.page("machines", "#machines", "3 of 3")?;
    browser.fill("address", &virtual_ip::ADDRESS.to_string())?;
    browser.click("Continue")?;
    customer.under_visits(n1.ip(), || {
        customer.confirms("high-availability", "Make highly available")
    })?;
    let pods = kubectl(&n1, &["get", "pods", "-n=notes", "-l=app=web", "-o=wide"])?;
    ensure!(pods.contains(" n2 ") && pods.contains(" n3 "), "{pods}");
    database::await_standbys(&n1, 2)?;
    customer.writes(&customer.link("#open")?, "1.0.0", "Written on three")
}

fn expired_licence(customer: &Customer) -> Result<()> {
    let file = installer(customer.lab(), Release::Update)?;
    customer.signs_in()?.open("/application/licence")?;
    customer.gives_licence("vendor.expired")?;
    customer.under_visits(virtual_ip::ADDRESS, || {
        customer.confirms("expired", "Apply the changes")
    })?;
    customer.uploads(&file)?;
    customer.page("blocked", "#refusals", "expired")?;
    Ok(std::fs::remove_file(customer.lab().storage().join(file))?)
}

fn uploaded_update(customer: &Customer) -> Result<()> {
    customer.signs_in()?.open("/application/licence")?;
    customer.gives_licence("vendor.licence")?;
    customer.browser.shows("main", "1.1.0 is <b>faster", SOON)?;
    customer.under_visits(virtual_ip::ADDRESS, || {
        customer.confirms("update", "Update to 1.1.0")
    })?;
    customer.browser.shows("#versions", "9.0.0", SOON)?;
    customer.writes(
        &customer.link("#open")?,
        "1.1.0",
        "Written after the update",
    )
}

fn failed_update(customer: &Customer) -> Result<()> {
    rolls_back(customer, Release::Crashing, CRASH)
}

fn rejected_update(customer: &Customer) -> Result<()> {
    rolls_back(customer, Release::Rejected, "incomplete-job")
}

/// The file is run on a machine that was added later.
fn rolls_back(customer: &Customer, release: Release, cause: &str) -> Result<()> {
    let file = installer(customer.lab(), release)?;
    let line = format!("./{file} --yes");
    customer.under_visits(virtual_ip::ADDRESS, || {
        customer.is_refused("n3", &line, cause)
    })?;
    std::fs::remove_file(customer.lab().storage().join(&file))?;
    customer.signs_in()?;
    customer.page("rolled-back", "#failure", "1.1.0 is running")?;
    let image = kubectl(
        &customer.host("n1")?,
        &["get", "deployment/web", "-n=notes", "-o=jsonpath={..image}"],
    )?;
    ensure!(image.ends_with(":1.1.0"), "{image}");
    kubectl(&customer.host("n1")?, &["get", "pvc/uploads", "-n=notes"])?;
    customer.writes(
        &customer.link("#open")?,
        "1.1.0",
        &format!("Written after {file}"),
    )
}

fn loses_the_first_machine(customer: &Customer) -> Result<()> {
    let browser = &customer.browser;
    let n1 = customer.host("n1")?;
    let n2 = customer.host("n2")?;
    let link = sh(&n1, "quorate console")?;
    let shared = virtual_ip::ADDRESS.to_string();
    ensure!(
        link.contains(&format!("//{shared}:")),
        "the link is not at the virtual IP"
    );
    browser.open(&link.replace(&shared, &n1.ip().to_string()))?;
    browser.click("Sign in at the virtual IP")?;
    customer.page("consoles", "main", &format!("Sign in at {shared}"))?;
    browser.open(&customer.link("main a[href*='/sign-in#']")?)?;
    browser.shows("#consoles", "this address moves", SOON)?;
    browser.shows("#state", "ready", SOON)?;
    database::await_standbys(&n2, 2)?;
    let primary = database::primary(&n2)?;
    let notes = database::notes(&n2)?;
    println!("The primary is {} on {}.", primary.pod, primary.node);
    println!("{}", sh(&n2, "quorate coordinator list")?);
    n1.power_cut()?;
    customer.awaits_notes(virtual_ip::ADDRESS)?;
    let kept = eventually(SOON, "the notes", || database::notes(&n2).map(Some))?;
    ensure!(kept == notes, "{kept:?} remain of {notes:?}");
    database::check(&n2)?;
    browser.open("/application")?;
    customer.page("first-machine-lost", "#versions", "1.1.0")?;
    customer.writes(
        &customer.link("#open")?,
        "1.1.0",
        "Written without the first machine",
    )?;
    let pull = "kubectl --kubeconfig /etc/kubernetes/admin.conf run pull --rm --attach --restart=Never --image-pull-policy=Always \
        --image=registry.example/notes:1.1.0 --command -- python3.11 --version; quorate artifacts list -o json | grep notes:1.1.0";
    ensure_says(&customer.types("n2", pull)?, 0, &[])
}

fn settings_without_it(customer: &Customer) -> Result<()> {
    let n1 = customer.host("n1")?;
    if n1.running() {
        n1.power_cut()?;
    }
    let line = "echo 'theme: dark' >dark.yaml; quorate application apply --discard --values dark.yaml --yes";
    ensure_says(&customer.types("n2", line)?, 0, &[])?;
    eventually(2 * SOON, "the dark theme", || {
        let link = format!("http://{}:30080/", virtual_ip::ADDRESS);
        customer.browser.open(&link)?;
        let script = "return document.documentElement.style.colorScheme";
        Ok((customer.browser.script(script, "")? == "dark").then_some(()))
    })
}
