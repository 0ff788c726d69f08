//! Lists and reads nodes.

use super::{REPLICAS, ROOT, Registry, StoreError, batch, change::RECORDS};
use crate::{Failure, Session};
use std::collections::BTreeSet;

/// Nodes that one request reads. A request costs as much as reading many nodes.
const NODES_A_REQUEST: usize = 128;
/// Requests that are under way at once.
const AT_ONCE: usize = 4;

impl<S: Session> Registry<S> {
    /// The paths of all nodes of the registry.
    pub(super) async fn list(&self) -> Result<BTreeSet<String>, StoreError<S::Error>> {
        let mut nodes = BTreeSet::new();
        let Some(replicas) = self.children(REPLICAS).await? else {
            // Mesos' clients would take other nodes for masters.
            let names = self.session.children("/").await?;
            let is_foreign = |name: &String| !name.contains("info_") && *name != REPLICAS[1..];
            return match names.into_iter().find(is_foreign) {
                Some(found) => Err(StoreError::Foreign { path: "/", found }),
                None => Ok(nodes),
            };
        };
        if let Some(found) = replicas.iter().find(|path| *path != ROOT) {
            let found = found.rsplit('/').next().unwrap_or_default().to_owned();
            return Err(StoreError::Foreign { path: REPLICAS, found });
        }
        nodes.insert(REPLICAS.to_owned());
        // The registry's own node, the lists in it, the kinds of records, and the records.
        let mut folders = replicas;
        while let Some(folder) = folders.pop() {
            let children = self.children(&folder).await?.unwrap_or_default();
            if folder == ROOT || folder == RECORDS {
                folders.extend(children);
            } else {
                nodes.extend(children);
            }
            nodes.insert(folder);
        }
        Ok(nodes)
    }

    async fn children(&self, path: &str) -> Result<Option<Vec<String>>, Failure<S::Error>> {
        match self.session.children(path).await {
            Ok(names) => Ok(Some(names.into_iter().map(|name| format!("{path}/{name}")).collect())),
            Err(Failure::Missing) => Ok(None),
            Err(failure) => Err(failure),
        }
    }

    /// Path and content of the batch's parts, or of the records.
    pub(super) async fn read_all(
        &self,
        folder: &str,
    ) -> Result<Vec<(String, Vec<u8>)>, Failure<S::Error>> {
        let depth = folder.matches('/').count() + if folder == batch::NODES { 1 } else { 2 };
        let below = format!("{folder}/");
        let paths = self
            .nodes
            .iter()
            .filter(|path| path.starts_with(&below) && path.matches('/').count() == depth);
        let paths: Vec<_> = paths.map(String::as_str).collect();
        let mut found = Vec::with_capacity(paths.len());
        for some in paths.chunks(NODES_A_REQUEST * AT_ONCE) {
            let parts = some.chunks(NODES_A_REQUEST);
            let requests: Vec<_> = parts.map(|part| (part, self.session.contents(part))).collect();
            for (part, request) in requests {
                let names = part.iter().map(|path| (*path).to_owned());
                found.extend(names.zip(request.await?));
            }
        }
        Ok(found)
    }
}
