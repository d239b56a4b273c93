//! Runs a command line as the program would, and captures its output.

pub use quorate_engine::testing::harness::*;

use crate::args::Cli;
use crate::context::ContextPaths;
use crate::streams::Streams;
use crate::{finish, run};
use clap::Parser;
use quorate_daemon::serve::serve;
use quorate_daemon::server::{Components, serve_mutual};
use quorate_daemon::testing::TestEnv;
use quorate_engine::Engine;
use quorate_engine::testing::World;
use quorate_setup::context_file::ContextFile;
use serde_json::Value;
use std::cell::RefCell;
use std::io::Write;
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tempfile::TempDir;
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

/// A daemon with one more listener, behind which the engine has the modelled agents of `world`.
pub struct Harness {
    pub env: TestEnv,
    pub world: Arc<World>,
    /// The first engine. A restart replaces it only behind the listener.
    pub engine: Arc<Engine>,
    pub listener: TcpListener,
    shutdown: RefCell<CancellationToken>,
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

/// Three members and a load balancer at 10.0.0.99, with the first member as the endpoint.
pub fn direct_file() -> String {
    file(3, true) + "endpoint: 10.0.0.1:2379\n"
}

impl Harness {
    /// A coordinator without machines, in real time.
    pub async fn new() -> Self {
        let env = TestEnv::new().await;
        let world = World::new(&[]);
        world.state().queried = Some(Arc::clone(&env.daemon.parts.engine.shared.agents));
        env.daemon.parts.engine.stop();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let context = ContextFile {
            name: "test".into(),
            server: listener.local_addr().unwrap().to_string(),
            ca_pem: env.admin.ca_bundle_pem.clone(),
            cert_pem: env.admin.cert_chain_pem.clone(),
            key_pem: env.admin.key_pem.clone(),
        };
        let cli = Harness {
            engine: start(&world, &env.daemon.parts.store),
            env,
            world,
            listener,
            shutdown: RefCell::default(),
            folder: tempfile::tempdir().unwrap(),
            context,
            width: None,
        };
        cli.serve(Arc::clone(&cli.engine));
        cli
    }

    /// A coordinator with the empty machines n1 to n4 and lb, in virtual time.
    pub async fn with_machines() -> Self {
        let cli = Harness::new().await;
        tokio::time::pause();
        // A paused clock jumps to the next timer even while a packet is under way. These ticks keep it from reaching a timeout that way.
        tokio::spawn(async {
            loop {
                std::thread::sleep(Duration::from_micros(50));
                sleep_ms(10).await;
            }
        });
        for name in ["n1", "n2", "n3", "n4", "lb"] {
            cli.world.enroll(name, name);
        }
        cli
    }

    pub async fn formed(file: String) -> Self {
        let cli = Harness::with_machines().await;
        converge(&cli.engine, file).await;
        cli
    }

    pub fn restart(&self) {
        self.engine.stop();
        self.shutdown.take().cancel();
        self.serve(start(&self.world, &self.env.daemon.parts.store));
    }

    fn serve(&self, engine: Arc<Engine>) {
        let parts = Components {
            engine,
            ..self.env.daemon.parts.clone()
        };
        self.listener.set_nonblocking(true).unwrap();
        let listener = self.listener.try_clone().unwrap().try_into().unwrap();
        let shutdown = self.shutdown.borrow().clone();
        tokio::spawn(serve_mutual(parts, listener, Handle::current(), shutdown));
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

    /// Asserts that the only operation is the one that formed the cluster.
    pub async fn assert_nothing_started(&self) {
        let operations = list_operations(&self.engine).await;
        assert_eq!(operations.len(), 1, "{operations:?}");
    }

    /// Runs `line` without a terminal and asserts its exit code. `@` stands for the temporary directory.
    pub async fn run(&self, code: u8, line: &str) -> Output {
        self.input(code, line, "").await
    }

    /// Starts an operation without waiting for it. The command prints only the ID, which this returns.
    pub async fn start(&self, line: &str) -> String {
        let output = self.run(0, &format!("{line} --yes --no-wait")).await;
        output.out.strip_suffix('\n').unwrap().to_owned()
    }

    /// Asserts that the command shows `refusal` with `--yes` and with `--dry-run`.
    pub async fn assert_refused(&self, code: u8, line: &str, refusal: &str) {
        self.run(code, &format!("{line} --yes")).await.err_has("× ");
        self.run(code, &format!("{line} --dry-run"))
            .await
            .out_has("× ");
        let output = self.run(code, &format!("{line} --dry-run -o json")).await;
        assert_eq!(output.json()["refusals"][0]["code"], refusal);
    }

    /// Returns the command's JSON output, after asserting that its YAML output is equivalent.
    pub async fn document(&self, code: u8, line: &str) -> Value {
        let json = self.run(code, &format!("{line} -o json")).await.json();
        let yaml = self.run(code, &format!("{line} -o yaml")).await.out;
        assert_eq!(quorate_proto::yaml::from_str::<Value>(&yaml).unwrap(), json);
        json
    }

    /// Like [`Self::run`], on a terminal at which the user types `input`, unless that is empty.
    pub async fn input(&self, code: u8, line: &str, input: &'static str) -> Output {
        let (streams, captures) = self.streams(input);
        let exit = self.execute(line, &streams).await;
        let [out, err] = captures.map(|it| it.text());
        assert_eq!(exit, code, "{line} with {input:?}:\n{out}{err}");
        Output { out, err }
    }

    /// Runs a command that does not end by itself for as long as `work` takes, which sees its output.
    pub async fn run_during(&self, line: &str, work: impl AsyncFnOnce(&[Capture; 2])) -> Output {
        let (streams, captures) = self.streams("");
        tokio::select! {
            biased;
            _ = self.execute(line, &streams) => panic!("{line} ended: {}", captures[1].text()),
            () = work(&captures) => {}
        }
        let [out, err] = captures.map(|it| it.text());
        Output { out, err }
    }

    /// Streams that read `input`, and the captures of their standard output and standard error.
    pub fn streams(&self, input: &'static str) -> (Streams, [Capture; 2]) {
        let out = Capture::default();
        let err = Capture::default();
        let writers: [Box<dyn Write + Send>; 2] = [Box::new(out.clone()), Box::new(err.clone())];
        (Streams::of_test(writers, self.width, input), [out, err])
    }

    async fn execute(&self, line: &str, streams: &Streams) -> u8 {
        let folder = format!("{}/", self.folder.path().display());
        let line = line.replace('@', &folder);
        let words = std::iter::once("quorate").chain(line.split_whitespace());
        let cli = Cli::try_parse_from(words).unwrap();
        let own = self.write("own-context.yaml", &self.context.to_file_text());
        let paths = ContextPaths {
            explicit: Some(cli.globals.context.clone().unwrap_or(own)),
            ..ContextPaths::default()
        };
        finish(
            streams,
            Box::pin(run(cli.command, streams, &paths, serve)).await,
        )
        .code()
    }
}

#[derive(Clone, Default)]
pub struct Capture(Arc<Mutex<Vec<u8>>>);

impl Capture {
    pub fn text(&self) -> String {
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
