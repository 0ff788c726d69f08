//! What the tasks of an MPI program tell each other, and the answers to their lines.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use tokio::sync::Barrier;

/// Maximum lengths of keys and values. The server sends them to programs. They are those of MPICH's own server.
const KEY_BYTES: usize = 64;
const VALUE_BYTES: usize = 1_024;
/// Maximum number of values that the tasks can share, for each task.
const VALUES: usize = 1_000;

/// For one start of a gang.
#[derive(Debug)]
pub(super) struct KeyValueStore {
    /// MPICH names the memory that tasks of one node share after it. So no two starts have the same.
    name: String,
    size: usize,
    values: Mutex<BTreeMap<String, String>>,
    barrier: Barrier,
}

impl KeyValueStore {
    pub(super) fn new(name: String, size: usize) -> Self {
        Self { name, size, values: Mutex::default(), barrier: Barrier::new(size) }
    }

    /// The answer to a line of a task; none for what this server can't do.
    pub(super) async fn answer(&self, line: &str, rank: usize) -> Option<String> {
        let size = self.size;
        Some(match field(line, "cmd")? {
            "initack" => {
                let words = "cmd=initack\ncmd=set size=";
                format!("{words}{size}\ncmd=set rank={rank}\ncmd=set debug=0")
            }
            "init" => "cmd=response_to_init pmi_version=1 pmi_subversion=1 rc=0".into(),
            "get_maxes" => format!(
                "cmd=maxes kvsname_max={KEY_BYTES} keylen_max={KEY_BYTES} vallen_max={VALUE_BYTES}"
            ),
            "get_appnum" => "cmd=appnum appnum=0".into(),
            "get_universe_size" => format!("cmd=universe_size size={size}"),
            "get_my_kvsname" => format!("cmd=my_kvsname kvsname={}", self.name),
            "put" => self.put(field(line, "key")?, line.split_once(" value=")?.1),
            "get" => match self.values().get(field(line, "key")?) {
                Some(value) => format!("cmd=get_result rc=0 msg=success value={value}"),
                None => "cmd=get_result rc=-1 msg=key_not_found".into(),
            },
            "barrier_in" => {
                self.barrier.wait().await;
                "cmd=barrier_out".into()
            }
            "finalize" => "cmd=finalize_ack".into(),
            _ => return None,
        })
    }

    fn put(&self, key: &str, value: &str) -> String {
        let mut values = self.values();
        if values.len() >= self.size * VALUES {
            return "cmd=put_result rc=-1 msg=too_many_values".into();
        }
        values.insert(key.to_owned(), value.to_owned());
        "cmd=put_result rc=0 msg=success".into()
    }

    fn values(&self) -> MutexGuard<'_, BTreeMap<String, String>> {
        self.values.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A word of a line, such as `cmd=NAME`.
pub(super) fn field<'a>(line: &'a str, name: &str) -> Option<&'a str> {
    line.split(' ').find_map(|word| word.strip_prefix(name)?.strip_prefix('='))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::pin::pin;
    use std::task::{Context, Poll, Waker};

    /// `None`: it waits for other tasks.
    fn answer(store: &KeyValueStore, line: &str) -> Option<Option<String>> {
        match pin!(store.answer(line, 0)).poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(answer) => Some(answer),
            Poll::Pending => None,
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn a_value_comes_back_and_no_line_gets_two_answers(
            key in "[^ \n]{1,64}", value in "[^\n]{0,200}",
            noise in "(cmd=(put|get|init|barrier_in|get_my_kvsname)|key=|value=|[^\n]| ){0,9}",
        ) {
            let store = KeyValueStore::new("gang".into(), 2);
            let put = answer(&store, &format!("cmd=put kvsname=gang key={key} value={value}")).flatten();
            prop_assert_eq!(put.as_deref(), Some("cmd=put_result rc=0 msg=success"));
            let told = answer(&store, &format!("cmd=get kvsname=gang key={key}")).flatten();
            prop_assert_eq!(told, Some(format!("cmd=get_result rc=0 msg=success value={value}")));
            let told = answer(&store, &noise).flatten().unwrap_or_default();
            prop_assert!(!told.contains('\n'), "{}", told);
        }
    }
}
