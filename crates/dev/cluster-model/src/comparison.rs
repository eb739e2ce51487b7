//! Generates clusters from the catalog, and compares upgrades of them with `kubectl drain`.
//!
//! ```text
//!                      ┌─▶ reference: kubectl drain, node by node ─┐
//! seed ──▶ Cluster ────┼─▶ upgrade with a good image ──────────────┼──▶ Comparison
//!                      └─▶ upgrade with a bad image, then its fix ─┘
//! ```

mod bad_image;
mod busy;
mod cluster;
mod damage;
mod generate;
mod good_image;
mod incident;
mod limit;
mod reference;
mod remedy;
mod shrink;
mod unattended;
mod upgrade;

use std::fmt;

pub use self::bad_image::{BadImage, DefectKind};
pub use self::busy::{BusyCluster, BusyEnd, BusyRun, Cause};
pub use self::cluster::Cluster;
pub use self::reference::Verdict;
use self::remedy::KnownLimitation;
pub use self::unattended::{Morning, Release, Rollback, unattended};
use crate::run::Controllers;
use crate::time::{FIRST_OPERATION, Seconds};
use crate::world::World;

/// The image of an upgrade.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::Display)]
#[strum(serialize_all = "lowercase")]
pub enum Image {
    /// An image that works.
    Good,
    /// An image with the cluster's defect. A second upgrade with a fix follows.
    Bad,
}

/// A cluster in which an upgrade violates a guarantee.
#[derive(Clone, Debug)]
pub struct Counterexample {
    /// The guarantee and the way in which it is broken, such as `G9 bad-image-completed`.
    pub class: String,
    /// The cluster.
    pub cluster: Cluster,
    /// The image of the upgrade that violates the guarantee.
    pub image: Image,
    story: Vec<(Seconds, String)>,
}

/// What the reference and the upgrades have done with one cluster.
#[derive(Debug)]
pub struct Comparison {
    /// The result of `kubectl drain`.
    pub reference: Verdict,
    /// The seconds that the upgrade with a good image has taken, if it has completed.
    pub duration: Option<u64>,
    /// How far the bad image has got, if the cluster has one.
    pub bad_image: Option<BadImage>,
    /// One counterexample for each class of violation in each upgrade.
    pub counterexamples: Vec<Counterexample>,
}

/// Runs the reference and the upgrades on one cluster.
pub fn compare(cluster: &Cluster, controllers: Controllers) -> Comparison {
    let reference = reference::run(cluster);
    let good = good_image::run(cluster, &reference, controllers);
    let good = good.lock();
    let has_completed = good.upgrade_result(cluster) == Some(upgrade::End::Completed);
    let found = Counterexample::all(cluster, Image::Good, &good);
    let mut counterexamples = try_remedies(found, &|remedied| {
        // The upgrade has to complete even if the workaround blocks `kubectl drain`. On a single
        // node it has to anyway, and the reboot must not be compared with a drain that was blocked.
        let mut reference = reference::run(remedied);
        if remedied.nodes().len() > 1 {
            reference.verdict = Verdict::Completed;
        }
        let world = good_image::run(remedied, &reference, controllers);
        Counterexample::all(remedied, Image::Good, &world.lock())
    });
    let run_bad = |cluster: &Cluster| {
        let (world, result) = bad_image::run(cluster, has_completed, controllers);
        (
            Counterexample::all(cluster, Image::Bad, &world.lock()),
            result,
        )
    };
    let bad_image = cluster.defect.map(|_| {
        let (found, result) = run_bad(cluster);
        counterexamples.extend(try_remedies(found, &|remedied| run_bad(remedied).0));
        result
    });
    Comparison {
        reference: reference.verdict,
        duration: has_completed.then(|| good.now - FIRST_OPERATION),
        bad_image,
        counterexamples,
    }
}

/// Runs the upgrade again with the workaround for each [`KnownLimitation`] in `found`. A limitation
/// counts as a violation if the new run hits it again, or has a new violation.
fn try_remedies(
    mut found: Vec<Counterexample>,
    run: &dyn Fn(&Cluster) -> Vec<Counterexample>,
) -> Vec<Counterexample> {
    let reported: Vec<String> = found.iter().map(|case| case.class.clone()).collect();
    for case in &mut found {
        let Some(limit) = KnownLimitation::from_class(&case.class) else {
            continue;
        };
        if !case.cluster.remedies.contains(&limit) {
            let Some(failure) = try_remedies(run(&case.cluster.with_remedy(limit)), run)
                .into_iter()
                .filter(|other| !other.is_limit() && !reported.contains(&other.class))
                .min_by_key(Counterexample::may_be_coincidence)
            else {
                continue;
            };
            if !failure.may_be_coincidence() {
                *case = failure;
                continue;
            }
            case.story = failure.story;
        }
        case.class = match case.image {
            Image::Good => format!("G6 remedy-fails-{limit}"),
            Image::Bad => format!("G9 remedy-fails-{limit}"),
        };
    }
    found
}

impl Counterexample {
    fn all(cluster: &Cluster, image: Image, world: &World) -> Vec<Self> {
        world
            .history
            .violations
            .iter()
            .map(|violation| Self {
                class: violation.class.clone(),
                cluster: cluster.clone(),
                image,
                story: world.story[..violation.story_length].to_vec(),
            })
            .collect()
    }

    /// Returns `true` if this is a documented limitation whose workaround has worked.
    pub fn is_limit(&self) -> bool {
        KnownLimitation::from_class(&self.class).is_some()
    }

    /// Returns `true` for the G6 and G9 findings of the comparison, which unlucky timing can cause.
    /// The checks that also run in the scenarios of the table must hold with any timing.
    pub fn may_be_coincidence(&self) -> bool {
        [
            "G6 good-image-",
            "G6 fix-",
            "G6 remedy-",
            "G9 bad-image-",
            "G9 outage",
            "G9 replica-cut-off",
            "G9 remedy-",
        ]
        .iter()
        .any(|prefix| self.class.starts_with(prefix))
    }

    /// Returns the number of lines in the story.
    pub fn size(&self) -> usize {
        self.story.len()
    }

    /// Returns the line of the story that explains the violation.
    pub fn explanation(&self) -> &str {
        &self.story.last().unwrap().1
    }

    /// Simplifies the cluster until each further step would hide the violation.
    #[must_use]
    pub fn shrink(mut self, controllers: Controllers) -> Self {
        if self.image == Image::Good {
            self.cluster.defect = None;
        }
        let mut first = 0;
        loop {
            // Steps that have just failed are likely to fail again, so they come last.
            let mut steps: Vec<_> = self
                .cluster
                .simplifications()
                .into_iter()
                .enumerate()
                .collect();
            steps.sort_by_key(|(index, _)| *index < first);
            let smaller = steps.into_iter().find_map(|(index, cluster)| {
                compare(&cluster, controllers)
                    .counterexamples
                    .into_iter()
                    .find(|found| found.class == self.class && found.image == self.image)
                    .map(|found| (index, found))
            });
            match smaller {
                Some(found) => (first, self) = found,
                None => return self,
            }
        }
    }
}

impl fmt::Display for Counterexample {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(formatter, "{}, with the {} image:", self.class, self.image)?;
        writeln!(formatter, "MODEL_CLUSTER='{}'", self.cluster)?;
        for (at, line) in &self.story {
            writeln!(formatter, "{at:>6} s  {line}")?;
        }
        Ok(())
    }
}
