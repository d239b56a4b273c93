//! `quorate cluster init`.

use crate::artifacts::compare_versions;
use crate::cli::args::StarterArgs;
use crate::cli::commands::{Session, node};
use crate::cli::connect::{SHORT, call};
use crate::cli::download::cache::Cache;
use crate::cli::download::packages::{kubernetes_repository, kubernetes_source};
use crate::cli::exit::Exit;
use crate::cli::failure::Outcome;
use crate::cli::files::{self, PrivateFile};
use crate::cli::starter::{self, Software, Starter};
use crate::files::problem;
use crate::text::{clean, clean_path};
use quorate_proto::v1::{ArtifactRef, ListArtifactsRequest, ListNodesRequest, Problem};
use std::path::Path;

const DEFAULT_VERSION: &str = "v1.33.13";

pub async fn run(session: &Session<'_>, args: &StarterArgs) -> Outcome<Exit> {
    let console = session.console;
    let mut output = PrivateFile::create(&args.output, args.force)?;
    let folder = output.path().parent().unwrap_or(Path::new("/")).to_owned();
    let (context, mut client) = session.open().await?;
    let mut machines = node::nodes(&context, &client, &ListNodesRequest::default(), None, false)
        .await?
        .nodes;
    machines.retain(|it| it.cluster.is_empty() && !it.revoked);
    for machine in machines.extract_if(.., |it| !it.connected || it.host.is_none()) {
        console.note(format!(
            "{} is left out, because its agent is not connected",
            clean(&machine.name)
        ));
    }
    let artifacts = call(
        &context,
        SHORT,
        client.list_artifacts(ListArtifactsRequest {}),
    )
    .await?
    .artifacts;
    let available = Vec::from_iter(artifacts.iter().filter_map(kubeadm_version));
    let newest = available
        .iter()
        .max_by(|a, b| compare_versions(&a[1..], &b[1..]));
    let named = args
        .kubernetes_version
        .as_ref()
        .map(|it| format!("v{}", it.trim_start_matches('v')));
    let version = named
        .or(newest.cloned())
        .unwrap_or(DEFAULT_VERSION.to_owned());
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
        version: &version,
        machines: &machines,
        virtual_ip: args.virtual_ip,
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
    if !available.contains(&version) {
        let repository = kubernetes_repository(args.kubernetes_repository.as_deref(), &version);
        starter.software = match download_key(session, &repository, &folder).await {
            Ok(key) => Software::Repository { repository, key },
            Err(problem) => {
                console.note(format!(
                    "{}: {}",
                    clean(&problem.what),
                    clean(&problem.cause)
                ));
                Software::Missing
            }
        };
    }
    output.write(starter::text(&starter)?.as_bytes())?;
    output.commit()?;
    let path = clean_path(&args.output);
    console.note(match starter.software {
        Software::Missing => {
            format!("Wrote {path}. Its first lines say how to bring Kubernetes into an air gap.")
        }
        Software::Artifacts | Software::Repository { .. } => {
            format!("Wrote {path}. Review it, then run: quorate apply -f {path}")
        }
    });
    Ok(Exit::Ok)
}

fn kubeadm_version(artifact: &ArtifactRef) -> Option<String> {
    let upstream = artifact
        .version
        .split('-')
        .next()
        .filter(|it| !it.is_empty());
    upstream
        .filter(|_| artifact.package == "kubeadm" || artifact.name == "kubeadm")
        .map(|it| format!("v{it}"))
}

/// Puts the repository's signing key beside the cluster file, and returns its name.
async fn download_key(
    session: &Session<'_>,
    repository: &str,
    folder: &Path,
) -> Result<String, Problem> {
    const NAME: &str = "kubernetes-apt-key.asc";
    let key = kubernetes_source(&Cache::of_user(session.console)?, repository)
        .await?
        .key_pem;
    if std::fs::read_to_string(folder.join(NAME)).ok().as_ref() != Some(&key) {
        files::write_private(&folder.join(NAME), key.as_bytes(), false)
            .map_err(|it| it.because(format!("{NAME} holds another key")))?;
    }
    Ok(NAME.to_owned())
}
