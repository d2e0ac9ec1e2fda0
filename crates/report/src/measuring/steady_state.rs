//! What a result says about the steadiness of its load.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The beginning of a closed-loop load that was clearly slower than the rest, and the rates without it.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct SlowStart {
    /// How long it lasted.
    pub seconds: f64,
    /// Operations that succeeded per second afterwards.
    pub operations_per_second: f64,
    /// Orders sold per second afterwards.
    pub purchases_per_second: f64,
}

/// Whether the rate of a constant load had settled.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum SteadyState {
    /// The rate had settled.
    Reached,
    /// The measurement window was shorter than three mean response times.
    TooShort,
    /// The second half of the window got clearly more done than the first.
    Rising,
    /// The second half of the window got clearly less done than the first.
    Falling,
    /// Nothing was sold, or nothing succeeded, in the second half of the window.
    Stalled,
}

impl SteadyState {
    /// Why the figures don't describe a steady state, if they don't.
    pub(crate) fn obstacle(self) -> Option<&'static str> {
        match self {
            Self::Reached => None,
            Self::TooShort => Some("the load lasted less than three response times"),
            Self::Rising => Some("the rate was still rising"),
            Self::Falling => Some("the rate was still falling"),
            Self::Stalled => Some("the second half of the load got nothing done"),
        }
    }
}
