//! Any settings are taken or refused, and what is taken can be used.

use super::*;
use proptest::prelude::*;

const KEYS: [&str; 14] = [
    "cpus",
    "memory_mib",
    "disk_mib",
    "gpus",
    "reserved",
    "hostname",
    "ebpf_slots",
    "forecast_target",
    "forecast_horizon_s",
    "forecast_young_s",
    "log_file_mib",
    "fetch_cache_mib",
    "fetch_stall_s",
    "unheard",
];
const VALUES: &str = r#"-?[0-9]{1,20}(\.[0-9]{1,3}|e[0-9]{1,3})?|-?(inf|nan)|"(cpus|mem|ports|)(\([a-z*]{0,3}\))?:?[\[0-9,;\]-]{0,22}"|"\PC{0,9}""#;

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn any_settings_are_taken_or_refused(
        entries in prop::collection::btree_map(prop::sample::select(&KEYS[..]), VALUES, 1..4),
    ) {
        let lines = entries.iter().map(|(key, value)| format!("{key} = {value}\n"));
        let config = toml::from_str::<Config>(&lines.collect::<String>());
        if let Some(config) = config.ok().filter(|config| config.validate().is_ok()) {
            let _ = (config.rotation(), config.fetch(), config.forecast().forecast(None));
            prop_assert!(config.reservations().is_ok() && config.cpus.is_none_or(f64::is_finite));
        }
    }
}
