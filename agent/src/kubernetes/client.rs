//! Makes a [`kube::Client`] for this node's API server, and turns its errors into problems.

mod transport;

use super::kubeconfig::{self, Kubeconfig};
use crate::net::http::Target;
use crate::paths::Paths;
use kube::Client;
use quorate_proto::v1::{Code, Problem};
use std::time::Duration;

/// A healthy local API server responds within milliseconds, or within seconds while it starts.
pub const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// The reason that kube gives to an error whose body is not a Status.
const NOT_A_STATUS: &str = "Failed to parse error data";

/// The local API server, as its administrator.
pub fn admin(paths: &Paths) -> Result<Client, Problem> {
    connect(admin_target(paths)?, CALL_TIMEOUT)
}

/// The kubelet's API server, with the kubelet's credentials.
pub fn kubelet(paths: &Paths) -> Result<Client, Problem> {
    connect(kubelet_target(paths)?, CALL_TIMEOUT)
}

/// The API server behind this address, as its administrator.
pub fn via_endpoint(paths: &Paths, host: &str, port: u16) -> Result<Client, Problem> {
    let target = Target {
        host: host.to_owned(),
        port,
        ..admin_target(paths)?
    };
    connect(target, CALL_TIMEOUT)
}

/// A client that gives up on a call after `timeout`. It connects at its first call, and its clones share its connections.
pub fn connect(target: Target, timeout: Duration) -> Result<Client, Problem> {
    Ok(Client::new(transport::new(target, timeout)?, "default"))
}

/// The address of this node's API server. The controller manager always connects to it, regardless of the cluster endpoint.
pub fn local_endpoint(paths: &Paths) -> Result<(String, u16), Problem> {
    let file = paths.kubernetes("controller-manager.conf");
    kubeconfig::read_server(&file)?.ok_or_else(|| {
        Problem::new(Code::NoApiServer, "this node does not run kube-apiserver")
            .at(file.display().to_string())
            .because("the node is not a control plane, or has not been prepared yet")
    })
}

/// The local API server, with the client certificate from `admin.conf`.
pub fn admin_target(paths: &Paths) -> Result<Target, Problem> {
    let admin = Kubeconfig::read(&paths.kubernetes("admin.conf"))?;
    let (host, port) = local_endpoint(paths)?;
    let tls = admin.tls().map_err(|it| it.at("admin.conf"))?;
    Ok(Target { host, port, tls })
}

/// The kubelet's API server and credentials.
pub fn kubelet_target(paths: &Paths) -> Result<Target, Problem> {
    let config = Kubeconfig::read(&paths.kubernetes("kubelet.conf"))?;
    let (host, port) = config
        .endpoint()
        .ok_or_else(|| Problem::new(Code::Kubeconfig, "no server is set").at("kubelet.conf"))?;
    let tls = config.tls().map_err(|problem| problem.at("kubelet.conf"))?;
    Ok(Target { host, port, tls })
}

/// The problem of a failed call. It never quotes the content of an object.
pub fn problem(error: kube::Error) -> Problem {
    if let kube::Error::Api(status) = &error {
        let is_explained = status.reason != NOT_A_STATUS && !status.message.is_empty();
        let message = match is_explained {
            true => &status.message,
            false => "no reason given",
        };
        let what = format!("kube-apiserver returned HTTP {}: {message}", status.code);
        return Problem::new(Code::ApiRefused, what);
    }
    if let kube::Error::SerdeError(error) = &error {
        return unreadable(error);
    }
    if let kube::Error::Service(cause) = &error
        && let Some(problem) = cause.downcast_ref::<Problem>()
    {
        return problem.clone();
    }
    match matches!(error, kube::Error::BuildRequest(_)) {
        true => Problem::new(Code::ApiRefused, error.to_string()),
        false => Problem::new(Code::NoAnswer, format!("no response: {error}")),
    }
}

/// The problem of an object that does not have the fields of its kind.
pub fn unreadable(error: &serde_json::Error) -> Problem {
    // The part before "expected" quotes the value, which may be a secret.
    let text = error.to_string();
    let reason = text.rfind("expected ").map_or(&*text, |at| &text[at..]);
    let what = format!("cannot parse the response of kube-apiserver: {reason}");
    Problem::new(Code::ClusterObject, what)
}

/// The HTTP status with which the API server has refused a call.
pub fn status(error: &kube::Error) -> Option<u16> {
    let kube::Error::Api(status) = error else {
        return None;
    };
    Some(status.code)
}

/// The result of a call, or `None` if the API server has refused it with one of the `expected` statuses.
pub fn unless<T>(expected: &[u16], result: kube::Result<T>) -> Result<Option<T>, Problem> {
    match result {
        Ok(value) => Ok(Some(value)),
        Err(error) if status(&error).is_some_and(|it| expected.contains(&it)) => Ok(None),
        Err(error) => Err(problem(error)),
    }
}

#[cfg(test)]
mod tests;
