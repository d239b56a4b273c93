//! Users, who are people or scripts. They generate their own keys, and may hold several certificates of the same role.

use super::{Auth, UserRecord};
use quorate_pki::{Identity, Role};
use quorate_proto::v1::{Code, CreateUserRequest, CreateUserResponse, Problem};
use quorate_store::{Key, Transaction};
use quorate_system::clock;
use std::time::Duration;

const DEFAULT_VALIDITY: Duration = Duration::from_secs(90 * 24 * 3600);
pub const MAX_USER_VALIDITY: Duration = Duration::from_secs(365 * 24 * 3600);

impl Auth {
    /// Issues a certificate for a new or existing user. Changing the role revokes the certificates of the old role, and a user who
    /// becomes a viewer also loses their join tokens.
    pub async fn create_user(
        &self,
        who: &str,
        request: &CreateUserRequest,
    ) -> Result<CreateUserResponse, Problem> {
        let role = user_role(&request.role)?;
        let identity = Identity::new(role, request.name.as_str()).map_err(super::problem)?;
        let validity = validity(request.validity_seconds)?;
        let _issuing = self.issuing.read().await;
        let _turn = self.shared_tokens.lock().await;
        let key = Key::user(&request.name);
        let present = self.store.entry::<UserRecord>(&key)?;
        let (issued, certificate) =
            self.sign(&request.csr_pem, &identity, &request.name, validity)?;
        let expires_ms = certificate.expires_unix.saturating_mul(1000);
        let mut transaction = Transaction::new()
            .put(Key::certificate(&certificate.serial), &certificate)
            .audit(
                who,
                "create-user",
                format!("{identity} until {}", clock::rfc3339(expires_ms)),
            );
        let role_changed = present.iter().any(|old| old.value.role != request.role);
        let user = UserRecord {
            name: request.name.clone(),
            role: request.role.clone(),
            created_by: who.to_owned(),
            created_unix: clock::unix(),
        };
        transaction = match present {
            None => transaction.absent(key.clone()).put(key, &user),
            Some(entry) if !role_changed => transaction.unchanged(key, entry.revision),
            Some(entry) => {
                let old = format!("{}/{}", entry.value.role, entry.value.name);
                refuse_own_role(who, &old)?;
                if role == Role::Viewer {
                    transaction = self.with_tokens_revoked(transaction, who, &request.name)?;
                }
                self.with_identity_revoked(transaction.replace(key, entry.revision, &user), &old)?
            }
        };
        self.store.commit(transaction).await?;
        if role_changed {
            self.reload_revocations()?;
        }
        Ok(CreateUserResponse {
            certificate_pem: issued.cert_pem,
            ca_bundle_pem: self.ca_pem(),
        })
    }
}

/// Refuses a change of the caller's own role, with which the last admin could lock everybody out.
fn refuse_own_role(who: &str, old: &str) -> Result<(), Problem> {
    if who != old {
        return Ok(());
    }
    Err(
        Problem::new(Code::RefusedOwnUser, "you cannot change your own role")
            .next("ask another admin to do it"),
    )
}

fn user_role(text: &str) -> Result<Role, Problem> {
    match text.parse::<Role>() {
        Ok(role @ (Role::Admin | Role::Operator | Role::Viewer)) => Ok(role),
        Ok(Role::Agent | Role::Coordinator) | Err(_) => Err(Problem::new(
            Code::InvalidRole,
            "the role must be admin, operator or viewer",
        )
        .at(text.chars().take(80).collect::<String>())),
    }
}

fn validity(seconds: u32) -> Result<Duration, Problem> {
    let wanted = match seconds {
        0 => DEFAULT_VALIDITY,
        seconds => Duration::from_secs(u64::from(seconds)),
    };
    if wanted > MAX_USER_VALIDITY {
        return Err(Problem::new(
            Code::InvalidValidity,
            "a user certificate can be valid for at most one year",
        )
        .next("quorate user create with --ttl 365d or less"));
    }
    Ok(wanted)
}
