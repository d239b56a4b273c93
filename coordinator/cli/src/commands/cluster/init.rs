//! `quorate cluster init`.

mod software;

use crate::args::StarterArgs;
use crate::commands::{Session, list_artifacts, list_coordinators, list_nodes};
use crate::download::cache::Cache;
use crate::exit::Exit;
use crate::failure::Outcome;
use crate::files::PrivateFile;
use crate::starter::{self, Software, Starter};
use quorate_proto::releases::{Date, Minor, support_ends, support_has_ended};
use quorate_system::clock;
use quorate_system::files::problem;
use quorate_text::{clean, clean_path};
use software::Wanted;
use std::path::Path;

pub async fn run(session: &Session<'_>, args: &StarterArgs) -> Outcome<Exit> {
    let streams = session.streams;
    let wanted = Wanted::parse(args.kubernetes_version.as_deref())?;
    let mut output = PrivateFile::create(&args.output, args.force)?;
    let folder = output.path().parent().unwrap_or(Path::new("/")).to_owned();
    let api = &session.open().await?;
    let mut machines = list_nodes(api).await?;
    machines.retain(|it| it.cluster.is_empty() && !it.revoked);
    for machine in machines.extract_if(.., |it| !it.connected || it.host.is_none()) {
        streams.note(format!(
            "{} is left out, because its agent is not connected",
            clean(&machine.name)
        ));
    }
    for coordinator in list_coordinators(api).await?.coordinators {
        if machines
            .iter()
            .any(|machine| machine.name == coordinator.node)
        {
            streams.note(format!(
                "The file takes {}, a coordinator's machine, which only an admin may add. To keep the coordinator's keys from operators and privileged pods, take it out.",
                clean(&coordinator.node)
            ));
        }
    }
    let artifacts = list_artifacts(api).await?;
    let now = clock::unix().unsigned_abs();
    let available = wanted.among(&artifacts);
    let mut version = available.unwrap_or(wanted.guess(now));
    let network = args
        .network
        .as_ref()
        .map(|it| {
            it.canonicalize()
                .map_err(|error| problem("read", it, &error))
        })
        .transpose()?;
    let mut starter = Starter {
        name: &args.name,
        version: software::text(version),
        machines: &machines,
        virtual_ip: args.virtual_ip,
        endpoint: args.endpoint.as_deref(),
        network: network.map(|it| {
            it.strip_prefix(&folder)
                .unwrap_or(&it)
                .display()
                .to_string()
        }),
        software: Software::Artifacts,
    };
    // Nothing is downloaded or written for a file that would be invalid.
    starter::text(&starter)?;
    if available.is_none() {
        let cache = Cache::of_user(streams)?;
        let named = &args.kubernetes_repository;
        (version, starter.software) =
            software::from_repository(&cache, named.as_deref(), wanted, &folder, now).await?;
        starter.version = software::text(version);
    }
    output.write(starter::text(&starter)?.as_bytes())?;
    output.commit()?;
    let minor = Minor::of(version);
    if support_has_ended(minor, Date::at(now)) {
        let when =
            support_ends(minor).map_or("has ended".to_owned(), |it| format!("ended on {it}"));
        streams.note(format!(
            "warning: the support of Kubernetes {minor} {when}, so it gets no security fixes; choose a later release with --kubernetes-version"
        ));
    }
    let path = clean_path(&args.output);
    let version = &starter.version;
    streams.note(match starter.software {
        Software::Missing => {
            format!("Wrote {path} for Kubernetes {version}. Its first lines say how to bring Kubernetes into an air gap.")
        }
        Software::Artifacts | Software::Repository { .. } => {
            format!("Wrote {path} for Kubernetes {version}. Review it, then run: quorate apply -f {path}")
        }
    });
    Ok(Exit::Ok)
}
