//! Converts between a `Problem` and a gRPC status that carries it in its details.

use prost::Message;
use quorate_proto::v1::{Class, Code, Problem};
use std::error::Error;
use tonic::{Response, Status};

/// A status travels in size-limited headers. No useful message is longer than this.
const MAX_PART: usize = 1500;

/// The gRPC code follows from the class of the problem, except for a few codes.
fn grpc_code(problem: &Problem) -> tonic::Code {
    use tonic::Code as Grpc;
    let is = |code: Code| problem.code == code;
    match problem.class() {
        _ if is(Code::EndpointMalformed) || is(Code::TokenMalformed) => Grpc::InvalidArgument,
        _ if is(Code::StoreLocked) => Grpc::Unavailable,
        _ if is(Code::Store) => Grpc::FailedPrecondition,
        Some(Class::Conflict) => Grpc::Aborted,
        Some(Class::Denied) => Grpc::PermissionDenied,
        Some(Class::Exhausted) => Grpc::ResourceExhausted,
        Some(Class::Exists) => Grpc::AlreadyExists,
        Some(Class::Invalid) => Grpc::InvalidArgument,
        Some(Class::Missing) => Grpc::NotFound,
        Some(Class::Unauthenticated) => Grpc::Unauthenticated,
        Some(Class::Unavailable) => Grpc::Unavailable,
        Some(Class::Timeout) => Grpc::DeadlineExceeded,
        Some(Class::Store | Class::File | Class::Authority | Class::Internal) => Grpc::Internal,
        Some(Class::Refused) | None => Grpc::FailedPrecondition,
    }
}

pub fn to_status(problem: Problem) -> Status {
    let problem = shorten(problem);
    let code = grpc_code(&problem);
    let details = problem.encode_to_vec();
    Status::with_details(code, problem.what, details.into())
}

pub type Answer<T> = Result<Response<T>, Status>;

pub fn answer<T>(result: Result<T, Problem>) -> Answer<T> {
    result.map(Response::new).map_err(to_status)
}

/// Extracts the coordinator's problem from a status, or describes the transport error.
pub fn problem(status: &Status) -> Problem {
    match Problem::decode(status.details()) {
        Ok(problem) if !problem.code.is_empty() => problem,
        Ok(_) | Err(_) => without_details(status),
    }
}

fn without_details(status: &Status) -> Problem {
    let root = std::iter::successors(status.source(), |&it| it.source()).last();
    let cause = root.map_or(status.message().to_owned(), ToString::to_string);
    match status.code() {
        tonic::Code::Unavailable | tonic::Code::Unknown | tonic::Code::Cancelled => Problem::new(
            Code::UnavailableCoordinator,
            "the coordinator cannot be reached",
        )
        .because(cause)
        .next("systemctl status quorate-coordinator on the coordinator; check its address and the network"),
        tonic::Code::DeadlineExceeded => Problem::new(
            Code::TimeoutCoordinator,
            "the coordinator did not answer in time",
        ),
        tonic::Code::Unimplemented => unknown_method(Code::VersionMismatch),
        tonic::Code::Ok
        | tonic::Code::InvalidArgument
        | tonic::Code::NotFound
        | tonic::Code::AlreadyExists
        | tonic::Code::PermissionDenied
        | tonic::Code::ResourceExhausted
        | tonic::Code::FailedPrecondition
        | tonic::Code::Aborted
        | tonic::Code::OutOfRange
        | tonic::Code::Internal
        | tonic::Code::DataLoss
        | tonic::Code::Unauthenticated => Problem::new(
            Code::Internal,
            format!("{:?}: {}", status.code(), status.message()),
        ),
    }
}

pub fn unknown_method(code: Code) -> Problem {
    Problem::new(code, "the coordinator does not know this method")
        .next("install the same version of quorate on both sides")
}

fn shorten(mut problem: Problem) -> Problem {
    let parts = [
        &mut problem.code,
        &mut problem.what,
        &mut problem.r#where,
        &mut problem.cause,
        &mut problem.next,
    ];
    for part in parts {
        if part.len() > MAX_PART {
            let end = (0..=MAX_PART).rev().find(|at| part.is_char_boundary(*at));
            part.truncate(end.unwrap_or_default());
            part.push_str(" ...");
        }
    }
    problem
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_problem_round_trips() {
        let sent = Problem::new(Code::ConflictChanged, "modified concurrently")
            .at("cluster/a")
            .because("ü")
            .next("try again");
        let status = to_status(sent.clone());
        assert_eq!(
            (status.code(), status.message()),
            (tonic::Code::Aborted, "modified concurrently")
        );
        assert_eq!(problem(&status), sent);
    }

    #[test]
    fn the_code_prefix_selects_the_grpc_code() {
        for (code, expected) in [
            ("denied-token", tonic::Code::PermissionDenied),
            ("missing-node", tonic::Code::NotFound),
            ("exhausted-disk", tonic::Code::ResourceExhausted),
            ("store-corrupt", tonic::Code::Internal),
            ("store-locked", tonic::Code::Unavailable),
            ("quorum-at-risk", tonic::Code::FailedPrecondition),
        ] {
            assert_eq!(
                to_status(Problem::unlisted(code, "")).code(),
                expected,
                "{code}"
            );
        }
    }

    #[test]
    fn headers_stay_small() {
        let status =
            to_status(Problem::unlisted("x", "ü".repeat(100_000)).because("y".repeat(100_000)));
        assert!(status.details().len() < 4 * MAX_PART);
        assert!(problem(&status).what.ends_with("ü ..."));
    }

    #[test]
    fn a_transport_error_gets_a_next_step() {
        let away = problem(&Status::unavailable("connection refused"));
        assert_eq!(away.code, "unavailable-coordinator");
        assert_eq!(away.cause, "connection refused");
        assert!(
            away.next
                .starts_with("systemctl status quorate-coordinator "),
            "the unit's own name: {away}"
        );
        assert_eq!(problem(&Status::unimplemented("")).code, "version-mismatch");
    }
}
