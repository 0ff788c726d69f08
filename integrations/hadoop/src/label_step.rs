//! The node label of lent NodeManagers, and the steps that set it up.

pub(crate) const LABEL: &str = "lent";

/// What the team's administrator has to do.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LabelStep {
    #[error("set {property} to {value} in the ResourceManager's yarn-site.xml, and restart it")]
    SetProperty { property: &'static str, value: &'static str },
    #[error(
        "run `yarn rmadmin -removeFromClusterNodeLabels {LABEL}`, because that label is exclusive"
    )]
    RemoveExclusiveLabel,
    #[error("run `yarn rmadmin -addToClusterNodeLabels '{LABEL}(exclusive=false)'`")]
    AddLabel,
}
