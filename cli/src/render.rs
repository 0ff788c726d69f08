//! Turns answers into what commands print: tables and sentences for people, JSON and CSV for programs.

pub(crate) mod bar;
pub(crate) mod csv_output;
pub(crate) mod io_record;
pub(crate) mod json;
pub(crate) mod outcome;
pub(crate) mod output;
pub(crate) mod owner_record;
pub(crate) mod protection;
pub(crate) mod state;
pub(crate) mod table;
pub(crate) mod words;
