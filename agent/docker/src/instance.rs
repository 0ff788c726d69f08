//! Containers that are replicas of a Compose service. An instance outlives its containers: each next one gets the same
//! anonymous volumes and the same pair of addresses, and after a crash the same files.
//!
//! | what may fail | what follows |
//! |---|---|
//! | the supervisor or the node, at any time | volumes stay: Docker has them, and their labels say whose they are |
//! | the agent, or the allocator | redirects stay: the supervisors keep them |
//! | the successor, before it is ready | connections never left its predecessor |
//! | the successor, after it took over | they return to the predecessor if that still runs |
//! | the predecessor, before its successor is ready | they go to the successor, ready or not |
//! | the allocator starts an instance whose last container still runs | the new one waits for its exit |

pub(super) mod addresses;
mod adoption;
pub(super) mod conflicts;
pub(super) mod health;
pub(super) mod listing;
mod readiness;
mod redirects;
pub(super) mod routing;
pub(super) mod saved_files;
pub(super) mod volumes;
