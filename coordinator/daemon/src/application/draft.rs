//! Takes an installer file, settings and a licence into the draft.

use super::change::Change;
use super::fresh_start;
use super::record::{State, draft_key};
use super::{Application, https, ingress, outbound, refused};
use quorate_artifacts::{Chunks, Upload};
use quorate_installer::deployment::{self, Deployment, is_within};
use quorate_proto::v1::{
    ApplicationChart, ApplicationRelease, ArtifactRef, ConfigureApplicationRequest,
    ConfigureApplicationResponse, Problem, SettingProblem,
};
use quorate_setup::backup;
use quorate_store::{Key, Transaction};
use quorate_system::files;
use serde_json::Value;
use std::io::SeekFrom;
use std::path::Path;
use tokio::io::{AsyncReadExt, AsyncSeekExt};
use tokio_stream::StreamExt;
use tokio_util::io::ReaderStream;

const CONFIGURED: &str = "configure-application";
const READ_BYTES: usize = 1024 * 1024;
/// The size limit of the settings, which share a message of 4 MiB with the charts.
const MAX_SETTINGS_BYTES: usize = 256 * 1024;

/// Whether the two differ only in where the charts get the host name, which quorate 0.4.0 drops from a file that updates it.
fn is_completed_by(installed: &ApplicationRelease, new: &ApplicationRelease) -> bool {
    let mut charts = new.charts.clone();
    charts.iter_mut().for_each(|it| it.hostname_path.clear());
    (&installed.version, &installed.artifacts) == (&new.version, &new.artifacts)
        && installed.charts == charts
        && charts != new.charts
}

impl Application {
    pub async fn stage(&self, who: &str, chunks: Chunks<'_>) -> Result<(), Problem> {
        let file = self.artifacts.spool(chunks).await?;
        let path = file.path().to_owned();
        let open = move || {
            quorate_installer::open(&path).map_err(|problem| problem.at("the installer file"))
        };
        let opened = backup::blocking(open).await?;
        let (release, _turn) = (&opened.release, self.uploading.lock().await);
        let mut state = self.load()?;
        self.check_release(&state, release)?;
        let is_installed = state
            .installed
            .iter()
            .any(|old| old.release.version == release.version);
        let mut installed = state.installed.iter();
        let completes = installed.any(|old| is_completed_by(&old.release, release));
        let is_known =
            (is_installed && !completes) || state.draft.release.as_ref() == Some(release);
        if is_known && state.change.progress.step().is_some() {
            return Ok(());
        }
        state.ensure_idle()?;
        if is_installed || state.applied.is_none() {
            let held = self.held_artifacts()?;
            for (artifact, offset) in release.artifacts.iter().zip(&opened.offsets) {
                if !is_known || !held.contains(&artifact.digest) {
                    self.add_artifact(who, artifact, file.path(), *offset)
                        .await?;
                }
            }
        } else {
            file.persist(&self.staged)
                .map_err(|failed| files::problem("write", &self.staged, &failed.error))?;
        }
        if is_known {
            return Ok(());
        }
        state.draft.release = Some(release.clone());
        state.draft.offsets.clone_from(&opened.offsets);
        state.change = Change::default();
        let detail = format!(
            "{} {} of {}",
            release.name, release.version, release.vendor_key
        );
        let written = Transaction::new().put(draft_key(), &state.draft);
        self.save(&state, written.audit(who, "stage-application", detail))
            .await
    }

    /// The digests that have both a record and a file. A coordinator that was restored has only the records.
    pub(super) fn held_artifacts(&self) -> Result<Vec<String>, Problem> {
        let mut held = self.artifacts.files()?;
        let recorded = self.artifacts.list()?;
        held.retain(|digest| recorded.iter().any(|artifact| artifact.digest == *digest));
        Ok(held)
    }

    /// The first file decides whose files the coordinator accepts.
    pub(super) fn check_release(
        &self,
        state: &State,
        new: &ApplicationRelease,
    ) -> Result<(), Problem> {
        let known = state
            .applied
            .as_ref()
            .map(|applied| &applied.release)
            .or(state.draft.release.as_ref());
        let installed = state
            .installed
            .as_ref()
            .map_or(new, |installed| &installed.release);
        let known = ApplicationRelease {
            version: installed.version.clone(),
            ..known.unwrap_or(new).clone()
        };
        quorate_installer::check_succeeds(new, &known)?;
        let name = &new.name;
        let version = &new.version;
        if installed.version == *version
            && (installed.charts != new.charts || installed.artifacts != new.artifacts)
            && !is_completed_by(installed, new)
        {
            return Err(refused(
                format!("the file differs from the one that has installed version {version}"),
                "get a file with a newer version from the vendor",
            ));
        }
        let clusters = self.engine.shared.cached_clusters();
        let other = clusters
            .iter()
            .map(|cluster| &cluster.record)
            .find(|other| other.name == *name || other.spec.has_kubernetes());
        if let Some(other) = other.filter(|_| state.applied.is_none()) {
            let what = format!(
                "the coordinator has the cluster {}, which would get the file's images and packages too",
                other.name
            );
            return Err(refused(what, "run the file on another machine"));
        }
        let namespace =
            |chart: &ApplicationChart| chart.chart.as_ref().map(|packed| packed.namespace.clone());
        for old in &installed.charts {
            if new
                .charts
                .iter()
                .any(|chart| chart.name == old.name && namespace(chart) != namespace(old))
            {
                let what = format!(
                    "the file moves the chart {} to another namespace, where it would start without its data",
                    old.name
                );
                return Err(refused(what, "ask the vendor for a corrected file"));
            }
        }
        Ok(())
    }

    /// Makes the artifact the newest of its kind. The file is needed only if the coordinator lacks the content.
    pub(super) async fn add_artifact(
        &self,
        who: &str,
        artifact: &ArtifactRef,
        file: &Path,
        offset: u64,
    ) -> Result<(), Problem> {
        let lost = |error: std::io::Error| {
            refused(
                "this coordinator does not have the installer file",
                "run or upload the file again",
            )
            .because(error.to_string())
        };
        let chunks: Chunks<'_> = match tokio::fs::File::open(file).await {
            Ok(mut file) => {
                file.seek(SeekFrom::Start(offset)).await.map_err(lost)?;
                Box::pin(
                    ReaderStream::with_capacity(file.take(artifact.size), READ_BYTES)
                        .map(move |chunk| chunk.map_err(lost)),
                )
            }
            Err(error) => Box::pin(tokio_stream::once(Err(lost(error)))),
        };
        if self
            .artifacts
            .receive(who, artifact.clone(), chunks)
            .await?
            == Upload::Stored
        {
            let mut brought: Vec<String> = self
                .store
                .read(&Key::application_artifacts())?
                .unwrap_or_default();
            brought.push(artifact.digest.clone());
            self.store
                .put(Key::application_artifacts(), &brought)
                .await?;
        }
        Ok(())
    }

    /// Removes only what an installer has added.
    pub(super) async fn remove_artifacts(
        &self,
        who: &str,
        is_obsolete: impl Fn(&ArtifactRef) -> bool,
    ) -> Result<(), Problem> {
        let mut brought: Vec<String> = self
            .store
            .read(&Key::application_artifacts())?
            .unwrap_or_default();
        for artifact in self.artifacts.list()? {
            if brought.contains(&artifact.digest) && is_obsolete(&artifact) {
                self.artifacts.remove(who, &artifact.digest).await?;
                brought.retain(|digest| *digest != artifact.digest);
            }
        }
        self.store
            .put(Key::application_artifacts(), &brought)
            .await?;
        Ok(())
    }

    pub async fn configure(
        &self,
        who: &str,
        request: ConfigureApplicationRequest,
    ) -> Result<ConfigureApplicationResponse, Problem> {
        let mut state = self.load()?;
        state.ensure_idle()?;
        if request.discard && state.applied.is_none() {
            state.change = Change::default();
            let written = Transaction::new().delete(draft_key());
            self.save(&state, written.audit(who, CONFIGURED, "discarded"))
                .await?;
            let is_unused = self.engine.shared.cached_clusters().is_empty();
            self.remove_artifacts(who, move |_| is_unused).await?;
            return Ok(Default::default());
        }
        let discards = request.discard || request.discard_file;
        let problems = answer(&mut state, request)?;
        if discards {
            files::remove(&self.staged)?;
        }
        let name = state.drafted()?.release.name;
        let written = Transaction::new().put(draft_key(), &state.draft);
        self.save(&state, written.audit(who, CONFIGURED, name))
            .await?;
        Ok(ConfigureApplicationResponse { problems })
    }
}

/// Changes the draft in memory.
pub fn answer(
    state: &mut State,
    request: ConfigureApplicationRequest,
) -> Result<Vec<SettingProblem>, Problem> {
    if request.discard && state.applied.is_some() {
        (state.draft, state.change) = (fresh_start::clean_draft(state), Change::default());
    }
    if request.discard_file {
        (state.draft.release, state.draft.offsets) = (None, Vec::new());
    }
    if request.continue_draft {
        state.draft.has_failed = false;
    } else if has_answers(&request) || fresh_start::has_update(state) {
        fresh_start::leave_out_failed_draft(state)?;
    }
    if !request.licence.is_empty() {
        state.draft.licence = Some(request.licence);
    }
    if let Some(answer) = &request.https {
        state.draft.https = Some(https::site(
            state.site(),
            answer,
            quorate_system::clock::now(),
        )?);
    }
    if let Some(answer) = &request.outbound {
        let (new_id, now) = (
            ulid::Ulid::generate().to_string(),
            quorate_system::clock::now(),
        );
        state.draft.outbound = Some(outbound::choose(&state.drafted()?, answer, new_id, now)?);
    }
    if let Some(answer) = &request.ingress {
        let drafted = state.drafted()?;
        let present = state.ingress(&drafted);
        state.draft.ingress = Some(ingress::choose(drafted.ingress, present, answer)?);
    }
    let drafted = state.drafted()?;
    let mut problems = Vec::new();
    drafted.licence()?;
    if !request.data_directory.is_empty() {
        choose_data_directory(state, &drafted.release, &request.data_directory)?;
    }
    for (name, patch) in request.settings {
        let invalid = |what: &str| refused(what, "correct the values").at(&name);
        let chart = drafted
            .chart(&name)
            .ok_or_else(|| invalid("the application has no such chart"))?;
        let patch = serde_json::from_str::<Value>(&patch)
            .ok()
            .filter(Value::is_object);
        let mut patch = patch.ok_or_else(|| invalid("the settings are not a map"))?;
        // The valid part is kept, so that the user need not type a secret again.
        for problem in mistakes(state, &drafted, &drafted.patched(chart, &patch)?, chart)? {
            deployment::remove(&mut patch, &problem.path);
            problems.push(problem);
        }
        let mut valid = drafted.patched(chart, &patch)?;
        if valid.settings_of(&name).to_string().len() > MAX_SETTINGS_BYTES {
            return Err(invalid("the settings are larger than 256 KiB"));
        }
        state
            .draft
            .settings
            .extend(valid.settings.remove_entry(&name));
    }
    Ok(problems)
}

fn has_answers(request: &ConfigureApplicationRequest) -> bool {
    let without_answers = ConfigureApplicationRequest {
        discard: request.discard,
        discard_file: request.discard_file,
        ..Default::default()
    };
    *request != without_answers
}

/// What is wrong with the chart's settings. The values that quorate has yet to set are left to the review.
fn mistakes(
    state: &State,
    before: &Deployment,
    patched: &Deployment,
    chart: &ApplicationChart,
) -> Result<Vec<SettingProblem>, Problem> {
    let reserved = patched.reserved(chart).into_iter().map(|it| it.path);
    let generated = patched.lacking_passwords().into_iter();
    let generated = generated.filter(|it| it.0.name == chart.name);
    let mut awaited = Vec::from_iter(reserved.chain(generated.map(|it| it.1)));
    awaited.retain(|path| patched.setting(&chart.name, path).is_none());
    let mut all = patched.problems(chart)?;
    all.retain(|it| {
        !awaited
            .iter()
            .any(|path| is_within(&it.path, &path.dotted()))
    });
    all.extend(patched.futile_since(before, chart));
    let lost = state.installed.iter();
    let lost = lost.flat_map(|installed| patched.passwords_lost_since(installed));
    all.extend(lost.filter(|problem| problem.chart == chart.name));
    Ok(all)
}

fn choose_data_directory(
    state: &mut State,
    release: &ApplicationRelease,
    text: &str,
) -> Result<(), Problem> {
    let chosen = quorate_spec::volumes::directory(text)
        .map_err(|what| refused(what, "choose another directory for the data"))?;
    let present = state.data_directory(release).ok_or_else(|| {
        refused(
            "the application brings its own storage, so its data is in no directory of quorate's",
            "install it without a data directory, and ask the vendor where the data goes",
        )
    })?;
    if chosen == present {
        return Ok(());
    }
    if state.installed.is_some() {
        return Err(refused(
            format!("the application is installed, and has its data in {present}"),
            "omit the data directory; to choose that of new volumes, see quorate-volumes(7)",
        ));
    }
    state.draft.data_directory = Some(chosen);
    Ok(())
}
