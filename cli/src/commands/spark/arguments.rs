//! The command line of Spark's `spark-submit`. Only what decides where the driver runs is read; all else passes through.

use std::collections::BTreeMap;

use super::error::SparkError;

/// The settings of files such as `spark-defaults.conf`.
pub(super) type Properties = BTreeMap<String, String>;

/// Spark's flags without a value.
const SWITCHES: [&str; 7] =
    ["--help", "-h", "--verbose", "-v", "--version", "--supervise", "--load-spark-defaults"];
/// Flags and settings whose values are lists of files.
const FILE_FLAGS: [&str; 7] = [
    "--py-files",
    "--jars",
    "--files",
    "--archives",
    "--properties-file",
    "--extra-properties-file",
    "--keytab",
];
/// Each with the flag that overrides it.
const FILE_SETTINGS: [(&str, &str); 4] = [
    ("spark.submit.pyFiles", "--py-files"),
    ("spark.jars", "--jars"),
    ("spark.files", "--files"),
    ("spark.archives", "--archives"),
];
/// Flags that Spark ignores with some masters, or that this command reads, with their settings.
const SETTING_FLAGS: [(&str, &str); 2] =
    [("--num-executors", "spark.executor.instances"), ("--driver-cores", "spark.driver.cores")];
const CONF: &str = "--conf";
pub(super) const IMAGE_SETTING: &str = "spark.headroom.image";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DeployMode {
    Client,
    Cluster,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Submission {
    pub(super) image: Option<String>,
    pub(super) env: Vec<String>,
    pub(super) prints_env: bool,
    pub(super) deploy_mode: Option<DeployMode>,
    /// Spark's, each with its value.
    pub(super) flags: Vec<(String, Option<String>)>,
    /// Its file, and then its arguments.
    pub(super) application: Vec<String>,
}

impl Submission {
    /// Adds a command line, in which this command's own flags may stand between Spark's.
    pub(super) fn with(mut self, arguments: &[String]) -> Result<Self, SparkError> {
        let mut words = arguments.iter().peekable();
        while let Some(word) = words.next_if(|word| word.starts_with('-')) {
            if word == "--print-env" {
                self.prints_env = true;
            } else if SWITCHES.contains(&word.as_str()) {
                self.flags.push((word.clone(), None));
            } else if let Some((flag, value)) = word.split_once('=') {
                self.add(flag, value)?;
            } else {
                self.add(
                    word,
                    words.next().ok_or_else(|| SparkError::MissingValue(word.clone()))?,
                )?;
            }
        }
        self.application = words.cloned().collect();
        Ok(self)
    }

    fn add(&mut self, flag: &str, value: &str) -> Result<(), SparkError> {
        if let Some((_, setting)) = SETTING_FLAGS.iter().find(|(known, _)| *known == flag) {
            return self.add(CONF, &format!("{setting}={value}"));
        }
        match (flag, value.split_once('=')) {
            ("-c", _) => self.add(CONF, value)?,
            (CONF, Some((IMAGE_SETTING, image))) => self.add("--image", image)?,
            (CONF, Some(("spark.submit.deployMode", mode))) => self.add("--deploy-mode", mode)?,
            (CONF, Some(("spark.master", master))) => self.add("--master", master)?,
            ("--image", _) => self.image = Some(value.to_owned()),
            ("--env", _) => self.env.push(value.to_owned()),
            ("--master", _) => return Err(SparkError::OtherMaster(value.to_owned())),
            ("--deploy-mode", _) => {
                self.deploy_mode = Some(match value {
                    "client" => DeployMode::Client,
                    "cluster" => DeployMode::Cluster,
                    _ => return Err(SparkError::DeployMode(value.to_owned())),
                });
            }
            _ => self.flags.push((flag.to_owned(), Some(value.to_owned()))),
        }
        Ok(())
    }

    pub(super) fn runs_driver_as_job(&self) -> bool {
        let usual = if self.image.is_some() { DeployMode::Cluster } else { DeployMode::Client };
        !self.prints_env && self.deploy_mode.unwrap_or(usual) == DeployMode::Cluster
    }

    pub(super) fn has(&self, flag: &str) -> bool {
        self.flags.iter().any(|(name, _)| name == flag)
    }

    pub(super) fn values(&self, flag: &str) -> impl Iterator<Item = &str> {
        let named = self.flags.iter().filter(move |(name, _)| name == flag);
        named.filter_map(|(_, value)| value.as_deref())
    }

    pub(super) fn value(&self, flag: &str) -> Option<&str> {
        self.values(flag).last()
    }

    fn conf(&self, name: &str) -> Option<&str> {
        let pairs = self.values(CONF).filter_map(|pair| pair.split_once('='));
        pairs.filter(|(key, _)| key.trim() == name).last().map(|(_, value)| value.trim())
    }

    /// From `--conf`, or else from `properties`.
    pub(super) fn setting<'a>(&'a self, name: &str, properties: &'a Properties) -> Option<&'a str> {
        self.conf(name).or(properties.get(name).map(String::as_str))
    }

    pub(super) fn setting_names<'a>(
        &'a self,
        properties: &'a Properties,
    ) -> impl Iterator<Item = &'a str> {
        let pairs = self.values(CONF).filter_map(|pair| pair.split_once('='));
        pairs.map(|(name, _)| name.trim()).chain(properties.keys().map(String::as_str))
    }

    /// Moves the lists of files that apply from `properties` to the command line, where they can be replaced.
    pub(super) fn add_files_of(&mut self, properties: &Properties) {
        for (setting, flag) in FILE_SETTINGS {
            if let Some(files) = properties.get(setting)
                && !self.has(flag)
                && self.conf(setting).is_none()
            {
                self.flags.push((CONF.to_owned(), Some(format!("{setting}={files}"))));
            }
        }
    }

    /// Replaces the name of each file that Spark is given.
    pub(super) fn map_files(&mut self, mut replace: impl FnMut(&str) -> String) {
        let mut replace_all = |list: &str| {
            let one = |file: &str| match file.split_once('#') {
                Some((file, alias)) => format!("{}#{alias}", replace(file)),
                None => replace(file),
            };
            list.split(',').filter(|file| !file.is_empty()).map(one).collect::<Vec<_>>().join(",")
        };
        for (flag, value) in &mut self.flags {
            let Some(value) = value else { continue };
            if FILE_FLAGS.contains(&flag.as_str()) {
                *value = replace_all(value);
            } else if let Some((name, list)) = value.split_once('=')
                && flag == CONF
                && FILE_SETTINGS.iter().any(|(setting, _)| *setting == name)
            {
                *value = format!("{name}={}", replace_all(list));
            }
        }
        if let Some(file) = self.application.first_mut() {
            *file = replace(file);
        }
    }

    /// Spark's flags and the application.
    pub(super) fn words(&self) -> impl Iterator<Item = String> {
        let flags = self.flags.iter().flat_map(|(flag, value)| [flag].into_iter().chain(value));
        flags.chain(&self.application).cloned()
    }
}

/// A size as Spark writes it. A number without a unit is in MiB.
pub(super) fn size_mib(setting: &'static str, text: &str) -> Result<u64, SparkError> {
    let invalid = || SparkError::Size { setting, value: text.to_owned() };
    let lower = text.to_ascii_lowercase();
    let digits = lower.trim_end_matches(char::is_alphabetic);
    let unit_kib: u64 = match &lower[digits.len()..] {
        "k" | "kb" => 1,
        "" | "m" | "mb" => 1 << 10,
        "g" | "gb" => 1 << 20,
        "t" | "tb" => 1 << 30,
        _ => return Err(invalid()),
    };
    let number: u64 = digits.parse().map_err(|_| invalid())?;
    Ok(number.checked_mul(unit_kib).ok_or_else(invalid)? >> 10)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Submission, SparkError> {
        Submission::default().with(&line.split(' ').map(str::to_owned).collect::<Vec<_>>())
    }

    fn words(submission: &Submission) -> String {
        submission.words().collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn own_flags_count_only_before_the_application() {
        let line = "--future=1 -v --image i --num-executors 4 -c a=b etl.py --image j --master m";
        let submission = parse(line).unwrap();
        assert_eq!(submission.image.as_deref(), Some("i"));
        assert_eq!(
            words(&submission),
            "--future 1 -v --conf spark.executor.instances=4 --conf a=b etl.py --image j --master m"
        );
    }

    #[test]
    fn an_image_makes_the_driver_a_job_unless_it_is_told_otherwise() {
        for (line, is_job) in [
            ("a.py", false),
            ("--image i a.py", true),
            ("--conf spark.headroom.image=i a.py", true),
            ("--image i --deploy-mode client a.py", false),
            ("--image i --print-env", false),
            ("--conf spark.submit.deployMode=cluster a.py", true),
        ] {
            assert_eq!(parse(line).unwrap().runs_driver_as_job(), is_job, "{line}");
        }
        for line in ["--master yarn a.py", "--deploy-mode both a.py", "--jars"] {
            assert!(parse(line).unwrap_err().is_usage(), "{line}");
        }
    }

    #[test]
    fn files_are_replaced_wherever_spark_takes_them() {
        let mut submission =
            parse("--jars a,b --archives c#d --conf spark.files=e --name f g h").unwrap();
        submission.map_files(str::to_uppercase);
        assert_eq!(
            words(&submission),
            "--jars A,B --archives C#d --conf spark.files=E --name f G h"
        );
    }

    #[test]
    fn conf_counts_more_than_the_properties_file() {
        let properties = [("a", "3"), ("b", "4"), ("spark.jars", "j"), ("spark.files", "f")];
        let properties = properties.map(|(name, value)| (name.into(), value.into())).into();
        let mut submission = parse("--conf a=1 --conf a=2 --jars k x.py").unwrap();
        let setting = |name| submission.setting(name, &properties);
        assert_eq!(["a", "b", "c"].map(setting), [Some("2"), Some("4"), None]);
        submission.add_files_of(&properties);
        assert!(words(&submission).ends_with("a=2 --jars k --conf spark.files=f x.py"));
    }

    #[test]
    fn sizes_have_sparks_units() {
        let sizes = ["512", "2G", "2048kb", "1.5g", "g", "99999999999999t"];
        let read = sizes.map(|text| size_mib("size", text).ok());
        assert_eq!(read, [Some(512), Some(2048), Some(2), None, None, None]);
    }
}
