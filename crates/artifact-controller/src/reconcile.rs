//! One look at an `OSArtifact`: it does what the status says, sees what came of it, and writes the
//! next step into the status. So every object is announced before it is created, and a crash
//! repeats at most one look. All objects are read live, because a cache proves no absence.

use std::time::Duration;

use api_types::conditions::{reasons, types};
use api_types::names::{ANNOTATION_RETRY, DOWNLOAD_POD, FINALIZER_GO_OPERATOR_OSARTIFACT};
use api_types::osartifact::{
    ArtifactFile, ArtifactPhase, ExporterPhase, ExporterStatus, OSArtifact, OSArtifactStatus,
};
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::api::DeleteParams;
use kube::{Resource as _, ResourceExt as _};
use operator_runtime::api::{Requests, unless_changed};
use operator_runtime::conditions;
use operator_runtime::reconcile::{Next, RETRY};
use operator_runtime::stored;
use serde_json::json;

use crate::args::Settings;
use crate::build::exporter::run_hash;
use crate::build::{builder_name, builder_pod, claim, is_retained};
use crate::exporters;
use crate::metrics::{Metrics, WatchedArtifact};
use crate::objects::{self, is_owned};
use crate::plan::{InvalidSpec, Plan, plan};
use crate::status::{self, pod};
use crate::step_name::StepName;
use crate::syntax::mebibytes;
use crate::worker::report::BuildReport;

/// Time until the next look while something waits. Events do not trigger one.
pub(crate) const WHILE_WAITING: Duration = Duration::from_secs(5);
/// Time until the next look while something runs and nothing changes.
pub(crate) const WHILE_RUNNING: Duration = Duration::from_mins(5);
/// Time until the next look after a write conflict. The watch event usually comes first.
const AFTER_CONFLICT: Duration = Duration::from_millis(200);
/// How often a build begins again. Not without end, because the build may be what fills its node.
const MAX_INTERRUPTIONS: i64 = 3;

/// Result of a look.
pub(crate) type Result<T> = operator_runtime::api::Result<T>;

/// What all looks share.
pub(crate) struct Context {
    /// Requests to the API server.
    pub(crate) requests: Requests,
    /// How the objects of a build look.
    pub(crate) settings: Settings,
    /// How long a build or an exporter may wait.
    pub(crate) progress_deadline: SignedDuration,
    /// The metrics.
    pub(crate) metrics: Metrics,
}

/// Looks at one artifact. Returns when the next look is due.
pub(crate) async fn reconcile(watched: &WatchedArtifact, context: &Context) -> Result<Next> {
    let requests = &context.requests;
    if watched.metadata.deletion_timestamp.is_some() {
        remove_finalizer(requests, watched).await?;
        return Ok(Next::OnChange);
    }
    let artifact = match stored::read_again::<OSArtifact>(requests, watched).await? {
        Some(Ok(artifact)) if artifact.metadata.deletion_timestamp.is_none() => artifact,
        Some(Err(unreadable)) => {
            let (condition, reason) = (types::READY, reasons::INVALID_SPEC);
            let refused = unreadable.refuse::<OSArtifact>(requests, condition, reason);
            refused.await?;
            return Ok(Next::OnChange);
        }
        Some(Ok(_)) | None => return Ok(Next::OnChange),
    };
    let before = artifact.status.clone().unwrap_or_default();
    let mut look = Look {
        context,
        status: before.clone(),
        now: requests.now(),
        artifact: &artifact,
    };
    look.status.observed_generation = artifact.metadata.generation;
    let next = look.run().await?;
    let after = look.status;
    if after == before {
        return Ok(next);
    }
    let written = requests.write_status(&artifact, &after).await?;
    if written.is_none() {
        context.metrics.reconciles.status_conflicts.inc();
        return Ok(Next::After(AFTER_CONFLICT));
    }
    context.metrics.reconciles.status_writes.inc();
    context.metrics.count_failure(&before, &after);
    if let Some(report) = status::report(&before, &after) {
        let object = artifact.object_ref(&());
        requests.publish(object, "Build", report).await;
    }
    Ok(next)
}

/// Removes the finalizer that the Go operator has set. Kubernetes deletes our own objects with
/// their owner.
async fn remove_finalizer(requests: &Requests, artifact: &WatchedArtifact) -> Result<()> {
    let mut kept = artifact.finalizers().to_vec();
    kept.retain(|name| name != FINALIZER_GO_OPERATOR_OSARTIFACT);
    if kept.len() == artifact.finalizers().len() {
        return Ok(());
    }
    let namespace = artifact.namespace().unwrap_or_default();
    let name = artifact.name_any();
    let action = format!("remove the Go operator's finalizer from osartifact {namespace}/{name}");
    let body = json!({"metadata": {
        "uid": artifact.uid(), "resourceVersion": artifact.resource_version(), "finalizers": kept,
    }});
    let namespace = Some(namespace.as_str());
    let written = requests.patch_metadata::<OSArtifact>(namespace, &name, &action, &body);
    unless_changed(written.await).map(|_| ())
}

/// A look at an artifact, which changes its status.
pub(crate) struct Look<'a> {
    /// What all looks share.
    pub(crate) context: &'a Context,
    /// The artifact as the API server has it now.
    pub(crate) artifact: &'a OSArtifact,
    /// The status after this look.
    pub(crate) status: OSArtifactStatus,
    /// The time of the look.
    pub(crate) now: Timestamp,
}

impl Look<'_> {
    /// Sets the phase with its reason and message.
    pub(crate) fn set(&mut self, phase: ArtifactPhase, reason: &str, message: &str) {
        status::set(&mut self.status, phase, reason, message, self.now);
    }

    /// Sets the phase Error. The message ends with the command for a retry, because the controller
    /// does not retry by itself.
    pub(crate) fn fail(&mut self, reason: &str, message: &str) {
        let message = format!(
            "{message}; to try again, run kubectl annotate osartifact {} --namespace {} --overwrite \
             {ANNOTATION_RETRY}=$(date +%s)",
            self.artifact.name_any(),
            self.artifact.namespace().unwrap_or_default()
        );
        self.set(ArtifactPhase::Error, reason, &message);
    }

    /// Returns the value of the annotation for a retry.
    pub(crate) fn retry(&self) -> Option<String> {
        self.artifact.annotations().get(ANNOTATION_RETRY).cloned()
    }

    async fn run(&mut self) -> Result<Next> {
        let plan = match plan(self.artifact, &self.context.settings) {
            Ok(plan) => plan,
            Err(InvalidSpec(why)) => {
                // Finished files stay: they are valid again if the edit is undone.
                if !status::is_built(&self.status) {
                    self.status.builder_pod = None;
                    self.end_earlier_work().await?;
                }
                self.set(ArtifactPhase::Error, reasons::INVALID_SPEC, &why);
                return Ok(Next::OnChange);
            }
        };
        if is_retained(self.artifact) {
            objects::retain_claim(self.context, self.artifact).await?;
        }
        if self.adopts() {
            return Ok(Next::OnChange);
        }
        if self.must_build() {
            self.status = OSArtifactStatus {
                observed_generation: self.status.observed_generation,
                conditions: std::mem::take(&mut self.status.conditions),
                // The files stay in the volume until the new ones are complete.
                artifacts: std::mem::take(&mut self.status.artifacts),
                ..OSArtifactStatus::default()
            };
            if let Some(object) = self.end_earlier_work().await? {
                let message = format!("waiting for {object} of an earlier build to end");
                self.set(ArtifactPhase::Pending, reasons::PENDING, &message);
                return Ok(Next::After(WHILE_WAITING));
            }
            self.status.retry = self.retry();
            let name = builder_name(self.artifact, self.status.retry.as_deref());
            self.status.builder_pod = Some(name);
            let message = "the builder Pod is being created";
            self.set(ArtifactPhase::Pending, reasons::PENDING, message);
            return Ok(Next::After(WHILE_WAITING));
        }
        let pods = objects::list::<Pod>(self.context, self.artifact).await?;
        if status::is_built(&self.status) {
            return exporters::follow(self, &pods).await;
        }
        if self.status.phase == Some(ArtifactPhase::Error) {
            return Ok(Next::OnChange);
        }
        self.build(&plan, &pods).await
    }

    /// Takes over what the Go operator has built or failed to build, without a new build. Its
    /// status has a phase, and no condition Built.
    fn adopts(&mut self) -> bool {
        let ours = conditions::find(&self.status.conditions, types::BUILT);
        let is_adopted = self.status.builder_pod.is_none() && ours.is_none();
        let phase = self.status.phase.filter(|_| is_adopted);
        let retry = self.retry();
        let build = builder_name(self.artifact, retry.as_deref());
        match phase {
            Some(ArtifactPhase::Error) => {
                let why = self.status.message.clone().unwrap_or_default();
                let message = format!("failed under the Go operator: {why}");
                self.fail(reasons::ADOPTED, &message);
            }
            Some(ArtifactPhase::Ready) => {
                let exporters = (0..).zip(self.artifact.spec.exporters.iter().flatten());
                let succeeded = exporters.map(|(index, exporter)| ExporterStatus {
                    index,
                    hash: run_hash(exporter, &build, retry.as_deref()),
                    retry: retry.clone(),
                    phase: ExporterPhase::Succeeded,
                    message: None,
                });
                self.status.exporters = succeeded.collect();
                let message = "built by the Go operator";
                self.set(ArtifactPhase::Ready, reasons::ADOPTED, message);
            }
            _ => return false,
        }
        self.status.builder_pod = Some(build);
        self.status.retry = retry;
        true
    }

    /// Reports whether a build must begin: the first one, one for other files, or another try after
    /// a failure, which an edit or the annotation asks for.
    fn must_build(&self) -> bool {
        let Some(build) = &self.status.builder_pod else {
            return true;
        };
        let before = self.artifact.status.as_ref();
        let known = before.and_then(|status| status.observed_generation);
        let retry = self.retry();
        let is_asked = known != self.artifact.metadata.generation
            || retry.is_some() && retry != self.status.retry;
        let has_failed =
            self.status.phase == Some(ArtifactPhase::Error) && !status::is_built(&self.status);
        *build != builder_name(self.artifact, self.status.retry.as_deref())
            || has_failed && is_asked
    }

    /// Deletes the builder Pods and exporter Jobs of earlier builds, because two builds must not
    /// share a volume. Returns one that still exists.
    async fn end_earlier_work(&self) -> Result<Option<String>> {
        let pods = objects::list::<Pod>(self.context, self.artifact).await?;
        let mut left = None;
        for pod in pods.iter().filter(|pod| self.is_builder(pod)) {
            objects::delete(self.context, pod, DeleteParams::default()).await?;
            left = Some(format!("the Pod {}", pod.name_any()));
        }
        for job in objects::list::<Job>(self.context, self.artifact).await? {
            if is_owned(&job, &self.artifact.metadata) {
                // The Job stays until its Pods are gone.
                objects::delete(self.context, &job, DeleteParams::foreground()).await?;
                left = Some(format!("the Job {}", job.name_any()));
            }
        }
        Ok(left)
    }

    /// Reports whether the Pod builds for this artifact. Pods for downloads have the same owner.
    fn is_builder(&self, pod: &Pod) -> bool {
        let is_download = pod.metadata.generate_name.as_deref() == Some(DOWNLOAD_POD);
        is_owned(pod, &self.artifact.metadata) && !is_download
    }

    /// Follows the builder Pod until the files exist or the build has failed.
    async fn build(&mut self, plan: &Plan, pods: &[Pod]) -> Result<Next> {
        let name = self.status.builder_pod.clone().unwrap_or_default();
        let mut own = None;
        for pod in pods.iter().filter(|pod| self.is_builder(pod)) {
            if pod.name_any() == name {
                own = Some(pod);
            } else {
                // A process that was frozen has created it late.
                objects::delete(self.context, pod, DeleteParams::default()).await?;
            }
        }
        let Some(pod) = own else {
            if self.status.phase == Some(ArtifactPhase::Building) {
                self.begin_again(&name);
                return Ok(Next::After(WHILE_WAITING));
            }
            return self.create_pod(plan, &name).await;
        };
        let spec = pod.spec.as_ref();
        self.status.builder_node = spec.and_then(|spec| spec.node_name.clone());
        (self.status.steps, self.status.step) = pod::steps(pod);
        if let Some(report) = pod::message_of(pod, StepName::Collect.name()) {
            let notes = pod::message_of(pod, StepName::Prepare.name());
            self.finish(plan, report, notes.filter(|notes| !notes.is_empty()));
            return Ok(Next::After(WHILE_WAITING));
        }
        let wait = objects::wait(self.context, self.artifact, pod, self.now).await?;
        if let Some(cause) = pod::interruption(pod, self.now) {
            if wait.as_ref().is_some_and(|wait| wait.is_too_long) {
                let message = format!("{cause}, but its node has not reported its end");
                self.fail(reasons::STUCK, &message);
                return Ok(Next::OnChange);
            }
            objects::delete(self.context, pod, DeleteParams::default()).await?;
            let message = format!("{cause}; the build begins again when the Pod is gone");
            self.set(ArtifactPhase::Building, reasons::INTERRUPTED, &message);
            return Ok(Next::After(WHILE_WAITING));
        }
        if pod::phase(pod) == "Failed" {
            self.fail(reasons::BUILD_FAILED, &pod::failure(pod));
            return Ok(Next::OnChange);
        }
        let Some(wait) = wait else {
            let step = self.status.step.clone().unwrap_or_default();
            self.set(ArtifactPhase::Building, reasons::RUNNING, &step);
            let runs = pod::idle_since(pod).is_none();
            return Ok(Next::After(if runs {
                WHILE_RUNNING
            } else {
                WHILE_WAITING
            }));
        };
        if wait.is_too_long {
            objects::delete(self.context, pod, DeleteParams::default()).await?;
            self.fail(reasons::STUCK, &wait.message);
            return Ok(Next::OnChange);
        }
        self.set(ArtifactPhase::Building, reasons::WAITING, &wait.message);
        Ok(Next::After(WHILE_WAITING))
    }

    /// Handles a builder Pod that is gone, although it was there: counts the interruption, and lets
    /// the build begin again under the same name.
    fn begin_again(&mut self, name: &str) {
        let known = self.status.message.clone();
        let known = known.filter(|_| status::reason(&self.status) == reasons::INTERRUPTED);
        let cause =
            known.unwrap_or_else(|| format!("the Pod {name} was deleted; the build begins again"));
        let count = self.status.interruptions.unwrap_or_default() + 1;
        if count > MAX_INTERRUPTIONS {
            let message = format!("this build was interrupted {count} times; last, {cause}");
            self.fail(reasons::BUILD_FAILED, &message);
            return;
        }
        self.status.interruptions = Some(count);
        self.status.steps.clear();
        self.status.step = None;
        self.set(ArtifactPhase::Pending, reasons::INTERRUPTED, &cause);
    }

    /// Creates the claim, unless the spec names a volume, and the builder Pod.
    async fn create_pod(&mut self, plan: &Plan, name: &str) -> Result<Next> {
        let (context, artifact) = (self.context, self.artifact);
        let mut created = Ok(());
        if plan.files.volume.is_none() {
            created = objects::create::<PersistentVolumeClaim>(context, artifact, &claim(artifact))
                .await?;
        }
        if created.is_ok() {
            let pod = builder_pod(artifact, plan, name, &context.settings);
            created = objects::create::<Pod>(context, artifact, &pod).await?;
        }
        let Err(problem) = created else {
            return Ok(Next::After(WHILE_WAITING));
        };
        if problem.is_final {
            self.fail(problem.reason, &problem.message);
            return Ok(Next::OnChange);
        }
        self.set(ArtifactPhase::Pending, problem.reason, &problem.message);
        Ok(Next::After(RETRY))
    }

    /// Records what the collector has reported. The next look starts the exporters.
    fn finish(&mut self, plan: &Plan, report: &str, notes: Option<&str>) {
        let planned = plan.output_files();
        let Some(report) =
            BuildReport::parse(report).filter(|report| report.files.len() == planned.len())
        else {
            let message =
                "the builder Pod succeeded, but its report is incomplete; use fewer importers";
            self.fail(reasons::BUILD_FAILED, message);
            return;
        };
        let artifacts = planned.into_iter().zip(&report.files);
        let artifacts = artifacts.map(|(file, measured)| ArtifactFile {
            file: file.listed_name(),
            kind: file.kind.to_owned(),
            bytes: measured.0,
            sha256: measured.sha256(),
        });
        self.status.artifacts = artifacts.collect();
        let name = plan.archive.as_ref().and_then(|name| name.rsplit_once(':'));
        let pushed = name.zip(report.pushed);
        self.status.image = pushed.map(|((name, _tag), digest)| format!("{name}@{digest}"));
        self.status.min_disk_size = report.min_disk.map(|size| format!("{size}Gi"));
        self.status.step = None;
        let mut notes: Vec<String> = notes.iter().map(|&notes| notes.to_owned()).collect();
        let given = plan.files.disk_size.as_deref().and_then(mebibytes);
        if let Some(size) = report.min_disk
            && given.unwrap_or_default() < size << 10
        {
            notes.push(format!(
                "the first boot of the disk images needs a disk of {size}Gi; give the machine such a disk, or set diskSize to \
                 {size}Gi"
            ));
        }
        status::set_built(&mut self.status, &notes.join("; "), self.now);
    }
}

#[cfg(test)]
mod tests;
