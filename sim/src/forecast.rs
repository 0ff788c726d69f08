//! Evaluates forecasts on a trace: what they would have saved and risked.
//!
//! A [`Placement`] assigns the trace's tasks to machines. Each predictor ([`Fleet`]) receives the
//! usage step by step, and its predictions are compared with what really followed ([`Metrics`]).
//! `docs/guides/evaluating-forecasts.md` explains the metrics.

mod arguments;
mod comparison;
mod error;
mod fleet;
mod metrics;
mod oracle;
mod output;
mod placed_trace;
mod placement;
mod plot;
mod predictors;
mod present_tasks;
mod progress;
pub mod published;
mod shared_calibration;

pub use arguments::{Arguments, RunContext, run};
pub use comparison::{Comparison, Row, Terms};
pub use error::ForecastError;
pub use fleet::{Fleet, Independent};
pub use metrics::{AtTarget, Metrics};
pub use placed_trace::{Grid, Horizon, PlacedTrace};
pub use placement::{Placement, Rule};
pub use predictors::{NamedPredictor, Setting, all, named};
pub use present_tasks::PresentTasks;
pub use shared_calibration::SharedCalibration;
