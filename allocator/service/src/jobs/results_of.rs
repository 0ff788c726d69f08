//! `--input-from`: the results of a job as one input file. The store has only its parts, and each node joins them.

use headroom_jobs::{
    engine::Engine,
    job::{Input, Job},
};
use headroom_proto::v1;
use headroom_server::store::ObjectId;

/// The jobs whose results this one has bound.
pub(super) fn inputs<'a>(
    engine: &'a Engine,
    job: &'a Job,
) -> impl Iterator<Item = (&'a Job, &'a Input)> {
    job.sources().filter_map(|source| Some((engine.job(source.number)?, source.input.as_ref()?)))
}

/// Nodes cache the joined file by it.
pub(super) fn id(source: &Job, input: &Input) -> ObjectId {
    let header = source.header();
    let mut description =
        format!("results of job {} {} {}", header.number, header.submitted_ms, input.sequence);
    if input.finished_ms > 0 {
        description += &format!(" {}", input.finished_ms);
    }
    ObjectId::derived(&source.summary().owner, &description)
}

/// `None`: no live job takes results that have this ID.
#[must_use]
pub fn parts(engine: &Engine, wanted: &ObjectId) -> Option<Vec<v1::InputPart>> {
    let mut bound = engine.unfinished_below(u64::MAX).flat_map(|job| inputs(engine, job));
    let (source, input) = bound.find(|(source, input)| id(source, input) == *wanted)?;
    let name = &source.summary().name;
    // The directory is there also if the job has left nothing.
    let mut parts = vec![v1::InputPart { directory: name.clone(), id: String::new() }];
    for (directory, archive) in source.manifest_of(input).files(name) {
        parts.push(v1::InputPart { directory, id: archive.id.clone() });
    }
    Some(parts)
}
