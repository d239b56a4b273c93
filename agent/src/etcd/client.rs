//! A gRPC client for one etcd member. Every call has a timeout.

use super::{EtcdAccess, EtcdFailure, connect};
use quorate_proto::etcd::alarm_request::AlarmAction;
use quorate_proto::etcd::cluster_client::ClusterClient;
use quorate_proto::etcd::kv_client::KvClient;
use quorate_proto::etcd::lease_client::LeaseClient;
use quorate_proto::etcd::maintenance_client::MaintenanceClient;
use quorate_proto::etcd::{
    AlarmMember, AlarmRequest, CompactionRequest, DefragmentRequest, DeleteRangeRequest,
    HashKvRequest, HashKvResponse, LeaseGrantRequest, LeaseRevokeRequest, Member, MemberAddRequest,
    MemberAddResponse, MemberListRequest, MemberPromoteRequest, MemberRemoveRequest,
    MemberUpdateRequest, MoveLeaderRequest, PutRequest, RangeRequest, SnapshotRequest,
    SnapshotResponse, StatusRequest, StatusResponse,
};
use std::path::PathBuf;
use std::time::Duration;
use tonic::transport::Channel;
use tonic::{Response, Status, Streaming};

/// Any key serves to prove that reads are linearizable; it need not exist.
const PROBE_KEY: &[u8] = b"quorate/probe";

const VALUES_PER_PAGE: usize = 32;
/// etcd refuses requests over 1.5 MiB by default.
const MAX_VALUE_BYTES: usize = 2 << 20;

/// A connection to one member. It is cheap to create, because it connects on the first call.
#[derive(Clone, Debug)]
pub struct EtcdClient {
    channel: Channel,
    member: String,
    timeout: Duration,
}

impl EtcdClient {
    /// `within` is the timeout of each call, including the time to connect.
    pub fn new(access: &EtcdAccess, within: Duration) -> Self {
        EtcdClient {
            channel: connect::channel(access, within),
            member: access.authority().to_owned(),
            timeout: within,
        }
    }

    /// A client of a scratch etcd, which has no TLS.
    pub fn at_socket(socket: PathBuf, within: Duration) -> Self {
        EtcdClient {
            member: socket.display().to_string(),
            channel: connect::socket_channel(socket),
            timeout: within,
        }
    }

    /// The member's own status. This is the only call that learners and members without a leader also answer.
    pub async fn status(&self) -> Result<StatusResponse, EtcdFailure> {
        let mut client = MaintenanceClient::new(self.channel.clone());
        self.call(client.status(StatusRequest {})).await
    }

    /// The member list as this member sees it. `linearizable` confirms it with the leader, on etcd 3.5 and later.
    pub async fn member_list(&self, linearizable: bool) -> Result<Vec<Member>, EtcdFailure> {
        let mut client = ClusterClient::new(self.channel.clone());
        let response = self
            .call(client.member_list(MemberListRequest { linearizable }))
            .await?;
        Ok(response.members)
    }

    pub async fn alarms(&self) -> Result<Vec<AlarmMember>, EtcdFailure> {
        let mut client = MaintenanceClient::new(self.channel.clone());
        let response = self.call(client.alarm(AlarmRequest::default())).await?;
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
        self.call(client.alarm(request)).await.map(drop)
    }

    /// Discards the history before this revision, and returns once it is gone from the database.
    pub async fn compact(&self, revision: i64) -> Result<(), EtcdFailure> {
        let mut client = KvClient::new(self.channel.clone());
        let request = CompactionRequest {
            revision,
            physical: true,
        };
        self.call(client.compact(request)).await.map(drop)
    }

    /// Shrinks this member's database file. The member serves no requests in the meantime.
    pub async fn defragment(&self) -> Result<(), EtcdFailure> {
        let mut client = MaintenanceClient::new(self.channel.clone());
        self.call(client.defragment(DefragmentRequest {}))
            .await
            .map(drop)
    }

    /// The hash of this member's keys at its latest revision.
    pub async fn hash(&self) -> Result<HashKvResponse, EtcdFailure> {
        let mut client = MaintenanceClient::new(self.channel.clone());
        self.call(client.hash_kv(HashKvRequest {})).await
    }

    /// Succeeds only if a quorum follows a leader and this member has applied all earlier commits.
    pub async fn linearizable_read(&self) -> Result<(), EtcdFailure> {
        let mut client = KvClient::new(self.channel.clone());
        let request = RangeRequest {
            key: PROBE_KEY.to_vec(),
            limit: 1,
            ..RangeRequest::default()
        };
        self.call(client.range(request)).await.map(|_| ())
    }

    /// Grants a lease with this TTL. Keys written with the lease are deleted when it is revoked or expires.
    pub async fn grant_lease(&self, time: Duration) -> Result<i64, EtcdFailure> {
        let mut client = LeaseClient::new(self.channel.clone());
        let request = LeaseGrantRequest {
            ttl: i64::try_from(time.as_secs()).unwrap_or(i64::MAX),
            id: 0,
        };
        let response = self.call(client.lease_grant(request)).await?;
        Ok(response.id)
    }

    pub async fn revoke(&self, lease: i64) -> Result<(), EtcdFailure> {
        let mut client = LeaseClient::new(self.channel.clone());
        let request = LeaseRevokeRequest { id: lease };
        self.call(client.lease_revoke(request)).await.map(|_| ())
    }

    pub async fn put(&self, key: String, lease: i64) -> Result<(), EtcdFailure> {
        let mut client = KvClient::new(self.channel.clone());
        let request = PutRequest {
            key: key.into_bytes(),
            lease,
            ..PutRequest::default()
        };
        self.call(client.put(request)).await.map(|_| ())
    }

    /// Lists, with a linearizable read, the keys that consist of this prefix and ASCII letters or digits.
    pub async fn keys(&self, prefix: &str) -> Result<Vec<String>, EtcdFailure> {
        let mut client = KvClient::new(self.channel.clone());
        let request = RangeRequest {
            key: prefix.as_bytes().to_vec(),
            range_end: format!("{prefix}\u{7f}").into_bytes(),
            ..RangeRequest::default()
        };
        let answer = self.call(client.range(request)).await?;
        let keys = answer.kvs.into_iter().map(|it| it.key);
        Ok(keys
            .map(|it| String::from_utf8_lossy(&it).into_owned())
            .collect())
    }

    /// The next few of all keys, in order. Empty after the last.
    pub async fn keys_after(&self, mut key: Vec<u8>) -> Result<Vec<Vec<u8>>, EtcdFailure> {
        let mut client = KvClient::new(self.channel.clone());
        key.push(0);
        let request = RangeRequest {
            key,
            range_end: vec![0],
            limit: 2_000,
            keys_only: true,
            ..RangeRequest::default()
        };
        let answer = self.call(client.range(request)).await?;
        Ok(answer.kvs.into_iter().map(|it| it.key).collect())
    }

    /// Passes each of these consecutive keys to `visit`, with its value.
    pub async fn visit(
        &self,
        keys: &[Vec<u8>],
        mut visit: impl FnMut(&[u8], &[u8]),
    ) -> Result<(), EtcdFailure> {
        let mut client = KvClient::new(self.channel.clone())
            .max_decoding_message_size(VALUES_PER_PAGE * MAX_VALUE_BYTES);
        for page in keys.chunks(VALUES_PER_PAGE) {
            let request = RangeRequest {
                key: page[0].clone(),
                range_end: [&page[page.len() - 1][..], &[0]].concat(),
                ..RangeRequest::default()
            };
            for entry in self.call(client.range(request)).await?.kvs {
                visit(&entry.key, &entry.value);
            }
        }
        Ok(())
    }

    /// The keys whose values are `wanted`, without `folder` and its slash.
    pub async fn keys_below(
        &self,
        folder: &str,
        wanted: impl Fn(&[u8]) -> bool,
    ) -> Result<Vec<String>, EtcdFailure> {
        let mut client = KvClient::new(self.channel.clone())
            .max_decoding_message_size(VALUES_PER_PAGE * MAX_VALUE_BYTES);
        let mut key = format!("{folder}/").into_bytes();
        let mut found = Vec::new();
        loop {
            let request = RangeRequest {
                key,
                range_end: format!("{folder}0").into(),
                limit: VALUES_PER_PAGE as i64,
                ..RangeRequest::default()
            };
            let page = self.call(client.range(request)).await?.kvs;
            let names = page
                .iter()
                .filter(|it| wanted(&it.value))
                .filter_map(|it| it.key.get(folder.len() + 1..));
            found.extend(names.map(|it| String::from_utf8_lossy(it).into_owned()));
            match page.last() {
                Some(last) => key = [&last.key[..], &[0]].concat(),
                None => return Ok(found),
            }
        }
    }

    /// Deletes the keys that begin with `folder` and a slash.
    pub async fn delete_below(&self, folder: &str) -> Result<(), EtcdFailure> {
        let mut client = KvClient::new(self.channel.clone());
        let request = DeleteRangeRequest {
            key: format!("{folder}/").into(),
            range_end: format!("{folder}0").into(),
        };
        self.call(client.delete_range(request)).await.map(drop)
    }

    pub async fn add_learner(&self, peer_url: &str) -> Result<MemberAddResponse, EtcdFailure> {
        let mut client = ClusterClient::new(self.channel.clone());
        let request = MemberAddRequest {
            peer_ur_ls: vec![peer_url.to_owned()],
            is_learner: true,
        };
        self.call(client.member_add(request)).await
    }

    pub async fn promote(&self, id: u64) -> Result<(), EtcdFailure> {
        let mut client = ClusterClient::new(self.channel.clone());
        self.call(client.member_promote(MemberPromoteRequest { id }))
            .await
            .map(|_| ())
    }

    pub async fn remove(&self, id: u64) -> Result<(), EtcdFailure> {
        let mut client = ClusterClient::new(self.channel.clone());
        self.call(client.member_remove(MemberRemoveRequest { id }))
            .await
            .map(|_| ())
    }

    pub async fn set_peer_url(&self, id: u64, url: &str) -> Result<(), EtcdFailure> {
        let mut client = ClusterClient::new(self.channel.clone());
        let request = MemberUpdateRequest {
            id,
            peer_ur_ls: vec![url.to_owned()],
        };
        self.call(client.member_update(request)).await.map(|_| ())
    }

    /// Streams a snapshot of this member's database. Its last 32 bytes are the SHA-256 of the rest. The timeout covers only the first
    /// response, so the caller must set one for each chunk.
    pub async fn snapshot(&self) -> Result<Streaming<SnapshotResponse>, EtcdFailure> {
        let mut client = MaintenanceClient::new(self.channel.clone());
        self.call(client.snapshot(SnapshotRequest {})).await
    }

    /// Converts an error that occurred in the middle of a stream.
    pub fn stream_error(&self, status: &Status) -> EtcdFailure {
        EtcdFailure::from_status(status, &self.member)
    }

    /// Transfers leadership. The call must be sent to the leader.
    pub async fn move_leader(&self, target: u64) -> Result<(), EtcdFailure> {
        let mut client = MaintenanceClient::new(self.channel.clone());
        let request = MoveLeaderRequest { target_id: target };
        self.call(client.move_leader(request)).await.map(|_| ())
    }

    async fn call<R>(
        &self,
        future: impl Future<Output = Result<Response<R>, Status>>,
    ) -> Result<R, EtcdFailure> {
        // A timeout drops the call, which resets its stream, so etcd stops waiting too.
        match tokio::time::timeout(self.timeout, future).await {
            Ok(Ok(response)) => Ok(response.into_inner()),
            Ok(Err(status)) => Err(EtcdFailure::from_status(&status, &self.member)),
            Err(_) => Err(EtcdFailure::timed_out(self.timeout, &self.member)),
        }
    }
}
