//! The integration tests, in one program so that they are linked once and run side by side.

mod mutation_score;
mod online;
mod shared_clusters;
mod stripped;
mod valid_runs;
