//! Observes the node for [the rules](super::rules), and performs their actions.
//!
//! This code runs on a system that may be broken in any way, so it trusts nothing to work:
//!
//! - Every command and every write to a disk has a timeout. Reads, and writes to `/run`, have none.
//!   Nor has a write to the EFI partition, where a second attempt would be a second writer.
//! - What cannot be read has not changed. Otherwise, one I/O error would end the protection.
//! - A note or a message that cannot be written never stops an action.
//! - The power may fail between any two changes, so each is synced before the next, and the hook
//!   that would repeat them is removed last.

use std::cell::{Cell, RefCell};
use std::ffi::OsStr;
use std::ops::ControlFlow;
use std::path::Path;
use std::{fs, io};

use anyhow::{Context as _, ensure};
use kairos_host::boot::{Boot, BootState};
use kairos_host::boot_loader::Slot;
use kairos_host::boot_loader::grub::Grub;
use kairos_host::commands::Commands;
use kairos_host::root::HostRoot;
use kairos_host::timeout::within;

use super::Environment;
use super::cluster::Node;
use super::fallback::{Fallback, PreviousImage};
use super::gateway;
use super::judge::Judge;
use super::rules::{
    Action, MAX_BOOTS, NodeState, Observation, Problem, Reason, Subject, Timeouts, Trial,
    restores_at_boot,
};
use crate::host::cloud_config::hooks;
use crate::host::files::{OEM, PERSISTENT, unless_missing, write_atomically, write_private};
use crate::host::watchdog::HOOK;
use crate::host::watchdog::configuration::cloud_configs::{self, Changed};
use crate::host::watchdog::configuration::{self, Marker};
use crate::host::watchdog::notes::{GATEWAY_REPORT, Note, Notes, Verification};
use crate::host::watchdog::plan::{Change, Plan, Uplink};

/// The units that may run the kubelet, whose log explains most failures.
const KUBELET_UNITS: [&str; 7] = [
    "kubelet",
    "k3s",
    "k3s-agent",
    "rke2-server",
    "rke2-agent",
    "k0scontroller",
    "k0sworker",
];

/// Maximum size of the saved log, which may have to fit into `/oem`.
const MAX_JOURNAL_BYTES: usize = 256 * 1024;

/// One plan on its node, in one boot.
pub(super) struct Guard<'a> {
    environment: &'a Environment<'a>,
    host: &'a HostRoot,
    commands: Commands,
    grub: Grub<'a>,
    /// `None` for a configuration.
    fallback: Option<Fallback<'a>>,
    notes: Notes<'a>,
    plan: Plan,
    /// The image to guard. `None` for a configuration, and if the upgrade has written none.
    new_image: Option<String>,
    boot_id: String,
    /// `None` unless a cloud config is on trial in this boot.
    trial: Cell<Option<Trial>>,
    /// The cloud configs that [`Self::save_newly_declared_files`] has last found.
    changed: RefCell<Vec<Changed>>,
}

impl<'a> Guard<'a> {
    pub(super) fn new(environment: &'a Environment<'a>) -> anyhow::Result<Self> {
        let host = &environment.host;
        let plan = Plan::read_running(host)?;
        Ok(Self {
            environment,
            host,
            commands: environment.commands.with_timeout(environment.timeout),
            grub: Grub::new(host),
            fallback: match plan.change {
                Change::Image { loader, .. } => Some(Fallback::new(host, loader)),
                Change::Configuration { .. } => None,
            },
            notes: plan.change.notes(host),
            new_image: plan.change.new_image(host),
            boot_id: host.boot_id()?,
            trial: Cell::new(None),
            changed: RefCell::default(),
            plan,
        })
    }

    pub(super) fn timeouts(&self) -> Timeouts {
        self.plan.timeouts
    }

    /// Returns what the watchdog guards in this boot, and counts the boot against an image.
    pub(super) fn start(&self) -> Subject {
        if self.notes.find(Note::Verification).is_some() && self.notes.verification().is_none() {
            self.report_unreadable(Note::Verification);
        }
        match self.plan.change {
            Change::Configuration { .. } if self.is_boot_of_command() => {
                Subject::ConfigurationBeforeReboot
            }
            Change::Configuration { .. } => {
                // Otherwise a power cut just after the confirmation could start the rescue script.
                self.remove_note(Note::TimedBoots);
                self.start_trial()
            }
            Change::Image { loader, .. } => Subject::Image {
                loader,
                // The status would take a boot of the previous image for one of the new image.
                boots: match self.obsolete() {
                    Some(_) => 0,
                    None => self.count_boot(),
                },
                verification: self.notes.verification(),
            },
        }
    }

    /// Returns the subject of a boot with a NodeOp's change.
    fn start_trial(&self) -> Subject {
        if !self.has(Marker::Armed) || !self.notes.awaits_verdict() {
            return Subject::Configuration;
        }
        let is_second_boot = self.has_booted_again();
        if !is_second_boot && cloud_configs::changed(self.host).is_ok_and(|all| all.is_empty()) {
            self.tolerate(self.allow_confirmation());
            return Subject::Configuration;
        }
        self.trial.set(Some(Trial::Running));
        Subject::CloudConfig { is_second_boot }
    }

    fn has_booted_again(&self) -> bool {
        let first = self.notes.read(Note::FirstBoot);
        !first.is_empty() && first != self.boot_id
    }

    /// Restores a configuration early in the boot: after too many boots, after a cancellation, and
    /// once more after a fallback, because a stage may have been writing or the power may have
    /// failed.
    pub(super) fn restore_at_boot(&self) -> anyhow::Result<()> {
        if self.obsolete().is_none()
            && let Some(problem) = self.problem_at_boot()
        {
            self.begin_restore(problem)?;
        }
        self.save_declared_files();
        [Marker::Cancelled, Marker::Restoring]
            .into_iter()
            .find(|marker| self.has(*marker))
            .map_or(Ok(()), |marker| self.finish_restore(marker))
    }

    /// A timer runs the stage `reconcile` every hour, so a cloud config may act before the reboot.
    pub(super) fn save_newly_declared_files(&self) {
        if self.has(Marker::Armed)
            && let Ok(changed) = cloud_configs::changed(self.host)
            && changed != *self.changed.borrow()
        {
            self.changed.replace(changed);
            self.save_declared_files();
        }
    }

    fn save_declared_files(&self) {
        if self.has(Marker::Armed) {
            self.tolerate(configuration::save_declared(self.host, &self.commands));
            self.environment.machine.sync(&self.host.join(PERSISTENT));
        }
    }

    /// Counts this boot, and returns why the node gives a configuration up, if it does.
    fn problem_at_boot(&self) -> Option<Problem> {
        let hang = self.notes.find(Note::Hung).map(|_| Problem::Hung);
        // Arming has recorded the boot of the command.
        if self.notes.read(Note::Boots).trim().is_empty() {
            self.report_unreadable(Note::Boots);
            return Some(Problem::Uncounted);
        }
        let boots = self.count_boot() - usize::from(self.has_booted_again());
        if restores_at_boot(boots) {
            return Some(hang.unwrap_or(Problem::Restarted));
        }
        let is_rescued = self.notes.find(Note::Rescued).is_some();
        is_rescued.then_some(hang.unwrap_or(Problem::Unmounted))
    }

    /// The Node comes first, because another upgrade may start while it is being read.
    pub(super) fn observe(&self, is_stopping: bool) -> Observation {
        let Plan { change, probe, .. } = &self.plan;
        let node = Node::read(self.host, &self.commands, &probe.kubeconfig, &probe.node)
            .map_or(NodeState::NoResponse, |node| self.state(&node));
        let uplink = probe.uplink.unwrap_or(Uplink::Ipv4Gateway);
        let gateway = probe
            .needs_gateway
            .then(|| gateway::check(self.host, &self.commands, uplink));
        if let Some(gateway) = gateway {
            let report = format!("{gateway}\n");
            drop(write_atomically(
                &self.host.join(GATEWAY_REPORT),
                report.as_bytes(),
            ));
        }
        let fallback_owner = match change {
            Change::Image { .. } if !self.has_other_image(Slot::Active) => {
                self.grub.fallback_owner()
            }
            Change::Image { .. } | Change::Configuration { .. } => None,
        };
        Observation {
            node,
            gateway,
            obsolete: self.obsolete(),
            fallback_owner,
            trial: match self.trial.get() {
                Some(verdict @ (Trial::Passed | Trial::Failed)) => verdict,
                Some(_) => self.judge().progress(),
                None => Trial::Passed,
            },
            is_cancelled: self.has(Marker::Cancelled),
            is_upgrading: self
                .fallback
                .as_ref()
                .is_some_and(Fallback::is_being_upgraded),
            is_stopping,
        }
    }

    /// Returns what the Node means for the change.
    ///
    /// A server that has lost its data directory founds a new cluster, whose Node of the same name
    /// has no annotation. That must not pass for a verification. So until the verification, another
    /// Node counts only once the operator has claimed it, as for a retry.
    fn state(&self, node: &Node) -> NodeState {
        let state = node.state(&self.plan.change, &self.boot_id);
        let (Some(planned), Some(found)) = (&self.plan.probe.uid, node.uid()) else {
            return state;
        };
        if found == planned
            || found == self.notes.read(Note::NodeUid)
            || self.notes.verification() == Some(Verification::Done)
        {
            return state;
        }
        if state != NodeState::Pending {
            return NodeState::NoResponse;
        }
        self.write_note(Note::NodeUid, found);
        state
    }

    fn obsolete(&self) -> Option<Reason> {
        let reason = match &self.plan.change {
            Change::Image { .. } => {
                let runs_other_slot =
                    Boot::read(self.host).is_ok_and(|boot| boot.state != BootState::Active);
                if runs_other_slot || self.new_image.is_none() {
                    return Some(Reason::OtherSystem);
                }
                (self.has_other_image(Slot::Active) || self.has_other_image(Slot::Passive))
                    .then_some(Reason::OtherImages)
            }
            Change::Configuration { owner } => match Marker::read(self.host, owner) {
                Ok(None) => Some(Reason::Replaced),
                Ok(Some(Marker::Confirmed)) => Some(Reason::Confirmed),
                Ok(Some(Marker::Restored)) => Some(Reason::Restored),
                Ok(Some(Marker::Armed | Marker::Cancelled | Marker::Restoring)) | Err(_) => None,
            },
        };
        reason.or_else(|| self.lost_hook(OEM))
    }

    /// Returns `true` if the plan is that of a NodeOp, whose change is known to be in this state.
    fn has(&self, marker: Marker) -> bool {
        self.marker() == Some(marker)
    }

    fn marker(&self) -> Option<Marker> {
        let Change::Configuration { owner } = &self.plan.change else {
            return None;
        };
        Marker::read(self.host, owner).ok()?
    }

    fn has_other_image(&self, slot: Slot) -> bool {
        let Change::Image {
            loader, passive, ..
        } = &self.plan.change
        else {
            return false;
        };
        let planned = if slot == Slot::Active {
            self.new_image.as_ref()
        } else {
            Some(passive)
        };
        loader
            .image(self.host, slot)
            .is_some_and(|found| Some(&found) != planned)
    }

    /// Returns a reason if the hook in this directory is known to be gone, or to have another plan.
    fn lost_hook(&self, directory: &str) -> Option<Reason> {
        match Plan::read_in(self.host, directory).ok()? {
            None => Some(Reason::Withdrawn),
            Some(plan) => (plan.change != self.plan.change).then_some(Reason::Replaced),
        }
    }

    /// Without the note, a later boot has already restored the configuration.
    fn is_boot_of_command(&self) -> bool {
        let boots = self.notes.read(Note::Boots);
        boots.lines().next().is_none_or(|boot| boot == self.boot_id)
    }

    /// Returns `Break` if the process has to end.
    pub(super) fn perform(&self, action: Action) -> anyhow::Result<ControlFlow<()>> {
        match action {
            Action::Record(verification) => {
                self.write_note(Note::Verification, &format!("{verification}\n"));
            }
            Action::Announce { problem, minutes } => self.print(&format!(
                "{} in {minutes} min; to keep the new one, run: rm /{OEM}/{HOOK}",
                self.describe(problem)
            )),
            Action::SetPrecaution => self
                .grub
                .set_precaution(&self.commands)
                .context("failed to prepare the fallback")?,
            Action::ClearPrecaution => self
                .grub
                .clear_precaution(&self.commands)
                .context("failed to select the new image for the next boot")?,
            Action::ForgetBoot => {
                self.write_note(Note::Boots, &self.other_boots());
            }
            Action::Judge => self.reach_verdict()?,
            Action::BootAgain => return self.boot_again().map(ControlFlow::Break),
            Action::FallBack(problem) => return self.fall_back(problem).map(ControlFlow::Break),
            Action::Restore => return self.restore_without_reboot().map(ControlFlow::Break),
            Action::Retire(reason) => return self.retire(reason).map(ControlFlow::Break),
            Action::Exit => {
                // In the next boot, a step may run before our hook.
                self.save_declared_files();
                return Ok(ControlFlow::Break(()));
            }
        }
        Ok(ControlFlow::Continue(()))
    }

    fn judge(&self) -> Judge<'_> {
        Judge {
            host: self.host,
            commands: &self.commands,
            environment: self.environment,
        }
    }

    /// A step may fail in the first boot for want of a file that a later stage writes.
    fn reach_verdict(&self) -> anyhow::Result<()> {
        let is_second_boot = self.has_booted_again();
        let finding = if is_second_boot {
            self.judge().find_failed_step()
        } else {
            self.judge().find_mistake()
        };
        if let Some(finding) = finding {
            self.print(&finding);
            self.write_note(Note::Finding, &finding);
            self.trial.set(Some(Trial::Failed));
            return Ok(());
        }
        if is_second_boot {
            self.allow_confirmation()?;
        }
        self.trial.set(Some(Trial::Passed));
        Ok(())
    }

    fn allow_confirmation(&self) -> anyhow::Result<()> {
        let is_written = self.write_note(Note::Verdict, &Verification::Done.to_string());
        ensure!(is_written, "failed to record the verdict");
        Ok(())
    }

    /// Without the note, the node would take each boot for the first one.
    fn boot_again(&self) -> anyhow::Result<()> {
        let is_written = self.write_note(Note::FirstBoot, &self.boot_id);
        ensure!(is_written, "failed to record the first boot");
        self.print("this node boots again, to try what the late stages of this boot have written");
        self.reboot();
        Ok(())
    }

    /// Undoes the change, and reboots. There is only one attempt, whatever the boot loader does.
    fn fall_back(&self, problem: Problem) -> anyhow::Result<()> {
        if let Some(fallback) = &self.fallback {
            let previous = fallback.check()?;
            // The check may take minutes.
            ensure!(
                self.obsolete().is_none() && !fallback.is_being_upgraded(),
                "the node has changed during the check of its previous image"
            );
            if let PreviousImage::Defective(defect) = previous {
                self.print(&format!(
                    "this node {problem} with its new system, but keeps it, because the previous \
                     image would not boot: {defect}"
                ));
                return self.remove_hooks();
            }
            fallback.select(&self.commands)?;
            // A hook that stays retires in the boot of the previous image.
            self.tolerate(self.remove_hooks());
        } else {
            self.begin_restore(problem)?;
            // GRUB and the stage `rootfs` read /oem before the hook can restore it. The hook
            // repeats what fails here.
            drop(self.restore());
            if problem == Problem::NotJoined
                && let Some(unit) = self.failing_kubelet()
            {
                let finding = format!("{unit} fails with the change, so the node {problem}.");
                self.write_note(Note::Finding, &finding);
            }
        }
        self.print(&format!("{} now", self.describe(problem)));
        self.save_journal(problem);
        self.reboot();
        Ok(())
    }

    /// Since systemd 257, logind refuses even root while a process holds an inhibitor lock, as the
    /// stage `reconcile` does five minutes after each boot. The unit needs no logind.
    fn reboot(&self) {
        let start_unit = |error: anyhow::Error| {
            self.print(&format!("{error:#}; starting reboot.target"));
            let mode = "--job-mode=replace-irreversibly";
            self.commands.run(
                "systemctl",
                &[&"start", &"--no-block", &mode, &"reboot.target"],
            )
        };
        let requested = self.commands.run("systemctl", &[&"reboot"]);
        if let Err(error) = requested.or_else(start_unit) {
            // Not `systemctl reboot --force --force`, which first syncs all file systems.
            self.print(&format!("{error:#}; resetting the machine"));
            let reset = self.environment.machine.reset();
            self.tolerate(reset.context("failed to reset the machine"));
        }
    }

    /// Fails if a Pod has confirmed the change since the last observation.
    fn restore_without_reboot(&self) -> anyhow::Result<()> {
        self.decide(Marker::Cancelled)?;
        self.print("the NodeOp has ended, so this node restores its previous configuration");
        self.finish_restore(Marker::Cancelled)?;
        self.retire(Reason::Restored)
    }

    fn retire(&self, reason: Reason) -> anyhow::Result<()> {
        if matches!(self.plan.change, Change::Image { .. }) {
            // If there is still one, a rollback or a later upgrade has taken its variables over.
            self.grub.forget_precaution();
        }
        // In any other case, the copy may be the only good configuration that is left.
        if self.has(Marker::Confirmed)
            || self.has(Marker::Restored) && self.notes.find(Note::Incomplete).is_none()
        {
            let remove = |saved: &Path| unless_missing(fs::remove_dir_all(saved));
            self.tolerate(self.change(configuration::SAVED, remove));
        }
        self.remove_hooks()?;
        self.print(&format!("{reason}, so this watchdog ends"));
        Ok(())
    }

    /// Without the hook in `/oem`, the second one only starts a watchdog that retires.
    fn remove_hooks(&self) -> anyhow::Result<()> {
        let remove = |directory: &str| {
            if self.lost_hook(directory).is_some() {
                return Ok(());
            }
            let hook = format!("/{directory}/{HOOK}");
            self.change(&hook, |hook| unless_missing(fs::remove_file(hook)))
        };
        // Without the marker, these notes are those of the next NodeOp.
        if self.marker().is_some() {
            self.remove_note(Note::RescueCopy);
            self.remove_note(Note::Rescued);
        }
        self.tolerate(remove(hooks::SECOND_DIRECTORY));
        remove(OEM)?;
        // Only the timer reads this note, which would leave a directory in the /oem of every node.
        self.remove_note(Note::TimedBoots);
        Ok(())
    }

    /// Removes a note from `/oem`.
    fn remove_note(&self, note: Note) {
        if let Some(path) = self.notes.find(note) {
            self.tolerate(self.change(&path, |note| {
                fs::remove_file(note)?;
                // These fail if the directories have other notes.
                let directories = note.ancestors().skip(1).take(2);
                directories.for_each(|directory| drop(fs::remove_dir(directory)));
                Ok(())
            }));
        }
    }

    /// Decides to restore and reboot. Fails if a Pod has confirmed the change since the last
    /// observation.
    fn begin_restore(&self, problem: Problem) -> anyhow::Result<()> {
        if self.host.exists(&Marker::Restoring.path()) {
            return Ok(());
        }
        self.write_note(Note::Problem, &format!("{problem}\n"));
        self.decide(Marker::Restoring)
    }

    /// Gives the marker this name, unless the change is confirmed or restored.
    fn decide(&self, to: Marker) -> anyhow::Result<()> {
        let from = [Marker::Cancelled, Marker::Restoring]
            .into_iter()
            .find(|marker| self.has(*marker));
        self.rename_marker(from.unwrap_or(Marker::Armed), to)
    }

    fn finish_restore(&self, from: Marker) -> anyhow::Result<()> {
        if self.restore().is_err() {
            self.write_note(Note::Incomplete, "");
        }
        self.rename_marker(from, Marker::Restored)
    }

    fn rename_marker(&self, from: Marker, to: Marker) -> anyhow::Result<()> {
        let to = self.host.join(&to.path());
        self.change(&from.path(), move |from| fs::rename(from, to))
    }

    fn restore(&self) -> anyhow::Result<()> {
        let restored = configuration::restore(self.host, &self.commands);
        for partition in [OEM, PERSISTENT] {
            self.environment.machine.sync(&self.host.join(partition));
        }
        restored.inspect_err(|error| self.print(&format!("{error:#}")))
    }

    fn save_journal(&self, problem: Problem) {
        let journal = match problem {
            Problem::Rejected | Problem::Unfinished => Ok(self.judge().logs().concat()),
            _ => self.kubelet_journal(),
        };
        match journal {
            Ok(journal) => {
                let start = journal.len().saturating_sub(MAX_JOURNAL_BYTES);
                self.write_note(Note::Journal, &journal[journal.ceil_char_boundary(start)..]);
            }
            Err(error) => self.print(&format!("{error:#}")),
        }
    }

    /// Returns the kubelet's unit if it has failed, or systemd keeps restarting it. Its log says
    /// why, but may quote a password.
    fn failing_kubelet(&self) -> Option<String> {
        let mut arguments: Vec<&dyn AsRef<OsStr>> =
            vec![&"show", &"--property=Id,ActiveState,NRestarts"];
        arguments.extend(KUBELET_UNITS.iter().map(|unit| unit as &dyn AsRef<OsStr>));
        let units = self.commands.probe("systemctl", &arguments).stdout;
        units.split("\n\n").find_map(|unit| {
            let value = |prefix: &str| unit.lines().find_map(|line| line.strip_prefix(prefix));
            let restarts: u32 = value("NRestarts=")?.parse().ok()?;
            let state = value("ActiveState=")?;
            let id = value("Id=")?;
            (state == "failed" || state == "activating" && restarts > 1).then(|| id.to_owned())
        })
    }

    fn kubelet_journal(&self) -> anyhow::Result<String> {
        let units = KUBELET_UNITS.map(|unit| format!("_SYSTEMD_UNIT={unit}.service"));
        let mut arguments: Vec<&dyn AsRef<OsStr>> = vec![
            &"--boot",
            &"--quiet",
            &"--no-pager",
            &"--output=cat",
            &"--lines=200",
        ];
        arguments.extend(units.iter().map(|unit| unit as &dyn AsRef<OsStr>));
        self.commands.output("journalctl", &arguments)
    }

    /// Records this boot, and returns the number of recorded ones. A node that cannot record or
    /// read its boots could crash in a loop, so each counts as the last one of an image.
    fn count_boot(&self) -> usize {
        let mut boots = self.notes.read(Note::Boots);
        let path = self.notes.find(Note::Boots);
        if path.is_some_and(|path| self.host.read_text(&path).is_err()) {
            self.report_unreadable(Note::Boots);
            boots = "unknown\n".repeat(MAX_BOOTS - 1);
        }
        if !boots.lines().any(|boot| boot == self.boot_id) {
            boots = format!("{boots}{}\n", self.boot_id);
        }
        let count = boots.lines().count();
        if self.write_note(Note::Boots, &boots) {
            count
        } else {
            count.max(MAX_BOOTS)
        }
    }

    fn other_boots(&self) -> String {
        let line = format!("{}\n", self.boot_id);
        self.notes.read(Note::Boots).replace(&line, "")
    }

    /// Returns `false` if neither of the two places for [`Notes`] has taken the text.
    ///
    /// Only root may read a note, because a log may quote a command with a password.
    fn write_note(&self, note: Note, text: &str) -> bool {
        if self.notes.find(note).is_some() && self.notes.read(note) == text {
            return true;
        }
        let spare = format!("{}/{note}", self.notes.spare_directory());
        // If the directory is missing, so is the persistent partition. Whatever is in its place
        // would not keep the note.
        if !self.host.exists(&spare) {
            let text = text.to_owned();
            let write = move |path: &Path| write_private(path, text.as_bytes());
            if self
                .change(&format!("{}/{note}", self.notes.directory()), write)
                .is_ok()
            {
                return true;
            }
        }
        let text = text.to_owned();
        self.change(&spare, move |path| {
            fs::create_dir_all(path.parent().unwrap_or(path))?;
            write_private(path, text.as_bytes())
        })
        .is_ok()
    }

    /// Changes the node's file at `path` within the timeout, and syncs its file system.
    fn change(
        &self,
        path: &str,
        change: impl FnOnce(&Path) -> io::Result<()> + Send + 'static,
    ) -> anyhow::Result<()> {
        let file = self.host.join(path);
        let directory = file.parent().unwrap_or(&file).to_owned();
        within(self.environment.timeout, move || change(&file))
            .with_context(|| format!("failed to change {path}"))?;
        self.environment.machine.sync(&directory);
        Ok(())
    }

    /// Returns the start of a line that announces a fallback.
    fn describe(&self, problem: Problem) -> String {
        let (change, remedy) = match self.plan.change {
            Change::Image { .. } => ("system", "boots the previous image"),
            Change::Configuration { .. } => ("configuration", "restores the previous one"),
        };
        format!("this node {problem} with its new {change}, and {remedy}")
    }

    fn report_unreadable(&self, note: Note) {
        self.print(&format!(
            "cannot read the note {note}, so assuming the worst"
        ));
    }

    /// Prints an error after which the action goes on.
    fn tolerate(&self, result: anyhow::Result<()>) {
        if let Err(error) = result {
            self.print(&format!("{error:#}"));
        }
    }

    fn print(&self, line: &str) {
        self.environment.machine.print(line);
    }
}
