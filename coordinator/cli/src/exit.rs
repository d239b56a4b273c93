//! Exit codes, which scripts rely on.

use quorate_proto::v1::{Class, Code, Problem};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exit {
    Ok = 0,
    Failure = 1,
    Usage = 2,
    /// Changes are pending, or something is unhealthy.
    Pending = 3,
    Unreachable = 4,
    /// A safety rule refused the request, and nothing was changed.
    Refused = 5,
    /// The command timed out or detached while the operation continues.
    StillRunning = 6,
    /// The request was refused because the cluster or the coordinators would lose quorum.
    Quorum = 7,
}

impl Exit {
    pub fn code(self) -> u8 {
        self as u8
    }

    pub fn of_health(healthy: bool) -> Exit {
        if healthy { Exit::Ok } else { Exit::Pending }
    }

    /// The exit code for an error response.
    pub fn of(code: tonic::Code, problem: &Problem) -> Exit {
        if is_quorum_loss(problem) {
            return Exit::Quorum;
        }
        // `Aborted` means that a concurrent change won, so this request changed nothing.
        if is_refusal(problem) || code == tonic::Code::Aborted {
            Exit::Refused
        } else if code == tonic::Code::Unavailable {
            Exit::Unreachable
        } else if code == tonic::Code::DeadlineExceeded {
            Exit::StillRunning
        } else {
            Exit::Failure
        }
    }
}

/// The exit code of a plan that a safety rule refuses or that is invalid.
pub fn refused(refusals: &[Problem]) -> Option<Exit> {
    if refusals.is_empty() {
        None
    } else if refusals.iter().any(is_quorum_loss) {
        Some(Exit::Quorum)
    } else if refusals.iter().any(is_refusal) {
        Some(Exit::Refused)
    } else {
        Some(Exit::Failure)
    }
}

/// Whether the problem comes from a safety rule.
fn is_refusal(problem: &Problem) -> bool {
    problem.class() == Some(Class::Refused)
}

fn is_quorum_loss(problem: &Problem) -> bool {
    problem.code == Code::RefusedQuorumLoss
}

/// The footer of `--help` and of the main man page.
pub const HELP: &str = "\
Exit codes:
  0  Success, or nothing to do
  1  Failure
  2  Invalid usage
  3  Changes are pending, or something is unhealthy
  4  The coordinator is unreachable
  5  Refused by a safety rule; nothing was changed
  6  Timed out or detached; the operation continues
  7  Refused because the cluster would lose quorum

Environment:
  QUORATE_CONTEXT                      Path to the context file
  NO_COLOR, CLICOLOR_FORCE, TERM=dumb  Disable or force colored output

Man pages (for example, `man 7 quorate-node`):
  Files       quorate-cluster-file(5), quorate-coordinator-file(5)
  Operations  quorate-cluster(7), quorate-endpoint(7), quorate-node(7)
  Failures    quorate-troubleshooting(7), quorate-drill(7), quorate-recovery(7)
  Monitoring  quorate-metrics(7), quorate-limits(7), quorate-json(7)
  Installers  quorate-run-installer(7), quorate-application(7), quorate-support(7)
  Names       quorate-error-codes(7), quorate-checks(7)";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn maps_responses_to_exit_codes() {
        for (code, problem, want) in [
            (tonic::Code::InvalidArgument, "file-invalid", 1),
            (tonic::Code::NotFound, "cluster-unknown", 1),
            (tonic::Code::PermissionDenied, "role-insufficient", 1),
            (tonic::Code::Internal, "store-failed", 1),
            (tonic::Code::Unavailable, "", 4),
            (tonic::Code::DeadlineExceeded, "", 6),
            (tonic::Code::FailedPrecondition, "refused-conflict", 5),
            (tonic::Code::FailedPrecondition, "cluster-not-ready", 1),
            (tonic::Code::Aborted, "conflict-changed", 5),
            (tonic::Code::InvalidArgument, "refused-omission", 5),
            (tonic::Code::Unavailable, "refused-quorum", 5),
            (tonic::Code::FailedPrecondition, "refused-quorum-loss", 7),
        ] {
            let exit = Exit::of(code, &Problem::unlisted(problem, "x"));
            assert_eq!(exit.code(), want, "{code:?} {problem}");
        }
    }

    #[test]
    fn help_lists_every_code() {
        for exit in [
            Exit::Ok,
            Exit::Failure,
            Exit::Usage,
            Exit::Pending,
            Exit::Unreachable,
            Exit::Refused,
            Exit::StillRunning,
            Exit::Quorum,
        ] {
            assert!(HELP.contains(&format!("\n  {}  ", exit.code())));
        }
    }
}
