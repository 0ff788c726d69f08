//! Batch scripts, and the notations in the options of Slurm's commands.
#![no_main]

#[path = "../../../integrations/slurm/src"]
#[allow(dead_code)]
mod slurm {
    pub mod error;
    pub mod syntax;
}

/// The commands' error type names this one, which no parser returns.
mod session_link {
    pub type LinkError = std::fmt::Error;
}

use libfuzzer_sys::fuzz_target;
use slurm::{
    error,
    syntax::{
        file_pattern::{self, Names},
        foreign_directives::ForeignDirectives,
        hostlist,
        job_id::JobId,
        options::{Operands, Options},
        script, time, values,
    },
};

fuzz_target!(|bytes: &[u8]| {
    let _ = (script::check(bytes), ForeignDirectives::of(bytes));
    let Ok(words) = script::directives(bytes) else { return };
    let _ = Options::parse(&["time,t= time-min= hold,H nice?"], &words, Operands::Anywhere);
    let id = JobId { number: 7, index: Some(1) };
    let names = Names {
        id,
        raw_id: 8,
        job_name: "%j",
        user: "ann",
        node: "n1",
        node_number: 0,
        step: None,
        rank: 0,
    };
    for word in words.iter().filter_map(|word| word.to_str()) {
        let _ = (hostlist::expand(word), JobId::parse(word), file_pattern::expand(word, names));
        let _ = (time::parse_limit_min(word), time::parse_point_ms(word, 1_800_000_000_000));
        let _ = (values::parse_memory_mib(word), values::parse_signal(word));
    }
});
