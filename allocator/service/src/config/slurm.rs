//! The settings for Slurm's commands.

use headroom_proto::v1;
use serde::Deserialize;
use std::collections::BTreeMap;

/// The kind of resources that a Slurm job runs on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Partition {
    Lent,
    Guaranteed,
}

/// `[slurm_aliases]`
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct SlurmAliases {
    /// Further names for `--partition`.
    pub partitions: BTreeMap<String, SlurmAlias>,
    /// Names for `--qos`.
    pub qos: BTreeMap<String, SlurmAlias>,
    /// Names for `--reservation`.
    pub reservations: BTreeMap<String, SlurmAlias>,
    /// Further features for `--constraint` and types of GPUs, each with the constraint that it stands for. With `""`,
    /// every node has the feature.
    pub features: BTreeMap<String, String>,
}

/// Where the jobs run that use a name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct SlurmAlias {
    /// `"lent"` or `"guaranteed"`. Default: the name chooses no partition.
    pub partition: Option<Partition>,
    /// The nodes that it allows, in the form of `sbatch --constraint`. Default: all.
    pub constraint: String,
}

impl From<&SlurmAliases> for v1::SlurmAliases {
    fn from(aliases: &SlurmAliases) -> Self {
        Self {
            partitions: to_wire(&aliases.partitions),
            qos: to_wire(&aliases.qos),
            reservations: to_wire(&aliases.reservations),
            features: aliases.features.clone(),
        }
    }
}

fn to_wire(aliases: &BTreeMap<String, SlurmAlias>) -> BTreeMap<String, v1::SlurmAlias> {
    let convert = |alias: &SlurmAlias| v1::SlurmAlias {
        is_lent: alias.partition.map(|partition| partition == Partition::Lent),
        constraint: alias.constraint.clone(),
    };
    aliases.iter().map(|(name, alias)| (name.clone(), convert(alias))).collect()
}
