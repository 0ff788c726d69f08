//! Tests Headroom's predictor as the agent and the simulator use it: bounds, calibration,
//! checkpoints, and clocks that jump.

use headroom_agent_core::forecast::{
    Calibrations, Headroom, HeadroomSettings, MachineForecast, Predictor, Step, TaskSample,
};
use headroom_types::{ids::TaskHandle, time::Time};
use proptest::prelude::*;
use std::time::Duration;

const STEP: Duration = Duration::from_secs(300);
const HOUR: Duration = Duration::from_secs(3_600);
const DAY: Duration = Duration::from_secs(86_400);

fn sample(task: u64, limit: f64, used: f64) -> TaskSample {
    TaskSample { task: TaskHandle::from_number(task), limit, used }
}

fn settings(target: f64, horizons: &[Duration]) -> HeadroomSettings {
    HeadroomSettings { horizons: horizons.to_vec(), target, ..HeadroomSettings::default() }
}

/// A random generator whose series are the same on every machine.
struct Noise(u64);

impl Noise {
    fn next(&mut self) -> f64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        (self.0.wrapping_mul(0x2545_f491_4f6c_dd1d) >> 11) as f64 / (1_u64 << 53) as f64
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn a_forecast_is_between_the_usage_and_the_limits(
        // Tasks come, go and change. Time passes in steps from zero to weeks, and sometimes runs
        // backwards.
        steps in prop::collection::vec(
            (prop::collection::btree_map(0_u64..6, (0.0_f64..100.0, 0.0_f64..=1.0), 0..5), -90_000_i64..1_300_000),
            1..200,
        ),
        target in 0.0_f64..0.5,
    ) {
        let mut predictor = Headroom::new(&settings(target, &[STEP, HOUR, DAY]));
        let mut now_s = 5_000_000_i64;
        for (number, (tasks, passed_s)) in steps.iter().enumerate() {
            // Most steps are regular, so that some forecasts come due.
            now_s += if number % 10 == 0 { *passed_s } else { 300 };
            let tasks: Vec<_> =
                tasks.iter().map(|(task, (limit, share))| sample(*task, *limit, limit * share)).collect();
            let step = Step { now: Time::from_millis(now_s.max(0) as u64 * 1_000), present: &tasks };
            predictor.observe(&step);
            let mut shorter = 0.0;
            for horizon in [STEP, HOUR, DAY] {
                let peak = predictor.peak(horizon);
                prop_assert!(peak >= step.used() * (1.0 - 1e-9), "{peak} below {}", step.used());
                prop_assert!(peak <= step.limit() * (1.0 + 1e-9), "{peak} above {}", step.limit());
                prop_assert!(peak >= shorter, "a longer horizon forecasts less");
                shorter = peak;
            }
            prop_assert_eq!(predictor.peak(DAY * 2), step.limit(), "an unknown horizon yields the limits");
        }
    }
}

/// Simulates several machines step by step, and evaluates their forecasts independently of the
/// calibrations.
struct SimulatedMachines {
    machines: Vec<MachineForecast>,
    calibrations: Calibrations,
    series: Vec<Vec<f64>>,
    forecasts: Vec<Vec<f64>>,
}

impl SimulatedMachines {
    fn run(settings: &HeadroomSettings, series: Vec<Vec<f64>>) -> Self {
        let machines = series.iter().map(|_| settings.machine()).collect();
        let forecasts = vec![Vec::new(); series.len()];
        let mut simulated =
            Self { machines, calibrations: settings.calibrations(), series, forecasts };
        for number in 0..simulated.series[0].len() {
            let now = Time::ZERO + STEP * (number as u32 + 1);
            for (index, machine) in simulated.machines.iter_mut().enumerate() {
                let tasks = [sample(1, 100.0, simulated.series[index][number])];
                machine.observe(&Step { now, present: &tasks });
                simulated.calibrations.learn(machine);
            }
            simulated.calibrations.update_margin(now);
            for (machine, forecasts) in simulated.machines.iter_mut().zip(&mut simulated.forecasts)
            {
                machine.forecast(simulated.calibrations.all());
                forecasts.push(machine.peak(Duration::ZERO).unwrap_or_default());
            }
        }
        simulated
    }

    fn violation_rate(&self, from: usize, horizon_steps: usize) -> f64 {
        let (mut violations, mut all) = (0, 0);
        for (series, forecasts) in self.series.iter().zip(&self.forecasts) {
            for number in from..series.len() - horizon_steps {
                let peak =
                    series[number..=number + horizon_steps].iter().fold(0.0_f64, |a, b| a.max(*b));
                violations += usize::from(forecasts[number] < peak);
                all += 1;
            }
        }
        violations as f64 / all as f64
    }
}

#[test]
fn the_violation_rate_approaches_the_target() {
    // Exponential noise on a daily wave: new records occur again and again, by any amount.
    let mut noise = Noise(7);
    let mut series = |machine: u32| -> Vec<f64> {
        let at = |step: u32| {
            let hour = f64::from(step % 288) / 288.0 * std::f64::consts::TAU;
            let swing = 6.0 + 3.0 * (hour + f64::from(machine)).sin();
            (swing - 2.0 * (1.0 - noise.next()).ln()).min(100.0)
        };
        (0..288 * 40).map(at).collect()
    };
    let series: Vec<Vec<f64>> = (0..8).map(&mut series).collect();
    for target in [0.01, 0.05, 0.2] {
        let simulated = SimulatedMachines::run(&settings(target, &[HOUR]), series.clone());
        let rate = simulated.violation_rate(288 * 5, 12);
        assert!((target * 0.7..target * 1.3).contains(&rate), "asked {target}, got {rate}");
        let accuracy = simulated.calibrations.all()[0].accuracy().unwrap();
        assert!((target * 0.7..target * 1.3).contains(&accuracy.violation_rate), "{accuracy:?}");
        assert!(accuracy.savings > 0.5 && accuracy.held_per_used.unwrap() > 1.0, "{accuracy:?}");
    }
}

#[test]
fn the_margin_adapts_when_the_load_becomes_erratic() {
    let mut noise = Noise(11);
    let mut at = |step: u32| {
        let spike = noise.next();
        if step < 288 * 20 { 5.0 + spike } else { 5.0 + 40.0 * spike.powi(40) }
    };
    let series: Vec<Vec<f64>> = (0..8).map(|_| (0..288 * 60).map(&mut at).collect()).collect();
    let simulated = SimulatedMachines::run(&settings(0.02, &[HOUR]), series);
    let rate = simulated.violation_rate(288 * 30, 12);
    assert!(rate < 0.03, "{rate}");
}

fn run_with_changing_tasks(
    predictor: &mut Headroom,
    noise: &mut Noise,
    from_step: u32,
    steps: u32,
) -> Vec<f64> {
    let mut peaks = Vec::new();
    for number in from_step..from_step + steps {
        let now = Time::ZERO + STEP * (number + 1);
        // Of thirty tasks, one is replaced every three hours.
        let first = u64::from(number / 36);
        let tasks: Vec<_> =
            (first..first + 30).map(|task| sample(task, 4.0, 4.0 * noise.next().powi(4))).collect();
        predictor.observe(&Step { now, present: &tasks });
        peaks.extend([predictor.peak(HOUR), predictor.peak(DAY)]);
    }
    peaks
}

#[test]
fn a_checkpoint_is_complete_and_stays_small() {
    let mut predictor = Headroom::new(&settings(0.01, &[HOUR, DAY]));
    let mut noise = Noise(3);
    run_with_changing_tasks(&mut predictor, &mut noise, 0, 288 * 16);
    let checkpoint = serde_json::to_vec(&predictor).unwrap();
    let mut restarted: Headroom = serde_json::from_slice(&checkpoint).unwrap();
    assert_eq!(restarted, predictor);
    let state = noise.0;
    let expected = run_with_changing_tasks(&mut predictor, &mut noise, 288 * 16, 288 * 3);
    let actual = run_with_changing_tasks(&mut restarted, &mut Noise(state), 288 * 16, 288 * 3);
    assert_eq!(expected, actual);
    let size = serde_json::to_vec(&predictor).unwrap().len();
    assert!(
        size < 400_000 && size < checkpoint.len() * 11 / 10,
        "{size} bytes, {} before",
        checkpoint.len()
    );
}

#[test]
fn a_damaged_checkpoint_is_an_error() {
    let predictor = Headroom::new(&HeadroomSettings::default());
    let json = serde_json::to_string(&predictor).unwrap().replacen("-1.0,", "", 1);
    let error = serde_json::from_str::<Headroom>(&json).unwrap_err().to_string();
    assert!(error.contains("a checkpoint has 23 maxima instead of 24"), "{error}");
}

#[test]
fn gaps_and_clock_jumps_do_not_affect_the_margin() {
    let mut predictor = Headroom::new(&settings(0.01, &[HOUR, DAY]));
    let mut now = Time::ZERO;
    let mut observe = |predictor: &mut Headroom, passed: Duration, used: f64| {
        now = now + passed;
        predictor.observe(&Step { now, present: &[sample(1, 10.0, used)] });
    };
    for _ in 0..288 * 3 {
        observe(&mut predictor, STEP, 2.0);
    }
    let outcomes = |predictor: &Headroom| {
        let all = predictor.calibrations().all().iter();
        all.map(|calibration| calibration.accuracy().unwrap().forecasts).collect::<Vec<_>>()
    };
    let before = outcomes(&predictor);
    let peak = predictor.peak(DAY);
    // Forecasts from before a gap of ten days are not evaluated by what follows it.
    observe(&mut predictor, DAY * 10, 9.0);
    assert_eq!(outcomes(&predictor), before);
    assert!(predictor.peak(DAY) >= 9.0 && peak < 9.0);
    // The clock is set back by a day. Time stands still for that day, then continues.
    let back = Time::ZERO + DAY * 12;
    for step in 0..288 {
        predictor.observe(&Step { now: back + STEP * step, present: &[sample(1, 10.0, 2.0)] });
        assert!((2.0..=10.0).contains(&predictor.peak(HOUR)));
    }
    assert!(outcomes(&predictor)[0] > before[0], "forecasts are evaluated again");
}
