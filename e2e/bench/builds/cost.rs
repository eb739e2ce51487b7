//! What a build has cost, and the comparison of several runs. Pure.

/// The cost of one run.
pub(super) struct Cost {
    pub(super) peak_mebibytes: f64,
    /// The total run time of the build's containers.
    pub(super) seconds: f64,
    /// The time between the containers, which the kubelet needs to start the next one.
    pub(super) seconds_between: f64,
    /// The name and the seconds of each step. All runs of a build have the same steps.
    pub(super) steps: Vec<(String, f64)>,
}

/// Compares the medians of the operator's runs with those of the runs by hand.
pub(super) fn compare(ours: &[Cost], by_hand: &[Cost], system_mebibytes: f64) -> Vec<String> {
    let space = |runs| median(runs, |run| run.peak_mebibytes) / system_mebibytes;
    let time = |runs| median(runs, |run| run.seconds);
    let ratios: Vec<String> = ours
        .iter()
        .zip(by_hand)
        .map(|(ours, by_hand)| format!("{:.2}", ours.seconds / by_hand.seconds))
        .collect();
    vec![
        format!(
            "{:.1} times the system against {:.1} by hand: {:.2} times the space",
            space(ours),
            space(by_hand),
            space(ours) / space(by_hand)
        ),
        format!(
            "{:.1} s in the steps against {:.1} s by hand: {:.2} times as long",
            time(ours),
            time(by_hand),
            time(ours) / time(by_hand)
        ),
        format!("each run: {}", ratios.join(", ")),
        format!("steps: {}", list_steps(ours)),
        format!("by hand: {}", list_steps(by_hand)),
        format!(
            "not counted: {:.1} s for the kubelet between the steps",
            median(ours, |run| run.seconds_between)
        ),
    ]
}

fn list_steps(runs: &[Cost]) -> String {
    let steps: Vec<String> = runs
        .iter()
        .take(1)
        .flat_map(|first| &first.steps)
        .enumerate()
        .map(|(index, (name, _))| format!("{name} {:.1} s", median(runs, |run| run.steps[index].1)))
        .collect();
    steps.join(", ")
}

/// Returns the median of a figure over an odd number of runs.
fn median(runs: &[Cost], figure: impl Fn(&Cost) -> f64) -> f64 {
    let mut figures: Vec<f64> = runs.iter().map(figure).collect();
    figures.sort_by(f64::total_cmp);
    figures.get(figures.len() / 2).copied().unwrap_or(f64::NAN)
}
