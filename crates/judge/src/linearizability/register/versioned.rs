//! A register that counts its writes, as a key of etcd does with its `version`.
//!
//! A response may give the version that a read found or that a write produced. That fixes the order of the acknowledged writes, and
//! leaves only the question which operations of unknown outcome produced the versions in between.

use std::collections::BTreeMap;

use rustc_hash::FxHashMap;

use super::{Action, NOTHING, Register, Value, sources, version_conflicts};
use crate::linearizability::{Model, Operation};

/// The number of writes that a register has had.
pub type Version = u64;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(in crate::linearizability) struct VersionedAction {
    pub(in crate::linearizability) action: Action,
    /// The register's version after the action, if the response gives it.
    pub(in crate::linearizability) version: Option<Version>,
}

impl VersionedAction {
    /// The values that the response shows for its version and, in a compare-and-set, for the one before.
    pub(super) fn shown(self) -> impl Iterator<Item = (Version, Value)> {
        let after = self.version.zip(self.action.left());
        let previous = self.version.filter(|_| self.action.written().is_some()).and_then(|version| version.checked_sub(1));
        previous.zip(self.action.found()).into_iter().chain(after)
    }
}

impl From<Action> for VersionedAction {
    fn from(action: Action) -> Self {
        Self { action, version: None }
    }
}

impl From<VersionedAction> for Action {
    fn from(versioned: VersionedAction) -> Self {
        versioned.action
    }
}

/// What the responses of a history show of one version.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Known {
    pub(super) value: Option<Value>,
    /// Whether an acknowledged write produced it.
    pub(super) has_writer: bool,
    reads: usize,
}

pub(super) fn known_versions(operations: &[Operation<VersionedAction>]) -> BTreeMap<Version, Known> {
    let mut versions: BTreeMap<Version, Known> = BTreeMap::new();
    for Operation { action, .. } in operations {
        let Some(version) = action.version else { continue };
        let known = versions.entry(version).or_default();
        if action.action.written().is_some() {
            known.has_writer = true;
        } else {
            known.reads += 1;
        }
        for (version, value) in action.shown() {
            versions.entry(version).or_default().value.get_or_insert(value);
        }
    }
    versions
}

/// An empty register has version 0. One that starts with a value has had any number of writes.
pub(super) fn initial_version(initial: Value) -> Option<Version> {
    (initial == NOTHING).then_some(0)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(in crate::linearizability) struct VersionedState {
    pub(super) value: Value,
    /// `None` until a response has given it.
    pub(super) version: Option<Version>,
    /// The reads that have returned this version so far.
    reads: usize,
}

#[derive(Clone, Debug)]
pub(in crate::linearizability) struct VersionedRegister {
    register: Register,
    /// Empty unless the model is [guided](Model::guided_by).
    known: FxHashMap<Version, Known>,
}

impl VersionedRegister {
    pub(in crate::linearizability) fn new(initial: Value) -> Self {
        Self { register: Register { initial }, known: FxHashMap::default() }
    }

    fn known(&self, version: Option<Version>) -> Known {
        version.and_then(|version| self.known.get(&version)).copied().unwrap_or_default()
    }
}

impl Model for VersionedRegister {
    type State = VersionedState;
    type Action = VersionedAction;

    fn initial(&self) -> VersionedState {
        VersionedState { value: self.register.initial, version: initial_version(self.register.initial), reads: 0 }
    }

    fn step(&self, state: &VersionedState, versioned: &VersionedAction) -> Option<VersionedState> {
        let action = versioned.action;
        // A compare-and-set of unknown outcome that does not match is as good as one that never happened, which the search tries anyway.
        if matches!(action, Action::CompareAndSet { from, succeeded: None, .. } if from != state.value) {
            return None;
        }
        let value = self.register.step(&state.value, &action)?;
        let writes = action.written().is_some();
        let version = match state.version {
            Some(version) => Some(version.checked_add(u64::from(writes))?),
            None => versioned.version,
        };
        if versioned.version.is_some() && versioned.version != version {
            return None;
        }
        if !writes {
            return Some(VersionedState { value, version, reads: state.reads + usize::from(versioned.version.is_some()) });
        }
        let next = self.known(version);
        let strands_a_read = state.reads < self.known(state.version).reads;
        let belongs_to_another = next.has_writer && versioned.version.is_none();
        if strands_a_read || belongs_to_another || next.value.is_some_and(|known| known != value) {
            return None;
        }
        Some(VersionedState { value, version, reads: 0 })
    }

    fn without_response(&self, versioned: &VersionedAction) -> Option<VersionedAction> {
        self.register.without_response(&versioned.action).map(VersionedAction::from)
    }

    fn shortcut(&self, operations: &[Operation<VersionedAction>]) -> Option<bool> {
        let initial = self.register.initial;
        let is_refuted = sources::find(operations, initial).is_some() || version_conflicts::find(operations, initial).is_some();
        is_refuted.then_some(false)
    }

    /// Without this guidance, the search would try every subset of the unknown writes before it noticed that a version was too high.
    fn guided_by(&self, operations: &[Operation<VersionedAction>]) -> Option<Self> {
        Some(Self { register: self.register, known: known_versions(operations).into_iter().collect() })
    }
}
