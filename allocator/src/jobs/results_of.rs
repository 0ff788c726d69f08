//! `--input-from`: the results of a job as one input file. The store has only its parts, and each node joins them.

use headroom_jobs::{engine::Engine, job::Job};
use headroom_proto::v1;
use headroom_server::store::ObjectId;

/// It changes when the job is retried.
pub(super) fn id(job: &Job) -> ObjectId {
    let header = job.header();
    let description =
        format!("results of job {} {} {}", header.number, header.submitted_ms, header.sequence);
    ObjectId::derived(&job.summary().owner, &description)
}

/// `None`: no live job takes results that have this ID.
pub(crate) fn parts(engine: &Engine, wanted: &ObjectId) -> Option<Vec<v1::InputPart>> {
    let job = engine
        .sources()
        .into_iter()
        .filter_map(|number| engine.job(number))
        .find(|job| id(job) == *wanted)?;
    let files = job
        .result_files()
        .map(|file| v1::InputPart { directory: file.directory, id: file.archive.id.clone() });
    // The directory is there also if the job has left nothing.
    Some(
        [v1::InputPart { directory: job.summary().name.clone(), id: String::new() }]
            .into_iter()
            .chain(files)
            .collect(),
    )
}
