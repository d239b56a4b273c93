//! What a person can do about a change that runs.

use super::{Application, refused, remedy};
use quorate_planner::application::State;
use quorate_proto::v1::{
    InterruptJobs, InterruptMigrationsRequest, InterruptMigrationsResponse, Problem,
    StopApplicationChangeRequest, StopApplicationChangeResponse,
};
use quorate_store::Transaction;

impl Application {
    /// The change then fails, and is put back like any other.
    pub async fn stop(
        &self,
        who: &str,
        _: StopApplicationChangeRequest,
    ) -> Result<StopApplicationChangeResponse, Problem> {
        let mut state = self.load()?;
        match state.change.progress.state() {
            State::Advancing(step) => {
                state.change.stop(who);
                let audited =
                    Transaction::new().audit(who, "stop-application-change", step.description());
                self.save(&state, audited).await?;
            }
            State::Stopping(_) | State::RollingBack(_) => {}
            State::Idle | State::Succeeded | State::Failed => {
                return Err(refused(
                    "the application is not being changed",
                    remedy::STATUS,
                ));
            }
        }
        Ok(StopApplicationChangeResponse {})
    }

    /// Ends the hooks and Jobs of the charts, even if they are migrating data.
    pub async fn interrupt(
        &self,
        who: &str,
        _: InterruptMigrationsRequest,
    ) -> Result<InterruptMigrationsResponse, Problem> {
        let state = self.load()?;
        let Some((cluster, applied)) = state.cluster.as_ref().zip(state.applied.as_ref()) else {
            return Err(refused(
                "the application is not installed",
                "install it first",
            ));
        };
        let charts = applied.release.charts.iter();
        let releases = charts.filter_map(|chart| {
            Some((chart.name.clone(), chart.chart.as_ref()?.namespace.clone()))
        });
        let order = InterruptJobs {
            releases: releases.collect(),
        };
        let audited = Transaction::new().audit(who, "interrupt-migrations", &cluster.name);
        self.store
            .commit(audited)
            .await
            .map_err(quorate_state::store_error)?;
        self.engine.interrupt_jobs(cluster, order).await?;
        Ok(InterruptMigrationsResponse {})
    }
}
