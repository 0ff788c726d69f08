//! `cargo xtask bench chart`: draws the README's chart from the reports of `bench harm --json` on standard input.

use anyhow::{Context as _, Result, ensure};
use serde_json::{Deserializer, Value};
use std::io;

use super::{report::number, summary::Summary};

/// The rows that are drawn, each with the resource that it is about.
const ROWS: [(&str, &str); 4] =
    [("cpu-local", "CPU"), ("disk", "disk"), ("disk-wake", "disk, waking"), ("link", "network")];
/// What the jobs do, for readers who do not know their names.
const JOBS: [(&str, &str); 8] = [
    ("build", "a compiler"),
    ("compute", "sha256sum"),
    ("direct", "direct writes"),
    ("reader", "random reads"),
    ("unpacker", "unpacking files"),
    ("writer", "large writes"),
    ("download", "a download"),
    ("upload", "an upload"),
];
const WIDTH_PX: usize = 880;
const TOP_PX: usize = 104;
const ROW_PX: usize = 26;
/// Where the logarithmic axis has 1, and the width of each power of ten.
const ONE_PX: f64 = 390.0;
const DECADE_PX: f64 = 115.0;
const OURS: &str = "#0969da";
const RIVAL: &str = "#bc4c00";

/// One server beside one job. The ratios are those of the server's 99th percentile.
struct Case {
    label: String,
    ratio: f64,
    rival_ratio: Option<f64>,
    /// The lowest and the highest median of the reports.
    job_percent: [f64; 2],
}

pub(crate) fn run() -> Result<()> {
    let reports = Deserializer::from_reader(io::stdin().lock())
        .into_iter()
        .collect::<Result<Vec<Value>, _>>();
    println!(
        "{}",
        draw(&cases(&reports.context("standard input is not the output of `bench harm --json`")?)?)
    );
    Ok(())
}

fn is_same_case(one: &Value, other: &Value) -> bool {
    ["row", "owner", "job"].iter().all(|key| one[key] == other[key])
}

fn cases(reports: &[Value]) -> Result<Vec<Case>> {
    let lines = || reports.iter().filter_map(|report| report["lines"].as_array()).flatten();
    // The rounds of this case, for each report.
    let rounds = |case: &Value, prefix: &str| {
        let mut rounds = Vec::new();
        for line in lines()
            .filter(|line| is_same_case(line, case) && line["contender"] == case["contender"])
        {
            let mut metrics = line["metrics"].as_array().into_iter().flatten();
            let metric =
                metrics.find(|it| it["name"].as_str().is_some_and(|name| name.starts_with(prefix)));
            let metric = metric.filter(|it| it["median"].is_number());
            let metric =
                metric.with_context(|| format!("a measurement has failed: {}", line["failure"]))?;
            // Reports of earlier releases have only the median.
            let values = metric["values"]
                .as_array()
                .cloned()
                .unwrap_or_else(|| vec![metric["median"].clone()]);
            rounds.push(Vec::from_iter(values.iter().filter_map(Value::as_f64)));
        }
        anyhow::Ok(rounds)
    };
    let ratio = |case| rounds(case, "p99_ratio").map(|all| Summary::of(all.concat()).median);
    let mut cases: Vec<Case> = Vec::new();
    for (row, resource) in ROWS {
        for line in lines().filter(|line| line["row"] == row && line["contender"] == "balanced") {
            // No priority applies to a link.
            let rival = if row == "link" { "cpu-only" } else { "chrt" };
            let rival = lines()
                .filter(|other| is_same_case(other, line))
                .find(|other| other["contender"] == rival);
            let [owner, job] = ["owner", "job"].map(|key| line[key].as_str().unwrap_or_default());
            let job = JOBS.iter().find(|it| it.0 == job).map_or(job, |it| it.1);
            let label = format!("{resource}: {owner} beside {job}");
            if cases.iter().any(|case| case.label == label) {
                continue;
            }
            cases.push(Case {
                label,
                ratio: ratio(line)?,
                rival_ratio: rival.map(ratio).transpose()?,
                job_percent: range_of_medians(rounds(line, "job")?),
            });
        }
    }
    ensure!(
        !cases.is_empty(),
        "the input has none of the rows {}",
        ROWS.map(|row| row.0).join(", ")
    );
    Ok(cases)
}

fn range_of_medians(runs: Vec<Vec<f64>>) -> [f64; 2] {
    let medians = runs.into_iter().map(|rounds| Summary::of(rounds).median);
    medians.fold([f64::INFINITY, 0.0], |[low, high], median| [low.min(median), high.max(median)])
}

fn text((x, y): (f64, usize), anchor: &str, color: &str, words: &str) -> String {
    let words = words.replace('&', "&amp;").replace('<', "&lt;");
    format!("<text x='{x:.0}' y='{}' text-anchor='{anchor}' fill='{color}'>{words}</text>", y + 4)
}

fn draw(cases: &[Case]) -> String {
    let bottom = TOP_PX + cases.len() * ROW_PX;
    let right = WIDTH_PX as f64 - 16.0;
    let x_of = |ratio: f64| ONE_PX + DECADE_PX * ratio.clamp(0.5, 2_000.0).log10();
    let mut parts = vec![
        format!(
            "<svg xmlns='http://www.w3.org/2000/svg' viewBox='0 0 {WIDTH_PX} {bottom}' font-family='sans-serif' font-size='13'>"
        ),
        "<rect width='100%' height='100%' rx='6' fill='white'/>".to_owned(),
        text(
            (16.0, 20),
            "start",
            "black",
            "A server's 99th percentile latency beside a batch job, as a multiple of its latency alone (lower is better)",
        ),
        text((16.0, 44), "start", OURS, "● with Headroom"),
        text((150.0, 44), "start", RIVAL, "● with the lowest priorities alone"),
        text((right, 60), "end", OURS, "the job"),
        text((right, 76), "end", OURS, "still gets"),
    ];
    for tick in [1.0, 10.0, 100.0, 1_000.0] {
        parts.push(format!("<path d='M{:.0} 88V{}' stroke='#d0d7de'/>", x_of(tick), bottom - 12));
        parts.push(text((x_of(tick), 76), "middle", "black", &format!("{tick}×")));
    }
    for (y, case) in (TOP_PX..).step_by(ROW_PX).zip(cases) {
        let rival = case.rival_ratio.unwrap_or(case.ratio);
        parts.push(text((16.0, y), "start", "black", &case.label));
        parts.push(format!(
            "<path d='M{:.0} {y}H{:.0}' stroke='#8c959f'/>",
            x_of(case.ratio),
            x_of(rival)
        ));
        for (ratio, color) in
            case.rival_ratio.map(|it| (it, RIVAL)).into_iter().chain([(case.ratio, OURS)])
        {
            let (gap, anchor) =
                if ratio <= rival.min(case.ratio) { (-9.0, "end") } else { (9.0, "start") };
            parts.push(format!("<circle cx='{:.0}' cy='{y}' r='5' fill='{color}'/>", x_of(ratio)));
            parts.push(text((x_of(ratio) + gap, y), anchor, color, &number(ratio)));
        }
        let mut range = Vec::from(case.job_percent.map(|percent| format!("{percent:.0}")));
        range.dedup();
        parts.push(text((right, y), "end", OURS, &format!("{} %", range.join(" to "))));
    }
    parts.join("\n") + "\n</svg>"
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_case_is_drawn_beside_its_own_rival_and_a_failed_one_is_not_hidden() {
        let line = |job, contender, ratio: Option<f64>| {
            let metrics = json!([{ "name": "p99_ratio", "median": ratio }, { "name": "job_percent", "median": 7.0 }]);
            json!({ "lines": [{ "row": "disk", "owner": "db", "job": job, "contender": contender, "metrics": metrics }] })
        };
        let reports = [
            line("a", "chrt", Some(10.0)),
            line("b", "balanced", Some(1.0)),
            line("b", "chrt", Some(100.0)),
        ];
        assert!(draw(&cases(&reports).unwrap()).contains("d='M390 104H620'"));
        let mut repetition = reports[1].clone();
        repetition["lines"][0]["metrics"][0]["values"] = json!([2.0, 3.0]);
        repetition["lines"][0]["metrics"][1]["values"] = json!([3.0, 3.0]);
        let pooled = cases(&[reports[1].clone(), repetition]).unwrap();
        assert_eq!((pooled.len(), pooled[0].ratio), (1, 2.0));
        assert!(draw(&pooled).contains(">3 to 7 %<"));
        assert!(cases(&[line("b", "balanced", None)]).is_err() && cases(&[]).is_err());
    }
}
