//! Compares quorate with another method in pairs of runs.

use anyhow::Result;
use quorate_tests::product::load::Counts;
use serde_json::json;
use std::collections::BTreeMap;
use std::time::Duration;

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Method {
    Baseline,
    Quorate,
}

/// What one run has measured, by name.
pub type Figures = BTreeMap<&'static str, f64>;

/// The figures of a change that clients of the API have watched.
pub fn under_load(time: Duration, counts: &Counts) -> Figures {
    println!("{counts}");
    Figures::from([
        ("seconds", super::seconds(time)),
        ("requests", counts.sent as f64),
        ("requests_a_second", counts.rate()),
        ("failed_requests", counts.failed as f64),
    ])
}

/// Prints the median and the range of each figure, and of the pairs' ratios of the figure `compared`.
pub fn compare(
    benchmark: &str,
    pairs: u32,
    compared: &str,
    mut measure: impl FnMut(Method) -> Result<Figures>,
) -> Result<()> {
    let mut baseline = Vec::new();
    let mut quorate = Vec::new();
    let mut order = [
        (Method::Baseline, &mut baseline),
        (Method::Quorate, &mut quorate),
    ];
    for pair in 1..=pairs {
        for (method, runs) in &mut order {
            let figures = measure(*method)?;
            println!("== pair {pair} of {pairs}, {method:?}: {figures:.1?}");
            runs.push(figures);
        }
        // A machine that speeds up or slows down then favours no method.
        order.reverse();
    }
    println!("\n{:24}{:36}quorate", "median (range)", "baseline");
    for name in quorate[0].keys() {
        let of = |runs: &[Figures]| summary(runs.iter().map(|run| run[name]).collect());
        println!("{name:24}{:36}{}", of(&baseline), of(&quorate));
    }
    let both = quorate.iter().zip(&baseline);
    let ratios = Vec::from_iter(both.map(|(own, other)| own[compared] / other[compared]));
    println!("ratio of {compared}: {}", summary(ratios.clone()));
    let results = json!({"baseline": baseline, "quorate": quorate, "ratios": ratios});
    super::save(benchmark, &results)
}

fn summary(mut values: Vec<f64>) -> String {
    values.sort_by(f64::total_cmp);
    let last = values.len() - 1;
    let median = values[last / 2].midpoint(values[last.div_ceil(2)]);
    format!("{median:.2} ({:.2} to {:.2})", values[0], values[last])
}

#[test]
fn a_summary_has_the_median_and_the_range() {
    assert_eq!(summary(vec![9.0, 1.0, 2.0]), "2.00 (1.00 to 9.00)");
    assert_eq!(summary(vec![2.0, 1.0]), "1.50 (1.00 to 2.00)");
}
