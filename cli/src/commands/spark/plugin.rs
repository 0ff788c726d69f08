//! Spark's plug-in (`integrations/spark`), which drivers and executors load as a Java agent. That way it gets onto the
//! class path without replacing the user's own settings for that.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::io::{self, Write as _};
use std::path::PathBuf;
use std::{env, fs};

use super::error::SparkError;
use super::installation::{Spark, sandbox, variable};

/// It is in the binary, so that it is wherever that is: on a laptop, and in any image.
const PLUGIN: &[u8] = include_bytes!("../../../../integrations/spark/prebuilt/headroom-spark.jar");

/// The JVM options of the variable `name`, and that for the plug-in. `argument`: for `Agent.java`, with its `=`.
pub(super) fn java_options(name: &str, argument: &str) -> Result<String, SparkError> {
    let given = env::var(name).unwrap_or_default();
    let options = format!("{given} \"-javaagent:{}{argument}\"", write()?.display());
    Ok(options.trim_start().to_owned())
}

/// One that was installed by hand comes first on the class path.
pub(super) fn check_installed(spark: &Spark) -> Result<(), SparkError> {
    let installed = spark.home.join("jars/headroom-spark.jar");
    if fs::read(&installed).is_ok_and(|bytes| bytes != PLUGIN) {
        return Err(SparkError::OtherPlugin(installed));
    }
    Ok(())
}

fn write() -> Result<PathBuf, SparkError> {
    let cache = variable("XDG_CACHE_HOME").or_else(|| Some(env::home_dir()?.join(".cache")));
    let dir = sandbox().or(cache).unwrap_or_default().join("headroom");
    let mut hash = DefaultHasher::new();
    PLUGIN.hash(&mut hash);
    let jar = dir.join(format!("headroom-spark-{:016x}.jar", hash.finish()));
    let write = || {
        fs::create_dir_all(&dir)?;
        // Another driver may be reading it.
        let mut file = tempfile::NamedTempFile::new_in(&dir)?;
        file.write_all(PLUGIN)?;
        file.persist(&jar).map(drop).map_err(io::Error::from)
    };
    if !fs::read(&jar).is_ok_and(|bytes| bytes == PLUGIN) {
        write().map_err(SparkError::file("write", &jar))?;
    }
    Ok(jar)
}
