//! Paths of the HTTP servers, from the route tables that the running daemons log.

use super::Surface;
use headroom_tests::{Cluster, Settings};

const LOG: &str = "[log]\nlevel = 'info,routes=trace'\n";
/// gRPC has its own list, the web UI's calls are private, and the last are Mesos' other spellings of each path.
const UNLISTED: [&str; 5] = ["/grpc.", "/headroom.", "/page/", "/{", "/master/"];

pub(crate) fn all() -> Surface {
    let cluster = Cluster::start_separately(&Settings::quick().allocator(LOG).agent(LOG));
    let mut found = Surface::new();
    for (name, log) in [("allocator", cluster.allocator().log()), ("agent", cluster.agent().log())]
    {
        let table = log.lines().find(|line| line.contains("Router {")).expect("a route table");
        let paths = table.split('"').filter(|text| text.starts_with('/'));
        let listed = paths.filter(|path| !UNLISTED.iter().any(|start| path.starts_with(start)));
        // Every table has `/` for its fallback.
        let plain = listed.filter(|path| {
            !path.ends_with("{*rest}")
                && (!path.ends_with('/') || (name, *path) == ("allocator", "/"))
        });
        found.extend(plain.map(|path| format!("{name} serves {path}")));
    }
    found
}

pub(crate) fn is_one(line: &str) -> bool {
    line.contains(" serves /")
}
