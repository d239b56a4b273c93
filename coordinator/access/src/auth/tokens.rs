//! Join tokens and push tokens. A token is shown once and stored only as a hash.

use super::{Auth, JoinRecord, JoinState, Placement, TokenRecord, join_refusal};
use data_encoding::BASE64URL_NOPAD;
use quorate_proto::coordinators::NODE_SUFFIX;
use quorate_proto::token::{Address, JoinToken, is_dns_name};
use quorate_proto::v1::{Code, CredentialState, Problem};
use quorate_spec::images::is_repository;
use quorate_store::{Key, Kind, Prefix, StoreError, Transaction};
use quorate_system::clock;
use rand::TryRng;
use rand::rngs::SysRng;
use sha2::{Digest, Sha256};
use std::time::Duration;
use subtle::ConstantTimeEq;
use ulid::Ulid;
use zeroize::Zeroizing;

const DEFAULT_TTL: Duration = Duration::from_secs(3600);
/// A token lets its holder become a node, so it must be short-lived. A week covers the delivery of machines.
const MAX_TTL: Duration = Duration::from_secs(7 * 24 * 3600);
/// A push token is kept in a build system.
const MAX_PUSH_TTL: Duration = Duration::from_secs(365 * 24 * 3600);
const SECRET_BYTES: usize = 32;
/// The token's record holds the certificate of each machine, and is rewritten for each.
pub const MAX_COUNT: u32 = 250;

/// Which machines may enroll with a token.
#[derive(Default)]
pub struct TokenScope {
    /// The only name that may use it. Empty allows any.
    pub node: String,
    /// 0 means one.
    pub count: u32,
    pub placement: Option<Placement>,
    /// Unless it is empty, no machine may enroll, and the token pushes under this prefix.
    pub push: String,
}

/// `text` is shown to the operator; only the record is stored.
pub struct NewToken {
    pub text: Zeroizing<String>,
    pub record: TokenRecord,
}

impl Auth {
    /// `addresses` are the coordinator addresses to embed, the preferred one first. `ttl` defaults to an hour.
    pub async fn create_token(
        &self,
        who: &str,
        scope: TokenScope,
        ttl: Option<Duration>,
        addresses: &[Address],
    ) -> Result<NewToken, Problem> {
        let node = scope.node;
        let count = scope.count;
        let push = scope.push;
        let (first, further) = addresses
            .split_first()
            .ok_or_else(|| Problem::new(Code::Internal, "the coordinator has no address"))?;
        if !node.is_empty() {
            check_node_name(&node)?;
        }
        if count > MAX_COUNT || (count > 1 && !node.is_empty()) {
            let what = format!(
                "a token is for one named node, or for up to {MAX_COUNT} machines with any names"
            );
            return Err(Problem::new(Code::InvalidCount, what).next("create several tokens"));
        }
        let pushes = !push.is_empty();
        if pushes && !is_repository(&push) {
            let what = "a prefix is the start of an image's name in lower case, without a port, a tag or a wildcard";
            return Err(Problem::new(Code::InvalidName, what)
                .next("quorate token create --push apps.internal/shop"));
        }
        let max_ttl = if pushes { MAX_PUSH_TTL } else { MAX_TTL };
        let ttl = ttl.unwrap_or(DEFAULT_TTL);
        if ttl.is_zero() || ttl > max_ttl {
            return Err(Problem::new(
                Code::InvalidTtl,
                "a token's TTL must be between 1 second and 7 days, or 365 days for a push token",
            )
            .next("quorate token create --ttl 1h"));
        }
        let secret = new_secret()?;
        let now = clock::unix();
        let record = TokenRecord {
            id: Ulid::generate().to_string().to_lowercase(),
            secret_sha256: if pushes {
                push_hash(&secret)
            } else {
                hash(&secret)
            },
            node,
            created_by: who.to_owned(),
            created_unix: now,
            expires_unix: now.saturating_add(super::seconds(ttl)),

            count: Some(count).filter(|it| *it > 1),
            placement: scope.placement,
            push,
            ..TokenRecord::default()
        };
        let token = JoinToken {
            id: record.id.clone(),
            secret,
            pin: self.pin(),
            enroll: first.enroll.clone(),
            session: first.session.clone(),
            further: further.to_vec(),
            node: record.node.clone(),
        };
        let text = Zeroizing::new(match pushes {
            true => format!("{}.{}", token.id, *token.secret),
            false => token.encode()?,
        });
        let key = Key::token(&record.id);
        let mut detail = format!("{} node {:?}", record.id, record.node);
        detail.extend(pushes.then(|| format!(" push {}", record.push)));
        detail.extend(record.count.map(|it| format!(" count {it}")));
        detail.extend(record.placement.as_ref().map(|it| {
            format!(
                " cluster {} roles {}",
                it.cluster,
                it.role_names().join(",")
            )
        }));
        let transaction = Transaction::new()
            .absent(key.clone())
            .put(key, &record)
            .audit(who, "create-token", detail);
        self.store.commit(transaction).await?;
        // A revocation of the creator that is in progress has missed this token. After the wait, the caller can tell that it has happened.
        drop(self.shared_tokens.lock().await);
        Ok(NewToken { text, record })
    }

    /// Adds to a transaction the end of what the user's tokens can still do: further enrollments, and the joins that wait.
    pub(super) fn with_tokens_revoked(
        &self,
        mut transaction: Transaction,
        who: &str,
        user: &str,
    ) -> Result<Transaction, StoreError> {
        // The user may have had another role then.
        let is_user = |identity: &str| identity.split_once('/').is_some_and(|it| it.1 == user);
        let now = clock::unix();
        for (id, entry) in self
            .store
            .scan_entries::<TokenRecord>(&Prefix::all(Kind::Token))?
        {
            let key = Key::token(&id);
            let mut token = entry.value;
            if is_user(&token.created_by) && token.state(now) == CredentialState::Live {
                token.revoked_unix = Some(now);
                transaction =
                    transaction
                        .replace(key, entry.revision, &token)
                        .audit(who, "revoke-token", id);
            }
        }
        for (name, entry) in self
            .store
            .scan_entries::<JoinRecord>(&Prefix::all(Kind::Join))?
        {
            let key = Key::join(&name);
            let mut join = entry.value;
            if is_user(&join.requested_by) && join.state == JoinState::Waiting {
                let cause = format!("its token is from {user}, who may no longer add nodes");
                join.state =
                    JoinState::Refused(join_refusal(&name, &join.placement.cluster, &[cause]));
                transaction = transaction.replace(key, entry.revision, &join);
            }
        }
        Ok(transaction)
    }

    /// The live push token that has this text.
    pub fn push_token(&self, text: &str) -> Option<TokenRecord> {
        let (id, secret) = text.trim().split_once('.')?;
        let token: TokenRecord = self.store.read(&Key::token(id)).ok()??;
        let is_same = push_hash(secret)
            .as_bytes()
            .ct_eq(token.secret_sha256.as_bytes());
        (bool::from(is_same) && token.state(clock::unix()) == CredentialState::Live)
            .then_some(token)
    }

    /// Oldest first.
    pub fn tokens(&self) -> Result<Vec<TokenRecord>, StoreError> {
        self.store.all(Kind::Token)
    }

    pub async fn revoke_token(&self, who: &str, id: &str) -> Result<(), Problem> {
        let key = Key::token(id);
        let Some(entry) = self.store.entry::<TokenRecord>(&key)? else {
            return Err(Problem::new(Code::MissingToken, "token not found")
                .at(id.chars().take(80).collect::<String>())
                .next("quorate token list"));
        };
        let mut token = entry.value;
        if token.used.is_some() {
            return Err(
                Problem::new(Code::RefusedToken, "the token has already been used")
                    .at(id)
                    .next("to revoke the node that used it: quorate node revoke"),
            );
        }
        token.revoked_unix.get_or_insert(clock::unix());
        let transaction = Transaction::new()
            .replace(key, entry.revision, &token)
            .audit(who, "revoke-token", id);
        self.store.commit(transaction).await?;
        Ok(())
    }
}

fn new_secret() -> Result<Zeroizing<String>, Problem> {
    let mut bytes = Zeroizing::new([0; SECRET_BYTES]);
    SysRng
        .try_fill_bytes(bytes.as_mut_slice())
        .map_err(|error| {
            Problem::new(Code::Authority, format!("cannot get random bytes: {error}"))
        })?;
    Ok(Zeroizing::new(BASE64URL_NOPAD.encode(bytes.as_slice())))
}

pub(super) fn hash(secret: &str) -> String {
    hex::encode(Sha256::digest(secret))
}

/// It equals the [`hash`] of no secret, so it enrolls no machine.
fn push_hash(secret: &str) -> String {
    format!("push:{}", hash(secret))
}

pub(super) fn check_node_name(name: &str) -> Result<(), Problem> {
    if name.ends_with(NODE_SUFFIX) {
        let what =
            format!("names that end in {NODE_SUFFIX} are reserved for the coordinators' etcd");
        return Err(Problem::new(Code::InvalidNodeName, what)
            .next("choose another name: quorate-agent enroll --name NAME TOKEN"));
    }
    // Kubernetes' rule for node names, limited to 63 bytes so that the name is also a valid label value.
    if name.len() <= 63 && is_dns_name(name) {
        return Ok(());
    }
    Err(Problem::new(
        Code::InvalidNodeName,
        "a node name must be a lower-case DNS name of at most 63 characters",
    )
    .at(name.chars().take(80).collect::<String>())
    .next("use letters, digits and hyphens, such as cp1"))
}
