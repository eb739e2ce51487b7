//! The situations in which a bad release has to undo itself, or must not. Each is one scenario with
//! an expected ending, and all guarantees are checked too.
//!
//! A scenario is named `OPERATION/SHAPE/ROLE[/SETTING]`, followed by its disturbances as
//! `/MOMENT+SECONDS:DISTURBANCE`. The node under test is `w1`, or `cp1` in the control plane.

use cluster_model::{Ending, in_parallel};

use crate::controllers::controllers;

/// An upgrade of three workers, with the watchdog and `rollbackOnFailure: false`.
const WATCHED: &str = "WatchedUpgrade/Four/Worker";
/// The same without that field.
const ROLLS_BACK: &str = "RollbackUpgrade/Four/Worker";

/// Runs the scenarios, and prints the story of each, which shows if the test fails.
fn play_all(names: &[String]) -> Vec<Ending> {
    let endings = in_parallel(names, |name| {
        Ending::from_scenario(&name.parse().unwrap(), controllers)
    });
    for (name, ending) in names.iter().zip(&endings) {
        println!("{name}\n{ending}");
        assert_eq!(ending.violations, [""; 0], "{name}");
    }
    endings
}

fn play(name: &str) -> Ending {
    play_all(&[name.to_owned()]).remove(0)
}

/// Returns the version that a machine runs, its fallbacks, and whether it is cordoned.
fn state<'a>(ending: &'a Ending, node: &str) -> (&'a str, u32, bool) {
    let machine = &ending.machines[node];
    (&machine.version, machine.fallbacks, machine.is_cordoned)
}

fn message(ending: &Ending) -> &str {
    ending.status["message"].as_str().unwrap()
}

/// Returns the reason that `kubectl get` shows.
fn reason(ending: &Ending) -> &str {
    let conditions = ending.status["conditions"].as_array().unwrap();
    let ready = conditions.iter().find(|found| found["type"] == "Ready");
    ready.unwrap()["reason"].as_str().unwrap()
}

fn rollback_phase<'a>(ending: &'a Ending, node: &str) -> &'a serde_json::Value {
    &ending.status["rollback"]["nodes"][node]["phase"]
}

#[test]
fn story_in_architecture_is_true() {
    let page = include_str!("../../../../../ARCHITECTURE.md");
    let (_, excerpt) = page.split_once("-- --nocapture\n").unwrap();
    let story = play(&format!("{ROLLS_BACK}/ImageStartsNoPod")).to_string();
    let mut story = story.lines();
    for quoted in excerpt.lines().take_while(|line| *line != "```") {
        let start = quoted.trim_end_matches(" …");
        let follows = story.any(|line| line.starts_with(start));
        assert!(follows, "update this line in ARCHITECTURE.md: {quoted}");
    }
}

mod watchdog {
    use super::*;

    #[test]
    fn only_node_recovers_from_dead_operator() {
        for image in ["ImageStartsNoPod", "ImageCutsOffApi"] {
            let ending = play(&format!("WatchedUpgrade/Single/ControlPlane/{image}"));
            assert_eq!(state(&ending, "cp1"), ("v1", 1, false));
            assert_eq!(reason(&ending), "FellBack");
        }
    }

    #[test]
    fn status_announces_and_confirms_fallback() {
        let ending = play(&format!("{WATCHED}/ImageFailsVerification"));
        assert_eq!(state(&ending, "w1"), ("v1", 1, true));
        let announced = ending.time_of(&["upgrade main", "falls back", "kubectl annotate node w1"]);
        assert!(announced.is_some());
        assert!(message(&ending).contains("has fallen back"));
        assert!(!message(&ending).contains("annotate"));
        assert!(
            ending
                .time_of(&["upgrade main", "falls back", "kairos retry"])
                .is_some()
        );
        assert!(!message(&ending).contains("retry"));
        assert_eq!(reason(&ending), "NoNetwork");
    }

    #[test]
    fn administrator_keeps_image_with_one_command() {
        let ending = play(&format!(
            "{WATCHED}/ImageFailsVerification/Failed+30:KeepImage"
        ));
        assert_eq!(state(&ending, "w1"), ("v2", 0, true));
        assert!(message(&ending).contains("no longer falls back"));
    }

    #[test]
    fn pause_or_deletion_causes_no_fallback() {
        let names: Vec<String> = ["AwaitingReboot+0", "Rebooting+5", "Verifying+0"]
            .into_iter()
            .flat_map(|moment| ["Pause", "Delete"].map(|what| format!("{WATCHED}/{moment}:{what}")))
            .chain([format!(
                "{WATCHED}/AwaitingReboot+0:Pause/AwaitingReboot+5:PowerCut"
            )])
            .chain([format!(
                "{WATCHED}/AwaitingReboot+0:Delete/AwaitingReboot+30:PowerCut"
            )])
            .collect();
        for ending in play_all(&names) {
            assert_eq!(ending.machines["w1"].fallbacks, 0);
        }
    }

    #[test]
    fn node_that_failed_before_reboot_keeps_running_system() {
        let ending = play(&format!(
            "{WATCHED}/Running+2:UnevictablePod/Finished+5:PowerCut"
        ));
        assert_eq!(ending.status["nodeStatuses"]["w1"]["state"], "Unchanged");
        assert_eq!(state(&ending, "w1"), ("v1", 0, false));
    }

    #[test]
    fn deleted_image_is_not_kept_at_later_boot() {
        for (quota, fallbacks) in [("", 0), ("/Running+2:ExceedQuota", 1)] {
            let ending = play(&format!(
                "{WATCHED}/ImageStartsNoPod{quota}/Running+2:Delete/Running+1000:PowerCut"
            ));
            assert_eq!(state(&ending, "w1"), ("v1", fallbacks, false));
        }
    }

    #[test]
    fn uncordon_cancels_fallback() {
        for uncordon in [
            "Failed+30:Uncordon",
            "Preflight+0:UncordonOnFailure",
            "Preflight+0:Cordon/Failed+30:Uncordon",
        ] {
            let ending = play(&format!("{WATCHED}/ImageFailsVerification/{uncordon}"));
            assert_eq!(state(&ending, "w1"), ("v2", 0, false));
        }
    }

    #[test]
    fn new_image_follows_fallback() {
        let ending = play(&format!("{WATCHED}/ImageStartsNoPod/Failed+2:ChangeImage"));
        assert_eq!(state(&ending, "w1"), ("v3", 1, false));
        assert_eq!(ending.status["phase"], "Completed");
    }

    #[test]
    fn retry_falls_back_and_reaches_no_other_node() {
        let ending = play(&format!("{WATCHED}/ImageStartsNoPod/Failed+2:Retry"));
        assert_eq!(state(&ending, "w1"), ("v1", 2, true));
        assert_eq!(ending.machines["w2"].reboots, 0);
    }

    #[test]
    fn restart_and_retry_keep_good_image() {
        let ending = play(&format!(
            "{WATCHED}/ImageFailsVerification/Failed+30:RestartAndRetry"
        ));
        assert_eq!(state(&ending, "w1"), ("v1", 1, true));
        assert_eq!(ending.machines["w1"].reboots, 3);
    }

    #[test]
    fn restarted_node_that_passes_retry_keeps_new_image() {
        let ending = play(&format!(
            "{WATCHED}/Rebooting+0:ContainerFails/Failed+30:RestartAndRetry/Failed+300:PowerCut"
        ));
        assert_eq!(state(&ending, "w1"), ("v2", 0, false));
        assert_eq!(ending.machines["w1"].previous_version, "v1");
    }

    #[test]
    fn second_restart_falls_back() {
        let ending = play(&format!(
            "{WATCHED}/ImageFailsVerification/Failed+30:PowerCut/Failed+90:PowerCut"
        ));
        assert_eq!(state(&ending, "w1"), ("v1", 1, true));
        assert_eq!(ending.machines["w1"].reboots, 3);
    }

    #[test]
    fn trusted_boot_falls_back_after_timeout_or_in_third_boot() {
        for (events, reboots) in [("", 2), ("/Verifying+30:PowerCut/Verifying+90:PowerCut", 4)] {
            let ending = play(&format!(
                "TrustedUpgrade/Four/Worker/ImageStartsNoPod{events}"
            ));
            assert_eq!(state(&ending, "w1").0, "v1");
            assert_eq!(ending.machines["w1"].fallbacks, 1);
            assert_eq!(ending.machines["w1"].reboots, reboots);
            assert_eq!(ending.machines["w2"].reboots, 0);
        }
        let ending = play("TrustedUpgrade/Single/ControlPlane/ImageStartsNoPod");
        assert_eq!(state(&ending, "cp1"), ("v1", 1, false));
        let ending = play("TrustedUpgrade/Four/Worker/Verifying+0:PowerCut");
        assert_eq!(state(&ending, "w1"), ("v2", 0, false));
    }

    #[test]
    fn deletion_keeps_announced_fallback() {
        for (shape, node, events) in [
            ("Four/Worker", "w1", "Failed+30:Delete"),
            ("Four/Worker", "w1", "Failed+30:Retry/Failed+36:Delete"),
            ("Four/Worker", "w1", "Failed+30:Delete/Failed+60:PowerCut"),
            ("Single/ControlPlane", "cp1", "Failed+30:Delete"),
        ] {
            let ending = play(&format!(
                "WatchedUpgrade/{shape}/ImageFailsVerification/{events}"
            ));
            assert_eq!(state(&ending, node), ("v1", 1, false));
        }
    }

    #[test]
    fn administrator_cancels_fallback_of_deleted_upgrade() {
        for how in ["Uncordon", "KeepImage"] {
            let ending = play(&format!(
                "{WATCHED}/ImageFailsVerification/Failed+2:Delete/Failed+120:{how}"
            ));
            assert_eq!(state(&ending, "w1"), ("v2", 0, false));
        }
    }

    #[test]
    fn renamed_upgrade_follows_fallback_or_takes_over() {
        for (events, fallbacks) in [
            ("ImageFailsVerification/Failed+30:RenameInClosedWindow", 1),
            ("ImageStartsNoPod/Failed+2:Rename", 1),
            ("ImageStartsNoPod/Verifying+150:Rename", 1),
            ("ImageFailsVerification/Failed+30:Rename", 0),
            ("Rebooting+5:RenameInClosedWindow", 0),
        ] {
            let ending = play(&format!("{WATCHED}/{events}"));
            assert_eq!(state(&ending, "w1"), ("v3", fallbacks, false));
        }
    }

    #[test]
    fn second_server_waits_for_fallback() {
        let ending =
            play("WatchedUpgrade/Servers/ControlPlane/ImageFailsVerification/Failed+2:RebootPeer");
        let fallback = ending.time_of(&["the watchdog of cp1 falls back"]);
        assert!(fallback.is_some() && fallback < ending.time_of(&["peer claims cp3"]));
        assert_eq!(ending.machines["cp3"].reboots, 1);
    }

    #[test]
    fn server_without_gateway_falls_back_as_announced() {
        for shape in ["Single", "Servers"] {
            let ending = play(&format!(
                "WatchedUpgrade/{shape}/ControlPlane/ImageLosesGateway"
            ));
            assert_eq!(state(&ending, "cp1"), ("v1", 1, shape == "Servers"));
            assert_eq!(reason(&ending), "NoNetwork");
            let booted = ending.time_of(&["cp1 has booted v2"]).unwrap();
            let fallback = ending.time_of(&["the watchdog of cp1 falls back"]).unwrap();
            assert!((300..=310).contains(&(fallback - booted)));
        }
    }

    // The status says so: only removing the hook keeps such an image.
    #[test]
    fn server_without_gateway_falls_back_without_annotation() {
        let ending =
            play("WatchedUpgrade/Single/ControlPlane/ImageLosesGateway/Failed+30:KeepImage");
        assert_eq!(state(&ending, "cp1"), ("v1", 1, false));
        let booted = ending.time_of(&["cp1 has booted v2"]).unwrap();
        assert!(ending.time_of(&["the watchdog of cp1 falls back"]) >= Some(booted + 600));
    }

    // No Job gets a Pod, so neither a rollback nor a new image can run before the fallback.
    #[test]
    fn only_server_without_controller_manager_falls_back() {
        for operation in ["WatchedUpgrade", "RollbackUpgrade"] {
            let ending = play(&format!(
                "{operation}/Single/ControlPlane/ImageLacksControllerManager"
            ));
            assert_eq!(state(&ending, "cp1"), ("v1", 1, false));
            assert_eq!(reason(&ending), "MissingComponent");
        }
    }
}

mod rollback {
    use super::*;

    const BROKEN: &str = "RollbackUpgrade/Four/Worker/ImageBreaksDaemon";
    /// The same image with the field off, until a disturbance sets it.
    const BROKEN_WITHOUT_FIELD: &str = "WatchedUpgrade/Four/Worker/ImageBreaksDaemon";

    fn assert_rolled_back(ending: &Ending, node: &str) {
        let machine = &ending.machines[node];
        assert_eq!((&*machine.version, machine.is_cordoned), ("v1", false));
        assert_eq!(rollback_phase(ending, node), "Completed");
        assert!(ending.status["rollback"]["nodes"][node]["reason"].is_null());
        assert_eq!(ending.status["phase"], "Failed");
    }

    #[test]
    fn failed_node_returns_without_registry() {
        let ending = play(&format!("{BROKEN}/Failed+0:RegistryOutage"));
        assert_rolled_back(&ending, "w1");
        let outage = ending.time_of(&["* RegistryOutage"]).unwrap();
        assert!(
            ending
                .time_of(&["rollback", "creates the reboot Pod"])
                .unwrap()
                < outage + 45
        );
        assert!(
            message(&ending).contains("DaemonSet") && !message(&ending).contains("kairos rollback")
        );
    }

    #[test]
    fn retry_after_failed_rollback_rolls_back_again() {
        let ending = play(
            "RollbackUpgrade/Single/ControlPlane/ImageFailsVerification\
             /RollbackDraining+0:RestartAndRetry/RollbackRunning+2:DeleteJob",
        );
        assert_eq!(rollback_phase(&ending, "cp1"), "Completed");
        assert_eq!(ending.machines["cp1"].version, "v1");
    }

    #[test]
    fn fallback_of_boot_loader_becomes_permanent() {
        let ending = play(&format!("{ROLLS_BACK}/ImageDoesNotBoot"));
        assert_rolled_back(&ending, "w1");
    }

    #[test]
    fn failed_write_is_not_rolled_back() {
        let ending = play(&format!("{ROLLS_BACK}/Running+0:ContainerFails"));
        assert_eq!(ending.status["phase"], "Failed");
        assert!(ending.status["rollback"].is_null());
    }

    // v2 fails, and so does v3, which has made v2 the previous image.
    #[test]
    fn failed_previous_image_is_not_booted() {
        let ending = play(
            "CarefulUpgrade/Four/Worker/ImageBreaksDaemon/Failed+2:ContainerFails\
             /Failed+2:ChangeImage/Failed+30:SetRollback",
        );
        assert_eq!(ending.machines["w1"].version, "v3");
        assert!(message(&ending).contains("The previous image has failed"));
    }

    #[test]
    fn closed_window_does_not_delay_rollback() {
        let ending = play(&format!("{BROKEN}/Failed+0:CloseWindow"));
        assert_rolled_back(&ending, "w1");
        let opens = ending.time_of(&["the administrator patches main"]);
        assert!(ending.time_of(&["rollback", "claims w1"]) < opens);
    }

    #[test]
    fn rollback_waits_and_says_why() {
        for (name, node, reason) in [
            (format!("{BROKEN}/Failed+0:Pause"), "w1", "Paused"),
            (format!("{BROKEN}/Failed+0:Protect"), "w1", "do-not-disrupt"),
            (
                "RollbackUpgrade/Servers/ControlPlane/ImageBreaksDaemon/Failed+0:PeerNotReady"
                    .to_owned(),
                "cp1",
                "cp3",
            ),
        ] {
            let ending = play(&name);
            assert!(
                ending
                    .time_of(&["upgrade main", "Rolling back", reason])
                    .is_some()
            );
            assert_rolled_back(&ending, node);
        }
    }

    #[test]
    fn pdb_holds_and_rollback_is_not_repeated() {
        let ending = play(&format!("{BROKEN}/Failed+0:UnevictablePod"));
        assert_eq!(ending.machines["w1"].reboots, 1);
        assert_eq!(rollback_phase(&ending, "w1"), "Failed");
        for cause in ["DaemonSet", "PDB"] {
            assert!(message(&ending).contains(cause));
        }
    }

    #[test]
    fn watchdog_takes_over_where_no_pod_starts() {
        for (shape, node) in [("Four/Worker", "w1"), ("Single/ControlPlane", "cp1")] {
            let ending = play(&format!("RollbackUpgrade/{shape}/ImageStartsNoPod"));
            assert_rolled_back(&ending, node);
            assert_eq!(ending.machines[node].reboots, 2);
        }
    }

    // The controller ends the Job, which deletes the Pod with the report about the watchdog.
    #[test]
    fn sidecar_does_not_cancel_fallback() {
        let ending = play(&format!(
            "{ROLLS_BACK}/ImageStartsNoPod/Draining+0:InjectSidecar"
        ));
        assert_eq!(ending.machines["w1"].version, "v1");
    }

    // The two delays move the start of the rollback across the time of the fallback.
    #[test]
    fn race_with_watchdog_ends_on_previous_image() {
        let names: Vec<String> = (160..=200)
            .step_by(5)
            .map(|delay| {
                format!(
                    "{ROLLS_BACK}/ImageFailsVerification/Verifying+0:StopUpgradeController\
                     /Failed+{delay}:Pause"
                )
            })
            .collect();
        let endings = play_all(&names);
        for ending in &endings {
            assert_rolled_back(ending, "w1");
        }
        let fallbacks: u32 = endings
            .iter()
            .map(|ending| ending.machines["w1"].fallbacks)
            .sum();
        assert!((1..9).contains(&fallbacks), "one side always wins");
    }

    #[test]
    fn new_image_follows_rollback_at_any_step() {
        let names = ["Preflight", "Draining", "Running", "Rebooting", "Soaking"]
            .map(|step| format!("{BROKEN}/Rollback{step}+0:ChangeImage"));
        for ending in play_all(&names) {
            assert_eq!(state(&ending, "w1"), ("v3", 0, false));
            assert_eq!(ending.machines["w1"].reboots, 3);
            assert_eq!(ending.status["phase"], "Completed");
        }
    }

    // The retry only verifies the node again, and its Pod is still broken.
    #[test]
    fn failed_retry_is_rolled_back() {
        let ending = play(&format!("{BROKEN}/RollbackPreflight+0:Retry"));
        assert_rolled_back(&ending, "w1");
    }

    // A Pod keeps the rollback from its reboot, so the node is not up to date, but runs the image.
    #[test]
    fn retry_after_unfinished_rollback_keeps_good_image() {
        let ending = play(&format!(
            "{BROKEN}/RollbackRunning+2:UnevictablePod/Finished+5:DisableDrain/Finished+5:Retry"
        ));
        assert_rolled_back(&ending, "w1");
        assert_eq!(ending.machines["w1"].reboots, 3);
    }

    // The node is verified, so no fallback is pending that its cordon could wait for.
    #[test]
    fn deletion_during_rollback_leaves_no_cordon() {
        let names = ["Preflight", "Draining", "Running", "Rebooting"]
            .map(|step| format!("{BROKEN}/Rollback{step}+0:Delete"));
        for ending in play_all(&names) {
            assert!(!ending.machines["w1"].is_cordoned);
        }
    }

    #[test]
    fn late_field_rolls_back() {
        let ending = play(&format!("{BROKEN_WITHOUT_FIELD}/Finished+30:SetRollback"));
        assert_rolled_back(&ending, "w1");
    }

    #[test]
    fn late_field_leaves_handled_node_alone() {
        for (first, version) in [
            ("Uncordon", "v2"),
            ("LaterUpgrade", "v3"),
            ("Restore", "v2"),
            ("Recreate", "v2"),
        ] {
            let ending = play(&format!(
                "{BROKEN_WITHOUT_FIELD}/Finished+5:{first}/Finished+60:SetRollback"
            ));
            assert_eq!(ending.machines["w1"].version, version);
            assert_eq!(ending.time_of(&["rollback", "claims w1"]), None);
        }
    }
}

/// Kubernetes refuses to create the Pods that replace evicted ones.
mod refused_pods {
    use super::*;

    /// `batch` has a replica on each of three workers, and no PDB.
    const REFUSED: &str = "Four/Worker/Spread/Preflight+0:RefusePods";

    #[test]
    fn upgrade_stops_at_first_lost_replica() {
        let ending = play(&format!("RollbackUpgrade/{REFUSED}"));
        assert_eq!(state(&ending, "w1"), ("v2", 0, false));
        assert_eq!(ending.time_of(&["claims w2"]), None);
        assert_eq!(reason(&ending), "ReplicasMissing");
        assert!(message(&ending).contains("violates PodSecurity"));
        assert!(ending.status["rollback"].is_null());
    }

    #[test]
    fn drain_without_reboot_stops_too() {
        let ending = play(&format!("Drain/{REFUSED}"));
        assert_eq!(ending.time_of(&["claims w2"]), None);
    }

    #[test]
    fn concurrent_drains_keep_last_replica() {
        for operation in ["Upgrade", "Drain"] {
            let ending = play(&format!(
                "{operation}/{REFUSED}/Preflight+0:RaiseConcurrency"
            ));
            assert_eq!(ending.time_of(&["claims w3"]), None);
        }
    }

    #[test]
    fn upgrade_continues_when_pods_are_admitted() {
        for events in [
            "Succeeded+30:AdmitPods",
            "Finished+5:AdmitPods/Finished+6:Retry",
        ] {
            let ending = play(&format!("WatchedUpgrade/{REFUSED}/{events}"));
            assert_eq!(ending.status["phase"], "Completed");
        }
    }

    #[test]
    fn scale_down_ends_wait() {
        let ending =
            play("WatchedUpgrade/Four/Worker/Preflight+0:RefusePods/Succeeded+30:ShrinkWorkloads");
        assert!(ending.time_of(&["claims w2"]).is_some());
    }
}

/// Time passes between two attempts, or before a fallback.
mod later {
    use super::*;

    #[test]
    fn interrupted_drain_condemns_no_later_image() {
        let ending = play(&format!(
            "{ROLLS_BACK}/Singleton/Draining+0:StuckPod/Finished+200:BreakApps\
             /Finished+260:ChangeImage"
        ));
        assert_eq!(state(&ending, "w1"), ("v3", 0, false));
        assert_eq!(ending.status["phase"], "Completed");
    }

    #[test]
    fn image_that_has_fallen_back_condemns_no_later_one() {
        let ending = play(&format!(
            "{WATCHED}/ImageFailsVerification/Failed+450:Uncordon/Failed+600:BreakApps\
             /Failed+660:ChangeImage"
        ));
        assert_eq!(state(&ending, "w1"), ("v3", 1, false));
        assert_eq!(ending.status["phase"], "Completed");
    }

    #[test]
    fn node_that_was_off_falls_back_after_its_start() {
        let ending = play(&format!(
            "{WATCHED}/ImageFailsVerification/Failed+30:OffForHours"
        ));
        assert_eq!(state(&ending, "w1"), ("v1", 1, true));
        assert!(message(&ending).contains("has fallen back"));
    }
}

/// For each state of a failed node, the administrator does what the status advises.
mod advice {
    use super::*;

    const RETRY: &str = "kubectl kairos retry";
    const SET_IMAGE: &str = "spec.image to a working image";
    const ROLL_BACK: &str = "kubectl kairos rollback w1";

    /// Plays a failure and then the `action`. Checks that the last message before the action had
    /// these texts, and that `w1` ends in service with this version.
    fn follow(failure: &str, texts: &[&str], action: &str, version: &str) {
        let ending = play(&format!("{failure}/{action}"));
        let first_action = action.split([':', '/']).nth(1).unwrap();
        let message = ending.last_before("upgrade main says", &format!("* {first_action}"));
        for text in texts {
            assert!(
                message.unwrap().contains(text),
                "{text} is not in {message:?}"
            );
        }
        let machine = &ending.machines["w1"];
        assert_eq!((&*machine.version, machine.is_cordoned), (version, false));
        assert_eq!(machine.previous_version, "v1");
        assert_eq!(ending.status["phase"], "Completed");
    }

    #[test]
    fn unchanged_node_is_retried() {
        let failure = format!("{WATCHED}/Preflight+0:ContainerFails");
        follow(
            &failure,
            &["is unchanged", RETRY],
            "Finished+30:Retry",
            "v2",
        );
    }

    #[test]
    fn node_that_has_not_booted_is_retried() {
        let failure = format!("{WATCHED}/Running+0:ContainerFails");
        follow(&failure, &[RETRY], "Finished+30:Retry", "v2");
    }

    #[test]
    fn node_that_is_down_is_restarted_and_retried() {
        let failure = format!("{WATCHED}/Rebooting+5:Die");
        let action = "Finished+30:Revive/Finished+100:Retry";
        follow(&failure, &["is down", "power cycles", RETRY], action, "v2");
    }

    #[test]
    fn late_node_is_rolled_back() {
        let failure = format!("{WATCHED}/ImageKillsNode/Finished+5:Revive");
        let action = "Finished+100:RollBackByHand/Finished+200:ChangeImage";
        follow(
            &failure,
            &["has come back", ROLL_BACK, SET_IMAGE],
            action,
            "v3",
        );
    }

    #[test]
    fn node_on_failed_image_is_rolled_back() {
        let failure = format!("{WATCHED}/ImageBreaksDaemon");
        let action = "Finished+30:RollBackByHand/Finished+200:ChangeImage";
        follow(&failure, &[ROLL_BACK, "fix spec.image"], action, "v3");
    }

    #[test]
    fn node_that_is_about_to_fall_back_is_retried() {
        let failure = format!("{WATCHED}/Verifying+0:ContainerFails");
        follow(&failure, &["falls back", RETRY], "Finished+30:Retry", "v2");
    }

    #[test]
    fn node_that_has_fallen_back_gets_working_image() {
        let failure = format!("{WATCHED}/ImageFailsVerification");
        follow(
            &failure,
            &["has fallen back", SET_IMAGE],
            "Finished+450:ChangeImage",
            "v3",
        );
    }

    #[test]
    fn rolled_back_node_gets_working_image() {
        let failure = format!("{ROLLS_BACK}/ImageBreaksDaemon");
        follow(
            &failure,
            &["Rolled back", SET_IMAGE],
            "Finished+30:ChangeImage",
            "v3",
        );
    }
}

/// A node returns to its previous image after the upgrade has completed.
mod late_fallback {
    use super::*;

    fn fallen_back() -> String {
        format!("{WATCHED}/Finished+30:FallBack")
    }

    #[test]
    fn upgrade_fails_and_nothing_is_repeated() {
        let ending = play(&fallen_back());
        assert_eq!(state(&ending, "w1"), ("v1", 0, false));
        assert_eq!(reason(&ending), "FellBack");
        assert_eq!(ending.status["history"][0]["result"], "Failed");
    }

    #[test]
    fn other_reboots_fail_nothing() {
        let events = ["30:PowerCut", "30:RollBackByHand", "1600:FallBack"];
        for ending in play_all(&events.map(|event| format!("{WATCHED}/Finished+{event}"))) {
            assert_eq!(ending.status["phase"], "Completed");
        }
    }

    #[test]
    fn retry_reinstalls_only_that_node() {
        let ending = play(&format!("{}/Finished+120:Retry", fallen_back()));
        let machine = &ending.machines["w1"];
        assert_eq!((&*machine.version, machine.is_cordoned), ("v2", false));
        assert_eq!(machine.previous_version, "v1");
        assert_eq!(ending.status["phase"], "Completed");
        assert_eq!(ending.machines["w2"].reboots, 1);
    }
}

#[test]
fn failed_change_does_not_spread_with_replacements() {
    let ending = play(
        "SkippingReboot/Four/Worker/Verifying+0:ContainerFails\
         /Finished+5:Recreate/Finished+5:ContainerFails",
    );
    assert_eq!(ending.machines["w2"].reboots, 0);
}

mod configuration {
    use super::*;

    #[test]
    fn bad_change_undoes_itself_and_stops_rollout() {
        let settings = [
            "CommandStopsKubelet",
            "ChangeStopsKubelet",
            "ChangeStartsNoPod",
            "LateStepStopsKubelet",
            "StepFails",
        ];
        let names = settings.map(|setting| format!("Configure/Four/Worker/{setting}"));
        for ending in play_all(&names) {
            assert_eq!(state(&ending, "w1"), ("v1", 1, true));
            assert!(ending.time_of(&["w1 is Failed", "has restored"]).is_some());
            assert_eq!(ending.machines["w2"].reboots, 0);
        }
    }

    /// The planned reboot is no crash, so the change still survives one.
    #[test]
    fn good_change_boots_twice() {
        for (event, reboots) in [("", 2), ("/SecondBoot+25:PowerCut", 3)] {
            let ending = play(&format!("Configure/Pair/Worker{event}"));
            assert_eq!(ending.status["phase"], "Completed");
            assert_eq!(ending.machines["w1"].reboots, reboots);
        }
    }

    #[test]
    fn revert_of_bad_edit_only_verifies_its_node() {
        let ending = play("NodeConfig/Four/Worker/Finished+5:BreakConfig");
        assert_eq!(state(&ending, "w1"), ("v1", 1, false));
        // Two boots for each cloud config, and one after the restore.
        assert_eq!(ending.machines["w1"].reboots, 5);
        assert_eq!(ending.machines["w2"].reboots, 2);
    }

    /// The command may have run, so the node has to boot before its verification.
    #[test]
    fn revert_during_command_costs_one_reboot() {
        for moment in ["Starting+0", "Running+2"] {
            let ending = play(&format!("NodeConfig/Pair/Worker/{moment}:EmptyConfig"));
            assert_eq!(ending.machines["w1"].reboots, 1);
        }
    }

    #[test]
    fn deletion_waits_for_node_that_starts_no_pod() {
        let ending = play("Configure/Four/Worker/ChangeStartsNoPod/Verifying+20:Delete");
        assert!(
            ending
                .time_of(&["PodNotStarting", "restores its"])
                .is_some()
        );
        assert_eq!(state(&ending, "w1"), ("v1", 1, false));
    }

    /// The owner gives up on a server that is Ready and has lost its gateway.
    #[test]
    fn deletion_waits_for_server_without_gateway() {
        for event in ["Delete", "Rename"] {
            let base = "Configure/Servers/ControlPlane/ChangeLosesGateway";
            let ending = play(&format!("{base}/Verifying+60:{event}"));
            let message = ["is still checking its boot and its network"];
            assert!(ending.time_of(&message).is_some());
            assert!(ending.time_of(&["restores its configuration"]).is_some());
        }
    }

    #[test]
    fn change_that_stops_pods_at_once_is_undone() {
        let ending = play("Configure/Pair/Worker/CommandStopsPodNetwork");
        assert_eq!(state(&ending, "w1").1, 1);
    }

    #[test]
    fn replacement_during_reboot_loses_no_node() {
        let ending = play("Configure/Four/Worker/ChangeStartsNoPod/Rebooting+5:Rename");
        assert_eq!(state(&ending, "w1"), ("v1", 1, false));
    }

    #[test]
    fn pause_or_deletion_undoes_no_good_change() {
        let names: Vec<String> = ["AwaitingReboot+0", "Rebooting+5", "Verifying+0"]
            .into_iter()
            .flat_map(|moment| ["Pause", "Delete"].map(|what| format!("{moment}:{what}")))
            .map(|event| format!("Configure/Pair/Worker/{event}"))
            .collect();
        for ending in play_all(&names) {
            assert_eq!(state(&ending, "w1"), ("v1", 0, false));
        }
    }

    #[test]
    fn failure_before_confirmation_says_what_becomes_of_change() {
        for (event, expected) in [
            ("Running+2:UnevictablePod", "It has restored"),
            ("Rebooting+5:Die", "may have restored its configuration"),
        ] {
            let ending = play(&format!("Configure/Four/Worker/{event}"));
            assert!(ending.time_of(&["w1 is Failed", expected]).is_some());
        }
    }
}
