//! Keeps a starting API server from delaying the report. It accepts connections for seconds before it answers, and joins wait for the
//! etcd part of the same report. After a failed call, it therefore has to pass a short handshake before it is called again.

use super::kube::LIMIT;
use crate::kube::api;
use crate::net::http::Connection;
use crate::paths::Paths;
use quorate_proto::v1::{KubeView, Problem};
use std::time::{Duration, Instant};

/// A handshake on the same machine takes milliseconds.
const PATIENCE: Duration = Duration::from_millis(100);

#[derive(Debug, Default)]
pub struct Starting {
    /// None while it answers, or was not asked yet.
    patience: Option<Duration>,
}

impl Starting {
    /// Why there is no use in asking this node's API server, if it has one.
    pub async fn look(&mut self, paths: &Paths) -> Result<(), Problem> {
        let Some(patience) = self.patience else {
            return Ok(());
        };
        if !paths.kubernetes().join("admin.conf").exists() {
            return Ok(());
        }
        let began = Instant::now();
        let opened = Connection::open(&api::target(paths)?, patience).await;
        self.patience = match &opened {
            Ok(_) => None,
            Err(_) if began.elapsed() < patience => Some(PATIENCE),
            Err(_) => Some(longer(patience)),
        };
        opened.map(drop)
    }

    /// What came of asking it.
    pub fn learn(&mut self, view: Option<&KubeView>) {
        if view.is_some_and(|it| !it.api_ready) {
            self.patience = self.patience.or(Some(PATIENCE));
        }
    }
}

/// After each try in vain, so that one on a slower machine is found all the same; never more than it gets once it answers.
fn longer(patience: Duration) -> Duration {
    (patience * 3 / 2).min(LIMIT)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::files;
    use crate::kube::kubeconfig::with_server;
    use crate::kube::testing::FakeApi;
    use std::net::TcpListener;

    #[tokio::test]
    async fn one_that_takes_connections_and_answers_none_holds_nobody_up() {
        let api = FakeApi::start().await;
        let mut starting = Starting {
            patience: Some(LIMIT),
        };
        assert_eq!(starting.look(&api.paths).await, Ok(()));
        assert_eq!(starting.patience, None, "it is asked without a question");

        let silent = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("https://{}", silent.local_addr().unwrap());
        for name in ["admin.conf", "controller-manager.conf"] {
            let file = api.paths.kubernetes().join(name);
            let text = with_server(&files::read_text(&file).unwrap(), &url);
            files::write_atomic(&file, text.as_bytes(), 0o600).unwrap();
        }
        starting.learn(Some(&KubeView::default()));
        for patience in [PATIENCE, longer(PATIENCE)] {
            assert_eq!(starting.patience, Some(patience));
            let silence = starting.look(&api.paths).await.unwrap_err();
            assert_eq!(silence.code, "no-answer");
        }
        assert!(starting.patience > Some(longer(PATIENCE)));
        drop(silent);
        assert!(starting.look(&api.paths).await.is_err());
        assert_eq!(starting.patience, Some(PATIENCE), "refused at once");
    }

    #[tokio::test]
    async fn a_node_without_an_api_server_has_none_to_wait_for() {
        let root = tempfile::tempdir().unwrap();
        let look = Starting::default().look(&Paths::under(root.path())).await;
        assert_eq!(look, Ok(()));
    }
}
