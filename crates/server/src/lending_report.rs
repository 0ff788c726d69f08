//! What lending has won and cost in each hour of the last 90 days, for people. No decision reads it.
//!
//! The allocator has a report of the cluster, and each agent one of its node.
//!
//! Agents report counters that only grow: the CPU time of each lent task, and the guard's actions. The
//! increase of a counter and its new value are stored in one transaction, so a reading can come late or
//! twice.
//!
//! | what may fail | what follows |
//! |---|---|
//! | the allocator | the next reading adds what was missed; tasks that finished in its last second may lack their end |
//! | an agent | a task's counter is its cgroup's and goes on; the guard's actions since the last reading are missing, and in the node's report the tasks that finished since then |
//! | the disk | the log says so, and the next write makes up for it |
//! | the file is damaged | it is set aside, and the report begins again |
//! | another allocator leads | each has its own file, without the tasks that ran only under the other one |

pub mod counter;
pub mod recorder;
pub mod store;
pub mod summary;
pub mod user_hours;
