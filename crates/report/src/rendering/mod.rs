//! What people and programs see: the terminal, pages, Markdown and JUnit, of one run and of several. This code only chooses and
//! words [`crate::facts`], and never sees a result.

pub(crate) mod anomaly_table;
pub mod canary;
pub mod comparison;
pub(crate) mod document;
pub mod drawing;
pub mod ending;
pub(crate) mod evidence_phrases;
mod fate_table;
pub(crate) mod fault_table;
pub(crate) mod files;
pub(crate) mod findings;
mod folder;
pub mod gate_page;
pub(crate) mod html;
mod impact;
mod incidents;
pub mod index;
pub(crate) mod junit;
#[cfg(test)]
mod known_answers;
pub(crate) mod load_lines;
pub mod matrix;
pub mod matrix_page;
mod member_table;
mod operation_table;
mod placement;
pub(crate) mod program;
pub(crate) mod sequence;
pub mod served;
pub mod summary;
pub(crate) mod surroundings;
pub mod synthetic;
mod tickets;
pub mod verification_text;
