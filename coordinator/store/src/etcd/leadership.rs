//! The election. The leader is whoever has created the key `leader`, which ends with its lease.
//!
//! A lease alone does not exclude a leader that was paused, so each write also compares that key's creation revision.

use super::client::{Client, Unreachable, delete, put_leased};
use quorate_proto::etcd::Compare;
use quorate_proto::etcd::compare::{CompareTarget, TargetUnion};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tokio_util::sync::{CancellationToken, DropGuard};

const KEY: &str = "leader";
/// An election of etcd's own restarts it, so a standby takes over after this time plus about three seconds.
const TTL: Duration = Duration::from_secs(7);
/// The leader stops this long before its lease can end.
const MARGIN: Duration = Duration::from_secs(1);
const RENEW_INTERVAL: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

pub struct Leadership {
    pub client: Client,
    /// Cancelled when the leadership has ended, or may have. It never returns.
    pub ended: CancellationToken,
    lease: i64,
    created: i64,
    _renewals: DropGuard,
}

impl Leadership {
    /// Waits until this coordinator leads. `name` tells the others who does, and `leader` is called with the name of whoever does meanwhile.
    pub async fn campaign(client: &Client, name: &str, leader: impl Fn(Option<&[u8]>)) -> Self {
        loop {
            let round = async {
                let holder = client.get(KEY).await?;
                leader(holder.as_ref().map(|it| &it.value[..]));
                match holder {
                    Some(_) => Ok(None),
                    None => Leadership::attempt(client, name).await,
                }
            };
            match round.await {
                Ok(Some(leadership)) => return leadership,
                Ok(None) => {}
                Err(error) => {
                    tracing::warn!(%error, "cannot take part in the election; if most coordinators are lost for good: quorate coordinator recover")
                }
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn attempt(client: &Client, name: &str) -> Result<Option<Self>, Unreachable> {
        let granted = Instant::now();
        let lease = client.grant(TTL).await?;
        let put = put_leased(client.key(KEY), name.into(), lease);
        client.txn(vec![created_at(client, 0)], vec![put]).await?;
        // The result of a repeated transaction does not say who has won. A lease that has lost simply expires.
        let Some(own) = client.get(KEY).await?.filter(|it| it.lease == lease) else {
            return Ok(None);
        };
        let ended = CancellationToken::new();
        tokio::spawn(ended.clone().run_until_cancelled_owned(renew(
            client.clone(),
            lease,
            granted,
            ended.clone(),
        )));
        Ok(Some(Leadership {
            client: client.clone(),
            lease,
            created: own.create_revision,
            _renewals: ended.clone().drop_guard(),
            ended,
        }))
    }

    /// The condition of every write.
    pub fn fence(&self) -> Compare {
        created_at(&self.client, self.created)
    }

    pub async fn is_held(&self) -> Result<bool, Unreachable> {
        let holder = self.client.get(KEY).await?;
        Ok(holder.is_some_and(|key| key.create_revision == self.created))
    }

    /// Deletes everything that the coordinators have stored, and with it the leadership.
    pub async fn erase(&self) -> Result<(), Unreachable> {
        let success = vec![delete(self.client.key(""), self.client.key("~"))];
        self.client.txn(vec![self.fence()], success).await.map(drop)
    }

    /// Lets a standby take over at once. If that fails, the lease expires.
    pub async fn resign(&self) {
        self.ended.cancel();
        let _ = timeout(RENEW_INTERVAL, self.client.revoke(self.lease)).await;
    }
}

fn created_at(client: &Client, revision: i64) -> Compare {
    Compare {
        target: CompareTarget::Create.into(),
        key: client.key(KEY),
        target_union: Some(TargetUnion::CreateRevision(revision)),
    }
}

/// Counts from before each request, because etcd starts the lease's time at some moment after that.
async fn renew(client: Client, lease: i64, mut renewed: Instant, ended: CancellationToken) {
    let _ends = ended.drop_guard();
    loop {
        let asked = Instant::now();
        if !matches!(
            timeout_at(renewed + TTL - MARGIN, client.renew(lease)).await,
            Ok(Ok(true))
        ) {
            return tracing::error!("cannot renew the leader's lease in time");
        }
        renewed = asked;
        tokio::time::sleep_until(asked + RENEW_INTERVAL).await;
    }
}
