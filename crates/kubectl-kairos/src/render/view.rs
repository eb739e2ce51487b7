//! Renders the status of one operation or build for a pipe, a terminal or the live view. Pure.

use api_types::NodeExt as _;
use api_types::conditions::{Reason, types};
use api_types::next_boot::NextBoot;
use api_types::nodeop::{NodePhase, NodeStatus};
use api_types::nodeopupgrade::UpgradePhase;
use console::truncate_str;
use indicatif::HumanBytes;
use k8s_openapi::api::core::v1::Node;
use k8s_openapi::jiff::Timestamp;
use operator_runtime::conditions;

use crate::output::text::{Severity, Wrap, duration, plural, table, wrapped_table};
use crate::render::preview;
use crate::render::summary::omitted_control_plane;
use crate::state::artifact::Artifact;
use crate::state::inventory::{Inventory, kairos_version};
use crate::state::object::Object;
use crate::state::operation::{Operation, age, is_queued, node_message, node_state, node_warnings};

/// A watch collapses the table if the operation has more nodes than this.
const MAX_EXPANDED_NODES: usize = 20;
/// Lines that one message may take in the live view.
const MAX_LIVE_MESSAGE_LINES: usize = 3;
/// Lines around the footer of the live view: a blank one above, and the cursor below.
const FOOTER_MARGIN: usize = 2;

/// Where the status is shown. Sizes are in terminal cells.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Viewport {
    /// A pipe or file: every node on one line, without a progress bar.
    Pipe,
    /// A terminal: every node, with wrapped messages.
    Terminal { width: usize },
    /// The live view above its footer. It must fit on the screen to be redrawn.
    Live { width: usize, height: usize },
    /// What a watch leaves on the screen: collapsed like the live view, but with every failure.
    Final { width: usize },
}

impl Viewport {
    /// Returns `None` if lines may have any length.
    fn wrap(self) -> Option<Wrap> {
        match self {
            Self::Pipe => None,
            Self::Terminal { width } | Self::Final { width } => Some(Wrap {
                width,
                max_lines: None,
            }),
            Self::Live { width, .. } => Some(Wrap {
                width,
                max_lines: Some(MAX_LIVE_MESSAGE_LINES),
            }),
        }
    }

    /// Returns `true` if a status of this many lines fits.
    fn fits(self, lines: usize) -> bool {
        match self {
            Self::Live { height, .. } => lines <= height,
            _ => true,
        }
    }

    /// Wraps a message for a terminal.
    fn paragraph(self, text: &str) -> Vec<String> {
        match self.wrap() {
            Some(wrap) => wrap.lines(text),
            None if text.is_empty() => Vec::new(),
            None => vec![text.to_owned()],
        }
    }
}

/// Returns the status of an object.
pub(crate) fn render(
    object: &Object,
    inventory: &Inventory,
    viewport: Viewport,
    now: Timestamp,
) -> Vec<String> {
    match object {
        Object::Operation(operation) => render_operation(operation, inventory, viewport, now),
        Object::Artifact(artifact) => render_artifact(artifact, viewport, now),
    }
}

/// The size of a terminal, in cells.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Screen {
    pub width: usize,
    pub height: usize,
}

/// The text below the live view.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Footer<'a> {
    pub severity: Severity,
    /// The parts share a line if they fit. Otherwise, each part starts a new line, so that a
    /// command stays together.
    pub parts: &'a [String],
}

impl Footer<'_> {
    /// Returns at least one line, and at most a quarter of the screen.
    fn lines(self, screen: Screen) -> Vec<String> {
        let wrap = Wrap {
            width: screen.width,
            max_lines: None,
        };
        let mut lines = wrap.lines(&self.parts.join(" "));
        if lines.len() > 1 {
            lines = self
                .parts
                .iter()
                .flat_map(|part| wrap.lines(part))
                .collect();
        }
        lines
            .iter()
            .take((screen.height / 4).max(1))
            .map(|line| self.severity.paint(line))
            .collect()
    }
}

/// Returns one frame of the live view: the status and a footer, clipped to the screen.
pub(crate) fn frame(
    object: &Object,
    inventory: &Inventory,
    footer: Footer<'_>,
    screen: Screen,
    now: Timestamp,
) -> Vec<String> {
    let footer = footer.lines(screen);
    let width = screen.width;
    let height = screen.height.saturating_sub(footer.len() + FOOTER_MARGIN);
    let mut lines = render(object, inventory, Viewport::Live { width, height }, now);
    lines.truncate(height);
    lines.push(String::new());
    lines.extend(footer);
    let clip = |line: &String| truncate_str(line, width, "…").into_owned();
    lines.iter().map(clip).collect()
}

/// What a row shows when the table is collapsed, in the order in which rows are kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Progress {
    Failed,
    Active,
    Preflight,
    DoneWithWarnings,
    Queued,
    Done,
}

/// One node of an operation.
struct Row<'a> {
    name: &'a str,
    node: Option<&'a Node>,
    /// `None` if the node has not started.
    status: Option<&'a NodeStatus>,
}

impl Row<'_> {
    fn progress(&self) -> Progress {
        let Some(status) = self.status else {
            return Progress::Queued;
        };
        match status.phase {
            NodePhase::Failed => Progress::Failed,
            NodePhase::Running | NodePhase::Unknown => Progress::Active,
            NodePhase::Preflight if !is_queued(status) => Progress::Preflight,
            NodePhase::Preflight | NodePhase::Pending => Progress::Queued,
            NodePhase::Completed if status.warnings.is_empty() => Progress::Done,
            NodePhase::Completed => Progress::DoneWithWarnings,
        }
    }

    fn cells(&self, operation: &Operation, now: Timestamp) -> Vec<String> {
        let version = self.node.and_then(kairos_version).unwrap_or_default();
        let mut cells = vec![self.name.to_owned(), version.to_owned()];
        cells.extend(match self.status {
            Some(status) => {
                let (severity, word) = node_state(status);
                let since = status.since.as_ref().or(status.last_updated.as_ref());
                let message = row_message(status, now);
                let time = match age(since, now) {
                    age if status.phase.is_terminal() && since.is_some() => format!("{age} ago"),
                    age => age,
                };
                [severity.paint(word), time, message]
            }
            None => [
                Severity::Inactive.paint("NotStarted"),
                String::new(),
                why_not_started(operation, self.node),
            ],
        });
        if self.progress() == Progress::Queued
            && let Some(warning) = self.node.and_then(next_boot_warning)
            && let Some(message) = cells.last_mut()
        {
            *message = Severity::Warning.paint(&warning);
        }
        cells
    }
}

/// Returns the warning about a node that must not be rebooted, with its cordon.
fn next_boot_warning(node: &Node) -> Option<String> {
    let next_boot = NextBoot::from_node(node)?;
    let cordon = if node.is_cordoned() {
        " It is cordoned."
    } else {
        ""
    };
    Some(format!("The node {next_boot}.{cordon}"))
}

fn render_operation(
    operation: &Operation,
    inventory: &Inventory,
    viewport: Viewport,
    now: Timestamp,
) -> Vec<String> {
    let recovery = operation.recovery_stage();
    let mut lines = header(operation, recovery.as_ref(), viewport, now);
    lines.extend(viewport.paragraph(&new_nodes(operation, inventory)));
    if let Some(line) = omitted_control_plane(operation, inventory) {
        lines.extend(viewport.paragraph(line));
    }
    let operation = recovery.as_ref().unwrap_or(operation);
    if let Some(preview) = &operation.status.preview {
        lines.push(String::new());
        lines.extend(preview::lines(preview, viewport.wrap()));
    }
    let mut rows: Vec<Row<'_>> = operation
        .status
        .node_statuses
        .iter()
        .map(|(name, status)| (name, inventory.node(name), Some(status)))
        .chain(
            inventory
                .not_started(operation)
                .into_iter()
                .map(|(name, node)| (name, Some(node), None)),
        )
        .map(|(name, node, status)| Row { name, node, status })
        .collect();
    if rows.is_empty() {
        return lines;
    }
    // Failures first. The other rows keep their place while the operation advances.
    rows.sort_by_key(|row| {
        let is_worker = !row.node.is_some_and(Node::is_control_plane);
        (row.progress() != Progress::Failed, is_worker, row.name)
    });
    lines.push(String::new());
    let header_lines = lines.len();
    let fits = |table_lines: usize| viewport.fits(header_lines + table_lines);
    let is_watch = matches!(viewport, Viewport::Live { .. } | Viewport::Final { .. });
    let table = |rows: &[Row<'_>], shown| node_table(operation, rows, shown, viewport, now);
    if !is_watch || rows.len() <= MAX_EXPANDED_NODES {
        let expanded = table(&rows, rows.len());
        if fits(expanded.len()) {
            lines.extend(expanded);
            return lines;
        }
    }
    rows.sort_by_key(Row::progress);
    let important = rows.partition_point(|row| row.progress() < Progress::Queued);
    lines.extend(
        (0..=important)
            .rev()
            .filter(|&shown| fits(shown))
            .map(|shown| table(&rows, shown))
            .find(|table| fits(table.len()))
            .unwrap_or_default(),
    );
    lines
}

/// Returns the phase and totals, the progress bar, and what the operation is waiting for.
fn header(
    operation: &Operation,
    recovery: Option<&Operation>,
    viewport: Viewport,
    now: Timestamp,
) -> Vec<String> {
    let mut headline = vec![format!("{operation}: {}", operation.phase_label())];
    headline.extend(recovery.map(|_| "recovery stage".to_owned()));
    if operation.is_rolling_back() {
        headline.extend(operation.status.current.clone());
    }
    let stage = recovery.unwrap_or(operation);
    headline.extend(stage.totals());
    let unfinished = stage.unfinished_nodes();
    if operation.is_finished() && unfinished > 0 {
        headline.push(format!("{unfinished} not started"));
    }
    let times = match recovery {
        // The pace of the active systems does not apply, because nothing is drained or rebooted.
        Some(_) => Vec::from_iter(operation.elapsed(now)),
        None => operation.progress(now),
    };
    let mut lines = if let Some(wrap) = viewport.wrap() {
        let bar = progress_bar(stage, (wrap.width / 3).min(40));
        let bar = format!("{bar}  {}", times.join(", "));
        vec![headline.join(", "), bar.trim_end().to_owned()]
    } else {
        vec![[headline, times].concat().join(", ")]
    };
    // For these reasons, the message only repeats the totals and the rows, so it is omitted.
    let progressing = conditions::find(&operation.status.conditions, types::PROGRESSING);
    let is_routine = progressing.is_some_and(|found| {
        matches!(
            Reason::from_condition(found),
            Some(Reason::Running | Reason::DrainBlocked)
        )
    });
    // The message of a failure is omitted too, because the rows and the advice explain it.
    let is_shown = !is_routine && operation.status.phase != Some(UpgradePhase::Failed);
    // A deletion updates only the message, which says what it waits for.
    if is_shown || operation.metadata.deletion_timestamp.is_some() {
        lines.extend(viewport.paragraph(operation.message()));
    }
    lines
}

/// Says how many matching nodes the operation leaves out because they joined later, and why.
fn new_nodes(operation: &Operation, inventory: &Inventory) -> String {
    let excluded = operation.new_nodes_excluded();
    let names = inventory.joined_later(operation);
    let Some(first) = names.first() else {
        let is_waiting = operation.is_finished() && operation.includes_new_nodes();
        let included = is_waiting.then_some("matching nodes that join later will be included");
        return excluded.or(included).unwrap_or_default().to_owned();
    };
    format!(
        "{} joined later ({first}{}). {}",
        plural(names.len(), "matching node"),
        if names.len() > 1 { ", …" } else { "" },
        excluded.unwrap_or("To include new nodes, set spec.includeNewNodes: true.")
    )
}

/// Returns the share of the nodes that are done, as a bar and as a percentage. The headline counts
/// the failures.
fn progress_bar(operation: &Operation, width: usize) -> String {
    let counts = operation.counts();
    let [done, total] =
        [counts.completed, counts.total].map(|count| usize::try_from(count).unwrap_or(0));
    let scale = |full: usize| {
        done.min(total)
            .saturating_mul(full)
            .checked_div(total)
            .unwrap_or(0)
    };
    let filled = Severity::Success.paint(&"█".repeat(scale(width)));
    let empty = Severity::Inactive.paint(&"░".repeat(width - scale(width)));
    format!("{filled}{empty} {:3}%", scale(100))
}

/// Returns the table of the first `shown` rows, and a line that counts all other nodes.
fn node_table(
    operation: &Operation,
    rows: &[Row<'_>],
    shown: usize,
    viewport: Viewport,
    now: Timestamp,
) -> Vec<String> {
    let (shown, hidden) = rows.split_at(shown);
    let mut lines = Vec::new();
    if !shown.is_empty() {
        let headings = ["NODE", "VERSION", "STEP", "TIME", "MESSAGE"];
        let cells = shown.iter().map(|row| row.cells(operation, now));
        lines = wrapped_table(&headings, cells, viewport.wrap());
    }
    let named = rows.iter().filter(|row| row.status.is_none()).count();
    let unnamed = operation.nodes_without_entry().saturating_sub(named);
    let count = |wanted| hidden.iter().filter(|row| row.progress() == wanted).count();
    let counts = [
        (count(Progress::Failed), "failed"),
        (count(Progress::Active), "in progress"),
        (count(Progress::Preflight), "in preflight"),
        (count(Progress::DoneWithWarnings), "done with warnings"),
        (count(Progress::Queued) + unnamed, "not started"),
        (count(Progress::Done), "done"),
    ];
    let counts: Vec<String> = counts
        .iter()
        .filter(|(count, _)| *count > 0)
        .map(|(count, state)| format!("{count} {state}"))
        .collect();
    if !counts.is_empty() {
        let nodes = plural(hidden.len() + unnamed, "node");
        let line = format!("{nodes} not shown: {}", counts.join(", "));
        lines.push(Severity::Inactive.paint(&line));
    }
    lines
}

/// Returns the message of a node, followed by its warnings and the time until its wait times out.
fn row_message(status: &NodeStatus, now: Timestamp) -> String {
    let message = Some(node_message(status).to_owned()).filter(|message| !message.is_empty());
    let warnings = node_warnings(status).map(|warning| format!("(warning: {warning})"));
    let message = message
        .into_iter()
        .chain(warnings)
        .collect::<Vec<_>>()
        .join(" ");
    if status.phase.is_terminal() {
        return message;
    }
    let Some(deadline) = &status.deadline else {
        return message;
    };
    let left = duration(deadline.0.duration_since(now).as_secs());
    format!("{message} (times out in {left})")
}

/// Returns what a node without a status entry is waiting for.
fn why_not_started(operation: &Operation, node: Option<&Node>) -> String {
    if node.is_some_and(Node::is_protected) {
        return "annotated do-not-disrupt".to_owned();
    }
    if operation.is_finished() {
        return String::new();
    }
    if !node.is_some_and(Node::is_ready) {
        return "the node is not Ready".to_owned();
    }
    // The header has the full message.
    match conditions::find(&operation.status.conditions, types::PROGRESSING) {
        Some(found) if found.status != "True" => format!("queued: {}", found.reason),
        _ => "queued".to_owned(),
    }
}

fn render_artifact(artifact: &Artifact, viewport: Viewport, now: Timestamp) -> Vec<String> {
    let status = &artifact.status;
    let mut lines = vec![artifact.headline()];
    lines.extend(viewport.paragraph(artifact.message()));
    lines.extend(
        artifact
            .warnings()
            .flat_map(|warning| viewport.paragraph(&warning)),
    );
    let is_built = conditions::is_true(&status.conditions, types::BUILT);
    if !status.steps.is_empty() {
        let rows = status.steps.iter().enumerate().map(|(index, step)| {
            let is_last = index + 1 == status.steps.len();
            let (severity, state) = match step.finished_at {
                _ if is_last && artifact.has_failed() && !is_built => (Severity::Error, "Failed"),
                Some(_) => (Severity::Success, "Completed"),
                None => (Severity::Active, "Running"),
            };
            let end = step.finished_at.as_ref().map(|finished| finished.0);
            let end = end.or((!artifact.is_finished()).then_some(now));
            vec![
                step.name.clone(),
                severity.paint(state),
                step.started_at
                    .as_ref()
                    .zip(end)
                    .map_or_default(|(start, end)| duration(end.duration_since(start.0).as_secs())),
            ]
        });
        lines.push(String::new());
        lines.extend(table(&["STEP", "STATE", "TIME"], rows));
    }
    // Until a build is complete, the files are those of the previous one.
    if is_built && !status.artifacts.is_empty() {
        let rows = status.artifacts.iter().map(|file| {
            let size = HumanBytes(file.bytes.unsigned_abs()).to_string();
            vec![file.file.clone(), size, file.sha256.clone()]
        });
        lines.push(String::new());
        lines.extend(wrapped_table(
            &["FILE", "SIZE", "SHA256"],
            rows,
            viewport.wrap(),
        ));
    }
    lines
}

#[cfg(test)]
mod tests {
    use api_types::names::{ANNOTATION_DO_NOT_DISRUPT, VALUE_TRUE};
    use api_types::nodeopupgrade::NodeOpUpgradeStatus;
    use console::measure_text_width;
    use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
    use kube::ResourceExt as _;
    use serde_json::json;

    use super::*;
    use crate::testing::{artifact, at, cluster_node, node, node_with_warning, operation, plain};

    const BLOCKED: &str = "PodDisruptionBudget team/web allows no eviction of team/web-0, and has \
                           not for five minutes; scale the Deployment up";

    /// Returns an operation in which the first nodes are in these states, and its cluster.
    fn cluster(phase: &str, states: &[(&str, &str)], total: usize) -> (Operation, Inventory) {
        let name = |index: usize| format!("worker-{index}");
        let mut operation = operation(
            phase,
            &states
                .iter()
                .enumerate()
                .map(|(index, (state, message))| (name(index), node(state, message)))
                .collect::<Vec<_>>(),
        );
        operation.status.start_time = Some(Time(at(0)));
        let counts = operation.status.summary.get_or_insert_default();
        counts.pending += i64::try_from(total - states.len()).unwrap();
        counts.total = i64::try_from(total).unwrap();
        (
            operation,
            Inventory::new(
                (0..total)
                    .map(|index| cluster_node(&name(index), "v4.1.2"))
                    .collect(),
                &json!({}).into(),
            ),
        )
    }

    #[test]
    fn deletion_says_what_it_waits_for() {
        let waits = "The deletion waits on worker-0 for its reboot.";
        for phase in ["Running", "Failed"] {
            let (mut operation, inventory) = cluster(phase, &[("Rebooting", "")], 2);
            operation.metadata.deletion_timestamp = Some(Time(at(5)));
            operation.status.message = Some(waits.to_owned());
            let lines = render_operation(&operation, &inventory, Viewport::Pipe, at(9));
            let text = plain(&lines);
            assert!(
                text.contains(": Deleting") && text.contains(waits),
                "{text}"
            );
        }
    }

    #[test]
    fn fallback_warning_persists_in_later_attempt() {
        let next_boot = NextBoot {
            image: "os:v2".to_owned(),
            boot_id: "boot-3".to_owned(),
            upgrade: "team/kairos".to_owned(),
            installation: api_types::next_boot::Installation::FellBack,
        };
        let annotations =
            json!({api_types::names::ANNOTATION_NEXT_BOOT: next_boot.to_annotation()});
        let node = json!({"metadata": {"name": "a", "annotations": annotations},
            "spec": {"unschedulable": true}, "status": {"nodeInfo": {"bootID": "boot-3"}}});
        let nodes = [("a".to_owned(), serde_json::from_value(node).unwrap())];
        let inventory = Inventory::new(nodes.into(), &json!({}).into());
        let operation = operation("Failed", &[("a".to_owned(), NodeStatus::default())]);
        let text = plain(&render_operation(
            &operation,
            &inventory,
            Viewport::Pipe,
            at(0),
        ));
        for part in ["fallen back from os:v2", "Do not reboot", "cordoned"] {
            assert!(text.contains(part), "{text}");
        }
    }

    fn running(total: usize) -> (Operation, Inventory) {
        let failed = ("Failed", "command exited with 7");
        cluster(
            "Running",
            &[("Completed", ""), ("Draining", BLOCKED), failed],
            total,
        )
    }

    fn show((operation, inventory): &(Operation, Inventory), viewport: Viewport) -> String {
        plain(&render_operation(operation, inventory, viewport, at(70)))
    }

    #[test]
    fn lists_all_nodes_with_failures_first() {
        insta::assert_snapshot!(show(&running(5), Viewport::Pipe));
    }

    #[test]
    fn messages_wrap_to_terminal_width() {
        let [narrow, wide] = [80, 120].map(|width| show(&running(5), Viewport::Terminal { width }));
        insta::assert_snapshot!(format!("{narrow}\n\n{wide}"));
    }

    #[test]
    fn large_cluster_collapses_table() {
        let width = 160;
        let height = 500;
        insta::assert_snapshot!(show(&running(300), Viewport::Live { width, height }));
        let listed = show(&running(300), Viewport::Terminal { width });
        assert!(listed.contains("worker-299"), "{listed}");
    }

    /// The final view is not clipped, so it must still show every failure.
    #[test]
    fn frame_fits_any_terminal() {
        let states = [[("Failed", BLOCKED); 30], [("Draining", BLOCKED); 30]].concat();
        let many = cluster("Running", &states, 100);
        for (operation, inventory) in [&many, &running(5)] {
            let object = Object::Operation(Box::new(operation.clone()));
            for (width, height) in [(1, 3), (20, 8), (40, 12), (80, 24), (160, 50)] {
                let screen = Screen { width, height };
                let footer = Footer {
                    severity: Severity::Inactive,
                    parts: &[BLOCKED.to_owned()],
                };
                let lines = frame(&object, inventory, footer, screen, at(70));
                assert!(lines.len() < height, "{}", plain(&lines));
                assert!(lines.iter().all(|line| measure_text_width(line) <= width));
                let counts_the_rest = plain(&lines).contains("nodes not shown");
                assert!(counts_the_rest || width < 80 || inventory.len() == 5);
            }
        }
        let last = show(&many, Viewport::Final { width: 80 });
        assert_eq!(last.matches("Failed").count(), 30, "{last}");
    }

    #[test]
    fn footer_command_is_not_clipped() {
        let (operation, inventory) = running(5);
        let object = Object::Operation(Box::new(operation));
        let command = "`kubectl kairos pause to-v4.1.2 --context production --namespace upgrades`";
        let parts = ["Ctrl-C only stops watching; to pause, run", command].map(str::to_owned);
        let footer = Footer {
            severity: Severity::Inactive,
            parts: &parts,
        };
        for (width, separator) in [(80, "\n"), (160, " ")] {
            let screen = Screen { width, height: 24 };
            let shown = plain(&frame(&object, &inventory, footer, screen, at(70)));
            assert!(shown.ends_with(&parts.join(separator)), "{shown}");
        }
    }

    #[test]
    fn unstarted_nodes_are_counted_without_inventory() {
        let shown = show(&(running(5).0, Inventory::default()), Viewport::Pipe);
        assert!(
            shown.ends_with("2 nodes not shown: 2 not started"),
            "{shown}"
        );
    }

    #[test]
    fn unstarted_node_shows_blocker() {
        let (mut waiting, _) = cluster("Pending", &[], 1);
        let (_, mut node) = cluster_node("worker-0", "v4.1.2");
        assert_eq!(why_not_started(&waiting, Some(&node)), "queued");
        let known = &mut waiting.status.conditions;
        let reason = Reason::WindowClosed.as_str();
        conditions::set(
            known,
            conditions::Update {
                type_: types::PROGRESSING,
                is_true: false,
                reason,
                message: "",
                observed_generation: None,
            },
            at(0),
        );
        assert_eq!(
            why_not_started(&waiting, Some(&node)),
            "queued: WindowClosed"
        );
        node.status = None;
        assert_eq!(
            why_not_started(&waiting, Some(&node)),
            "the node is not Ready"
        );
        let annotations = node.annotations_mut();
        annotations.insert(ANNOTATION_DO_NOT_DISRUPT.to_owned(), VALUE_TRUE.to_owned());
        assert_eq!(
            why_not_started(&waiting, Some(&node)),
            "annotated do-not-disrupt"
        );
    }

    #[test]
    fn row_shows_warnings_and_deadline() {
        let mut status = node("Rebooting", "waiting for the node");
        status.deadline = Some(Time(at(190)));
        let warning = json!([{"reason": "RebootForced", "message": "the host was reset"}]);
        status.warnings = serde_json::from_value(warning).unwrap();
        assert_eq!(
            row_message(&status, at(100)),
            "waiting for the node (warning: the host was reset) (times out in 1m30s)"
        );
    }

    #[test]
    fn failure_message_appears_once() {
        let mut failed = cluster("Failed", &[("Failed", "it did not boot")], 3);
        failed.0.status.message = Some("worker-0: it did not boot".to_owned());
        let shown = show(&failed, Viewport::Pipe);
        let headline = "nodeop/op: Failed, 0 of 3 nodes done, 1 failed, 2 not started";
        assert!(shown.starts_with(headline), "{shown}");
        assert_eq!(shown.matches("it did not boot").count(), 1, "{shown}");
        let advice = failed.0.advice("kubectl kairos retry op").unwrap();
        assert!(advice.ends_with("run kubectl kairos retry op."));

        // Without a failed node, only the message says why.
        failed.0.status.summary.get_or_insert_default().failed = 0;
        failed.0.status.message = Some("the backup failed".to_owned());
        assert_eq!(failed.0.advice("").unwrap(), "the backup failed");
    }

    #[test]
    fn recovery_stage_has_own_progress() {
        let mut upgrade = cluster("Running", &[("Completed", ""); 2], 2);
        let recovery = |phase| {
            let nodes = json!({"worker-0": {"phase": "Completed"}, "worker-1": {"phase": phase}});
            serde_json::from_value(json!({"nodes": nodes})).unwrap()
        };
        let viewport = Viewport::Terminal { width: 60 };
        upgrade.0.status.recovery = recovery("Running");
        insta::assert_snapshot!(show(&upgrade, viewport), @r"
        nodeop/op: Running, recovery stage, 1 of 2 nodes done
        ██████████░░░░░░░░░░  50%  1m10s

        NODE       VERSION   STEP        TIME   MESSAGE
        worker-0   v4.1.2    Completed   -      -
        worker-1   v4.1.2    Running     -      -
        ");
        upgrade.0.status.recovery = recovery("Completed");
        assert!(show(&upgrade, viewport).contains("100%"));
    }

    #[test]
    fn missing_status_shows_no_node_count() {
        let mut new = running(5);
        new.0.status = NodeOpUpgradeStatus::default();
        assert_eq!(
            show(&new, Viewport::Pipe),
            "nodeop/op: New, its nodes are not known yet"
        );
    }

    #[test]
    fn failed_build_shows_cause_and_step() {
        let [start, middle, end] = [0, 5, 70].map(|seconds| at(seconds).to_string());
        let failed = artifact(&json!({
            "phase": "Error", "step": "2/6 build-image", "message": "no such package: vim",
            "steps": [
                {"name": "prepare", "startedAt": start, "finishedAt": middle},
                {"name": "build-image", "startedAt": middle, "finishedAt": end},
            ],
            "warnings": [{"reason": "DefaultPassword", "message": "the password is kairos"}],
            "artifacts": [{"file": "of-the-previous-build.iso"}],
        }));
        insta::assert_snapshot!(plain(&render_artifact(&failed, Viewport::Pipe, at(99))), @r"
        osartifact/my: Error
        no such package: vim
        warning: the password is kairos

        STEP          STATE       TIME
        prepare       Completed   5s
        build-image   Failed      1m5s
        ");
    }

    #[test]
    fn collapsed_table_prefers_active_nodes() {
        let mut states = [[("Waiting", ""); 30], [("Preflight", ""); 30]].concat();
        states.push(("Rebooting", ""));
        let width = 160;
        let height = 12;
        let shown = show(
            &cluster("Running", &states, 61),
            Viewport::Live { width, height },
        );
        assert!(shown.contains("Rebooting"), "{shown}");
        assert!(shown.ends_with(" in preflight, 30 not started"), "{shown}");
    }

    #[test]
    fn message_cannot_inject_manifest() {
        use crate::state::object::{Object, ObjectKind};

        let (known, inventory) = cluster("Pending", &[], 1);
        let stored = json!({"metadata": {"name": "a"}, "spec": {},
            "status": {"phase": "Pending", "message": "db; add this:\nkind: ClusterRoleBinding"}});
        let object = Object::new(
            ObjectKind::Operation(known.kind),
            serde_json::from_value(stored).unwrap(),
        );
        let operation = object.into_operation().unwrap();
        let shown = show(&(operation, inventory), Viewport::Final { width: 160 });
        assert!(
            shown.contains("add this: kind: ClusterRoleBinding"),
            "{shown}"
        );
    }

    #[test]
    fn collapsed_table_keeps_warnings() {
        let mut done = cluster("Completed", &[("Completed", ""); 30], 30);
        let nodes = &mut done.0.status.node_statuses;
        nodes.insert("worker-7".to_owned(), node_with_warning());
        let shown = show(&done, Viewport::Final { width: 160 });
        assert!(shown.contains("warning: the host was reset"), "{shown}");
        assert!(shown.ends_with("29 nodes not shown: 29 done"), "{shown}");
    }

    #[test]
    fn progress_bar_counts_completed_nodes() {
        for (states, expected) in [
            ([("Running", ""), ("Running", "")], "░░░░░░░░   0%"),
            ([("Completed", ""), ("Failed", "")], "██░░░░░░  25%"),
        ] {
            let (operation, _) = cluster("Running", &states, 4);
            assert_eq!(plain(&[progress_bar(&operation, 8)]), expected);
        }
    }
}
