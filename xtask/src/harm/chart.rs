//! `cargo xtask bench chart`: draws the README's chart from its table in docs/performance.md, so that both say the same.

use anyhow::{Context as _, Result, bail, ensure};
use std::fs;

use crate::workspace;

const PAGE: &str = "docs/performance.md";
const CHART: &str = "docs/images/lending.svg";
const TABLE_HEADING: &str = "| server and job |";
const WIDTH_PX: usize = 920;
const TOP_PX: usize = 104;
const ROW_PX: usize = 26;
/// Where the logarithmic axis has 1, and the width of each power of ten.
const ONE_PX: f64 = 440.0;
const DECADE_PX: f64 = 115.0;
const OURS: &str = "#0969da";
const RIVAL: &str = "#bc4c00";

/// One server beside one job. The ratios are those of the server's 99th percentile.
struct Case {
    label: String,
    ratio: f64,
    rival_ratio: Option<f64>,
    job_speed: String,
}

pub(crate) fn run() -> Result<()> {
    let cases = cases(&read(PAGE)?)?;
    Ok(fs::write(workspace::root().join(CHART), draw(&cases))?)
}

fn read(file: &str) -> Result<String> {
    fs::read_to_string(workspace::root().join(file)).with_context(|| format!("cannot read {file}"))
}

fn cases(page: &str) -> Result<Vec<Case>> {
    let table = page.lines().skip_while(|line| !line.starts_with(TABLE_HEADING));
    let rows = table.skip(2).take_while(|line| line.starts_with('|'));
    let cases = rows.map(|row| case(row).with_context(|| format!("cannot draw the row {row}")));
    let cases = cases.collect::<Result<Vec<_>>>()?;
    ensure!(!cases.is_empty(), "{PAGE} has no table that begins with `{TABLE_HEADING}`");
    Ok(cases)
}

fn case(row: &str) -> Result<Case> {
    let cells = Vec::from_iter(row.split('|').map(str::trim));
    let ["", name, ratio, _range, job_speed, rival_ratio, ""] = cells[..] else {
        bail!("it does not have five cells");
    };
    // The job's name in the benchmark follows in parentheses.
    let label = name.split_once(" (").map_or(name, |(label, _)| label);
    Ok(Case {
        label: label.to_owned(),
        ratio: ratio.parse()?,
        rival_ratio: if rival_ratio.is_empty() { None } else { Some(rival_ratio.parse()?) },
        job_speed: job_speed.to_owned(),
    })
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
            parts.push(text((x_of(ratio) + gap, y), anchor, color, &ratio.to_string()));
        }
        parts.push(text((right, y), "end", OURS, &case.job_speed));
    }
    parts.join("\n") + "\n</svg>\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_readme_shows_the_whole_table_and_names_its_worst_median() {
        let cases = cases(&read(PAGE).unwrap()).unwrap();
        assert!(read(CHART).unwrap() == draw(&cases), "run `cargo xtask bench chart`");
        let worst = cases.iter().map(|case| case.ratio).fold(0.0, f64::max);
        let words = format!("up to {worst} times");
        let readme = read("README.md").unwrap();
        let (captions, prose): (Vec<_>, Vec<_>) =
            readme.lines().partition(|line| line.contains(CHART));
        for text in [captions.join(" "), prose.join(" ")] {
            assert!(text.contains(&words), "the README's text and caption must say `{words}`");
        }
    }

    #[test]
    fn a_case_is_drawn_beside_its_rival_and_an_unreadable_one_is_not_left_out() {
        let page = |row| format!("{TABLE_HEADING}\n|---|\n| a (`b`) | 1 | | 7 % | 100 |\n{row}\n");
        let chart = draw(&cases(&page("")).unwrap());
        for part in ["d='M440 104H670'", ">a<", ">7 %<"] {
            assert!(chart.contains(part), "{part}: {chart}");
        }
        assert!(cases(&page("| c | about 53 | | | |")).is_err());
        assert!(cases(&page("| c | 53 |")).is_err());
        assert!(cases("").is_err());
    }
}
