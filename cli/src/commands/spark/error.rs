//! Why Spark cannot start.

use std::io;
use std::path::PathBuf;

use crate::failure::Failure;

#[derive(Debug, thiserror::Error)]
pub(super) enum SparkError {
    #[error("{0} needs a value")]
    MissingValue(String),
    #[error(
        "--master {0}: this command sets the master; leave it out, or use Spark's own spark-submit"
    )]
    OtherMaster(String),
    #[error("--deploy-mode {0}: it is client or cluster")]
    DeployMode(String),
    #[error("{setting} is {value:?}; write a size such as 512m or 4g")]
    Size { setting: &'static str, value: String },
    #[error("{setting} is {value:?}; write a number above 0, such as 0.2")]
    Factor { setting: &'static str, value: String },
    #[error("{0} is set, but Headroom has no other resource for Spark than gpu; remove it")]
    UnknownResource(String),
    #[error(
        "a driver in an image would not read {file}; add --properties-file {file}, or unset {variable} for the image's settings"
    )]
    UnreadDefaults { file: PathBuf, variable: &'static str },
    #[error(
        "{0} and {1} have the same name, and Spark keeps its files in one directory; rename one"
    )]
    SameName(PathBuf, PathBuf),
    #[error("name the application, such as etl.py")]
    NoApplication,
    #[error(
        "no Spark is installed here: SPARK_HOME, the PATH and Python have none; install pyspark, or use an --image that has Spark"
    )]
    NoSpark,
    #[error(
        "{0} has no jars/spark-core_*.jar here; install Spark in a home that the nodes share, or use an --image that has Spark"
    )]
    NotSpark(PathBuf),
    #[error(
        "{0} is the plug-in of another release; remove it, because this command brings its own"
    )]
    OtherPlugin(PathBuf),
    #[error("{home} is Spark {version}; use Spark 3.5 or 4")]
    Unsupported { home: PathBuf, version: String },
    #[error(
        "{home} is Spark {found}, but the driver runs Spark {wanted}; use the same, or run the driver in the image with --deploy-mode cluster"
    )]
    OtherSpark { home: PathBuf, found: String, wanted: String },
    #[error(
        "no Java is installed here: {0}; install it in a home that the nodes share, or use an --image that has Java"
    )]
    NoJava(String),
    #[error(
        "the driver at {address} cannot be reached from here: {source}; run it as a job with --deploy-mode cluster"
    )]
    DriverUnreachable { address: String, source: io::Error },
    #[error(
        "no node can work in {directory}; submit from a directory that the nodes share, or use --image{problems}"
    )]
    NotShared { directory: String, problems: String },
    #[error("no node has said whether it shares {0}; see `headroom status`, and try again")]
    SilentNodes(String),
    #[error("cannot {action} {path}: {source}")]
    File { action: &'static str, path: PathBuf, source: io::Error },
}

impl From<SparkError> for Failure {
    fn from(error: SparkError) -> Self {
        let message = error.to_string();
        if error.is_usage() {
            Self::Usage(message)
        } else {
            Self::Call { action: "cannot start Spark", message }
        }
    }
}

impl SparkError {
    pub(super) fn file(
        action: &'static str,
        path: impl Into<PathBuf>,
    ) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::File { action, path: path.into(), source }
    }

    pub(super) const fn is_usage(&self) -> bool {
        matches!(
            self,
            Self::MissingValue(_)
                | Self::OtherMaster(_)
                | Self::DeployMode(_)
                | Self::Size { .. }
                | Self::Factor { .. }
                | Self::UnknownResource(_)
                | Self::UnreadDefaults { .. }
                | Self::SameName(..)
                | Self::NoApplication
        )
    }
}
