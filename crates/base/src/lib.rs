//! What all parts of the program share: the operating system, how text is shown, and the settings of a run as plain data.
//!
//! Every module uses only those before it in this list: platform, cleaner, printable, terminal, settings.

pub mod platform;

pub mod cleaner;

pub mod printable;

pub mod terminal;

pub mod settings;
