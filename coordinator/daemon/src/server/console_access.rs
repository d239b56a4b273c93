//! Who may use the web console: whether it is on, its sign-in links, and its sessions.
//!
//! A link or a session stands for the certificate that asked for the link, and is valid no longer than that. Both are kept by the
//! digests of their tokens. Sessions are also stored, so that they outlast a restart and a change of the leader.

use super::connection::Caller;
use super::listener::bind;
use axum::http::Uri;
use data_encoding::BASE64URL_NOPAD;
use quorate_access::auth::Auth;
use quorate_certificate::Certificate;
use quorate_engine::shared::Shared;
use quorate_pki::{Identity, https_server_config, serve_name};
use quorate_proto::sync::lock;
use quorate_proto::v1::{Code, OpenConsoleResponse, Problem};
use quorate_setup::config::ConsoleSettings;
use quorate_store::{Key, Store, Transaction};
use quorate_system::{clock, files};
use rustls::ServerConfig;
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, SystemTime};
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio_util::sync::{CancellationToken, DropGuard};
use zeroize::Zeroizing;

const LINK_VALIDITY: Duration = Duration::from_secs(5 * 60);
pub const SESSION_VALIDITY: Duration = Duration::from_secs(12 * 3600);
/// The most links, and the most sessions, of one user. A further one replaces the oldest.
const MAX_PER_USER: usize = 20;
const CHECK_FILES: &str = "check console.certificate and console.key in coordinator.yaml";

/// The console was turned on, and is to be served until `off`.
pub struct Opened {
    pub listener: TcpListener,
    pub tls: Arc<ServerConfig>,
    pub off: CancellationToken,
}

pub struct ConsoleAccess {
    settings: ConsoleSettings,
    store: Arc<Store>,
    auth: Arc<Auth>,
    clusters: Arc<Shared>,
    opened: mpsc::Sender<Opened>,
    /// The port, while the console is on.
    on: tokio::sync::Mutex<Option<(u16, DropGuard)>>,
    links: Tokens,
    sessions: Tokens,
}

impl ConsoleAccess {
    pub fn new(
        settings: ConsoleSettings,
        store: Arc<Store>,
        auth: Arc<Auth>,
        clusters: Arc<Shared>,
    ) -> (Self, mpsc::Receiver<Opened>) {
        let (opened, receiver) = mpsc::channel(4);
        let access = ConsoleAccess {
            settings,
            store,
            auth,
            clusters,
            opened,
            on: tokio::sync::Mutex::default(),
            links: Tokens::default(),
            sessions: Tokens::default(),
        };
        (access, receiver)
    }

    /// Turns the console on if it was on before the coordinator restarted. A failure only causes a notice.
    pub async fn resume(&self) {
        if matches!(self.store.read(&key()), Ok(Some(true))) {
            let stored = self.store.read::<Vec<Stored>>(&Key::console_sessions());
            let stored = stored.ok().flatten().unwrap_or_default();
            *self.sessions.lock() = stored.into_iter().filter_map(Stored::grant).collect();
            match self.listen() {
                Ok(on) => *self.on.lock().await = Some(on),
                Err(problem) => self
                    .store
                    .notice(format!("the console is not served: {problem}")),
            }
        }
    }

    /// The link leads to `virtual_ip` instead of this machine, if there is one.
    pub async fn open(
        &self,
        caller: Arc<Caller>,
        virtual_ip: Option<IpAddr>,
    ) -> Result<OpenConsoleResponse, Problem> {
        let mut on = self.on.lock().await;
        let turned_on = on.is_none();
        let port = match &*on {
            Some((port, _)) => *port,
            None if super::authorize::may_call(caller.identity.role, "CloseConsole") => {
                let listening = self.listen()?;
                self.record(&caller.identity.to_string(), true).await?;
                on.insert(listening).0
            }
            None => {
                return Err(Problem::new(
                    Code::DeniedConsole,
                    "the console is off, and a viewer may not turn it on",
                )
                .next("ask an operator to run: quorate console"));
            }
        };
        let url = self.settings.address(virtual_ip, port);
        let expires = clock::now() + LINK_VALIDITY;
        Ok(OpenConsoleResponse {
            fingerprint: self.fingerprint(&url)?,
            // A browser sends the fragment to no server, so the token stays out of logs and link previews.
            link: format!(
                "{}/sign-in#{}",
                url.trim_end_matches('/'),
                self.links.issue(caller, expires)
            ),
            expires_unix: clock::to_unix(expires),
            turned_on,
        })
    }

    pub async fn close(&self, who: &str) -> Result<(), Problem> {
        let mut on = self.on.lock().await;
        self.record(who, false).await?;
        *on = None;
        self.links.lock().clear();
        self.sessions.lock().clear();
        Ok(())
    }

    /// Exchanges the token of a link for that of a session.
    pub async fn sign_in(&self, link: &str, from: SocketAddr) -> Result<String, Problem> {
        let Some(caller) = self
            .links
            .take(link, clock::now())
            .filter(|it| it.is_valid(&self.auth))
        else {
            return Err(Problem::new(
                Code::UnauthenticatedLink,
                "this link has been used or has expired",
            )
            .next("print a new one: quorate console"));
        };
        let audit = Transaction::new().audit(
            &caller.identity.to_string(),
            "console-sign-in",
            format!("from {}", from.ip()),
        );
        // A link that this session asks for must not extend it.
        let expires = caller.expires.min(clock::now() + SESSION_VALIDITY);
        let caller = Caller {
            expires,
            ..Caller::clone(&caller)
        };
        let token = self.sessions.issue(Arc::new(caller), expires);
        self.save_sessions(audit).await?;
        Ok(token)
    }

    async fn save_sessions(&self, transaction: Transaction) -> Result<(), Problem> {
        let _one_at_a_time = self.on.lock().await;
        let stored =
            Vec::from_iter(
                self.sessions
                    .lock()
                    .iter()
                    .map(|(digest, (caller, _))| Stored {
                        digest: *digest,
                        user: caller.identity.to_string(),
                        serial: caller.serial.clone(),
                        issuer: caller.issuer.clone(),
                        expires: caller.expires,
                    }),
            );
        self.store
            .commit(transaction.put(Key::console_sessions(), &stored))
            .await?;
        Ok(())
    }

    pub fn caller(&self, session: &str) -> Option<Arc<Caller>> {
        self.sessions
            .get(session, clock::now())
            .filter(|it| it.is_valid(&self.auth))
    }

    pub async fn sign_out(&self, session: &str) -> Result<(), Problem> {
        match self.sessions.take(session, clock::now()) {
            Some(_) => self.save_sessions(Transaction::new()).await,
            None => Ok(()),
        }
    }

    /// The certificates are read on each call, so a renewal needs no restart.
    pub fn tls(&self) -> Result<Arc<ServerConfig>, Problem> {
        let (chain, key) = self.own_pair()?;
        let mut config = https_server_config(&chain, &key).map_err(|error| {
            Problem::new(
                Code::InvalidConfig,
                "the console's certificate cannot be used",
            )
            .because(error.to_string())
            .next(CHECK_FILES)
        })?;
        for (hostname, site) in self.site_certificates() {
            if let Err(error) = serve_name(&mut config, &hostname, &site.chain_pem, &site.key_pem) {
                tracing::warn!(%error, hostname, "the console cannot use an HTTPS certificate");
            }
        }
        Ok(Arc::new(config))
    }

    /// The SHA-256 fingerprint of the certificate that a browser gets at `url`.
    fn fingerprint(&self, url: &str) -> Result<String, Problem> {
        let url = url.parse::<Uri>().unwrap_or_default();
        let chain = match self
            .site_certificates()
            .remove(url.host().unwrap_or_default())
        {
            Some(site) => site.chain_pem.clone(),
            None => self.own_pair()?.0,
        };
        let first = CertificateDer::from_pem_slice(chain.as_bytes());
        Ok(first
            .map(|it| hex::encode(Sha256::digest(it)))
            .unwrap_or_default())
    }

    fn own_pair(&self) -> Result<(String, Zeroizing<String>), Problem> {
        let read = |path| files::read_text(path).map_err(|it| it.next(CHECK_FILES));
        Ok(match &self.settings.certificate {
            Some((chain, key)) => (read(chain)?, Zeroizing::new(read(key)?)),
            None => self.auth.serving_pair(),
        })
    }

    /// The clusters' HTTPS certificates by host name. None is used beside a certificate that the user gave the console itself.
    fn site_certificates(&self) -> HashMap<String, Certificate> {
        if self.settings.certificate.is_some() {
            return HashMap::new();
        }
        let clusters = self.clusters.cached_clusters();
        let sites = clusters.iter().filter_map(|cluster| {
            let hostname = cluster.record.spec.https.as_ref()?.hostname.clone();
            Some((hostname, cluster.record.https_certificate()?.clone()))
        });
        sites.collect()
    }

    fn listen(&self) -> Result<(u16, DropGuard), Problem> {
        let failed = |error: &dyn std::fmt::Display| {
            Problem::new(Code::ListenFailed, format!("cannot listen: {error}"))
                .at(self.settings.listen.to_string())
                .next("set another console.listen in coordinator.yaml and restart the coordinator")
        };
        let tls = self.tls()?;
        let listener = bind(self.settings.listen).map_err(|it| failed(&it))?;
        let port = listener.local_addr().map_err(|it| failed(&it))?.port();
        let off = CancellationToken::new();
        self.opened
            .try_send(Opened {
                listener,
                tls,
                off: off.clone(),
            })
            .map_err(|it| failed(&it))?;
        Ok((port, off.drop_guard()))
    }

    async fn record(&self, who: &str, on: bool) -> Result<(), Problem> {
        let detail = if on { "turned on" } else { "turned off" };
        self.store
            .commit(
                Transaction::new()
                    .put(key(), &on)
                    .delete(Key::console_sessions())
                    .audit(who, "console", detail),
            )
            .await?;
        Ok(())
    }
}

fn key() -> Key {
    Key::meta("console")
}

#[derive(Serialize, Deserialize)]
struct Stored {
    digest: [u8; 32],
    /// `ROLE/NAME`.
    user: String,
    serial: String,
    issuer: String,
    expires: SystemTime,
}

impl Stored {
    fn grant(self) -> Option<([u8; 32], Grant)> {
        let (role, name) = self.user.split_once('/')?;
        let caller = Caller {
            identity: Identity::new(role.parse().ok()?, name).ok()?,
            serial: self.serial,
            issuer: self.issuer,
            expires: self.expires,
        };
        Some((self.digest, (Arc::new(caller), self.expires)))
    }
}

type Grant = (Arc<Caller>, SystemTime);
type Grants = HashMap<[u8; 32], Grant>;

#[derive(Default)]
struct Tokens(Mutex<Grants>);

impl Tokens {
    fn issue(&self, caller: Arc<Caller>, expires: SystemTime) -> String {
        let token = BASE64URL_NOPAD.encode(&rand::random::<[u8; 32]>());
        let (mut grants, now) = (self.lock(), clock::now());
        grants.retain(|_, (_, expires)| *expires > now);
        let own = grants
            .iter()
            .filter(|(_, (it, _))| it.identity == caller.identity);
        let own = Vec::from_iter(own.map(|(digest, (_, expires))| (*expires, *digest)));
        if let Some((_, oldest)) = own.iter().min().filter(|_| own.len() >= MAX_PER_USER) {
            grants.remove(oldest);
        }
        grants.insert(Sha256::digest(&token).into(), (caller, expires));
        token
    }

    fn get(&self, token: &str, now: SystemTime) -> Option<Arc<Caller>> {
        let (caller, expires) = self.lock().get(&Sha256::digest(token)[..])?.clone();
        (expires > now).then_some(caller)
    }

    fn take(&self, token: &str, now: SystemTime) -> Option<Arc<Caller>> {
        let (caller, expires) = self.lock().remove(&Sha256::digest(token)[..])?;
        (expires > now).then_some(caller)
    }

    fn lock(&self) -> MutexGuard<'_, Grants> {
        lock(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_pki::Role;

    #[test]
    fn tokens_expire_and_each_user_has_few() {
        let tokens = Tokens::default();
        let now = clock::now();
        let issue = |name, seconds| {
            let caller = Caller {
                identity: Identity::new(Role::Viewer, name).unwrap(),
                serial: String::new(),
                issuer: String::new(),
                expires: now,
            };
            tokens.issue(
                Arc::new(caller),
                now + LINK_VALIDITY + Duration::from_secs(seconds),
            )
        };
        let other = issue("other", 0);
        let own = Vec::from_iter((0..=MAX_PER_USER).map(|at| issue("vera", at as u64)));
        assert!(tokens.get(&own[0], now).is_none() && tokens.get(&own[1], now).is_some());
        assert!(
            tokens.get(&other, now).is_some() && tokens.get(&other, now + LINK_VALIDITY).is_none()
        );
        assert!(tokens.take(&other, now + LINK_VALIDITY).is_none());
    }
}
