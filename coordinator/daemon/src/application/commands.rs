//! Runs the vendor's commands in the application's pods.

use super::Application;
use super::failures::{is_admin, masked};
use super::record::State;
use quorate_installer::commands::{self, Invocation};
use quorate_proto::commands::MAX_TIMEOUT_SECONDS;
use quorate_proto::v1::{
    ApplicationCommand, Code, PodInfo, Problem, RunApplicationCommandRequest,
    RunApplicationCommandResponse, RunCommand, RunState, WorkloadInfo, WorkloadState,
};
use quorate_store::Transaction;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::Semaphore;

/// An agent runs four short orders at once, and commands must leave room for those that keep the cluster working.
const MAX_RUNNING: usize = 2;

pub struct Running(Semaphore);

impl Default for Running {
    fn default() -> Self {
        Running(Semaphore::new(MAX_RUNNING))
    }
}

/// Who gets a command's output.
#[derive(Clone, Copy, PartialEq)]
pub enum Reader {
    /// An admin may have run the command to see a password that it generates.
    Admin,
    /// The output goes into a support bundle, so whatever looks like a secret is masked too.
    Vendor,
}

/// The commands of the version that runs, if `who` may run them.
pub(super) fn offered(state: &State, who: &str) -> Vec<ApplicationCommand> {
    let running = state.installed.as_ref().or(state.applied.as_ref());
    let running = running.filter(|_| is_admin(who));
    running.map_or_else(Vec::new, |it| commands::of(&it.release))
}

impl Application {
    /// The command continues if the caller leaves, so that its end is audited.
    pub async fn run_command(
        self: &Arc<Self>,
        who: &str,
        request: RunApplicationCommandRequest,
    ) -> Result<RunApplicationCommandResponse, Problem> {
        let all = offered(&self.load()?, who);
        let Some(command) = all.iter().find(|it| it.name == request.name).cloned() else {
            let names = Vec::from_iter(all.iter().map(|it| it.name.as_str()));
            let next = match names.is_empty() {
                true => "this version has no commands".to_owned(),
                false => format!("choose one of: {}", names.join(", ")),
            };
            let what = "the application has no such command";
            return Err(Problem::new(Code::MissingCommand, what).next(next));
        };
        let application = Arc::clone(self);
        let who = who.to_owned();
        let run = async move {
            let values = &request.arguments;
            (application.execute(&who, &command, values, Reader::Admin)).await
        };
        tokio::spawn(run).await.map_err(Problem::internal)?
    }

    /// Nothing runs unless the audit log has taken its entry.
    pub async fn execute(
        &self,
        who: &str,
        command: &ApplicationCommand,
        values: &BTreeMap<String, String>,
        reader: Reader,
    ) -> Result<RunApplicationCommandResponse, Problem> {
        let invocation = Invocation::new(command, values)?;
        let _permit = self.commands.0.try_acquire().map_err(|_| {
            Problem::new(Code::ExhaustedCommands, "too many commands are running")
                .next("try again when one has ended")
        })?;
        let list = self.recent_workloads().await?;
        let pod = choose_pod(&list.workloads, command)?;
        let mut secrets = self.secrets()?;
        secrets.declare_all(&invocation.secrets);
        let place = format!("in pod {}/{}", command.namespace, pod.name);
        let begun = format!("{} {place}", secrets.mask(&invocation.description));
        let audit = Transaction::new().audit(who, "run-command", begun);
        self.store.commit(audit).await?;

        let order = RunCommand {
            namespace: command.namespace.clone(),
            pod: pod.name.clone(),
            container: command.container.clone(),
            timeout_seconds: command.timeout_seconds.min(MAX_TIMEOUT_SECONDS),
            redact: reader == Reader::Vendor,
        };
        let ran = self.engine.run_command(&pod.node, order, invocation.argv);
        let ran = ran.await.map_err(|problem| masked(problem, &secrets));
        let ending = match &ran {
            Ok(output) => format!("exit code {}", output.exit_code),
            Err(problem) => problem.what.clone(),
        };
        let ended = format!("{} {place}: {ending}", command.name);
        let audit = Transaction::new().audit(who, "command-ended", ended);
        if let Err(error) = self.store.commit(audit).await {
            tracing::warn!(%error, "cannot audit the end of a command");
        }
        let mut output = ran?;
        for text in [&mut output.stdout, &mut output.stderr] {
            *text = secrets.mask_output(text);
        }
        Ok(RunApplicationCommandResponse {
            pod: pod.name.clone(),
            container: command.container.clone(),
            output: Some(output),
        })
    }
}

/// A ready pod is preferred, and then the first by name, which in a StatefulSet is the one with the ordinal 0.
fn choose_pod<'a>(
    workloads: &'a [WorkloadInfo],
    command: &ApplicationCommand,
) -> Result<&'a PodInfo, Problem> {
    let ApplicationCommand {
        namespace,
        kind,
        workload,
        container,
        ..
    } = command;
    let missing = |cause: String, next: &str| {
        Problem::new(Code::MissingPod, "the command has no pod to run in")
            .at(format!("{kind} {namespace}/{workload}"))
            .because(cause)
            .next(next)
    };
    let is_named =
        |it: &&WorkloadInfo| (&it.namespace, &it.kind, &it.name) == (namespace, kind, workload);
    let found = workloads.iter().find(is_named).ok_or_else(|| {
        let next = "ask the vendor which setting turns it on";
        missing("this installation lacks the workload".to_owned(), next)
    })?;
    let runs_container = |pod: &&PodInfo| {
        let mut containers = pod.containers.iter();
        containers.any(|it| it.name == *container && it.state() == RunState::Running)
    };
    let able = found.pods.iter().filter(runs_container);
    let staying = able.filter(|pod| pod.state() != WorkloadState::Stopped);
    let chosen = staying.min_by_key(|pod| (pod.state() != WorkloadState::Ready, &pod.name));
    chosen.ok_or_else(|| {
        let cause = format!("the container {container} is not running");
        missing(cause, "read the workload's log, and try again when it runs")
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_command_runs_in_the_first_ready_pod_or_else_in_one_that_runs() {
        let command =
            json!({"namespace": "a", "kind": "StatefulSet", "workload": "db", "container": "main"});
        let command: ApplicationCommand = serde_json::from_value(command).unwrap();
        let chosen = |pods: [(&str, &str); 2]| {
            let pod = |name, (state, run): (&str, &str)| json!({"name": name, "state": state, "containers": [{"name": "main", "state": run}]});
            let pods = [pod("db-1", pods[1]), pod("db-0", pods[0])];
            let list =
                json!([{"namespace": "a", "kind": "StatefulSet", "name": "db", "pods": pods}]);
            let list: Vec<WorkloadInfo> = serde_json::from_value(list).unwrap();
            choose_pod(&list, &command).map_or_else(|it| it.cause, |it| it.name.clone())
        };
        let ready = ("ready", "running");
        let unready = ("degraded", "running");
        let crashed = ("degraded", "waiting");
        assert_eq!(chosen([ready, ready]), "db-0");
        assert_eq!(chosen([unready, ready]), "db-1");
        assert_eq!(chosen([crashed, unready]), "db-1");
        let leaving = ("stopped", "running");
        assert_eq!(
            chosen([crashed, leaving]),
            "the container main is not running"
        );
        assert_eq!(
            choose_pod(&[], &command).unwrap_err().code,
            Code::MissingPod
        );
    }
}
