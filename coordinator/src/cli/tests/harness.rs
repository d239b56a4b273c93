//! Runs a command line as the program would, and captures its output.

use super::fake_coordinator::tls::{leaf, listen};
use super::fake_coordinator::{Fake, State};
use crate::cli::args::Cli;
use crate::cli::context::ContextPaths;
use crate::cli::fixtures::{self, assert_contains};
use crate::cli::streams::{Stream, Streams};
use crate::cli::{finish, run};
use crate::context_file::ContextFile;
use clap::Parser;
use quorate_pki::{Ca, Role};
use quorate_proto::v1::{OperationEvent, OperationInfo};
use serde_json::Value;
use std::io::Write;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::SystemTime;
use tempfile::TempDir;

pub struct Harness {
    pub fake: Arc<Fake>,
    pub folder: TempDir,
    pub context: ContextFile,
    /// The terminal width, or `None` for a pipe.
    pub width: Option<u16>,
}

#[derive(Debug)]
pub struct Output {
    pub out: String,
    pub err: String,
}

impl Output {
    pub fn out_has(&self, part: &str) -> &Self {
        assert_contains(&self.out, part);
        self
    }

    pub fn err_has(&self, part: &str) -> &Self {
        assert_contains(&self.err, part);
        self
    }

    /// Parses standard output as JSON.
    pub fn json(&self) -> Value {
        serde_json::from_str(&self.out).expect(&self.out)
    }

    pub fn json_lines(&self) -> Vec<Value> {
        let parse = |line| serde_json::from_str(line).expect(line);
        self.out.lines().map(parse).collect()
    }
}

impl Harness {
    pub async fn new() -> Self {
        let fake = Fake::new();
        let address = listen(&fake.ca, "127.0.0.1", None, Arc::clone(&fake)).await;
        let context = context(&fake.ca, &address.to_string());
        Harness {
            fake,
            folder: tempfile::tempdir().unwrap(),
            context,
            width: None,
        }
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    pub fn write(&self, name: &str, content: &str) -> PathBuf {
        std::fs::write(self.path(name), content).unwrap();
        self.path(name)
    }

    pub fn read(&self, name: &str) -> Vec<u8> {
        std::fs::read(self.path(name)).unwrap()
    }

    pub fn mode(&self, name: &str) -> u32 {
        self.path(name).metadata().unwrap().permissions().mode() & 0o777
    }

    pub fn state(&self) -> MutexGuard<'_, State> {
        self.fake.state.lock().unwrap()
    }

    /// Asserts the calls that the coordinator has recorded since the last assertion.
    #[track_caller]
    pub fn assert_calls(&self, expected: &[&str]) {
        assert_eq!(std::mem::take(&mut self.state().calls), expected);
    }

    /// Makes the next watch send these operations and then end.
    pub fn watch(&self, operations: impl IntoIterator<Item = OperationInfo>) {
        let event = |operation| OperationEvent {
            operation: Some(operation),
            ..OperationEvent::default()
        };
        let events = operations.into_iter().map(event).map(Ok);
        self.state().watches.push_back(events.collect());
    }

    /// Makes the next watch end with a successful operation of this kind.
    pub fn completes(&self, kind: &str) {
        let kind = kind.to_owned();
        self.watch([OperationInfo {
            kind,
            ..fixtures::operation("done")
        }]);
    }

    /// Runs `line` without a terminal and asserts its exit code. `@` stands for the temporary directory.
    pub async fn run(&self, code: u8, line: &str) -> Output {
        self.input(code, line, "").await
    }

    /// Runs a command that starts an operation with `--no-wait`, and asserts that it prints only the ID.
    pub async fn start(&self, line: &str, input: &'static str) -> Output {
        let output = self.input(0, &format!("{line} --no-wait"), input).await;
        assert_eq!(output.out, "01k9\n");
        output
    }

    /// Asserts that the command shows `refusal` with `--yes` and with `--dry-run`, and changes nothing.
    pub async fn assert_refused(&self, code: u8, line: &str, refusal: &str) {
        self.state().refusals = vec![quorate_proto::v1::Problem::new(refusal, "not now")];
        let output = self.run(code, &format!("{line} --yes")).await;
        output.err_has("× not now");
        let output = self.run(code, &format!("{line} --dry-run")).await;
        output.out_has("× not now");
        let output = self.run(code, &format!("{line} --dry-run -o json")).await;
        assert_eq!(output.json()["refusals"][0]["code"], refusal);
        self.assert_calls(&[]);
    }

    /// Returns the command's JSON output, after asserting that its YAML output is equivalent.
    pub async fn document(&self, code: u8, line: &str) -> Value {
        let json = self.run(code, &format!("{line} -o json")).await.json();
        let yaml = self.run(code, &format!("{line} -o yaml")).await.out;
        assert_eq!(serde_saphyr::from_str::<Value>(&yaml).unwrap(), json);
        json
    }

    /// Like [`Self::run`], on a terminal at which the user types `input`, unless that is empty.
    pub async fn input(&self, code: u8, line: &str, input: &'static str) -> Output {
        let folder = format!("{}/", self.folder.path().display());
        let line = line.replace('@', &folder);
        let words = std::iter::once("quorate").chain(line.split_whitespace());
        let cli = Cli::try_parse_from(words).unwrap();
        let own = self.write("own-context.yaml", &self.context.to_file_text());
        let paths = ContextPaths {
            explicit: Some(cli.globals.context.clone().unwrap_or(own)),
            ..ContextPaths::default()
        };
        let (out, err) = (Capture::default(), Capture::default());
        let streams = Streams::of_test(out.stream(self.width), err.stream(None), input);
        let result = run(cli.command, &streams, &paths).await;
        let exit = finish(&streams, result);
        let (out, err) = (out.text(), err.text());
        assert_eq!(exit.code(), code, "{line} with {input:?}:\n{out}{err}");
        Output { out, err }
    }
}

pub fn context(ca: &Ca, server: &str) -> ContextFile {
    let pair = ca
        .issue(&leaf(Role::Admin, "root"), SystemTime::now())
        .unwrap();
    ContextFile {
        name: "test".into(),
        server: server.to_owned(),
        ca_pem: ca.cert_pem().to_owned(),
        cert_pem: pair.issued.cert_pem,
        key_pem: pair.key_pem,
    }
}

#[derive(Clone, Default)]
struct Capture(Arc<Mutex<Vec<u8>>>);

impl Capture {
    fn stream(&self, width: Option<u16>) -> Stream {
        Stream {
            writer: Mutex::new(Box::new(self.clone())),
            color: false,
            width,
        }
    }

    fn text(&self) -> String {
        String::from_utf8(self.0.lock().unwrap().clone()).unwrap()
    }
}

impl Write for Capture {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0.lock().unwrap().extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}
