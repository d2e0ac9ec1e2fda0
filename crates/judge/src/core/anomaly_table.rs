//! A small table of who read and wrote what, which shows how an anomaly came about.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_history::quantity::count;

/// The few steps that lead to an anomaly, in order. Its text is for people, and leaves out order ids and UUIDs.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct AnomalyTable {
    /// What the table shows, in a sentence that ends with a full stop.
    pub caption: String,
    /// The caption without the names of an event and its tickets, if it has those. It is not stored.
    #[serde(skip)]
    pub caption_without_names: Option<String>,
    /// The heading of the column that says who acts: `buyer`, `instance`, `client`.
    #[schemars(with = "String")]
    pub actor_heading: ActorHeading,
    /// The heading of the column that shows the state after each step: `stock in etcd`. Empty if there is no such column.
    #[serde(default, skip_serializing_if = "StateHeading::is_absent")]
    #[schemars(with = "String")]
    pub state_heading: StateHeading,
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
    /// The buyer's number, if `actor` refers to a buyer by number and not by name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub buyer_number: Option<u32>,
    /// What the actor does: `buys 2, writes 46`.
    pub action: String,
    /// The state after the step: `46`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub state: String,
    /// Whether the actor reads the table's state in this step, such as the stock or the owner of a seat.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_read: bool,
    /// What is wrong with the step: `should be 45`. Empty if nothing is.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub remark: String,
}

/// Who acts in an [`AnomalyTable`]. It is stored as the text of the column's heading.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "String", into = "String")]
pub enum ActorHeading {
    /// Buyers, by their numbers or names.
    Buyer,
    /// etcd's clients, by their numbers.
    Client,
    /// The members on which something happened.
    Members,
    /// Actors of several kinds, such as a buyer and etcd.
    #[default]
    Anyone,
    /// A heading in a result of another version.
    Other(String),
}

impl fmt::Display for ActorHeading {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            Self::Buyer => "buyer",
            Self::Client => "client",
            Self::Members => "on",
            Self::Anyone => "who",
            Self::Other(text) => text,
        })
    }
}

impl From<String> for ActorHeading {
    fn from(text: String) -> Self {
        [Self::Buyer, Self::Client, Self::Members, Self::Anyone]
            .into_iter()
            .find(|known| known.to_string() == text)
            .unwrap_or(Self::Other(text))
    }
}

impl From<ActorHeading> for String {
    fn from(heading: ActorHeading) -> Self {
        heading.to_string()
    }
}

/// Which state an [`AnomalyTable`] shows after each step. It is stored as the text of the column's heading.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "String", into = "String")]
pub enum StateHeading {
    /// The table has no such column.
    #[default]
    Absent,
    Stock,
    StockInShard(u32),
    EventCounter,
    /// How often etcd holds an order.
    Copies,
    OwnerOfSeat(u32),
    /// A heading in a result of another version.
    Other(String),
}

impl StateHeading {
    pub fn is_absent(&self) -> bool {
        *self == Self::Absent
    }
}

impl fmt::Display for StateHeading {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Absent => Ok(()),
            Self::Stock => out.write_str("stock in etcd"),
            Self::StockInShard(shard) => write!(out, "stock in shard {shard}"),
            Self::EventCounter => out.write_str("event counter"),
            Self::Copies => out.write_str("copies in etcd"),
            Self::OwnerOfSeat(seat) => write!(out, "owner of seat {}", count((*seat).into())),
            Self::Other(text) => out.write_str(text),
        }
    }
}

impl From<String> for StateHeading {
    fn from(text: String) -> Self {
        let number = text.matches(|letter: char| letter.is_ascii_digit()).collect::<String>().parse().unwrap_or(0);
        let known = [Self::Absent, Self::Stock, Self::StockInShard(number), Self::EventCounter, Self::Copies, Self::OwnerOfSeat(number)];
        known.into_iter().find(|known| known.to_string() == text).unwrap_or(Self::Other(text))
    }
}

impl From<StateHeading> for String {
    fn from(heading: StateHeading) -> Self {
        heading.to_string()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn headings_are_stored_as_their_text() {
        for (actor, actor_heading, state, state_heading) in [
            ("buyer", ActorHeading::Buyer, "stock in etcd", StateHeading::Stock),
            ("buyer", ActorHeading::Buyer, "stock in shard 1000", StateHeading::StockInShard(1_000)),
            ("buyer", ActorHeading::Buyer, "owner of seat 1,207", StateHeading::OwnerOfSeat(1_207)),
            ("client", ActorHeading::Client, "event counter", StateHeading::EventCounter),
            ("who", ActorHeading::Anyone, "copies in etcd", StateHeading::Copies),
            ("instance", ActorHeading::Other("instance".to_owned()), "row 7", StateHeading::Other("row 7".to_owned())),
        ] {
            let stored = json!({ "caption": "", "actor_heading": actor, "state_heading": state, "rows": [] });
            let table = AnomalyTable { actor_heading, state_heading, ..AnomalyTable::default() };
            assert_eq!(json!(table), stored);
            assert_eq!(serde_json::from_value::<AnomalyTable>(stored).unwrap(), table);
        }
        let without_state = AnomalyTable { actor_heading: ActorHeading::Members, ..AnomalyTable::default() };
        assert_eq!(json!(without_state), json!({ "caption": "", "actor_heading": "on", "rows": [] }));
    }
}
