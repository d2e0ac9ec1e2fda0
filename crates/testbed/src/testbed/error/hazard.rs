//! Why the deletion of a member's pod might not be undone.

/// Each text follows "the pod NAME must not be deleted:".
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Hazard {
    #[error("it is not a running member of the selected cluster")]
    NotAMember,
    #[error("it does not belong to a StatefulSet, so it would not be recreated with the same name")]
    NoStatefulSet,
    #[error("the selector matches {selected} pods, which are not exactly the {replicas} replicas of the StatefulSet {set}")]
    NotAllReplicas { set: String, replicas: usize, selected: usize },
    #[error("the StatefulSet {0} is being deleted")]
    StatefulSetDeleted(String),
    #[error("the StatefulSet {0} has a newer template, so the replacement would differ from it")]
    UpdatePending(String),
    #[error("its node {0} is cordoned, so the replacement may not be scheduled")]
    NodeCordoned(String),
    #[error("it has the finalizer {0}, whose controller may remove the member")]
    Finalizer(String),
    #[error("its container {0} has a preStop hook, which may remove the member from the cluster")]
    PreStopHook(String),
    #[error("its init container {0} can write to the volume with etcd's data at each start")]
    InitContainer(String),
    #[error("its container {container} runs {program} instead of etcd, and what that does to the data is not known")]
    Wrapper { container: String, program: String },
    #[error("etcd has a configuration file, so its data directory is not known")]
    ConfigFile,
    #[error("etcd gets variables from envFrom, which may move its data or its WAL")]
    EnvFrom,
    #[error("it does not set a data directory with --data-dir or ETCD_DATA_DIR")]
    NoDataDirectory,
    #[error("etcd's {setting} is {value}, which may be different in the replacement")]
    Unresolved { setting: &'static str, value: String },
    #[error("etcd has --force-new-cluster, so the replacement would leave the cluster")]
    ForceNewCluster,
    #[error("etcd's data in {path} is {place}, not on a persistent volume claim, and would be lost")]
    NotOnClaim { path: String, place: Place },
    #[error("its claim {0} is being deleted, is not bound or is owned by the pod, so the data would be lost")]
    ClaimNotRetained(String),
    #[error("the PodDisruptionBudget {budget} requires {required} healthy pods, and {left} would be left")]
    Budget { budget: String, required: usize, left: usize },
    #[error("{0} is down already, so the cluster would lose its quorum")]
    AlreadyDown(String),
    #[error(
        "{down} of {members} members would be down at once, which loses the quorum, and the StatefulSet {set} has the podManagementPolicy \
         OrderedReady: it creates no pod while an earlier one is unready, so the cluster would stay down"
    )]
    OrderedReady { set: String, down: usize, members: usize },
    #[error(
        "{earlier} is down already, and the StatefulSet {set} has the podManagementPolicy OrderedReady: it would create no replacement \
         until {earlier} is ready"
    )]
    EarlierPodDown { set: String, earlier: String },
    #[error(
        "the cluster would lose its quorum, and the headless Service {0} lacks publishNotReadyAddresses, so the members would not find \
         each other again"
    )]
    UnreadyNotPublished(String),
}

/// Where a directory of a container is stored.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Place {
    #[error("in the container's own file system")]
    Container,
    /// `kind` is the field of the volume's source, such as `emptyDir`.
    #[error("on the {kind} volume {name}")]
    Volume { kind: String, name: String },
}
