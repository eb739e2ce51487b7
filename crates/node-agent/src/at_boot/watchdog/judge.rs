//! Follows the late stages of a boot, and judges the cloud configs that a NodeOp has changed.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

use kairos_host::commands::Commands;
use kairos_host::root::HostRoot;
use kairos_host::timeout::within;

use super::Environment;
use super::evidence::{self, Expected, Log};
use super::rules::Trial;
use crate::host::cloud_config::config_check::{self, Checked, Scope};
use crate::host::cloud_config::declared;
use crate::host::cloud_config::late_stages::{self, LATE_STAGES};
use crate::host::watchdog::configuration::cloud_configs::{self, Changed};
use crate::host::watchdog::notes::{Note, Notes};

/// The log of the stages `rootfs` and `initramfs` in this boot. Trusted Boot may hide it.
const EARLY_LOG: &str = "run/immucore/immucore.log";
/// Maximum size of that log, which has about 30 KB.
const MAX_LOG_BYTES: u64 = 16 << 20;
/// The other stages of a boot, each of which has a systemd unit.
const UNIT_STAGES: [&str; 3] = ["fs", "boot", "network"];

/// The node, as far as its cloud configs are concerned.
pub(super) struct Judge<'a> {
    pub(super) host: &'a HostRoot,
    pub(super) commands: &'a Commands,
    pub(super) environment: &'a Environment<'a>,
}

impl Judge<'_> {
    /// Returns the state of a trial that has no verdict in this boot yet.
    pub(super) fn progress(&self) -> Trial {
        let slow = Notes::for_configuration(self.host).read(Note::SlowStages);
        let mut progress = Trial::Ended;
        for stage in LATE_STAGES {
            if late_stages::end(self.commands, stage).is_some() {
                continue;
            }
            if !slow.lines().any(|slow| slow == stage) || self.runs_changed_step(stage) {
                return Trial::Running;
            }
            progress = Trial::RunningAsBefore;
        }
        progress
    }

    fn changed(&self) -> Vec<Changed> {
        cloud_configs::changed(self.host).unwrap_or_default()
    }

    fn runs_changed_step(&self, stage: &str) -> bool {
        let text = self.journal(stage);
        let log = Log::parse(&text);
        let configs = self.changed();
        let mut steps = configs.iter().flat_map(Changed::steps);
        steps.any(|step| log.ends_with(&step))
    }

    /// Returns a sentence about the first file of which Kairos ignores a part. Its steps log
    /// nothing, and the command may have had no preflight.
    pub(super) fn find_mistake(&self) -> Option<String> {
        self.changed().iter().find_map(|config| {
            let before = &config.before;
            let mistake = match config.text.as_deref() {
                Err(cause) => format!("cannot be read as text: {cause}"),
                Ok("") => return None,
                Ok(text) => {
                    match config_check::check(self.commands, text, Scope::Steps { before }) {
                        Ok(Checked::Passed) => return None,
                        Ok(Checked::Skipped) => {
                            self.environment.machine.print(config_check::SKIPPED);
                            return None;
                        }
                        Err(mistake) => mistake.to_string(),
                    }
                }
            };
            Some(format!("{} {mistake}.", config.path))
        })
    }

    /// Returns a sentence about the first step that has failed in this boot.
    pub(super) fn find_failed_step(&self) -> Option<String> {
        let texts = self.logs();
        let logs = texts.each_ref().map(|text| Log::parse(text));
        let have_stages_ended = self.progress() == Trial::Ended;
        let changed = self.changed();
        let paths: Vec<&str> = changed.iter().map(|config| &*config.path).collect();
        let configs = declared::all_steps(self.host).unwrap_or_default();
        let [_, stage_logs @ ..] = &logs;
        let killed: Vec<(&str, &Log<'_>)> = UNIT_STAGES
            .into_iter()
            .zip(stage_logs)
            .filter(|(stage, _)| late_stages::was_killed(self.commands, stage))
            .collect();
        changed.iter().find_map(|config| {
            let (path, steps) = (&config.path, config.steps());
            for step in &steps {
                let parallel = evidence::parallel_steps(&configs, &paths, path, step);
                let is_cut_off = |(stage, log): &(&str, &Log<'_>)| {
                    step.stage.split('.').next() == Some(stage)
                        && log.ends_before_end_of(step, &parallel)
                };
                let outcome = if logs.iter().any(|log| log.has_failed(path, step, &parallel)) {
                    "has failed"
                } else if killed.iter().any(is_cut_off) {
                    "has not finished, because its stage has timed out or was killed"
                } else {
                    continue;
                };
                return Some(format!("{} {outcome}.", evidence::describe(path, step)));
            }
            let files = evidence::expected_files(&steps, have_stages_ended);
            let step = evidence::describe(path, files.iter().find(|file| self.differs(file))?.step);
            Some(format!(
                "{step} declares a file that is missing or has other content."
            ))
        })
    }

    /// Other programs may have appended to the file, as to `/etc/hosts` or to a log. A file that
    /// cannot be read is no evidence.
    fn differs(&self, file: &Expected<'_>) -> bool {
        use io::ErrorKind::{IsADirectory, NotADirectory, NotFound};

        let (path, length) = (self.host.join(file.path), file.content.len() as u64);
        match within(self.environment.timeout, move || read_start(&path, length)) {
            Ok(content) => content != file.content,
            Err(error) => matches!(error.kind(), NotFound | NotADirectory | IsADirectory),
        }
    }

    /// Returns the log of each process that has run stages in this boot.
    pub(super) fn logs(&self) -> [String; 4] {
        let early = read_start(&self.host.join(EARLY_LOG), MAX_LOG_BYTES).unwrap_or_default();
        let [fs, boot, network] = UNIT_STAGES.map(|stage| self.journal(stage));
        let early = String::from_utf8_lossy(&early).into_owned();
        [early, fs, boot, network]
    }

    /// kairos-agent also sends each line to the journal's socket, and the two copies may overtake
    /// each other.
    fn journal(&self, stage: &str) -> String {
        let unit = format!("_SYSTEMD_UNIT={}", late_stages::unit(stage));
        let journal = self.commands.probe(
            "journalctl",
            &[
                &"--boot",
                &"--quiet",
                &"--no-pager",
                &"--output=cat",
                &"_TRANSPORT=stdout",
                &unit,
            ],
        );
        journal.stdout
    }
}

fn read_start(path: &Path, length: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(path)?.take(length).read_to_end(&mut bytes)?;
    Ok(bytes)
}
