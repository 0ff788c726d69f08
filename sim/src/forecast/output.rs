//! Formats a comparison as a table, JSON or CSV.

use super::{Comparison, Metrics, NamedPredictor, Row};
use comfy_table::{CellAlignment, ContentArrangement, Table, presets};
use std::{fmt::Write as _, time::Duration};

/// One JSON object on one line.
pub(super) fn json(comparison: &Comparison) -> String {
    let mut text = serde_json::to_string(comparison).unwrap_or_default();
    text.push('\n');
    text
}

const COLUMNS: [&str; 15] = [
    "horizon_s",
    "predictor",
    "machine_steps",
    "violations",
    "violations_median",
    "violations_p90",
    "severity",
    "severity_when_violated",
    "savings",
    "savings_machine_mean",
    "oracle_savings",
    "oracle_share",
    "now_overload",
    "held_per_used",
    "savings_at_target",
];

/// A header and one line for each row. Absent metrics are empty.
pub(super) fn csv(comparison: &Comparison) -> String {
    let mut text = COLUMNS.join(",");
    text.push('\n');
    for row in &comparison.rows {
        let _ = write!(text, "{},{}", row.horizon_s, row.predictor);
        match &row.metrics {
            None => text.push_str(&",".repeat(COLUMNS.len() - 2)),
            Some(metrics) => {
                let _ = write!(text, ",{}", metrics.machine_steps);
                for metric in numbers(metrics) {
                    text.push(',');
                    if let Some(metric) = metric {
                        let _ = write!(text, "{metric:.6}");
                    }
                }
            }
        }
        text.push('\n');
    }
    text
}

fn numbers(metrics: &Metrics) -> [Option<f64>; 12] {
    [
        Some(metrics.violations),
        Some(metrics.violations_median),
        Some(metrics.violations_p90),
        Some(metrics.severity),
        metrics.severity_when_violated,
        Some(metrics.savings),
        Some(metrics.savings_machine_mean),
        Some(metrics.oracle_savings),
        metrics.oracle_share,
        Some(metrics.now_overload),
        metrics.held_per_used,
        metrics.at_target.map(|at| at.savings),
    ]
}

/// One table for each horizon.
pub(super) fn table(comparison: &Comparison, predictors: &[NamedPredictor]) -> String {
    let mut text = head(comparison);
    let mut horizons: Vec<u64> = comparison.rows.iter().map(|row| row.horizon_s).collect();
    horizons.dedup();
    for horizon_s in horizons {
        let rows: Vec<&Row> =
            comparison.rows.iter().filter(|row| row.horizon_s == horizon_s).collect();
        let span = humantime::format_duration(Duration::from_secs(horizon_s));
        if rows.iter().all(|row| row.metrics.is_none()) {
            let _ = writeln!(text, "\nhorizon {span}: the trace is too short");
            continue;
        }
        let oracle = rows.first().and_then(|row| row.metrics.as_ref());
        let oracle = oracle.map_or(0.0, |metrics| metrics.oracle_savings);
        let _ = writeln!(text, "\nhorizon {span}: a perfect forecast saves {oracle:.3}");
        let _ = writeln!(text, "{}", one_horizon(&rows, comparison.target));
    }
    let about: Vec<String> =
        predictors.iter().map(|one| format!("{}: {}", one.name, one.about)).collect();
    let _ = writeln!(text, "\n{}", about.join("\n"));
    text
}

fn head(comparison: &Comparison) -> String {
    let mut text = format!(
        "{} tasks on {} machines (seed {}), {} steps of {} s, the first {} s not evaluated; \
         {:.1} % of the limits used\n{}\n",
        comparison.tasks,
        comparison.machines,
        comparison.seed,
        comparison.steps,
        comparison.step_s,
        comparison.skipped_s,
        comparison.used_share * 100.0,
        comparison.repairs,
    );
    if comparison.oversized_tasks > 0 {
        let _ = writeln!(text, "{} tasks are larger than a machine", comparison.oversized_tasks);
    }
    text
}

fn one_horizon(rows: &[&Row], target: f64) -> Table {
    let mut table = Table::new();
    table.load_preset(presets::NOTHING).set_content_arrangement(ContentArrangement::Disabled);
    let at_target = format!("SAVED AT {} %", target * 100.0);
    table.set_header([
        "PREDICTOR",
        "VIOLATED",
        "P90 MACHINE",
        "SEVERITY",
        "SAVED",
        "OF ORACLE",
        "NOW OVER",
        "HELD/USED",
        &at_target,
    ]);
    for row in rows {
        let Some(metrics) = &row.metrics else { continue };
        let maybe = |metric: Option<f64>, digits: usize| {
            metric.map_or_else(|| "-".to_owned(), |metric| format!("{metric:.digits$}"))
        };
        table.add_row([
            row.predictor.to_owned(),
            format!("{:.4}", metrics.violations),
            format!("{:.4}", metrics.violations_p90),
            format!("{:.4}", metrics.severity),
            format!("{:.3}", metrics.savings),
            maybe(metrics.oracle_share, 2),
            format!("{:.4}", metrics.now_overload),
            maybe(metrics.held_per_used, 2),
            maybe(metrics.at_target.map(|at| at.savings), 3),
        ]);
    }
    for column in table.column_iter_mut().skip(1) {
        column.set_cell_alignment(CellAlignment::Right);
    }
    table
}
