//! A small table of who read and wrote what, which shows how an anomaly came about.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The few steps that lead to an anomaly, in order. Its text is for people, and leaves out order ids and UUIDs.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct AnomalyTable {
    /// What the table shows, in a sentence that ends with a full stop.
    pub caption: String,
    /// The heading of the column that says who acts: `buyer`, `instance`, `client`.
    pub actor_heading: String,
    /// The heading of the column that shows the state after each step: `stock in etcd`. Empty if there is no such column.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub state_heading: String,
    /// The steps.
    pub rows: Vec<AnomalyRow>,
}

/// One step of an [`AnomalyTable`].
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct AnomalyRow {
    /// Seconds since the run began, if the time is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub at_seconds: Option<f64>,
    /// The revision that the step read or wrote, if it is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<i64>,
    /// Who acts: `5`, `i2`, `etcd`.
    pub actor: String,
    /// What the actor does: `buys 2, writes 46`.
    pub action: String,
    /// The state after the step: `46`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub state: String,
    /// What is wrong with the step: `should be 45`. Empty if nothing is.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub remark: String,
}
