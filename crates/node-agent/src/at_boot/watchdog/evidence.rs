//! Finds evidence that a step of a cloud config has not worked. Kairos ignores such a failure, and
//! its units succeed anyway, so only yip's log and the files can tell:
//!
//! ```text
//! INF Running stage: boot
//! INF Processing stage step '/oem/91_ntp.yaml.Set the time'. ( commands: 1, files: 0, ... )
//! ERR Error on file  on stage Set the time: 1 error occurred:
//!     * failed to run chronyc makestep: exit status 1
//! ```
//!
//! The error has the name of the step, but no file if that has a header. So it belongs to the last
//! step that has started and may have that name. But steps of several files may run at once, and
//! most have no name. If two such steps have the same name, only a quoted command tells them apart.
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
    /// The last index in `started`, by stage and name.
    last_start: BTreeMap<(&'a str, &'a str), usize>,
    /// The number of steps that had started, the file, and the rest from the name of the step on.
    errors: Vec<(usize, &'a str, &'a str)>,
    /// The first line of each error that quotes a command, from that command on.
    failed_commands: Vec<&'a str>,
}

impl<'a> Log<'a> {
    /// Lines may have a time, a process ID and colors around the message.
    pub(super) fn parse(text: &'a str) -> Self {
        let mut log = Self::default();
        let mut stage = "";
        for line in text.lines() {
            let after = |start: &str| Some(line.split_once(start)?.1);
            if let Some(rest) = line.trim().strip_prefix("* failed to run ") {
                log.failed_commands.push(rest);
            } else if let Some(rest) = after("Error on file ") {
                let error = rest.split_once(" on stage ");
                let error = error.map(|(file, rest)| (log.started.len(), file, rest));
                log.errors.extend(error);
            } else if let Some(rest) = after("Processing stage step '")
                && let Some((log_name, _)) = rest.rsplit_once("'. (")
            {
                log.last_start.insert((stage, log_name), log.started.len());
                log.started.push(Started { stage, log_name });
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

    /// Returns `true` if this log of a killed process ends within the step, or before the step
    /// although it has no condition. `parallel` are its [`parallel_steps`].
    pub(super) fn ends_before_end_of(&self, step: &Step, parallel: &[&Step]) -> bool {
        match self.last_start.get(&(&step.stage, &step.log_name)) {
            Some(index) => self.started[index + 1..]
                .iter()
                .all(|later| parallel.iter().any(|other| later.is(other))),
            None => !step.is_conditional && !self.started.is_empty(),
        }
    }

    /// Returns `true` if this step of the file at `path` is known to have logged an error.
    /// `parallel` are its [`parallel_steps`].
    pub(super) fn has_failed(&self, path: &str, step: &Step, parallel: &[&Step]) -> bool {
        let start = format!("{}: ", step.name);
        let is_own_command = |quote: &&str| {
            is_quoted(step, quote) && !parallel.iter().any(|other| is_quoted(other, quote))
        };
        self.errors
            .iter()
            .filter(|(_, file, rest)| {
                rest.starts_with(&start) && (file.is_empty() || *file == path)
            })
            .any(|(count, file, _)| {
                let earlier = || self.started.iter().take(*count).rev();
                let has_started = |step: &Step| earlier().any(|started| started.is(step));
                let is_suspect = |other: &&Step| other.name == step.name && has_started(other);
                if file.is_empty() && parallel.iter().any(is_suspect) {
                    return has_started(step) && self.failed_commands.iter().any(is_own_command);
                }
                earlier()
                    .filter(|started| !parallel.iter().any(|other| started.is(other)))
                    .find(|started| started.may_have_name(&step.name))
                    .is_some_and(|started| started.is(step))
            })
    }
}

fn is_quoted(step: &Step, quote: &str) -> bool {
    step.commands
        .iter()
        .filter_map(|command| quote.strip_prefix(command.lines().next()?.trim_end()))
        .any(|rest| rest.is_empty() || rest.starts_with(": "))
}

/// Returns the steps of unchanged files that yip may run at the same time as this step of the file
/// at `path`. `configs` are all cloud configs, in their order.
///
/// yip runs one directory after the other. Within a directory, a file waits only for the one just
/// before it, so a file without a step in this stage splits the others into independent chains.
pub(super) fn parallel_steps<'a>(
    configs: &'a [(String, Vec<Step>)],
    changed: &[&str],
    path: &str,
    step: &Step,
) -> Vec<&'a Step> {
    let is_in_stage = |other: &Step| other.stage == step.stage;
    let mut parallel = Vec::new();
    // The steps of a file are in the order of their stages.
    let order = |step: &Step| boot_order(&step.stage);
    let lacks_stage = |steps: &[Step]| steps.binary_search_by_key(&order(step), order).is_err();
    for chain in configs.split(|(_, steps)| lacks_stage(steps)) {
        let is_ordered = !step.has_dependencies && chain.iter().any(|(file, _)| file == path);
        let steps = chain
            .iter()
            .filter(|(file, _)| file.split('/').nth(1) == path.split('/').nth(1))
            .filter(|(file, _)| !changed.contains(&file.as_str()))
            .flat_map(|(_, steps)| steps)
            .filter(|other| is_in_stage(other) && (!is_ordered || other.has_dependencies));
        parallel.extend(steps);
    }
    parallel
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
