//! `quorate plan` and `quorate apply`.

pub mod containerd;
mod trial;

use super::change::Change;
use super::{Session, list_artifacts};
use crate::args::{ApplyArgs, Format, PlanArgs};
use crate::attachments::{self, MAX_FILE_BYTES};
use crate::connect::{Api, Client, LONG};
use crate::download;
use crate::download::cache::Cache;
use crate::download::registry::Registries;
use crate::exit::{self, Exit};
use crate::failure::Outcome;
use crate::files;
use crate::output::show;
use crate::outside_files;
use crate::render::Show;
use crate::streams::Streams;
use quorate_artifacts::find_addon;
use quorate_proto::v1::{ApplyRequest, Code, PlanRequest, Problem};
use quorate_spec::{addons, import};
use quorate_text::clean_path;
use std::collections::BTreeMap;
use std::path::Path;

pub async fn plan(session: &Session<'_>, args: PlanArgs) -> Outcome<Exit> {
    let mut request = read(session.streams, &args.file.file)?;
    let api = &session.open().await?;
    download_addons(api, &mut request).await?;
    let plan = api.long(Client::plan, request).await?;
    show(session.streams, args.output.output, &plan)?;
    if let Some(exit) = exit::refused(&plan.refusals) {
        return Ok(exit);
    }
    let human = matches!(args.output.output, Format::Table | Format::Wide);
    if human && !plan.nothing_to_do && !plan.only_pending_settings {
        let file = clean_path(&args.file.file);
        let note = format!("To apply this plan, run: quorate apply -f {file}");
        session.streams.note(note);
    }
    if args.detailed_exitcode && !plan.nothing_to_do {
        return Ok(Exit::Pending);
    }
    Ok(Exit::Ok)
}

pub async fn apply(session: &Session<'_>, args: ApplyArgs) -> Outcome<Exit> {
    let streams = session.streams;
    let mut request = read(streams, &args.file.file)?;
    let api = &session.open().await?;
    download_addons(api, &mut request).await?;
    let waits = !args.change.no_wait;
    let mut change = Change::new(api, args.change);
    loop {
        let plan = api.long(Client::plan, request.clone()).await?;
        if change.wait_if_busy(&plan.refusals).await? {
            continue;
        }
        if plan.only_pending_settings && plan.refusals.is_empty() {
            streams.alert(plan.table(&streams.err_style()).trim_end());
            return Ok(Exit::Ok);
        }
        change.present_plan(&plan, &plan.refusals)?;
        if plan.nothing_to_do {
            return Ok(Exit::Ok);
        }
        change.confirm("Apply this plan?")?;
        containerd::provide(api, &request).await?;
        let ends_with_trial = waits && trial::is_due(&request, &plan);
        let request = ApplyRequest {
            plan: Some(request.clone()),
            expected_revision: plan.revision,
        };
        let response = change.start(LONG, Client::apply, request).await;
        if !change.should_replan(&response).await? {
            let exit = change.follow(response?).await?;
            return match exit == Exit::Ok && ends_with_trial {
                true => trial::run(api, &plan.cluster).await,
                false => Ok(exit),
            };
        }
    }
}

/// Downloads the add-ons that are neither local files nor among the artifacts. The coordinator itself never downloads anything.
pub async fn download_addons(api: &Api<'_>, request: &mut PlanRequest) -> Outcome<()> {
    let mut sources = addons::sources(&request.file);
    sources.retain(|source| source.path().is_none());
    // A backup brings its add-ons, unless the file now asks for other content.
    sources.retain(|source| addons::content(source, &request.attachments).is_err());
    for source in &sources {
        request.attachments.remove(&source.key());
    }
    if !sources.is_empty() {
        let artifacts = list_artifacts(api).await?;
        sources.retain(|it| find_addon(&artifacts, it).is_none());
    }
    if !sources.is_empty() {
        let cache = Cache::of_user(api.streams)?;
        let registries = Registries::new(&cache, request);
        download::addons::attach(&registries, request, &sources).await.map_err(|problem| Problem {
            next: format!("{}\nfor an air gap, run on a connected machine: quorate artifacts pull -f FILE -o BUNDLE", problem.next),
            ..problem
        })?;
    }
    Ok(())
}

/// Returns the text of a file or, for `-`, of standard input, and its name for messages.
pub fn read_text(streams: &Streams, path: &Path) -> Outcome<(String, String)> {
    if path != Path::new("-") {
        let text = files::read_text(path, MAX_FILE_BYTES).map_err(|problem| {
            problem.next("specify a cluster file; see quorate-cluster-file(5)")
        })?;
        return Ok((text, path.display().to_string()));
    }
    let label = "standard input";
    let text = streams
        .read_input(MAX_FILE_BYTES + 1)
        .map_err(|error| Problem::new(Code::InputFailed, error.to_string()))
        .and_then(|bytes| files::decode(bytes, MAX_FILE_BYTES));
    Ok((text.map_err(|problem| problem.at(label))?, label.to_owned()))
}

pub fn read(streams: &Streams, path: &Path) -> Outcome<PlanRequest> {
    read_over(BTreeMap::new(), streams, path)
}

/// Like [`read`]. `known` stands in for the referenced files that do not exist.
pub fn read_over(
    known: BTreeMap<String, String>,
    streams: &Streams,
    path: &Path,
) -> Outcome<PlanRequest> {
    let (text, label) = read_text(streams, path)?;
    if let Some(format) = import::detect(&text) {
        let problem = Problem::new(
            Code::FileSyntax,
            format!("this is {format}, not a cluster file"),
        );
        let next = format!(
            "convert it: quorate import {} > cluster.yaml",
            path.display()
        );
        return Err(problem.at(label).next(next).into());
    }
    let folder = match path.parent() {
        Some(folder) if !folder.as_os_str().is_empty() => folder,
        Some(_) | None => Path::new("."),
    };
    outside_files::review(streams, &text, folder, &label)?;
    Ok(attachments::collect_over(known, text, folder, &label)?)
}
