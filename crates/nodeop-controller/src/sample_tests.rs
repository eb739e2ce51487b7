//! Reads the annotations that each format has left on Nodes.

use api_types::names::ANNOTATION_FAILED_SYSTEM;
use contracts::samples;
use serde_json::json;
use workload_rules::record::RecordedWorkloads;

use crate::annotations::claims::Owner;
use crate::annotations::commands::Mark;
use crate::annotations::verification::PendingVerification;
use crate::annotations::verified::Verified;
use crate::state::system::runs_failed_system;
use crate::testing::parse;

#[test]
fn samples_of_pending_verification_survive() {
    samples::check::<PendingVerification>("pending-verification");
}

#[test]
fn samples_of_unverified_commands_survive() {
    samples::check::<Vec<Mark>>("unverified-commands");
}

#[test]
fn samples_of_verified_survive() {
    samples::check::<Verified>("verified");
}

#[test]
fn samples_of_workloads_survive() {
    samples::check::<RecordedWorkloads>("workloads");
}

#[test]
fn samples_of_claims_name_their_operation() {
    for sample in samples::read("owner") {
        let owner = Owner::parse(sample.text()).unwrap();
        assert_eq!((&*owner.namespace, &*owner.name), ("default", "main"));
        assert_eq!(owner.to_string(), sample.text());
    }
}

/// The annotation has two hashes, which every version has to compute in the same way.
#[test]
fn samples_of_failed_system_match_their_node() {
    for sample in samples::read("failed-system") {
        for (boot, kernel, expected) in [
            ("boot-2", "other", true),
            ("boot-3", "6.8.0", true),
            ("boot-3", "other", false),
        ] {
            let info = json!({"bootID": boot, "kernelVersion": kernel, "osImage": "Kairos v3.5.0",
                "kubeletVersion": "v1.33.3+k3s1", "containerRuntimeVersion": "containerd://2.0.5"});
            let metadata = json!({"annotations": {ANNOTATION_FAILED_SYSTEM: sample.value}});
            let node = parse(&json!({"metadata": metadata, "status": {"nodeInfo": info}}));
            assert_eq!(runs_failed_system(&node), expected, "{boot} {kernel}");
        }
    }
}
