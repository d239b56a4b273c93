//! Renders the new installer and the previous one, and prints what the checks find.

use super::checks::{self, Cluster, Finding, LocalClass};
use super::previous::{Answers, Previous, Revision};
use super::probes::Probes;
use super::recipe::Recipe;
use super::samples;
use crate::bundle::LocalArtifact;
use crate::download::cache::Cache;
use crate::download::render::{self, Rendered};
use crate::failure::problem_lines;
use crate::streams::Streams;
use quorate_installer::deployment::Deployment;
use quorate_proto::releases::Date;
use quorate_proto::v1::{ApplicationRelease, Problem};
use quorate_spec::Spec;
use quorate_system::clock;
use quorate_text::one_line;
use std::path::Path;

pub struct Review<'a> {
    pub recipe: &'a Recipe,
    pub previous: Option<Previous>,
    pub cluster: Cluster,
    pub local_class: LocalClass,
}

pub struct Renderings {
    pub next: Vec<Rendered>,
    /// What the comparison with the previous charts has found.
    of_update: Vec<Finding>,
    default_passwords: Vec<Finding>,
}

impl Review<'_> {
    /// Only a chart of the new installer can fail it.
    pub async fn render(
        &self,
        cache: &Cache<'_>,
        helm: &Path,
        release: &ApplicationRelease,
        spec: &Spec,
    ) -> Result<Renderings, Problem> {
        let (next, of_update) = self.compare(cache, helm, release, spec).await?;
        let deployment = Deployment {
            release: release.clone(),
            ..Deployment::default()
        };
        let mut default_passwords = Vec::new();
        for (at, (chart, written)) in release.charts.iter().zip(&self.recipe.charts).enumerate() {
            let wrong = |what: String| self.recipe.invalid_chart(at, what);
            let probes = Probes {
                cache,
                helm,
                kubernetes: &spec.cluster.version,
                deployment: &deployment,
                chart,
                sample: samples::of(release, chart, &written.sample_values).map_err(wrong)?,
                rendered: &next,
            };
            if let Some((field, path)) = probes.idle_path().await {
                let what =
                    format!("{field} sets {path}, which changes nothing in the rendered chart");
                return Err(wrong(what).next(
                    "correct the path, or turn on the part that reads it in the chart's values or sampleValues",
                ));
            }
            default_passwords.extend(probes.default_passwords().await);
        }
        Ok(Renderings {
            next,
            of_update,
            default_passwords,
        })
    }

    /// Renders the new installer, and returns that with how it differs from the previous one.
    async fn compare(
        &self,
        cache: &Cache<'_>,
        helm: &Path,
        release: &ApplicationRelease,
        spec: &Spec,
    ) -> Result<(Vec<Rendered>, Vec<Finding>), Problem> {
        let render_next = async || {
            let rendered =
                render::addons(cache, helm, &spec.manifests, &spec.cluster.version).await;
            rendered.map_err(|problem| {
                problem.next(
                    "correct the chart, or put what a customer would answer into its sampleValues",
                )
            })
        };
        let Some(previous) = &self.previous else {
            return Ok((render_next().await?, Vec::new()));
        };
        let charts = release.charts.iter().zip(&self.recipe.charts);
        let answers = Answers::from_iter(
            charts.map(|(shipped, written)| (shipped.name.as_str(), &written.sample_values)),
        );
        let before = previous
            .render(cache, helm, &answers, Revision::First)
            .await;
        let next = render_next().await?;
        let after = previous
            .render(cache, helm, &answers, Revision::Later)
            .await;
        let of_update = match (before, after) {
            (Ok(before), Ok(after)) => {
                checks::of_update([&before, &after], &next, &self.cluster_of(&next))
            }
            (Err(problem), _) | (_, Err(problem)) => vec![Finding::of_whole(
                one_line(&problem.r#where),
                format!(
                    "the update is not checked, because the previous installer cannot be rendered: {}",
                    one_line(&problem.cause)
                ),
                "add the values that the previous chart needs to its sampleValues",
            )],
        };
        Ok((next, of_update))
    }

    fn cluster_of(&self, rendered: &[Rendered]) -> Cluster {
        let mut cluster = self.cluster;
        cluster.provides.local_class = self.local_class.exists_with(rendered);
        cluster
    }

    pub fn report(
        &self,
        streams: &Streams,
        renderings: Renderings,
        release: &ApplicationRelease,
        packed: &[LocalArtifact],
    ) -> Result<(), Problem> {
        let cluster = self.cluster_of(&renderings.next);
        let mut findings = checks::of_installation(release, &renderings.next, &cluster);
        findings.extend(renderings.default_passwords);
        findings.extend(checks::of_support(
            &self.cluster,
            Date::at(clock::unix().unsigned_abs()),
        ));
        if let Some(previous) = &self.previous {
            findings.extend(previous.check_version(release));
            findings.extend(renderings.of_update);
            findings.extend(previous.check_tags(packed)?);
        }
        for warning in checks::warnings(&findings) {
            let text = problem_lines(&warning, "  ", &streams.err_style());
            streams.alert(&format!("warning: {}", text.trim_end()));
        }
        Ok(())
    }
}
