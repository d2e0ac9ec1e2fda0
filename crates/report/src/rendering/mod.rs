//! What people and programs see: the terminal, pages, Markdown, JUnit and exports, of one run and of several.

pub(crate) mod anomaly_table;
pub mod canary;
pub mod comparison;
pub mod conclusion;
pub(crate) mod document;
pub mod drawing;
pub mod ending;
mod ending_files;
pub(crate) mod evidence_phrases;
pub mod export;
pub(crate) mod facts;
pub(crate) mod fault_table;
pub(crate) mod files;
pub(crate) mod html;
mod impact;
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
pub mod summary;
pub(crate) mod surroundings;
pub mod synthetic;
pub mod verification_text;
