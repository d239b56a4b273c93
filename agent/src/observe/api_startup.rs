//! Keeps a starting API server from delaying the report. It accepts connections for seconds before it answers, and joins wait for the
//! etcd part of the same report. After a failed call, it therefore has to pass a short handshake before it is called again.

use super::kube::TIMEOUT;
use crate::kubernetes::client;
use crate::net::http::Connection;
use crate::paths::Paths;
use quorate_proto::v1::{KubeView, Problem};
use std::time::{Duration, Instant};

/// A handshake on the same machine takes milliseconds.
const INITIAL_TIMEOUT: Duration = Duration::from_millis(100);

#[derive(Debug, Default)]
pub struct StartupProbe {
    /// The timeout of the next handshake. `None` while the API server responds, and before the first call.
    timeout: Option<Duration>,
}

impl StartupProbe {
    /// Fails if this node has an API server that is not worth calling yet.
    pub async fn probe(&mut self, paths: &Paths) -> Result<(), Problem> {
        let Some(timeout) = self.timeout else {
            return Ok(());
        };
        if !paths.kubernetes("admin.conf").exists() {
            return Ok(());
        }
        let began = Instant::now();
        let opened = Connection::open(&client::admin_target(paths)?, timeout).await;
        self.timeout = match &opened {
            Ok(_) => None,
            Err(_) if began.elapsed() < timeout => Some(INITIAL_TIMEOUT),
            Err(_) => Some(longer(timeout)),
        };
        opened.map(drop)
    }

    /// Records the result of calling the API server.
    pub fn record(&mut self, view: Option<&KubeView>) {
        if view.is_some_and(|it| !it.api_ready) {
            self.timeout = self.timeout.or(Some(INITIAL_TIMEOUT));
        }
    }
}

/// The timeout grows after each expiry, so that a slow machine passes eventually. It never exceeds that of a normal call.
fn longer(timeout: Duration) -> Duration {
    (timeout * 3 / 2).min(TIMEOUT)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::files;
    use crate::kubernetes::kubeconfig::with_server;
    use crate::kubernetes::testing::FakeApi;
    use crate::testing::temp_root::temp_paths;
    use std::net::TcpListener;

    #[tokio::test]
    async fn an_unresponsive_api_server_does_not_delay_the_report() {
        let api = FakeApi::start().await;
        let mut startup = StartupProbe {
            timeout: Some(TIMEOUT),
        };
        assert_eq!(startup.probe(&api.paths).await, Ok(()));
        assert_eq!(startup.timeout, None, "no further handshake is needed");

        let silent = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("https://{}", silent.local_addr().unwrap());
        for name in ["admin.conf", "controller-manager.conf"] {
            let file = api.paths.kubernetes_folder().join(name);
            let text = with_server(&files::read_text(&file).unwrap(), &url);
            files::write_atomic(&file, text.as_bytes(), 0o600).unwrap();
        }
        startup.record(Some(&KubeView::default()));
        for timeout in [INITIAL_TIMEOUT, longer(INITIAL_TIMEOUT)] {
            assert_eq!(startup.timeout, Some(timeout));
            let silence = startup.probe(&api.paths).await.unwrap_err();
            assert_eq!(silence.code, "no-answer");
        }
        assert!(startup.timeout > Some(longer(INITIAL_TIMEOUT)));
        drop(silent);
        assert!(startup.probe(&api.paths).await.is_err());
        assert_eq!(startup.timeout, Some(INITIAL_TIMEOUT), "refused at once");
    }

    #[tokio::test]
    async fn a_node_without_an_api_server_passes() {
        let (_root, paths) = temp_paths();
        assert_eq!(StartupProbe::default().probe(&paths).await, Ok(()));
    }
}
