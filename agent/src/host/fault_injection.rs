//! Lets a test fake programs and local servers, and kill an order before any one of its effects. After the kill, the order's cleanup
//! has no effect either. It applies only to the thread that called [`begin`].

use super::tool::Output;
use quorate_proto::v1::Problem;
use std::cell::RefCell;
use std::panic::resume_unwind;
use std::path::Path;

/// Plays a command line with its input. `None`: there is no such program.
pub type Play = Box<dyn FnMut(&[&str], &str) -> Option<Output>>;

/// Answers a request to a TCP port of the machine. `None` means that nothing listens there.
pub type Serve = Box<dyn Fn(u16, &str) -> Option<String>>;

pub struct Programs {
    /// Whether a command line changes nothing, and so is no effect.
    pub only_reads: fn(&[&str]) -> bool,
    pub play: Play,
}

#[derive(Debug, Default)]
pub struct Seen {
    /// In their order; the last one did not happen if the order was killed.
    pub effects: Vec<String>,
    pub killed: bool,
}

struct Trial {
    programs: Programs,
    servers: Option<Serve>,
    killed_at: Option<usize>,
    seen: Seen,
}

thread_local! {
    static TRIAL: RefCell<Option<Trial>> = const { RefCell::new(None) };
}

/// `killed_at`: the number of the effect that does not happen any more, the first of which is 0.
pub fn begin(programs: Programs, killed_at: Option<usize>) {
    let seen = Seen::default();
    TRIAL.set(Some(Trial {
        programs,
        servers: None,
        killed_at,
        seen,
    }));
}

/// Also replaces plain HTTP servers and TLS handshakes, until [`end`].
pub fn fake_servers(serve: Serve) {
    TRIAL.with_borrow_mut(|trial| trial.as_mut().expect("begun").servers = Some(serve));
}

/// The fake server's answer, or `None` if servers are real.
pub fn server(port: u16, request: &str) -> Option<Result<String, Problem>> {
    let answer =
        TRIAL.with_borrow(|trial| Some(trial.as_ref()?.servers.as_ref()?(port, request)))?;
    Some(answer.ok_or_else(|| Problem::new("no-answer", format!("port {port} is closed"))))
}

pub fn end() -> Seen {
    TRIAL.take().map(|trial| trial.seen).unwrap_or_default()
}

/// Said ahead of each effect on the machine or its cluster.
pub fn effect(what: String) -> Result<(), Problem> {
    let killed = TRIAL.with_borrow_mut(|trial| {
        let Some(Trial {
            killed_at, seen, ..
        }) = trial
        else {
            return Ok(false);
        };
        if seen.killed || std::thread::panicking() {
            return Err(Problem::new("killed", what));
        }
        seen.killed = *killed_at == Some(seen.effects.len());
        seen.effects.push(what);
        Ok(seen.killed)
    })?;
    match killed {
        // Not by a result, which an order may take for a step that failed, and go on.
        true => resume_unwind(Box::new("killed")),
        false => Ok(()),
    }
}

/// What is not there is not removed.
pub fn removal(path: &Path) -> Result<(), Problem> {
    match path.symlink_metadata() {
        Ok(_) => effect(format!("remove {}", path.display())),
        Err(_) => Ok(()),
    }
}

/// `None`: the program is to be started in earnest.
pub fn program(
    name: &str,
    arguments: &[String],
    input: Option<&[u8]>,
) -> Option<Result<Output, Problem>> {
    let mut words = vec![name];
    words.extend(arguments.iter().map(String::as_str));
    let only_reads = TRIAL.with_borrow(|trial| {
        let programs = &trial.as_ref()?.programs;
        Some((programs.only_reads)(&words))
    })?;
    if !only_reads && let Err(killed) = effect(words.join(" ")) {
        return Some(Err(killed));
    }
    let input = String::from_utf8_lossy(input.unwrap_or_default());
    TRIAL.with_borrow_mut(|trial| {
        let output = (trial.as_mut()?.programs.play)(&words, &input);
        let missing = || Problem::new("tool-missing", format!("cannot start {name}"));
        Some(output.ok_or_else(missing))
    })
}
