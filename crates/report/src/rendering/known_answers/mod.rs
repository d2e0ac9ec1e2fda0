//! Known-answer tests of the measurements: histories whose true figures follow from arithmetic, and the agreement of all outputs.

mod agreement;
mod arithmetic;
mod fans;
mod history;
mod members;
mod naive;
mod plan;
mod sale;
mod statements;
mod week;
mod worse;
