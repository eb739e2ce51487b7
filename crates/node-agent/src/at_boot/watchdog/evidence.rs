//! Finds evidence that a step of a cloud config has not worked. Kairos ignores such a failure, and
//! its units succeed anyway, so only yip's log and the files can tell:
//!
//! ```text
//! INF Running stage: boot
//! INF Processing stage step '/oem/91_ntp.yaml.Set the time'. ( commands: 1, files: 0, ... )
//! ERR Error on file  on stage Set the time: 1 error occurred:
//! ```
//!
//! The error has the name of the step, but no file if that has a header. Steps of several files may
//! run at once, so an error belongs to the last step that has started and may have that name.
//!
//! A log that is missing or has other wording is no evidence. No finding quotes the log or the
//! content of a file, which may contain passwords.

use std::collections::BTreeMap;

use kairos_host::cloud_config::{Step, boot_order};

/// Files in these directories do not last, or are not read as they were written.
const VOLATILE: [&str; 7] = [
    "/dev/",
    "/proc/",
    "/run/",
    "/sys/",
    "/tmp/",
    "/var/run/",
    "/var/tmp/",
];

/// A step that has started, by its stage and its name in the log.
#[derive(Clone, Copy, Debug)]
struct Started<'a> {
    stage: &'a str,
    log_name: &'a str,
}

impl Started<'_> {
    fn is(&self, step: &Step) -> bool {
        self.stage == step.stage && self.log_name == step.log_name
    }

    /// yip logs the index of a step instead of an empty name.
    fn may_have_name(&self, name: &str) -> bool {
        if name.is_empty() {
            let (_, end) = self.log_name.rsplit_once('.').unwrap_or_default();
            end.parse::<usize>().is_ok()
        } else {
            self.log_name.contains(name)
        }
    }
}

/// The steps and the errors in the log of one process.
#[derive(Debug, Default)]
pub(super) struct Log<'a> {
    started: Vec<Started<'a>>,
    /// The number of steps that had started, the file, and the rest from the name of the step on.
    errors: Vec<(usize, &'a str, &'a str)>,
}

impl<'a> Log<'a> {
    /// Lines may have a time, a process ID and colors around the message.
    pub(super) fn parse(text: &'a str) -> Self {
        let mut log = Self::default();
        let mut stage = "";
        for line in text.lines() {
            let after = |start: &str| Some(line.split_once(start)?.1);
            if let Some(rest) = after("Error on file ") {
                let error = rest.split_once(" on stage ");
                let error = error.map(|(file, rest)| (log.started.len(), file, rest));
                log.errors.extend(error);
            } else if let Some(rest) = after("Processing stage step '") {
                let name = rest.rsplit_once("'. (");
                let started = name.map(|(log_name, _)| Started { stage, log_name });
                log.started.extend(started);
            } else if let Some(rest) = after("Running stage: ") {
                stage = rest.split(char::is_control).next().unwrap_or_default();
            }
        }
        log
    }

    /// Returns `true` if no step has started after this one.
    pub(super) fn ends_with(&self, step: &Step) -> bool {
        self.started.last().is_some_and(|last| last.is(step))
    }

    /// Returns `true` if this step of the file at `path` has logged an error.
    pub(super) fn has_failed(&self, path: &str, step: &Step) -> bool {
        let start = format!("{}: ", step.name);
        self.errors.iter().any(|(count, file, rest)| {
            let is_source = |started: &&Started<'_>| started.may_have_name(&step.name);
            let mut earlier = self.started.iter().take(*count).rev();
            rest.starts_with(&start)
                && (file.is_empty() || *file == path)
                && earlier.find(is_source).is_some_and(|found| found.is(step))
        })
    }
}

/// A file whose content is known once its step has run.
pub(super) struct Expected<'a> {
    pub(super) step: &'a Step,
    pub(super) path: &'a str,
    pub(super) content: &'a [u8],
}

/// Returns the literal files of one cloud config that no other step of it may change. If a late
/// stage still hangs, its steps may not have run.
pub(super) fn expected_files(steps: &[Step], have_stages_ended: bool) -> Vec<Expected<'_>> {
    // The late stages run at the same time, and `after` changes the order within a stage.
    let late = boot_order("boot.before");
    let place = |step: &Step| boot_order(&step.stage).min(late);
    // The stage rootfs has another root, and reconcile runs minutes later.
    let end = if have_stages_ended {
        boot_order("reconcile.before")
    } else {
        late
    };
    let stages = boot_order("initramfs.before")..end;
    let last_other_action = steps
        .iter()
        .filter(|step| !step.only_writes_files)
        .map(place)
        .max();
    let mut declarations = BTreeMap::<&str, usize>::new();
    for file in steps.iter().flat_map(|step| &step.files) {
        *declarations.entry(&file.path).or_default() += 1;
    }
    steps
        .iter()
        .filter(|step| !step.is_conditional && stages.contains(&boot_order(&step.stage)))
        .filter(|step| last_other_action < Some(place(step)))
        .flat_map(|step| step.files.iter().map(move |file| (step, file)))
        .filter(|(_, file)| declarations.get(&*file.path) == Some(&1))
        .filter(|(_, file)| !VOLATILE.iter().any(|start| file.path.starts_with(start)))
        .filter_map(|(step, file)| {
            Some(Expected {
                step,
                path: &file.path,
                content: file.content.as_deref()?,
            })
        })
        .collect()
}

/// Returns the subject of a sentence about a step of the file at `path`.
pub(super) fn describe(path: &str, step: &Step) -> String {
    let Step { stage, name, .. } = step;
    let step = match (name.is_empty(), stage == "boot") {
        (true, true) => "An unnamed step, such as runcmd or write_files,".to_owned(),
        (true, false) => "An unnamed step".to_owned(),
        (false, _) => format!("The step \"{name:.60}\""),
    };
    format!("{step} in the stage {stage} of {path}")
}
