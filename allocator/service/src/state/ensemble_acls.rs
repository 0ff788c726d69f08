//! Who may read and write the cluster's nodes on the ensemble (ZooKeeper's ACLs).
//!
//! | node | if the cluster is closed, or the URL has a password |
//! |---|---|
//! | the cluster's path, and the election's nodes | all may read, so that Mesos' clients find the leader |
//! | the registry's own node, and its parent | all may read, so that an allocator learns which key it needs |
//! | the records | only the allocators |
//!
//! The cluster's path is changed last. So a leader that dies on the way leaves the work to the next one.

use headroom_client::discovery::READABLE_ACL;
use headroom_zookeeper::registry::{REPLICAS, ROOT};
use tracing::{info, warn};
use zookeeper_client::{Acls, Client, Error, Permission};

/// Requests that are under way at once.
const AT_ONCE: usize = 256;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Audience {
    Everybody,
    Allocators,
}

impl Audience {
    /// `key`: the one that the cluster demands, if it is closed.
    pub(super) const fn of_cluster(key: Option<&str>) -> Self {
        if key.is_some() { Self::Allocators } else { Self::Everybody }
    }

    pub(super) fn acl(self, path: &str) -> Acls<'static> {
        match self {
            Self::Everybody => Acls::anyone_all(),
            Self::Allocators if ["/", REPLICAS, ROOT].contains(&path) => Acls::new(&READABLE_ACL),
            Self::Allocators => Acls::creator_all(),
        }
    }

    /// Gives all nodes their rights, unless the cluster's path says that they have them.
    pub(super) async fn apply(self, client: &Client) -> Result<(), Error> {
        let (acls, _) = client.get_acl("/").await?;
        let is_open = acls
            .iter()
            .any(|acl| acl.scheme() == "world" && acl.permission().has(Permission::CREATE));
        // Rights that an administrator has set stay.
        let is_ours = acls.iter().any(|acl| acl.id().starts_with("headroom-cluster:"));
        let must_change = if self == Self::Allocators { is_open } else { is_ours };
        if !must_change {
            return Ok(());
        }
        let paths = registry_paths(client).await?;
        for some in paths.chunks(AT_ONCE) {
            let requests: Vec<_> =
                some.iter().map(|it| client.set_acl(it, &self.acl(it), None)).collect();
            for request in requests {
                match request.await {
                    Ok(_) | Err(Error::NoNode) => {}
                    Err(error) => return Err(error),
                }
            }
        }
        match client.set_acl("/", &self.acl("/"), None).await {
            Ok(_) => info!(nodes = paths.len(), audience = ?self, "set the ACLs on the ensemble"),
            Err(Error::NoAuth) => {
                warn!("the ACL of the cluster's path lets everybody enter the election")
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }
}

async fn registry_paths(client: &Client) -> Result<Vec<String>, Error> {
    let mut paths = vec![REPLICAS.to_owned()];
    let mut listed = 0;
    while listed < paths.len() {
        let some = paths[listed..paths.len().min(listed + AT_ONCE)].to_vec();
        listed += some.len();
        let requests: Vec<_> = some.iter().map(|path| (path, client.list_children(path))).collect();
        for (path, request) in requests {
            match request.await {
                Ok(names) => paths.extend(names.iter().map(|name| format!("{path}/{name}"))),
                Err(Error::NoNode) => {}
                Err(error) => return Err(error),
            }
        }
    }
    Ok(paths)
}
