//! A failed command: the problems to print and the exit code.

use super::exit::Exit;
use prost::Message;
use quorate_proto::v1::{Code, Problem};
use quorate_text::{Style, Tone, clean};
use tonic::Status;

#[derive(Clone, Debug)]
pub struct Failure {
    pub exit: Exit,
    /// Empty if there is nothing to print, as after a closed pipe.
    pub problems: Vec<Problem>,
    /// Shown with `-v`.
    pub detail: Vec<String>,
}

pub type Outcome<T> = Result<T, Failure>;

impl Failure {
    pub fn new(exit: Exit, problem: Problem) -> Self {
        Failure::all(exit, vec![problem])
    }

    pub fn all(exit: Exit, problems: Vec<Problem>) -> Self {
        Failure {
            exit,
            problems,
            detail: Vec::new(),
        }
    }

    /// Ends a command that has printed all that there is to say.
    pub fn silent(exit: Exit) -> Self {
        Failure::all(exit, Vec::new())
    }

    pub fn refused(problem: Problem) -> Self {
        Failure::new(Exit::Refused, problem)
    }

    /// A problem that was found on this machine, with the exit code that it would have in a response.
    pub fn classified(problem: Problem) -> Self {
        Failure::new(Exit::of(tonic::Code::Unknown, &problem), problem)
    }

    pub fn amend(mut self, change: impl FnMut(&mut Problem)) -> Self {
        self.problems.iter_mut().for_each(change);
        self
    }

    /// The command has stopped waiting for something that continues.
    pub fn still_running(code: Code, what: &str, next: &str) -> Self {
        Failure::new(Exit::StillRunning, Problem::new(code, what).next(next))
    }

    pub fn usage(what: &str, next: &str) -> Self {
        Failure::new(Exit::Usage, Problem::new(Code::Usage, what).next(next))
    }

    /// Converts an error response. Its details hold the problem; without them, the code and message are used.
    pub fn from_status(status: &Status) -> Self {
        let problem = decode(status).unwrap_or_else(|| Problem {
            code: format!("grpc-{}", i32::from(status.code())),
            what: format!("the coordinator returned an error: {}", describe(status)),
            ..Problem::default()
        });
        Failure {
            exit: Exit::of(status.code(), &problem),
            problems: vec![problem],
            detail: vec![format!("status {:?}: {}", status.code(), status.message())],
        }
    }
}

impl From<Problem> for Failure {
    fn from(problem: Problem) -> Self {
        Failure::new(Exit::Failure, problem)
    }
}

impl From<Vec<Problem>> for Failure {
    fn from(problems: Vec<Problem>) -> Self {
        Failure::all(Exit::Failure, problems)
    }
}

fn decode(status: &Status) -> Option<Problem> {
    let problem = Problem::decode(status.details()).ok()?;
    (!problem.what.is_empty()).then_some(problem)
}

fn describe(status: &Status) -> String {
    match status.message() {
        "" => status.code().description().to_owned(),
        message => message.to_owned(),
    }
}

/// Formats each problem as `error: WHAT`, followed by indented where, cause and next lines.
pub fn render(failure: &Failure, verbose: bool, style: &Style) -> String {
    let mut out = String::new();
    for problem in &failure.problems {
        out.push_str(&style.paint(Tone::Bad, "error:"));
        out.push(' ');
        out.push_str(&problem_lines(problem, "  ", style));
    }
    if verbose {
        for line in &failure.detail {
            out.push_str(&style.paint(Tone::Dim, format!("  detail: {}", clean(line))));
            out.push('\n');
        }
    }
    out
}

/// Formats a problem without a prefix, indenting every line but the first.
pub fn problem_lines(problem: &Problem, indent: &str, style: &Style) -> String {
    /// The later lines of a cause may be aligned already, for the plain form of a problem.
    const CONTINUATION: &str = "         ";
    let mut out = String::new();
    for (at, line) in problem.what.lines().map(clean).enumerate() {
        out += &format!("{}{line}\n", if at == 0 { "" } else { indent });
    }
    for (label, text) in [
        ("where: ", &problem.r#where),
        ("cause: ", &problem.cause),
        ("next:  ", &problem.next),
    ] {
        for (at, line) in text.lines().map(clean).enumerate() {
            let label = if at == 0 { label } else { "       " };
            let line = line.strip_prefix(CONTINUATION).unwrap_or(&line);
            out += &format!("{indent}{}{line}\n", style.paint(Tone::Dim, label));
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_problem_comes_from_the_details() {
        let problem = Problem::new(Code::RefusedQuorum, "quorum would be lost")
            .at("cluster prod")
            .because("2 of 3 voters are healthy")
            .next("repair cp3 first\nquorate check prod");
        let status = Status::with_details(
            tonic::Code::FailedPrecondition,
            "ignored",
            problem.encode_to_vec().into(),
        );
        let failure = Failure::from_status(&status);
        assert_eq!(failure.exit, Exit::Refused);
        assert_eq!(
            render(&failure, false, &Style::default()),
            "error: quorum would be lost\n\
             \x20 where: cluster prod\n\
             \x20 cause: 2 of 3 voters are healthy\n\
             \x20 next:  repair cp3 first\n\
             \x20        quorate check prod\n"
        );
        assert!(
            render(&failure, true, &Style::default())
                .ends_with("  detail: status FailedPrecondition: ignored\n")
        );
    }

    #[test]
    fn falls_back_to_code_and_message() {
        // The second case is a `google.rpc.Status`, whose first field has another type than `Problem`'s.
        for details in [&b""[..], b"\x08\x05\x12\x01x", b"garbage", b"\x12\x00"] {
            let status =
                Status::with_details(tonic::Code::Internal, "disk", details.to_vec().into());
            let failure = Failure::from_status(&status);
            assert_eq!(failure.exit, Exit::Failure);
            assert_eq!(
                render(&failure, false, &Style::default()),
                "error: the coordinator returned an error: disk\n"
            );
        }
        let empty = Failure::from_status(&Status::new(tonic::Code::NotFound, ""));
        assert!(empty.problems[0].what.contains("not found"), "{empty:?}");
    }

    #[test]
    fn control_characters_are_escaped() {
        let failure =
            Failure::from(Problem::unlisted("x", "a\x1b]0;t\x07b").next("c\u{202e}d\r\ne\x07"));
        let text = render(&failure, true, &Style::default());
        assert_eq!(
            text,
            "error: a\\u{1b}]0;t\\u{7}b\n  next:  c\\u{202e}d\n         e\\u{7}\n"
        );
    }
}
