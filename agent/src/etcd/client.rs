//! The calls to one member, each bounded in time.

use super::{EtcdAccess, EtcdFailure, connect};
use quorate_proto::etcd::alarm_request::AlarmAction;
use quorate_proto::etcd::cluster_client::ClusterClient;
use quorate_proto::etcd::kv_client::KvClient;
use quorate_proto::etcd::lease_client::LeaseClient;
use quorate_proto::etcd::maintenance_client::MaintenanceClient;
use quorate_proto::etcd::{
    AlarmMember, AlarmRequest, CompactionRequest, DefragmentRequest, LeaseGrantRequest,
    LeaseRevokeRequest, Member, MemberAddRequest, MemberAddResponse, MemberListRequest,
    MemberPromoteRequest, MemberRemoveRequest, MoveLeaderRequest, PutRequest, RangeRequest,
    SnapshotRequest, SnapshotResponse, StatusRequest, StatusResponse,
};
use std::future::Future;
use std::time::Duration;
use tonic::transport::Channel;
use tonic::{Response, Status, Streaming};

/// Any key serves to prove that reads are linearizable; it need not exist.
const PROBE_KEY: &[u8] = b"quorate/probe";

/// A connection to one member. Cheap to make: it dials on the first call.
#[derive(Clone, Debug)]
pub struct EtcdClient {
    channel: Channel,
    member: String,
    within: Duration,
}

impl EtcdClient {
    /// `within` bounds each single call, dialling included.
    pub fn new(access: &EtcdAccess, within: Duration) -> Self {
        EtcdClient {
            channel: connect::channel(access, within),
            member: access.authority().to_owned(),
            within,
        }
    }

    /// What this member says of itself; the one call that a learner and a member without a leader answer too.
    pub async fn status(&self) -> Result<StatusResponse, EtcdFailure> {
        let mut client = MaintenanceClient::new(self.channel.clone());
        self.bounded(client.status(StatusRequest {})).await
    }

    /// The members as this one knows them. `linearizable` asks for the leader's word, where etcd >= 3.5 can.
    pub async fn member_list(&self, linearizable: bool) -> Result<Vec<Member>, EtcdFailure> {
        let mut client = ClusterClient::new(self.channel.clone());
        let response = self
            .bounded(client.member_list(MemberListRequest { linearizable }))
            .await?;
        Ok(response.members)
    }

    pub async fn alarms(&self) -> Result<Vec<AlarmMember>, EtcdFailure> {
        let mut client = MaintenanceClient::new(self.channel.clone());
        let response = self.bounded(client.alarm(AlarmRequest::default())).await?;
        Ok(response.alarms)
    }

    /// Raises or disarms one alarm of one member.
    pub async fn set_alarm(
        &self,
        alarm: &AlarmMember,
        action: AlarmAction,
    ) -> Result<(), EtcdFailure> {
        let mut client = MaintenanceClient::new(self.channel.clone());
        let request = AlarmRequest {
            action: action.into(),
            member_id: alarm.member_id,
            alarm: alarm.alarm,
        };
        self.bounded(client.alarm(request)).await.map(drop)
    }

    /// Discards the history before this revision, and returns once it is gone from the database.
    pub async fn compact(&self, revision: i64) -> Result<(), EtcdFailure> {
        let mut client = KvClient::new(self.channel.clone());
        let request = CompactionRequest {
            revision,
            physical: true,
        };
        self.bounded(client.compact(request)).await.map(drop)
    }

    /// Shrinks this member's database file. The member serves nothing meanwhile.
    pub async fn defragment(&self) -> Result<(), EtcdFailure> {
        let mut client = MaintenanceClient::new(self.channel.clone());
        self.bounded(client.defragment(DefragmentRequest {}))
            .await
            .map(drop)
    }

    /// Succeeds only while a quorum follows a leader, and once this member has applied all that was committed before.
    pub async fn linearizable_read(&self) -> Result<(), EtcdFailure> {
        let mut client = KvClient::new(self.channel.clone());
        let request = RangeRequest {
            key: PROBE_KEY.to_vec(),
            limit: 1,
            ..RangeRequest::default()
        };
        self.bounded(client.range(request)).await.map(|_| ())
    }

    /// What is written with a lease goes with it: when it is revoked, or after that time.
    pub async fn lease(&self, time: Duration) -> Result<i64, EtcdFailure> {
        let mut client = LeaseClient::new(self.channel.clone());
        let request = LeaseGrantRequest {
            ttl: i64::try_from(time.as_secs()).unwrap_or(i64::MAX),
            id: 0,
        };
        let response = self.bounded(client.lease_grant(request)).await?;
        Ok(response.id)
    }

    pub async fn revoke(&self, lease: i64) -> Result<(), EtcdFailure> {
        let mut client = LeaseClient::new(self.channel.clone());
        let request = LeaseRevokeRequest { id: lease };
        self.bounded(client.lease_revoke(request)).await.map(|_| ())
    }

    pub async fn put(&self, key: String, lease: i64) -> Result<(), EtcdFailure> {
        let mut client = KvClient::new(self.channel.clone());
        let request = PutRequest {
            key: key.into_bytes(),
            lease,
            ..PutRequest::default()
        };
        self.bounded(client.put(request)).await.map(|_| ())
    }

    /// Those that begin so and end in an ASCII letter or digit, as a majority has them.
    pub async fn keys(&self, prefix: &str) -> Result<Vec<String>, EtcdFailure> {
        let mut client = KvClient::new(self.channel.clone());
        let request = RangeRequest {
            key: prefix.as_bytes().to_vec(),
            range_end: format!("{prefix}\u{7f}").into_bytes(),
            ..RangeRequest::default()
        };
        let answer = self.bounded(client.range(request)).await?;
        let keys = answer.kvs.into_iter().map(|it| it.key);
        Ok(keys
            .map(|it| String::from_utf8_lossy(&it).into_owned())
            .collect())
    }

    pub async fn add_learner(&self, peer_url: &str) -> Result<MemberAddResponse, EtcdFailure> {
        let mut client = ClusterClient::new(self.channel.clone());
        let request = MemberAddRequest {
            peer_ur_ls: vec![peer_url.to_owned()],
            is_learner: true,
        };
        self.bounded(client.member_add(request)).await
    }

    pub async fn promote(&self, id: u64) -> Result<(), EtcdFailure> {
        let mut client = ClusterClient::new(self.channel.clone());
        self.bounded(client.member_promote(MemberPromoteRequest { id }))
            .await
            .map(|_| ())
    }

    pub async fn remove(&self, id: u64) -> Result<(), EtcdFailure> {
        let mut client = ClusterClient::new(self.channel.clone());
        self.bounded(client.member_remove(MemberRemoveRequest { id }))
            .await
            .map(|_| ())
    }

    /// All that this member holds, as a file in pieces; the last 32 bytes are the SHA-256 of those before them. The time is for the
    /// first answer; each piece is bounded by who reads it.
    pub async fn snapshot(&self) -> Result<Streaming<SnapshotResponse>, EtcdFailure> {
        let mut client = MaintenanceClient::new(self.channel.clone());
        self.bounded(client.snapshot(SnapshotRequest {})).await
    }

    /// A failure in the middle of a stream.
    pub fn broken(&self, status: &Status) -> EtcdFailure {
        EtcdFailure::from_status(status, &self.member)
    }

    /// Only the leader itself can do this.
    pub async fn move_leader(&self, target: u64) -> Result<(), EtcdFailure> {
        let mut client = MaintenanceClient::new(self.channel.clone());
        let request = MoveLeaderRequest { target_id: target };
        self.bounded(client.move_leader(request)).await.map(|_| ())
    }

    async fn bounded<R>(
        &self,
        call: impl Future<Output = Result<Response<R>, Status>>,
    ) -> Result<R, EtcdFailure> {
        // Giving up drops the call, which resets its stream: etcd stops waiting as well.
        match tokio::time::timeout(self.within, call).await {
            Ok(Ok(response)) => Ok(response.into_inner()),
            Ok(Err(status)) => Err(EtcdFailure::from_status(&status, &self.member)),
            Err(_) => Err(EtcdFailure::NoAnswer {
                within: self.within,
                member: self.member.clone(),
            }),
        }
    }
}
