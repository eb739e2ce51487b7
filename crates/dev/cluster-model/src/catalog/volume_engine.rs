//! Storage that lifts the PDB of its Pod once the node is cordoned and has no critical Pod.
//! Unlike with Longhorn, no attached volume tells a drain what that PDB waits for.

use crate::state::app::{Feature, Function, Pdb, PdbLimit};
use crate::world::World;

impl World {
    pub(super) fn run_volume_engines(&self) -> Vec<Pdb> {
        self.apps_with(Function::VolumeEngine)
            .into_iter()
            .filter(|&engine| self.needs_volume_engine(self.home(engine)))
            .map(|engine| self.pdb_for_app(engine, PdbLimit::MinAvailable(1)))
            .collect()
    }

    fn needs_volume_engine(&self, node: &str) -> bool {
        let is_used = self
            .replicas_on(node)
            .any(|replica| self.apps.all[replica.app].feature == Some(Feature::Critical));
        is_used || self.node(node).is_some() && !self.is_cordoned(node)
    }
}
