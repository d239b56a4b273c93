//! The process's streams. Results go to standard output and everything else to standard error.

use super::exit::Exit;
use super::failure::{self, Failure, Outcome};
use nix::sys::termios::{self, LocalFlags, SetArg, SpecialCharacterIndices};
use quorate_proto::sync::lock;
use quorate_proto::v1::{Code, Problem};
use quorate_system::clock;
use quorate_text::style::wants_color;
use quorate_text::{Style, clean};
use std::io::{self, BufRead, ErrorKind, IsTerminal, Read, Write};
use std::sync::Mutex;

/// The longest accepted answer to a prompt. Any node name fits.
const MAX_ANSWER: u64 = 1024;
const CTRL_C: u8 = 3;

pub struct Streams {
    out: Stream,
    err: Stream,
    input: Mutex<Box<dyn BufRead + Send>>,
    /// Standard input and standard error are terminals, so prompts work.
    pub interactive: bool,
    /// Standard error can redraw lines.
    pub live: bool,
    /// Standard output can be cleared and redrawn.
    pub redraws: bool,
    pub quiet: bool,
    pub verbose: bool,
}

struct Stream {
    writer: Mutex<Box<dyn Write + Send>>,
    color: bool,
    width: Option<u16>,
}

impl Streams {
    pub fn of_process(no_color: bool, quiet: bool, verbose: bool) -> Self {
        let variable = |name: &str| std::env::var(name).unwrap_or_default();
        let out = io::stdout();
        let err = io::stderr();
        let out_terminal = out.is_terminal();
        let err_terminal = err.is_terminal();
        let dumb = variable("TERM") == "dumb";
        let out_width = comfy_table::Table::new().width();
        let err_width = comfy_table::Table::new().use_stderr().width();
        Streams {
            out: Stream {
                writer: Mutex::new(Box::new(out)),
                color: wants_color(no_color, variable, out_terminal),
                width: out_width.filter(|_| out_terminal),
            },
            err: Stream {
                writer: Mutex::new(Box::new(err)),
                color: wants_color(no_color, variable, err_terminal),
                width: err_width.filter(|_| err_terminal),
            },
            input: Mutex::new(Box::new(io::BufReader::new(io::stdin()))),
            interactive: io::stdin().is_terminal() && err_terminal,
            live: err_terminal && !dumb,
            redraws: out_terminal && !dumb,
            quiet,
            verbose,
        }
    }

    #[cfg(test)]
    pub fn of_test(
        [out, err]: [Box<dyn Write + Send>; 2],
        width: Option<u16>,
        input: &'static str,
    ) -> Self {
        let stream = |writer, width| Stream {
            writer: Mutex::new(writer),
            color: false,
            width,
        };
        Streams {
            out: stream(out, width),
            err: stream(err, None),
            input: Mutex::new(Box::new(input.as_bytes())),
            interactive: !input.is_empty(),
            live: false,
            redraws: false,
            quiet: false,
            verbose: false,
        }
    }

    pub fn out_style(&self, wide: bool) -> Style {
        self.out.style(wide)
    }

    pub fn err_style(&self) -> Style {
        self.err.style(false)
    }

    /// Prints a result. A closed pipe ends the command silently, as `head` expects.
    pub fn print(&self, text: &str) -> Outcome<()> {
        let mut writer = lock(&self.out.writer);
        let result = writer
            .write_all(text.as_bytes())
            .and_then(|()| writer.flush());
        match result {
            Ok(()) => Ok(()),
            Err(error) if error.kind() == ErrorKind::BrokenPipe => Err(Failure::silent(Exit::Ok)),
            Err(error) => Err(Problem::new(Code::OutputFailed, error.to_string())
                .at("standard output")
                .into()),
        }
    }

    /// Prints a note unless `--quiet` is set. The caller must escape untrusted text.
    pub fn note(&self, text: impl AsRef<str>) {
        if !self.quiet {
            self.alert(text.as_ref());
        }
    }

    pub fn warn(&self, text: &str) {
        self.alert(&format!("warning: {}", clean(text)));
    }

    pub fn print_error(&self, failure: &Failure) {
        let text = failure::render(failure, self.verbose, &self.err_style());
        self.alert(text.trim_end_matches('\n'));
    }

    /// Prints a line to standard error, even with `--quiet`. A write error cannot be reported anywhere.
    pub fn alert(&self, text: &str) {
        if !text.is_empty() {
            let _ = writeln!(lock(&self.err.writer), "{text}");
        }
    }

    /// Reads one line. End of input counts as an empty answer.
    pub fn prompt(&self, question: &str) -> Outcome<String> {
        {
            let mut err = lock(&self.err.writer);
            let _ = write!(err, "{question} ").and_then(|()| err.flush());
        }
        let mut answer = String::new();
        let mut input = lock(&self.input);
        (&mut *input)
            .take(MAX_ANSWER)
            .read_line(&mut answer)
            .map_err(|error| {
                Problem::new(Code::InputFailed, error.to_string()).at("standard input")
            })?;
        Ok(answer.trim().to_owned())
    }

    /// Like [`Self::prompt`], but the terminal does not show what is typed, and spaces are kept.
    pub fn prompt_secret(&self, question: &str) -> Outcome<String> {
        let failed =
            |error: nix::Error| Problem::new(Code::InputFailed, error.to_string()).at("terminal");
        let usual = termios::tcgetattr(io::stdin()).map_err(failed)?;
        let mut silent = usual.clone();
        // A signal would end the program before the echo is back, so Ctrl-C ends the line instead.
        silent
            .local_flags
            .remove(LocalFlags::ECHO | LocalFlags::ISIG);
        silent.control_chars[SpecialCharacterIndices::VEOL as usize] = CTRL_C;
        termios::tcsetattr(io::stdin(), SetArg::TCSAFLUSH, &silent).map_err(failed)?;
        let _ = write!(lock(&self.err.writer), "{question} ");
        let mut typed = [0; MAX_ANSWER as usize];
        // A terminal returns one line for each read.
        let length = lock(&self.input).read(&mut typed);
        termios::tcsetattr(io::stdin(), SetArg::TCSANOW, &usual).map_err(failed)?;
        let _ = writeln!(lock(&self.err.writer));
        match typed[..length.unwrap_or(0)].strip_suffix(b"\n") {
            Some(line) => Ok(String::from_utf8_lossy(line).into_owned()),
            None => Err(Problem::new(Code::InputFailed, "no line was entered")
                .at("terminal")
                .into()),
        }
    }

    /// Reads all of standard input, for `-f -`.
    pub fn read_input(&self, limit: u64) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        let mut input = lock(&self.input);
        (&mut *input).take(limit).read_to_end(&mut bytes)?;
        Ok(bytes)
    }
}

impl Stream {
    fn style(&self, wide: bool) -> Style {
        Style {
            color: self.color,
            width: self.width,
            wide,
            now_ms: clock::unix_ms(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Broken(ErrorKind);

    impl Write for Broken {
        fn write(&mut self, _: &[u8]) -> io::Result<usize> {
            Err(self.0.into())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    fn streams(out: impl Write + Send + 'static, input: &'static str) -> Streams {
        Streams::of_test([Box::new(out), Box::new(io::sink())], None, input)
    }

    #[test]
    fn closed_pipe_succeeds_and_full_disk_fails() {
        for (kind, exit, problems) in [
            (ErrorKind::BrokenPipe, Exit::Ok, 0),
            (ErrorKind::StorageFull, Exit::Failure, 1),
        ] {
            let failure = streams(Broken(kind), "").print("x").unwrap_err();
            assert_eq!((failure.exit, failure.problems.len()), (exit, problems));
        }
    }

    #[test]
    fn answers_are_bounded_and_may_be_missing() {
        let streams = |input| streams(io::sink(), input);
        assert_eq!(streams(" yes \nmore").prompt("?").unwrap(), "yes");
        assert_eq!(streams("").prompt("?").unwrap(), "");
        let long: &'static str = Box::leak("y".repeat(5000).into_boxed_str());
        assert_eq!(streams(long).prompt("?").unwrap().len() as u64, MAX_ANSWER);
    }
}
