//! Addresses of allocators and ensembles, as people write them.
#![no_main]

use headroom_client::discovery::{Address, EnsembleUrl, settings_error};
use libfuzzer_sys::fuzz_target;

const PASSWORD: &str = "hunter2";

fuzz_target!(|text: &str| {
    if let Ok(address) = text.parse::<Address>() {
        assert_eq!(address.to_string().parse(), Ok(address));
    }
    let _ = settings_error(text);
    // Options name files, and no input may choose which ones are read.
    if text.contains(PASSWORD) || text.contains('?') {
        return;
    }
    let said = match format!("zk://me:{PASSWORD}@{text}").parse::<EnsembleUrl>() {
        Ok(url) => format!("{url} {url:?} {}", url.first_member()),
        Err(problem) => problem,
    };
    assert!(!said.contains(PASSWORD), "{said}");
});
