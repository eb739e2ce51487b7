//! The series that describes each NodeConfig. Its NodeOp has the series about its nodes.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use api_types::conditions::{Reason, types};
use api_types::monitoring::RolloutState;
use api_types::nodeconfig::NodeConfig;
use api_types::nodeop::Phase;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::ResourceExt as _;
use kube::core::PartialObjectMeta;
use kube::runtime::reflector::Store;
use operator_runtime::conditions;
use operator_runtime::metrics::{Labels, ObjectGauge, ObjectSeries};
use parking_lot::Mutex;

/// A NodeConfig as the watch delivers it.
pub(crate) type WatchedConfig = PartialObjectMeta<NodeConfig>;

pub(crate) const INFO: ObjectGauge = ObjectGauge {
    name: "nodeconfig_info",
    help: "1 for each NodeConfig, with its state in the labels",
};

/// The last known series of each NodeConfig, because the cache holds only metadata. Clones share
/// the data.
#[derive(Clone)]
pub(crate) struct ConfigSeries {
    configs: Store<WatchedConfig>,
    by_uid: Arc<Mutex<HashMap<String, ObjectSeries>>>,
}

impl ConfigSeries {
    pub(crate) fn new(configs: Store<WatchedConfig>) -> Self {
        let by_uid = Arc::default();
        Self { configs, by_uid }
    }

    pub(crate) fn record(&self, config: &NodeConfig) {
        let status = config.status.clone().unwrap_or_default();
        let state = RolloutState::from_conditions(&status.conditions);
        let ready = conditions::find(&status.conditions, types::READY);
        let reason = ready.map_or("", |ready| &ready.reason);
        let phase = status.phase.unwrap_or_default();
        self.insert(&config.metadata, phase, state, reason);
    }

    pub(crate) fn record_unreadable(&self, config: &ObjectMeta) {
        let reason = Reason::InvalidSpec.as_str();
        self.insert(config, Phase::Pending, RolloutState::Blocked, reason);
    }

    /// Stores a series, and forgets deleted NodeConfigs.
    fn insert(&self, config: &ObjectMeta, phase: Phase, state: RolloutState, reason: &str) {
        let labels = Labels::for_object(config)
            .with("phase", phase)
            .with("state", state)
            .with("reason", reason);
        let mut by_uid = self.by_uid.lock();
        let uid = config.uid.clone().unwrap_or_default();
        by_uid.insert(uid, [labels.series(&INFO, 1)].into());
        if by_uid.len() > self.configs.len() {
            let existing = self.existing_uids();
            by_uid.retain(|uid, _| existing.contains(uid));
        }
    }

    /// Returns the series of each existing NodeConfig.
    pub(crate) fn series(&self) -> Vec<ObjectSeries> {
        let uids = self.existing_uids();
        let by_uid = self.by_uid.lock();
        let known = uids.iter().filter_map(|uid| by_uid.get(uid));
        known.cloned().collect()
    }

    fn existing_uids(&self) -> HashSet<String> {
        let configs = self.configs.state();
        configs.iter().filter_map(|config| config.uid()).collect()
    }
}
