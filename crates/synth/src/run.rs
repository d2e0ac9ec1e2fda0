//! What every synthetic run has in common: its size, its `run.json`, its constants.

use crate::mutation::Mutation;
use crate::strategy::Strategy;
use ticketcd_history::run_dir::RunDir;
use ticketcd_history::run_info::{EtcdInfo, FORMAT_VERSION, MemberInfo, RunInfo, SYNTHETIC, TestbedInfo};
use ticketcd_history::{MemberIndex, Nanos};

pub(crate) const MEMBERS: u8 = 3;

pub(crate) const KILLED: MemberIndex = MemberIndex(1);

/// The member that breaks a promise, where a mutation concerns a single member.
pub(crate) const BROKEN: MemberIndex = MemberIndex(2);

pub(crate) const MILLISECOND: Nanos = 1_000_000;
pub(crate) const SECOND: Nanos = 1_000_000_000;

/// How large a synthetic run is, and what it is generated from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Size {
    /// Calls of buyers: each is a request with its response.
    pub operations: u64,
    /// Tickets on sale; the first is the hottest.
    pub tickets: u32,
    pub buyers: u32,
    pub seed: u64,
}

impl Size {
    /// The ticket types of each event: two, unless the number of tickets is odd.
    pub fn ticket_types(&self) -> u8 {
        if self.tickets.is_multiple_of(2) { 2 } else { 1 }
    }

    pub fn events(&self) -> u32 {
        self.tickets / u32::from(self.ticket_types())
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Generated {
    /// Calls of buyers.
    pub operations: u64,
    pub sold: u64,
    pub events: u64,
    pub revision: i64,
}

/// The `run.json` of a synthetic run: of the strategy that the mutation needs, by default the optimistic one.
pub fn run_info(size: &Size, mutation: Option<Mutation>) -> RunInfo {
    let strategy = mutation.map(Mutation::strategy).unwrap_or_default();
    RunInfo { expect: mutation.map(|mutation| format!("violation:{}", mutation.check())), ..run_info_of(size, strategy) }
}

/// The `run.json` of a valid synthetic run of a strategy.
pub fn run_info_of(size: &Size, strategy: Strategy) -> RunInfo {
    let mut info = healthy(MEMBERS);
    for (member, index) in info.members.iter_mut().zip(0..) {
        member.log = Some(RunDir::member_log_name(MemberIndex(index)));
    }
    let (scenario, run_tag) = ("generated".to_owned(), format!("g{}", size.seed));
    RunInfo { scenario, seed: size.seed, run_tag, strategy: strategy.name().into(), layout: strategy.layout(), ..info }
}

/// The `run.json` of a run on a healthy cluster with this number of members.
pub(crate) fn healthy(members: u8) -> RunInfo {
    let member = |index: MemberIndex| MemberInfo {
        name: index.name(),
        member_id: member_id(index),
        endpoint: format!("unix://{}", index.name()),
        log: None,
    };
    RunInfo {
        format_version: FORMAT_VERSION,
        started: "2026-05-01T20:00:00Z".to_owned(),
        tool_version: env!("CARGO_PKG_VERSION").to_owned(),
        tool_profile: None,
        etcd: EtcdInfo { version: "3.5.30".to_owned(), path: SYNTHETIC.to_owned(), ..EtcdInfo::default() },
        members: (0..members).map(MemberIndex).map(member).collect(),
        testbed: TestbedInfo::OWN,
        ..RunInfo::default()
    }
}

/// The `run.json` of the same run on a cluster that others use too, under a prefix.
pub fn shared(mut info: RunInfo) -> RunInfo {
    info.prefix = format!("ticketcd/{}/", info.run_tag);
    info.testbed = TestbedInfo::default();
    info.members.iter_mut().for_each(|member| member.log = None);
    info
}

/// etcd's id of a simulated member.
pub(crate) fn member_id(member: MemberIndex) -> u64 {
    0x1000 + u64::from(member.0)
}
