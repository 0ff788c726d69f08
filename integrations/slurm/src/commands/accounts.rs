//! `sacctmgr` and `sshare` list nothing: there are no accounts. Snakemake asks them when a workflow names one.

use crate::error::Error;
use std::ffi::OsString;

pub(crate) fn run(command: &str, arguments: &[OsString]) -> Result<u8, Error> {
    match command == "sshare" || arguments.iter().any(|word| word == "list" || word == "show") {
        true => Ok(0),
        false => Err(Error::Usage(
            "Headroom has no accounts; `headroom role`, `quota` and `limit` divide the cluster"
                .into(),
        )),
    }
}
