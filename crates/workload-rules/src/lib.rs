//! What the nodeop-controller knows about workloads: which Pods a drain evicts, and whether a
//! workload is back afterwards. Pure: the controller sends the requests and reads the clock, and
//! passes the results as arguments.
//!
//! # The model
//!
//! A [`Workload`](workload::Workload) is the controller of some Pods, such as
//! `Deployment shop/web`. Its [`owner`] asks for a number of replicas. Each of its Pods has a
//! [`Health`](health::Health), and a Pod that works has a [`Proof`](health::Proof) that it will
//! keep working. If a Pod does not work, [`unready`] and [`pull`] say why.
//!
//! Before a node is disrupted, its [`record`] notes how many Pods of each of its workloads work.
//! As many have to work afterwards, unless the owner wants fewer by then. That is guarantee G9.
//!
//! # The judges
//!
//! The controller's `Surveyor` lists Pods, and shows each one to a *judge* as a
//! [`SurveyedPod`](health::SurveyedPod). A judge keeps only counts and examples, so its memory is
//! bounded. The more its answer costs if it is wrong, the more proof it needs:
//!
//! | when | question | judge | proof |
//! | --- | --- | --- | --- |
//! | at the claim | How many Pods have to come back? | [`totals`] | `SurvivedCrash` |
//! | in the drain | Do other nodes serve the workload? | [`spread`] | `Ready` |
//! | in the drain, and in both waits | Which replicas are missing, and where? | [`counts`] | up to `Steady`, by the Pod's node |
//! | after the release | Has Kubernetes replaced all Pods? | [`replicas`] | `Steady` |
//! | after a rollback | Was the image at fault? | [`verdict`] | `Steady` |
//!
//! # The decisions
//!
//! - [`drain`] gives each Pod of a node its rule, such as `Movable` or `Pinned`. [`placement`] says
//!   where the Pod fits.
//! - [`wait`] has the two state machines that decide from the counts whether a node continues,
//!   waits or fails.
//!
//! `docs/contributing/drain-rules.md` states the same rules in prose.

pub mod counts;
pub mod drain;
pub mod health;
pub mod ids;
pub mod owner;
pub mod placement;
pub mod pull;
pub mod record;
pub mod replicas;
pub mod spread;
pub mod totals;
pub mod unready;
pub mod verdict;
pub mod wait;
pub mod workload;

#[cfg(test)]
mod testing;
