//! The codes of problems. Each one's comment is its row in `docs/error-codes.md`, which `reference.rs` writes.
//!
//! A message holds its code as text, so that a code from another release survives. Such a code equals no [`Code`].

use strum_macros::{AsRefStr, EnumString, VariantNames};

/// The first word of a code, if it says how callers treat the problem. A code from another release has its class too.
#[derive(Clone, Copy, Debug, PartialEq, Eq, EnumString)]
#[strum(serialize_all = "kebab-case")]
pub enum Class {
    Authority,
    Conflict,
    Denied,
    Exhausted,
    Exists,
    File,
    Internal,
    Invalid,
    Missing,
    /// A safety rule refused the request.
    Refused,
    Store,
    Timeout,
    Unauthenticated,
    Unavailable,
}

impl PartialEq<Code> for String {
    fn eq(&self, code: &Code) -> bool {
        self == code.as_ref()
    }
}

impl From<Code> for String {
    fn from(code: Code) -> Self {
        code.as_ref().to_owned()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, AsRefStr, VariantNames)]
#[cfg_attr(test, derive(strum_macros::EnumIter, strum_macros::EnumMessage))]
#[strum(serialize_all = "kebab-case")]
pub enum Code {
    /// A workload of an add-on does not exist.
    AddonMissing,
    /// The add-on has not been applied yet.
    AddonPending,
    /// The node's address is not on this machine.
    AddressElsewhere,
    /// An address is not an IP address.
    AddressInvalid,
    /// A node no longer has the address that the cluster knows it by.
    AddressLost,
    /// The node's agent is not connected.
    AgentAway,
    /// The agent failed because of a bug.
    AgentBug,
    /// The agent did not answer in time.
    AgentNoAnswer,
    /// The node is enrolled, but the agent's service did not start.
    AgentNotStarted,
    /// The agent cannot find its own program file.
    AgentProgram,
    /// The agent has another version than the coordinator.
    AgentTooOld,
    /// The node is already enrolled.
    AlreadyEnrolled,
    /// A response or a list exceeds the agent's size limit.
    AnswerTooLarge,
    /// The node's API server is not ready.
    ApiNotReady,
    /// The API server rejected a request.
    ApiRefused,
    /// Clients use APIs that the next version does not serve.
    ApiRemoved,
    /// An add-on could not be applied because the API server was unavailable.
    ApiUnavailable,
    /// `apt-get` failed.
    AptFailed,
    /// The key of the apt source has expired, or expires soon.
    AptKeyExpiry,
    /// The digest of the upload does not match the local file.
    ArtifactChanged,
    /// A downloaded artifact does not match its digest.
    ArtifactDigest,
    /// The download of an artifact was stopped.
    ArtifactFetch,
    /// A download is longer than the artifact.
    ArtifactLong,
    /// An artifact's digest or name is invalid.
    ArtifactMalformed,
    /// A download ended early.
    ArtifactShort,
    /// The node cannot store an artifact.
    ArtifactStore,
    /// The CLI could not inspect a file.
    ArtifactUnreadable,
    /// A CA cannot be read or used.
    Authority,
    /// The node does not have the cluster's CA or its key.
    AuthorityMissing,
    /// The CA on the node belongs to another cluster.
    AuthorityOfAnotherCluster,
    /// The node cannot sign with the cluster's CA.
    AuthorityUnusable,
    /// Servers behind a load balancer are down.
    BackendsDown,
    /// The backup is corrupt or truncated.
    BackupDamaged,
    /// The backup lacks an artifact, the data of a claim, or a key of its Secrets.
    BackupIncomplete,
    /// The age identity cannot be read, or does not decrypt the backup.
    BackupKey,
    /// The bucket or the folder of the backups cannot be read or written.
    BackupLocation,
    /// The bucket has reached its quota, or the directory has no more room than its reserve.
    BackupLocationFull,
    /// The newest snapshot or data at the location is twice as old as its interval, or there is none. Without `backups.volumes.every`, the data may
    /// be six hours old.
    BackupOverdue,
    /// Another site runs the same cluster.
    BackupTwin,
    /// The file cannot be read, or is not a coordinator backup.
    BackupUnreadable,
    /// The backup cannot be written.
    BackupUnwritable,
    /// This release cannot read the backup's format.
    BackupVersion,
    /// The baseline of kubeadm's files cannot be parsed.
    BaselineUnreadable,
    /// A certificate is unreadable, does not match its key, or has too little time left.
    Certificate,
    /// The certificate of the agent or the user has expired.
    CertificateExpired,
    /// The signed certificate does not match the generated key.
    CertificateForeign,
    /// A server does not present its new certificate.
    CertificateNotServed,
    /// The coordinator rejected the agent's certificate.
    CertificateRefused,
    /// The coordinator rejected the user's certificate.
    CertificateRejected,
    /// The node cannot issue certificates.
    Certificates,
    /// A check found expired certificates on a node.
    CertificatesEnded,
    /// Certificates of a node have expired.
    CertificatesExpired,
    /// Required cgroup controllers are missing.
    CgroupsMissing,
    /// The host uses cgroup v1.
    CgroupsV1,
    /// The node did not pass its checks.
    ChecksFailed,
    /// The agent cannot read the monotonic clock.
    Clock,
    /// The node's clock differs from the coordinator's.
    ClockOffset,
    /// `timedatectl` cannot say whether the clock is synchronized.
    ClockUnknown,
    /// The clock is not synchronized.
    ClockUnsynchronized,
    /// There are several clusters, and the command names none.
    ClusterNeeded,
    /// No healthy control plane can sign the certificate.
    ClusterNotReady,
    /// A Kubernetes object is missing or invalid.
    ClusterObject,
    /// A vendor's command could not start, has timed out or has ended with an error.
    CommandFailed,
    /// The state of DNS, kube-proxy, the controllers and the add-ons is unknown.
    ComponentsUnknown,
    /// The command needs a confirmation that it cannot ask for.
    ConfirmationNeeded,
    /// A stored record was changed by another request at the same time.
    ConflictChanged,
    /// The request was never sent, because the server had closed the connection, which it may do at any time.
    ConnectionClosed,
    /// containerd's configuration cannot be read, or is invalid.
    ContainerdConfig,
    /// containerd's CRI plugin does not work.
    ContainerdCri,
    /// containerd's database is damaged.
    ContainerdDamaged,
    /// A containerd drop-in cannot be used.
    ContainerdDropIn,
    /// This containerd cannot pin the images that came from artifacts.
    ContainerdNoPinning,
    /// containerd's unit reads another configuration file.
    ContainerdOtherConfig,
    /// quorate overrides containerd settings of the host.
    ContainerdOverridden,
    /// containerd does not run or does not respond.
    ContainerdSilent,
    /// containerd listens on a socket that the kubelet does not use.
    ContainerdSocket,
    /// containerd is too old.
    ContainerdVersion,
    /// Containers still run after SIGKILL.
    ContainersStay,
    /// The CLI found no context file.
    ContextMissing,
    /// The context file is unreadable or invalid.
    ContextUnreadable,
    /// The coordinator is handling too many connections.
    CoordinatorBusy,
    /// The coordinator's certificate has expired, or is not valid yet.
    CoordinatorCertificateDates,
    /// The coordinator answered the agent with an error.
    CoordinatorError,
    /// The coordinator ended the agent's session.
    CoordinatorGoodbye,
    /// A machine could not be set up as a standby coordinator, or cleaned up afterward.
    CoordinatorSetUp,
    /// The coordinator stopped responding.
    CoordinatorSilent,
    /// The coordinator cannot serve the agent's call at the moment.
    CoordinatorUnavailable,
    /// No connection to the coordinator can be made.
    CoordinatorUnreachable,
    /// The coordinator's certificate is not signed by a trusted CA.
    CoordinatorUntrusted,
    /// The coordinator's certificate is not valid for this address.
    CoordinatorWrongName,
    /// A container or a service exits each time it is started.
    CrashLoop,
    /// The node's client certificate cannot be used.
    CredentialsUnusable,
    /// The artifact is not a Debian package.
    DebUnreadable,
    /// Only an admin may change `backups` or restore a cluster.
    DeniedBackups,
    /// A viewer may not turn the console on.
    DeniedConsole,
    /// Only an admin may add a coordinator's machine to a cluster, enroll a machine under its name, or choose what it installs. An artifact's
    /// `operator` names who added it, unless an admin has.
    DeniedCoordinator,
    /// Only an admin may export this cluster file.
    DeniedExport,
    /// Only an admin may change `files`.
    DeniedFiles,
    /// Only an admin may forget a cluster.
    DeniedForget,
    /// The form does not belong to this console session.
    DeniedForm,
    /// The coordinator does not know the method.
    DeniedMethod,
    /// A node with this name is already connected.
    DeniedNameConnected,
    /// Another machine has this node name.
    DeniedNameTaken,
    /// The node is no longer enrolled, or its ID does not match its certificate.
    DeniedNode,
    /// The token is for another node.
    DeniedNodeName,
    /// The request to the console came from another site.
    DeniedOrigin,
    /// The caller's role does not allow this.
    DeniedRole,
    /// Only an admin may set the command of the storage check.
    DeniedStorageCommand,
    /// The coordinator does not know the token.
    DeniedToken,
    /// The token has expired.
    DeniedTokenExpired,
    /// The token was revoked.
    DeniedTokenRevoked,
    /// The token does not cover the node with this name.
    DeniedTokenScope,
    /// The token has already been used.
    DeniedTokenUsed,
    /// A node's disk is nearly full.
    DiskFilling,
    /// The free space cannot be read.
    DiskUnknown,
    /// The disk's latency cannot be measured.
    DiskUnmeasured,
    /// The agent does not support the cluster's distribution.
    DistributionUnknown,
    /// The cluster's DNS does not resolve Services.
    DnsUnavailable,
    /// The CLI cannot download a file.
    DownloadFailed,
    /// dpkg was interrupted earlier, and cannot finish.
    DpkgInterrupted,
    /// dpkg's lock cannot be opened.
    DpkgLock,
    /// A disruption budget or a pod stops a drain.
    DrainBlocked,
    /// A drain has waited for the pods of an earlier one, and is decided again. This is not a failure.
    DrainPostponed,
    /// The drill's pod was replaced before it could be evicted.
    DrillChanged,
    /// A step of the drill failed.
    DrillFailed,
    /// Acknowledged writes were lost during the drill.
    DrillLost,
    /// The node cannot be cut off from the network.
    DrillNoCut,
    /// The drill's target did not recover in time.
    DrillNotBack,
    /// The drill's target did not go down.
    DrillNotBegun,
    /// The node does not run the component to take down.
    DrillNothing,
    /// Writes through the endpoint are failing.
    DrillUnanswered,
    /// The drill's target was unreachable before the drill.
    DrillUnseen,
    /// A certificate behind the endpoint is outside its validity period.
    EndpointCertificateEnded,
    /// Some connections through the endpoint fail.
    EndpointFailsSometimes,
    /// The endpoint references are up to date.
    EndpointInLine,
    /// An address or a port is invalid.
    EndpointMalformed,
    /// The endpoint never leads to one of the servers.
    EndpointMemberMissing,
    /// A serving certificate lacks names that it should have.
    EndpointNameMissing,
    /// The certificate behind the endpoint does not cover the endpoint's name.
    EndpointNameNotCovered,
    /// A probe cannot resolve the endpoint's name.
    EndpointNameUnresolved,
    /// The endpoint leads to another cluster.
    EndpointOtherCluster,
    /// A reference that quorate does not manage points to another address.
    EndpointOutside,
    /// A reference that quorate manages points to another address.
    EndpointStray,
    /// The endpoint does not pass TLS through to the servers.
    EndpointTerminatesTls,
    /// The node's endpoint references are unknown.
    EndpointUnknown,
    /// No connection through the endpoint succeeds.
    EndpointUnreachable,
    /// A preflight check cannot resolve the endpoint's name.
    EndpointUnresolved,
    /// No attempt to enroll was made.
    Enroll,
    /// An entrance accepts connections, but answers with a server error or not at all.
    EntranceFailing,
    /// The HTTPS host name does not resolve to a load balancer of the cluster.
    EntranceName,
    /// A load balancer reaches no pod through the node ports.
    EntranceNodePort,
    /// The Service behind an entrance has no ready pod.
    EntranceNoPods,
    /// Traefik has no rule for the host and path.
    EntranceNoRoute,
    /// An Ingress names a TLS Secret that does not exist.
    EntranceNoSecret,
    /// Traefik still believes the PROXY header of any pod.
    EntranceTrustsPods,
    /// Port 80 serves the HTTPS host name, although the file has not turned the redirect off.
    EntranceUnencrypted,
    /// An entrance accepts no connection.
    EntranceUnreachable,
    /// etcd has raised an alarm.
    EtcdAlarm,
    /// etcd's alarms cannot be listed.
    EtcdAlarmsUnknown,
    /// etcd still has requests in flight.
    EtcdBusy,
    /// etcd has marked the member's data as corrupt.
    EtcdCorrupt,
    /// The node has no etcd client certificate.
    EtcdCredentialsMissing,
    /// The etcd client certificate cannot be used.
    EtcdCredentialsUnusable,
    /// The node has etcd data that this member must not start from.
    EtcdDataInTheWay,
    /// The member has no etcd data.
    EtcdDataMissing,
    /// etcd would start even if its data were lost.
    EtcdDataUnguarded,
    /// etcd's database is close to its quota.
    EtcdDatabase,
    /// Some of etcd's voters are unhealthy.
    EtcdDegraded,
    /// etcd's service does not start.
    EtcdDoesNotStart,
    /// etcd does not respond on the node.
    EtcdDown,
    /// etcd's data fills its quota, even without its history.
    EtcdFull,
    /// etcd does not report a required metric.
    EtcdMetrics,
    /// etcd did not respond in time.
    EtcdNoAnswer,
    /// etcd runs, but has no leader.
    EtcdNoLeader,
    /// The `etcd` user or group does not exist.
    EtcdNotInstalled,
    /// etcd rejected a request.
    EtcdRefused,
    /// etcd is too old for quorate, for kubeadm or for the upgrade.
    EtcdTooOld,
    /// The member is unhealthy, or still a learner.
    EtcdUnhealthy,
    /// No member returns a linearizable member list.
    EtcdUnknown,
    /// No connection to etcd can be made.
    EtcdUnreachable,
    /// Too many backups are running.
    ExhaustedBackups,
    /// Another support bundle is being gathered.
    ExhaustedBundles,
    /// Too many of the vendor's commands are running.
    ExhaustedCommands,
    /// The caller has too many connections.
    ExhaustedConnections,
    /// The disk has too little space.
    ExhaustedDisk,
    /// Too many downloads are running.
    ExhaustedDownloads,
    /// Too many logs are being read.
    ExhaustedLogs,
    /// The agent renews its certificate too often.
    ExhaustedRenewals,
    /// Too many snapshot transfers are running.
    ExhaustedTransfers,
    /// Too many enrollments from this address have failed.
    ExhaustedTries,
    /// Too many uploads are running.
    ExhaustedUploads,
    /// Too many clients watch the status.
    ExhaustedWatchers,
    /// The coordinator already has a CA.
    ExistsAuthority,
    /// The machine already has a coordinator or its state.
    ExistsCoordinator,
    /// The agent's fence file cannot be parsed.
    FenceUnreadable,
    /// The node has too few CPUs for a control plane.
    FewCpus,
    /// A file cannot be read, written or changed.
    File,
    /// A file that quorate has written was changed or deleted.
    FileDrift,
    /// The command would overwrite a file.
    FileExists,
    /// The cluster file, or a value for it, is invalid.
    FileInvalid,
    /// A file has several hard links, so its owner was not changed.
    FileLinked,
    /// The file cannot be parsed, or is of another kind.
    FileSyntax,
    /// The file, or the cluster file with the files that it refers to, exceeds the limit.
    FileTooLarge,
    /// The file cannot be read, or is not a regular file of the expected format.
    FileUnreadable,
    /// A firewall is active.
    Firewall,
    /// The new version of a program would not start with its flags.
    FlagRefused,
    /// A program's flags cannot be checked in advance.
    FlagsUnchecked,
    /// Flannel uses the virtual IP as the node's address.
    FlannelVirtualIp,
    /// A workload's volume would wait for its dead node.
    FragileAttachedVolume,
    /// All replicas of a workload depend on one local volume.
    FragileLocalVolume,
    /// All replicas of a workload run on one node.
    FragileOneNode,
    /// HAProxy does not run.
    HaproxyDown,
    /// HAProxy serves other frontends on the host.
    HaproxyInUse,
    /// HAProxy's statistics or process ID cannot be read.
    HaproxyUnreadable,
    /// The cluster file does not encrypt Secrets, or keeps no audit log.
    HardeningOff,
    /// The node's name does not match the machine.
    Hostname,
    /// Two nodes have the same host name.
    HostnameTwice,
    /// A setting that the kubelet needs would not survive a reboot.
    HostNotPersistent,
    /// The NAT rules of a pod's `hostPort` are gone, as after a firewall's reload.
    HostPortLost,
    /// The HTTPS certificate expires within 30 days, has expired, or has not been issued.
    HttpsExpiring,
    /// A Secret that quorate has not made has the name of the HTTPS certificate's.
    HttpsSecret,
    /// The agent's stored identity cannot be used.
    IdentityBroken,
    /// containerd does not list an image after its import.
    ImageAbsent,
    /// An image archive cannot be imported.
    ImageImport,
    /// Images from the artifacts are missing or have changed.
    ImagesLost,
    /// Required images have no source, or cannot be pulled.
    ImagesMissing,
    /// The file is in no format that can be imported.
    ImportFormat,
    /// A host range of the inventory is invalid or too large.
    ImportRange,
    /// Standard input cannot be read.
    InputFailed,
    /// The coordinator or the CLI met an unexpected error.
    Internal,
    /// The request has no known action.
    InvalidAction,
    /// The address cannot be used for this node.
    InvalidAddress,
    /// An argument of a vendor's command is missing, unknown or invalid.
    InvalidArgument,
    /// The file is not a supported artifact.
    InvalidArtifact,
    /// The bundle cannot be read.
    InvalidBundle,
    /// The files of the HTTPS certificate cannot be read, or their key, chain, name or dates are wrong.
    InvalidCertificate,
    /// The coordinator's configuration is invalid.
    InvalidConfig,
    /// The name that was typed to confirm is not the node's.
    InvalidConfirmation,
    /// The upload does not match its header.
    InvalidContent,
    /// The token's number of machines is invalid.
    InvalidCount,
    /// The digest is not `sha256:` followed by 64 hex digits.
    InvalidDigest,
    /// The drill's request is invalid.
    InvalidDrill,
    /// The new endpoint is invalid.
    InvalidEndpoint,
    /// A field of the console's form is invalid.
    InvalidForm,
    /// The agent's first message is not a hello.
    InvalidHello,
    /// An image archive lacks a part of an image, or is cut short.
    InvalidImageArchive,
    /// The file is not an installer, or is altered or incomplete.
    InvalidInstaller,
    /// The licence is altered, or is not for this vendor and application.
    InvalidLicence,
    /// The request for logs is invalid.
    InvalidLogs,
    /// The machine ID is invalid.
    InvalidMachineId,
    /// The name is invalid, or cannot be used here.
    InvalidName,
    /// The node is not a control plane of the cluster.
    InvalidNode,
    /// The node name is not a lower-case DNS name of at most 63 characters.
    InvalidNodeName,
    /// A setting of the notifications is invalid or missing.
    InvalidNotifications,
    /// The offset is beyond the end of the artifact.
    InvalidOffset,
    /// The provider ID is too long, or has spaces or special characters.
    InvalidProviderId,
    /// The certificate request is invalid.
    InvalidRequest,
    /// The role of the user or the node does not exist.
    InvalidRole,
    /// The soak is longer than a week.
    InvalidSoak,
    /// The token's lifetime is not between 1 second and 7 days.
    InvalidTtl,
    /// The upload is not one header followed by data.
    InvalidUpload,
    /// The user's certificate would be valid for more than a year.
    InvalidValidity,
    /// The zone is not a valid label value.
    InvalidZone,
    /// The fencing service cannot start.
    Isolation,
    /// The node's fencing settings cannot be parsed.
    IsolationUnreadable,
    /// A chart's hook or Job is still running long after its timeout. It was not interrupted.
    JobRunning,
    /// A node's join was abandoned.
    JoinAbandoned,
    /// The order does not have the expected keys of the control plane.
    JoinMaterial,
    /// The node votes in etcd, but its join has not finished.
    JoinUnfinished,
    /// A machine waits to join the cluster.
    JoinWaiting,
    /// The agent cannot use its journal.
    Journal,
    /// Too many results wait for the coordinator to acknowledge them.
    JournalFull,
    /// keepalived did not start.
    KeepalivedFailed,
    /// The kernel's configuration cannot be found, or lacks an option.
    KernelConfig,
    /// A kernel module is not available or not loaded.
    KernelModule,
    /// The agent cannot generate a private key.
    Key,
    /// The CLI cannot generate a private key.
    KeyFailed,
    /// A key rotation cannot finish a step, or leaves something to you.
    KeyRotation,
    /// A test has simulated a crash of the agent.
    Killed,
    /// A kubeadm document is invalid.
    KubeadmDocuments,
    /// kubeadm failed, or did not produce what was expected.
    KubeadmFailed,
    /// A kubeadm document sets a field that quorate manages.
    KubeadmGuardedField,
    /// The version of kubeadm cannot be determined.
    KubeadmMissing,
    /// kubeadm's version is not the cluster's.
    KubeadmVersion,
    /// A kubeconfig on the node is invalid.
    Kubeconfig,
    /// The user's kubeconfig has a different entry with the same name.
    KubeconfigTaken,
    /// The user's kubeconfig cannot be read.
    KubeconfigUnreadable,
    /// The kubelet does not run, or fails its health check.
    KubeletUnhealthy,
    /// The kubelet's version is incompatible with the cluster's.
    KubeletVersion,
    /// etcd already has another learner.
    LearnerInTheWay,
    /// The learner has not caught up with the leader.
    LearnerNotReady,
    /// The learner has not started.
    LearnerNotStarted,
    /// The agent could not renew the Lease that fencing relies on.
    LeaseNotRenewed,
    /// A file or directory of an earlier cluster is in the way.
    Leftover,
    /// The node has the CNI configuration of an earlier cluster.
    LeftoverCni,
    /// The application's licence expires soon, or has expired.
    LicenceExpiring,
    /// The session closed before the agent sent its hello.
    Link,
    /// The coordinator cannot listen on an address.
    ListenFailed,
    /// The node has too little memory for a control plane.
    LittleMemory,
    /// The node's disk has too little free space.
    LittleSpace,
    /// HAProxy's configuration differs from the one that quorate wrote.
    LoadBalancerChanged,
    /// A load balancer does not run.
    LoadBalancerDown,
    /// The load balancer's configuration is invalid.
    LoadBalancerInvalid,
    /// HAProxy did not load the new configuration, and the old one was restored.
    LoadBalancerNotTakenOver,
    /// The state of the load balancer is unknown.
    LoadBalancerUnknown,
    /// The component has no log on this node.
    LogAbsent,
    /// The log cannot be read.
    LogUnreadable,
    /// Two nodes have the same MAC address.
    MacTwice,
    /// Two nodes have the same machine ID.
    MachineIdTwice,
    /// A static pod's manifest cannot be read or changed.
    Manifest,
    /// An add-on is invalid, or Helm cannot install it.
    ManifestsRefused,
    /// The node's completion markers cannot be parsed.
    MarksUnreadable,
    /// The node's completion markers cannot be written.
    MarksUnwritable,
    /// The member was declared dead, but still responds.
    MemberAlive,
    /// The member is a learner, so no snapshot is taken of it.
    MemberIsLearner,
    /// The learner to remove has become a voter.
    MemberIsVoter,
    /// etcd's member list lacks an expected member.
    MemberList,
    /// The member has another peer URL than the order expects.
    MemberMismatch,
    /// etcd has no member with this ID and peer URL.
    MemberMissing,
    /// A voter was asked to remove itself.
    MemberRemovesItself,
    /// An etcd member still serves, so its data is not set aside.
    MemberServes,
    /// The member to remove has started in the meantime.
    MemberStarted,
    /// The initial cluster does not list this node and another member.
    MembersIncomplete,
    /// The amount of memory cannot be read.
    MemoryUnknown,
    /// The metrics cannot be encoded.
    Metrics,
    /// The CLI knows no package source for the nodes' release.
    MirrorNeeded,
    /// The artifact does not exist.
    MissingArtifact,
    /// The location or the node does not have the backup.
    MissingBackup,
    /// The cluster has no host name, or quorate has not issued its certificate.
    MissingCertificate,
    /// The cluster does not exist.
    MissingCluster,
    /// The application has no such command.
    MissingCommand,
    /// No such node is enrolled, or in the cluster.
    MissingNode,
    /// The console has no such page.
    MissingPage,
    /// The pod does not exist.
    MissingPod,
    /// The snapshot does not exist.
    MissingSnapshot,
    /// The token does not exist.
    MissingToken,
    /// No client waits for the snapshot.
    MissingTransfer,
    /// The user does not exist.
    MissingUser,
    /// The claim or the local copy does not exist.
    MissingVolume,
    /// A mount point is in the way, or cannot be unmounted.
    Mount,
    /// A name for a certificate is neither a host name nor an IP address.
    NameInvalid,
    /// A name is given to both `--add` and `--drop`.
    NamesUnclear,
    /// The default pod network does not fit the machines.
    NetworkNeeded,
    /// No agent is connected on the node.
    NoAgent,
    /// A server on the node or at the endpoint did not respond.
    NoAnswer,
    /// The node does not run an API server.
    NoApiServer,
    /// The node does not have the cluster's CAs.
    NoAuthority,
    /// The kernel does not forward packets.
    NoForwarding,
    /// The TLS handshake with a server failed.
    NoHandshake,
    /// No other member can become etcd's leader.
    NoHeir,
    /// The node has no route for Service addresses.
    NoServiceRoute,
    /// The node is not marked as out of service, because it shows signs of life.
    NodeAlive,
    /// Too many orders are queued on the node.
    NodeBusy,
    /// The node counts as dead.
    NodeDead,
    /// The node has frozen pods because it was isolated. `fenced_nodes` of a cluster's status has those of the last day.
    NodeIsolated,
    /// The Node object does not exist.
    NodeMissing,
    /// The node name is invalid.
    NodeName,
    /// The Node object is missing, not ready or cordoned.
    NodeNotReady,
    /// The node belongs to a cluster already.
    NodeOccupied,
    /// The node lacks the filter of its node ports.
    NodePortsOpen,
    /// The kubelet reports disk, memory or PID pressure.
    NodePressure,
    /// No cloud controller manager has initialized the Node.
    NodeUninitialized,
    /// A kubelet has registered the Node object, so it is not deleted.
    NodeWritten,
    /// The Node objects cannot be listed.
    NodesUnknown,
    /// A directory from which the node runs programs is mounted `noexec`.
    NoExec,
    /// etcd lists more than one member after a recovery.
    NotAlone,
    /// The coordinator did not authenticate the agent.
    NotAuthenticated,
    /// The user did not confirm.
    NotConfirmed,
    /// The node is not enrolled.
    NotEnrolled,
    /// The cluster does not exist.
    NotFoundCluster,
    /// The etcd member does not exist.
    NotFoundMember,
    /// No node matches the request.
    NotFoundNode,
    /// The operation does not exist.
    NotFoundOperation,
    /// The repository does not have this version of Kubernetes.
    NotFoundVersion,
    /// The mail server, the webhook or the heartbeat's URL did not take a message.
    NotificationFailed,
    /// The coordinator denied the agent's call.
    NotPermitted,
    /// The node has not been prepared for the cluster, or is not in one.
    NotPrepared,
    /// A component did not become ready in time.
    NotReady,
    /// The program must run as root.
    NotRoot,
    /// The certificate request cannot be signed.
    NotSigned,
    /// An object that the cluster file asks for does not exist.
    ObjectMissing,
    /// The check passed, and `what` says what it saw.
    Ok,
    /// The kernel is too old.
    OldKernel,
    /// A user cancelled the operation.
    OperationCancelled,
    /// Steps have failed on some nodes, and are not retried.
    OperationFailed,
    /// The coordinator was restored from a backup taken during the operation.
    OperationRestored,
    /// The operation made no progress before its deadline.
    OperationWaited,
    /// The value of an etcd option is invalid.
    OptionInvalid,
    /// The order was cancelled.
    OrderCancelled,
    /// The order failed without a more specific code.
    OrderFailed,
    /// The journal has a different order with the same ID.
    OrderIdReused,
    /// The order was interrupted, or ended without a result.
    OrderInterrupted,
    /// The agent did not report a result.
    OrderLost,
    /// The order is incomplete or invalid.
    OrderMalformed,
    /// The order does not apply to the cluster's distribution.
    OrderMisdirected,
    /// The order is not in a state in which it can run.
    OrderNotToRun,
    /// The order came without its secrets.
    OrderOutdated,
    /// The order did not finish in time.
    OrderTimeout,
    /// The order is not in the journal.
    OrderUnknown,
    /// An etcd member belongs to no node of the cluster file.
    OrphanMember,
    /// A Node object belongs to no node of the cluster file.
    OrphanNode,
    /// The operating system is not a tested one.
    OsUntested,
    /// The node is part of another cluster.
    OtherCluster,
    /// A kubelet of another cluster runs on the node.
    OtherKubelet,
    /// The output cannot be written.
    OutputFailed,
    /// The package name is invalid.
    PackageMalformed,
    /// A package has no source, or is missing after the installation.
    PackageMissing,
    /// An upgrade of quorate has installed a package whose program does not come up.
    PackageNotRunning,
    /// The packet filter denies incoming packets by default.
    PacketFilter,
    /// A peer refuses connections.
    PeerRefused,
    /// A peer cannot be reached.
    PeerUnreachable,
    /// The peer URL belongs to another voter.
    PeerUrlTaken,
    /// The server is not the coordinator that issued the token.
    PinMismatch,
    /// The server's certificates cannot be verified with the token's pin.
    PinUnusable,
    /// The release and architecture of a node are unknown.
    PlatformUnknown,
    /// A pod's image cannot be pulled, its container created or its volume mounted.
    PodCannotStart,
    /// The API server cannot read a pod's log.
    PodLogsUnreadable,
    /// The cluster has no pod network.
    PodNetworkMissing,
    /// The trial of `check` did not finish, or failed in a way that a policy may intend.
    PodNetworkUnknown,
    /// Admission fails for a new pod.
    PodRefused,
    /// The machine uses a pod subnet that its Node no longer has.
    PodSubnetChanged,
    /// A Pod Security level would refuse running pods.
    PodSecurity,
    /// Pods cannot reach the pods on another node.
    PodsUnreachable,
    /// Another program uses a required port.
    PortInUse,
    /// The node cannot run the test of the pod network.
    ProbeFailed,
    /// Two nodes have the same product UUID.
    ProductUuidTwice,
    /// A package has installed another version of a program than the cluster needs.
    ProgramPackaged,
    /// Traffic inside the cluster would go through a proxy.
    Proxy,
    /// The agent does not stop or remove a member that the quorum needs.
    QuorumWouldBeLost,
    /// The cluster cannot be adopted as it is.
    RefusedAdoption,
    /// A node that was named as lost or dead still responds.
    RefusedAlive,
    /// The drill's pod would not be replaced.
    RefusedAlone,
    /// The application cannot be changed as requested.
    RefusedApplication,
    /// The node to remove cannot be reached.
    RefusedAway,
    /// Another member has, or may have, newer data.
    RefusedBetterCopy,
    /// Another operation is running or unfinished.
    RefusedBusy,
    /// The rotation of the coordinator's CA cannot end yet, because agents or the caller would be locked out.
    RefusedCaRotation,
    /// The operation cannot be cancelled.
    RefusedCancel,
    /// The cluster cannot make this change of its file.
    RefusedChange,
    /// The cluster has changed since the plan or the request was made.
    RefusedConflict,
    /// The coordinators cannot be changed in this way, or the request would remove the last one or change the cluster that is their etcd.
    RefusedCoordinators,
    /// The state directory belongs to the coordinator of another machine.
    RefusedCopied,
    /// Clients would lose access.
    RefusedDowntime,
    /// The rotation is already removing the old address.
    RefusedDropped,
    /// The cluster's endpoint is the node's own address.
    RefusedEndpoint,
    /// The request is unsafe while fencing is enabled.
    RefusedFenced,
    /// The installer is from another vendor, for another application or machine, older than what is installed, or too new to update it.
    RefusedInstaller,
    /// The machine cannot join the cluster.
    RefusedJoin,
    /// The keys cannot be rotated, or not to this stage.
    RefusedKeys,
    /// The node is the last control plane.
    RefusedLastControlPlane,
    /// No running load balancer would serve the endpoint.
    RefusedLoadBalancer,
    /// The directory of the backups is on the coordinator's own disk.
    RefusedLocation,
    /// The add-ons include a chart, and the artifacts have no Helm.
    RefusedMissingHelm,
    /// The artifacts lack a package.
    RefusedMissingPackage,
    /// The certificates must keep this name.
    RefusedName,
    /// No connected member has a quorum, so no snapshot can be taken.
    RefusedNoQuorum,
    /// There is no rotation to roll back, or no old address to drop.
    RefusedNoRotation,
    /// The snapshot failed, so the cluster was not stopped.
    RefusedNoSnapshot,
    /// No member is left to recover from.
    RefusedNoSurvivor,
    /// The etcd member belongs to a node of the cluster file.
    RefusedOfNode,
    /// A node of the cluster is missing from the file.
    RefusedOmission,
    /// A user cannot revoke their own user or change its role.
    RefusedOwnUser,
    /// The port is already used on the load balancers.
    RefusedPort,
    /// A recovery was requested while etcd has its quorum.
    RefusedQuorum,
    /// etcd or the coordinators would lose their quorum, or have lost it.
    RefusedQuorumLoss,
    /// A repair cannot run in the cluster's present state.
    RefusedRepair,
    /// The cluster still has machines or still runs, the file does not fit the backup, or several backups could be meant.
    RefusedRestore,
    /// The node is not a Kubernetes node.
    RefusedRole,
    /// The cluster is stopped.
    RefusedStopped,
    /// The storage check has not passed.
    RefusedStorage,
    /// The coordinator was superseded, and is read-only.
    RefusedSuperseded,
    /// The cluster's name or one of its nodes is already in use.
    RefusedTaken,
    /// The token has already been used, and cannot be revoked.
    RefusedToken,
    /// The node's token does not allow this cluster or role.
    RefusedTokenScope,
    /// The cluster is not bootstrapped yet.
    RefusedUnformed,
    /// etcd is not healthy enough for the request.
    RefusedUnhealthy,
    /// The coordinator has another or an adopted cluster, or its removal would delete backups or data that is to stay.
    RefusedUninstall,
    /// A node has not reported a fact that the request depends on.
    RefusedUnknown,
    /// A node that the request needs is not enrolled or not connected.
    RefusedUnreachable,
    /// The drill needs a healthy cluster or a ready pod.
    RefusedUnwell,
    /// The request would lose the only copy of a volume, or cannot be carried out for this volume.
    RefusedVolume,
    /// Kubernetes no longer supports the cluster's minor release.
    ReleaseUnsupported,
    /// A DNS pod has other name servers than its node.
    ResolverChanged,
    /// The kubelet's `resolvConf` does not exist.
    ResolverFileMissing,
    /// The name server is a loopback address.
    ResolverLoopback,
    /// No name server is configured.
    ResolverMissing,
    /// A workload has fewer available pods than it should.
    RolloutIncomplete,
    /// The agent cannot start its async runtime.
    Runtime,
    /// The CLI or the coordinator cannot start its async runtime.
    RuntimeFailed,
    /// The coordinator stopped with an error.
    ServeFailed,
    /// A systemd service does not run, or is not enabled.
    Service,
    /// A LoadBalancer Service is left to another controller, which has given it no address.
    ServiceLeft,
    /// A port of a LoadBalancer Service is not published, or not on every load balancer.
    ServiceRefused,
    /// Services do not work on some nodes.
    ServicesUnreachable,
    /// A kubelet's request for a serving certificate was not approved.
    ServingRequestRefused,
    /// The coordinator closed the session.
    SessionEnded,
    /// The node has several container runtimes.
    SeveralRuntimes,
    /// The agent cannot install its signal handlers.
    Signals,
    /// The loss of one machine or zone takes down the API servers.
    SinglePointApiServers,
    /// The loss of one machine or zone takes down Ceph's monitors or some of its data.
    SinglePointCeph,
    /// The loss of one machine or zone leaves no coordinator.
    SinglePointCoordinator,
    /// The loss of one machine or zone takes down DNS.
    SinglePointDns,
    /// The loss of one machine or zone takes down the endpoint.
    SinglePointEndpoint,
    /// The loss of one machine or zone takes down etcd.
    SinglePointEtcd,
    /// The disk is too slow for etcd.
    SlowDisk,
    /// The snapshot does not match its checksum.
    SnapshotDamaged,
    /// The snapshot was saved, but one of its copies failed.
    SnapshotIncomplete,
    /// etcd's tool could not restore the snapshot.
    SnapshotNotRestored,
    /// The newest snapshot is too old.
    SnapshotOverdue,
    /// Only one node holds a recent snapshot.
    SnapshotSingle,
    /// The snapshot's revision cannot be read.
    SnapshotUnreadable,
    /// The snapshot's description cannot be written.
    SnapshotUnwritable,
    /// The agent has already seen a coordinator with a later epoch.
    StaleCoordinator,
    /// The agent has already seen a later revision of the cluster.
    StaleGeneration,
    /// A network interface is left from an earlier pod network.
    StaleInterface,
    /// A service did not start.
    StartFailed,
    /// A static pod does not run.
    StaticPodDown,
    /// A static pod is not ready.
    StaticPodNotReady,
    /// The agent cannot format its status.
    Status,
    /// Ceph does not respond.
    StorageSilent,
    /// The storage check ran and failed. A check that could not run has another code.
    StorageUnhealthy,
    /// The coordinator cannot read or write its state.
    Store,
    /// The store is corrupt.
    StoreCorrupt,
    /// A stored record cannot be decoded.
    StoreDecode,
    /// A record cannot be encoded.
    StoreEncode,
    /// The store's files cannot be read or written.
    StoreIo,
    /// Another process has the store open.
    StoreLocked,
    /// The store has a notice for the operator.
    StoreNotice,
    /// A later release has migrated the coordinator's state, or has written the backup.
    StoreTooNew,
    /// A subnet is not a valid CIDR block.
    Subnet,
    /// A subnet overlaps another subnet, an address or a route.
    SubnetOverlap,
    /// Swap is on.
    SwapOn,
    /// A kernel parameter cannot be set.
    Sysctl,
    /// A kernel parameter does not have the value that pods need.
    SysctlDrift,
    /// `--timeout` expired while the operation was running.
    TimeUp,
    /// The coordinator did not answer in time.
    TimeoutCoordinator,
    /// The node did not answer in time.
    TimeoutNode,
    /// The snapshot was not sent in time.
    TimeoutTransfer,
    /// The upload stalled.
    TimeoutUpload,
    /// The agent's TLS handshake with the coordinator failed.
    TlsFailed,
    /// A bootstrap token with the generated ID already exists.
    Token,
    /// The join token cannot be read or parsed.
    TokenMalformed,
    /// The join token is for another node.
    TokenOfAnotherNode,
    /// The coordinator rejected the join token.
    TokenRefused,
    /// The lifetime of a bootstrap token is not a positive duration.
    TokenTtl,
    /// A program failed.
    ToolFailed,
    /// A program cannot be found or started.
    ToolMissing,
    /// A program did not finish in time.
    ToolTimeout,
    /// The cluster file has `ingress: traefik`, and the cluster has a Traefik that quorate has not installed.
    TraefikExists,
    /// The call has no valid client certificate.
    UnauthenticatedCertificate,
    /// The caller's certificate has expired.
    UnauthenticatedExpired,
    /// The sign-in link has been used or has expired.
    UnauthenticatedLink,
    /// The caller's certificate was revoked.
    UnauthenticatedRevoked,
    /// The browser is not signed in.
    UnauthenticatedSession,
    /// The agent's session ended before its hello.
    UnavailableAgent,
    /// The coordinator is stopping, or cannot be reached.
    UnavailableCoordinator,
    /// The store is closed.
    UnavailableStore,
    /// A check or a part of the trial could not run, so its result is unknown.
    Untried,
    /// The update of a node failed, and could not be undone.
    UpdateFailed,
    /// The checks of an update found a fatal problem before anything changed.
    UpdateRefused,
    /// The update of a node failed, and the node runs as it did before.
    UpdateRolledBack,
    /// The command's arguments are invalid.
    Usage,
    /// A user of the operating system cannot be looked up.
    UserUnknown,
    /// The requested validity exceeds one year.
    ValidityTooLong,
    /// The command line has another version than the coordinator.
    VersionMismatch,
    /// Another machine uses the virtual IP.
    VirtualIpInUse,
    /// The node has no interface for the virtual IP.
    VirtualIpNoInterface,
    /// A load balancer holds the virtual IP, but the node cannot reach it.
    VirtualIpNotCarried,
    /// The virtual IP is in no subnet of the node.
    VirtualIpOffSegment,
    /// Several load balancers hold the virtual IP.
    VirtualIpSplit,
    /// No load balancer holds the virtual IP.
    VirtualIpUnheld,
    /// The last backup of a claim has failed.
    VolumeBackupFailed,
    /// A claim gets no backups.
    VolumeBackupLeftOut,
    /// A claim has no recent backup.
    VolumeBackupStale,
    /// A cluster with data on its nodes' disks has no `backups`.
    VolumeBackupsOff,
    /// A pod's command before or after a copy has failed.
    VolumeCommandFailed,
    /// The archive of a volume is incomplete or invalid.
    VolumeDamaged,
    /// A volume fills its disk, or may fill that of etcd.
    VolumeDiskLow,
    /// The pods of a volume cannot write, because its disk is full.
    VolumeFull,
    /// A copy could not be made at one instant.
    VolumeInconsistent,
    /// A pod or a mount still uses the volume.
    VolumeInUse,
    /// The data of a claim is missing.
    VolumeMissing,
    /// The disk has no room for a copy, or for the last changes of a backup.
    VolumeNoRoom,
    /// A volume uses more than its claim has asked for.
    VolumeOutgrown,
    /// The claims or their pods cannot be read.
    VolumeUnknown,
    /// A claim gets no volume.
    VolumeUnserved,
    /// The directory of a volume cannot be read or written.
    VolumeUnwritable,
    /// etcd's voters are not those that the order expects.
    VotersChanged,
    /// The agent cannot watch files.
    Watch,
    /// The coordinator keeps closing the watch before the operation finishes.
    WatchEnded,
    /// The CLI stopped watching, and the operation may still be running.
    WatchLost,
}
