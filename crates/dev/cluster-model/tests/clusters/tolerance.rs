//! How many new seeds may meet a coincidence before a run fails.
//!
//! Each seed meets one by chance and independently of the others, so their number in a run has a
//! binomial distribution. The tolerance is the smallest number that chance alone exceeds in at most
//! [`FALSE_ALARMS`] of all runs.

use crate::exception::{Exceptions, Scope};

/// How many seeds of a run had a G6 or G9 coincidence.
#[derive(Clone, Copy)]
pub(crate) struct Rate {
    affected: u32,
    seeds: u32,
}

/// The share of runs that may fail by chance. It is small because the rate itself is only an
/// estimate: if the true rate is a quarter higher, a nightly run still fails once in 25 times or
/// less.
const FALSE_ALARMS: f64 = 0.001;

impl Rate {
    /// Returns the rate of coincidences that the list accepts.
    pub(crate) fn from_exceptions(exceptions: &Exceptions) -> Option<Self> {
        exceptions
            .0
            .iter()
            .find_map(|row| match (row.class, row.scope) {
                ("coincidence", Scope::NewSeeds { affected, seeds }) => {
                    Some(Self { affected, seeds })
                }
                _ => None,
            })
    }

    /// Returns how many of these seeds may meet a coincidence.
    pub(crate) fn tolerance(self, seeds: u32) -> u32 {
        let chance = f64::from(self.affected) / f64::from(self.seeds);
        // The probability of exactly `count` affected seeds. It is a logarithm, because the first
        // ones would underflow in a long run.
        let mut log_exactly = f64::from(seeds) * (1.0 - chance).ln();
        let mut at_most = 0.0;
        for count in 0..seeds {
            at_most += log_exactly.exp();
            if 1.0 - at_most <= FALSE_ALARMS {
                return count;
            }
            let ways = f64::from(seeds - count) / f64::from(count + 1);
            log_exactly += (ways * chance / (1.0 - chance)).ln();
        }
        seeds
    }
}

/// The expected values come from exact sums of the binomial distribution.
#[test]
fn tolerance_is_quantile_of_binomial_distribution() {
    for (affected, seeds, expected) in [
        (11, 0, 0),
        (11, 1, 1),
        (11, 1000, 22),
        (11, 2000, 38),
        (4, 2000, 18),
        (0, 2000, 0),
    ] {
        let rate = Rate {
            affected,
            seeds: 1000,
        };
        assert_eq!(rate.tolerance(seeds), expected, "{affected} {seeds}");
    }
}
