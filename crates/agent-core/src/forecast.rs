//! Forecasts of peak usage, for single tasks and for a whole node.

mod average;
mod calibration;
mod digest;
mod headroom;
mod machine;
mod maximum_ring;
mod node;
mod predictor;
mod quality;
mod risk;
mod score_histogram;
mod seasonal;
mod settings;

pub use average::{Average, Averaging};
pub use calibration::{Calibration, Outcome};
pub use headroom::{Calibrations, Headroom, HeadroomSettings};
pub use machine::MachineForecast;
pub use node::{NodeForecast, NodeTask};
pub use predictor::{Predictor, Step, TaskSample};
pub use seasonal::Features;
pub use settings::Settings;
