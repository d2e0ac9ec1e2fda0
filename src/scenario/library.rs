//! The scenarios that come with the program. They are the files of `scenarios/`, so that what is read there is what runs.

/// A scenario that is part of the program.
#[derive(Clone, Copy, Debug)]
pub struct Embedded {
    /// Its name, which its file has too.
    pub name: &'static str,
    /// Its file in the sources.
    pub path: &'static str,
    pub text: &'static str,
}

/// The files of a folder, whose scenarios have this before their names, which distinguishes them from others.
macro_rules! embed {
    ($folder:literal, $prefix:literal, [$($name:literal),* $(,)?]) => {
        &[$(Embedded {
            name: concat!($prefix, $name),
            path: concat!($folder, $name, ".toml"),
            text: include_str!(concat!("../../", $folder, $name, ".toml")),
        }),*]
    };
}

/// What the names of lessons begin with.
pub const LESSON_PREFIX: &str = "lesson-";

/// The lessons, in the order in which a class takes them.
pub const LESSONS: &[Embedded] = embed!(
    "scenarios/lessons/",
    "lesson-",
    ["seats", "oversell", "guard", "lock", "fence", "purchase", "quorum", "stale", "retry", "defect", "upgrade"]
);

/// The canaries: each shows a known bug of etcd on releases that have it.
pub const CANARIES: &[Embedded] = embed!(
    "scenarios/canaries/",
    "canary-",
    [
        "13766",
        "14370",
        "14685",
        "20271",
        "20418",
        "18667",
        "snapshot-install",
        "idle-snapshot",
        "14110",
        "15220",
        "15247",
        "15271",
        "17529",
        "17780",
        "18089",
        "20221",
        "learner-promotion",
        "defrag-dir-sync",
        "22340",
        "22376",
        "13871",
        "9173",
        "ignore-value",
        "long-name",
        "alarm-action",
        "alarm-type",
        "13554",
        "update-replayed",
        "21845"
    ]
);

/// What the names of the scenarios begin with that exist only for `ticketcd verify`.
pub(super) const SUITE_PREFIX: &str = "verify-";

const FIRST_IN_SUITE: &[Embedded] = embed!("scenarios/verify/", "verify-", ["kubernetes", "sale"]);
const API: &[Embedded] = embed!("scenarios/", "", ["api"]);
const REST_OF_SUITE: &[Embedded] = embed!(
    "scenarios/verify/",
    "verify-",
    [
        "api-faults",
        "auth",
        "coordination",
        "power-loss",
        "membership",
        "watches",
        "slow-apply",
        "deposed",
        "locks",
        "missed-membership",
        "restart",
        "requests",
        "votes",
        "rush",
        "backlog",
        "quota",
        "crashes",
        "wal-cut",
        "recovery",
        "upkeep",
        "snapshot-install",
        "snapshots",
        "compaction",
        "defragment",
        "long-tail",
        "five",
        "timers",
    ]
);

/// The suite of `ticketcd verify`, broad before deep: the first runs are short, and each is about another area of etcd. The runs that
/// need the machine to themselves, and the crash points, come afterwards.
pub fn suite_files() -> impl Iterator<Item = &'static Embedded> {
    [FIRST_IN_SUITE, API, REST_OF_SUITE, CANARIES].into_iter().flatten()
}

const LIBRARY: &[Embedded] = embed!(
    "scenarios/",
    "",
    [
        "quickstart",
        "concert",
        "hard-concert",
        "rush",
        "sale",
        "ci-gate",
        "flash-sale",
        "box-office",
        "hot-ticket",
        "holds",
        "contention",
        "naive-oversell",
        "grade",
        "kv",
        "kubernetes",
        "api",
        "exec",
        "exec-instances",
        "exec-shop",
        "exec-web",
        "crash-recovery",
        "soak",
        "demo-naive",
        "demo-safe",
        "demo-faults",
    ]
);

/// All of them, the one to begin with first.
pub fn library() -> &'static [Embedded] {
    LIBRARY
}
