//! Lets a test fake programs and local servers, and kill an order before any one of its effects. After the kill, the order's cleanup
//! has no effect either. It applies only to the thread that called [`begin`].

use super::tool::Output;
use quorate_proto::v1::{Code, Problem};
use std::cell::RefCell;
use std::panic::resume_unwind;
use std::path::Path;

/// Fakes a command line with its input. `None` means that the program does not exist.
pub type FakeProgram = Box<dyn FnMut(&[&str], &str) -> Option<Output>>;

/// Answers a request to a TCP port of the machine. `None` means that nothing listens there.
pub type FakeServer = Box<dyn Fn(u16, &str) -> Option<String>>;

#[derive(Debug, Default)]
pub struct EffectLog {
    /// The effects in order. If the order was killed, the last one did not happen.
    pub effects: Vec<String>,
    pub killed: bool,
}

struct Injection {
    is_read_only: fn(&[&str]) -> bool,
    play: FakeProgram,
    servers: Option<FakeServer>,
    killed_at: Option<usize>,
    seen: EffectLog,
}

thread_local! {
    static INJECTION: RefCell<Option<Injection>> = const { RefCell::new(None) };
}

/// Starts injection. The order is killed just before the effect with the zero-based index `killed_at`.
/// A command line for which `is_read_only` holds does not count as an effect.
pub fn begin(
    is_read_only: fn(&[&str]) -> bool,
    play: impl FnMut(&[&str], &str) -> Option<Output> + 'static,
    killed_at: Option<usize>,
) {
    let seen = EffectLog::default();
    INJECTION.set(Some(Injection {
        is_read_only,
        play: Box::new(play),
        servers: None,
        killed_at,
        seen,
    }));
}

/// Also replaces plain HTTP servers and TLS handshakes, until [`end`].
pub fn fake_servers(serve: FakeServer) {
    INJECTION.with_borrow_mut(|injection| injection.as_mut().expect("begun").servers = Some(serve));
}

/// The fake server's answer, or `None` if servers are real.
pub fn server(port: u16, request: &str) -> Option<Result<String, Problem>> {
    let answer = INJECTION
        .with_borrow(|injection| Some(injection.as_ref()?.servers.as_ref()?(port, request)))?;
    Some(answer.ok_or_else(|| Problem::new(Code::NoAnswer, format!("port {port} is closed"))))
}

pub fn end() -> EffectLog {
    INJECTION
        .take()
        .map(|injection| injection.seen)
        .unwrap_or_default()
}

/// Must be called before each effect on the machine or its cluster.
pub fn effect(what: String) -> Result<(), Problem> {
    let killed = INJECTION.with_borrow_mut(|injection| {
        let Some(Injection {
            killed_at, seen, ..
        }) = injection
        else {
            return Ok(false);
        };
        if seen.killed || std::thread::panicking() {
            return Err(Problem::new(Code::Killed, what));
        }
        seen.killed = *killed_at == Some(seen.effects.len());
        seen.effects.push(what);
        Ok(seen.killed)
    })?;
    match killed {
        // Unwind, because an order might treat an error as a failed step and continue.
        true => resume_unwind(Box::new("killed")),
        false => Ok(()),
    }
}

/// Records a removal as an effect, unless the path does not exist.
pub fn removal(path: &Path) -> Result<(), Problem> {
    match path.symlink_metadata() {
        Ok(_) => effect(format!("remove {}", path.display())),
        Err(_) => Ok(()),
    }
}

/// Returns the fake program's output, or `None` if the real program must run.
pub fn program(
    name: &str,
    arguments: &[String],
    input: Option<&[u8]>,
) -> Option<Result<Output, Problem>> {
    let mut words = vec![name];
    words.extend(arguments.iter().map(String::as_str));
    let only_reads =
        INJECTION.with_borrow(|injection| Some((injection.as_ref()?.is_read_only)(&words)))?;
    if !only_reads && let Err(killed) = effect(words.join(" ")) {
        return Some(Err(killed));
    }
    let input = String::from_utf8_lossy(input.unwrap_or_default());
    INJECTION.with_borrow_mut(|injection| {
        let output = (injection.as_mut()?.play)(&words, &input);
        let missing = || Problem::new(Code::ToolMissing, format!("cannot start {name}"));
        Some(output.ok_or_else(missing))
    })
}
