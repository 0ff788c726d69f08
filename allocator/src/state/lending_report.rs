//! What lending has won and cost in each hour of the last 90 days, for people. No decision reads it.
//!
//! Agents report counters that only grow: the CPU time of each lent task, and the guard's actions. The
//! increase of a counter and its new value are stored in one transaction, so a reading can come late or
//! twice.
//!
//! | what may fail | what follows |
//! |---|---|
//! | the allocator | the next reading adds what was missed; tasks that finished in its last second may lack their end |
//! | an agent | a task's counter is its cgroup's and goes on; the guard's actions since the last reading are missing |
//! | the disk | the log says so, and the next write makes up for it |
//! | the file is damaged | it is set aside, and the report begins again |
//! | another allocator leads | each has its own file, without the tasks that ran only under the other one |

pub(crate) mod counter;
pub(crate) mod recorder;
pub(crate) mod store;
pub(crate) mod summary;
pub(crate) mod user_hours;
