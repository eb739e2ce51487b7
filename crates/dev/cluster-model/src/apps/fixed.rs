//! Installs and shrinks the fixed workloads of the table's scenarios.

use crate::profile::Profile;
use crate::scenario::Shape;
use crate::setting::Setting;
use crate::state::app::{Harm, Startup};
use crate::state::machine::Role;
use crate::world::World;

impl World {
    pub(crate) fn add_workloads(&mut self) {
        let target = self.scenario.target();
        let hosts = self.scenario.shape.untainted();
        let mut homes = hosts.clone();
        if self.scenario.shape == Shape::Six {
            homes.reverse();
        }
        homes.truncate(2);
        self.add_workload(Profile::Web, &homes);
        self.add_workload(Profile::Daemon, &[target]);
        if self.scenario.role == Role::ControlPlane {
            self.add_workload(Profile::Dns, &[target]);
        }
        for (profile, nodes) in self.scenario.setting.workloads(&hosts) {
            self.add_workload(profile, &nodes);
        }
    }

    /// Starts a workload with one Pod on each of these nodes, unless it exists.
    pub(crate) fn add_workload(&mut self, profile: Profile, nodes: &[&'static str]) {
        if self.workload(profile).is_some() {
            return;
        }
        let mut app = profile.app(nodes);
        if profile == Profile::Daemon && self.scenario.setting == Setting::ImageBreaksDaemon {
            app.harm = Some(Harm::BrieflyReady);
        }
        self.add_app(&app);
        // A disturbance can fall between two requests. The next one has to find the owner and PDB.
        self.run_apps();
    }

    /// Returns the application with this profile, unless it was deleted.
    pub(crate) fn workload(&self, profile: Profile) -> Option<usize> {
        let name = profile.to_string();
        self.apps
            .all
            .iter()
            .position(|app| app.name == name)
            .filter(|&app| self.apps.scales[app].replicas > 0)
    }

    /// Makes all Pods of the applications that have a Pod on this node crash from now on.
    pub(crate) fn break_apps_on(&mut self, node: &str) {
        for app in 0..self.apps.all.len() {
            if self.members(app).iter().any(|member| member.node() == node) {
                self.apps.all[app].startup = Startup::Never;
            }
        }
        self.note_own_damage();
    }

    /// Deletes the DaemonSet, and scales each Deployment down to one replica.
    pub(crate) fn shrink_workloads(&mut self) {
        for (profile, replicas) in [
            (Profile::Daemon, 0),
            (Profile::Web, 1),
            (Profile::Slow, 1),
            (Profile::Cache, 1),
        ] {
            if let Some(app) = self.workload(profile) {
                self.apps.scales[app].replicas = replicas;
            }
        }
        self.run_apps();
    }
}
