//! Kubernetes' Job controller and garbage collector.

use serde_json::{Value, json};

use crate::store::{Kind, Object, items, text};
use crate::time::{seconds, timestamp};
use crate::world::{Actor, Deletion, FOREGROUND, World};

/// Each kind of owner, with a kind that it may own.
const OWNERSHIP: [(Kind, &str, Kind); 5] = [
    (Kind::NodeOpUpgrade, "NodeOpUpgrade", Kind::NodeOp),
    (Kind::NodeConfig, "NodeConfig", Kind::NodeOp),
    (Kind::NodeOp, "NodeOp", Kind::Job),
    (Kind::NodeOp, "NodeOp", Kind::Pod),
    (Kind::Job, "Job", Kind::Pod),
];

pub(crate) fn is_finished(job: &Object) -> bool {
    job["status"]["conditions"].is_array()
}

impl World {
    pub(crate) fn run_job_controller(&mut self) {
        for job in self.store.list(Kind::Job) {
            if !is_finished(&job) && !job.is_terminating() {
                self.sync_job(&job);
            }
        }
    }

    fn dependents(&self, kind: Kind, owner: &Object) -> Vec<Object> {
        let mut objects = self.store.list(kind);
        objects.retain(|object| object.owner()["uid"] == owner.uid());
        objects
    }

    fn sync_job(&mut self, job: &Object) {
        let spec = &job["spec"];
        let pods = self.dependents(Kind::Pod, job);
        let (failed, others): (Vec<_>, Vec<_>) = pods
            .iter()
            .partition(|pod| pod["status"]["phase"] == "Failed");
        let created = seconds(&job["metadata"]["creationTimestamp"]).unwrap();
        let deadline = spec["activeDeadlineSeconds"].as_u64();
        let fails_job = |pod: &&Object| {
            let init = &pod["status"]["initContainerStatuses"][0];
            items(&spec["podFailurePolicy"]["rules"])
                .iter()
                .any(|rule| {
                    let rule = &rule["onExitCodes"];
                    rule["containerName"] == init["name"]
                        && items(&rule["values"]).contains(&init["state"]["terminated"]["exitCode"])
                })
        };
        if others
            .iter()
            .any(|pod| pod["status"]["phase"] == "Succeeded")
        {
            self.finish_job(job, "Complete", "CompletionsReached");
        } else if deadline.is_some_and(|deadline| self.is_due(created + deadline)) {
            // A Job fails only when none of its Pods is left.
            if others.is_empty() {
                self.finish_job(job, "Failed", "DeadlineExceeded");
            }
            for pod in others {
                self.delete(Kind::Pod, pod, Deletion::default(), Actor::Kubernetes);
            }
        } else if failed.iter().any(fails_job) {
            self.finish_job(job, "Failed", "PodFailurePolicy");
        } else if failed.len() as u64 > spec["backoffLimit"].as_u64().unwrap() {
            self.finish_job(job, "Failed", "BackoffLimitExceeded");
        } else if others.is_empty()
            && self.admit_pod(&spec["template"]).is_ok()
            && !self.is_webhook_down(text(&job["metadata"]["namespace"]))
        {
            let mut pod = spec["template"].clone();
            let metadata = json!({
                "name": format!("{}-{}", job.name(), self.new_id()),
                "namespace": job["metadata"]["namespace"],
                "labels": {"batch.kubernetes.io/job-name": job.name(), "job-name": job.name()},
                "ownerReferences": [{
                    "apiVersion": "batch/v1", "kind": "Job", "name": job.name(), "uid": job.uid(),
                    "controller": true,
                }],
            });
            let identity = json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata});
            fake_apiserver::merge(&mut pod, &identity);
            self.create(Kind::Pod, pod, Actor::Kubernetes);
        }
    }

    fn finish_job(&mut self, job: &Object, condition: &str, reason: &str) {
        let failed = self
            .dependents(Kind::Pod, job)
            .iter()
            .filter(|pod| pod["status"]["phase"] == "Failed")
            .count();
        let patch = json!({"status": {"failed": failed, "conditions": [{
            "type": condition, "status": "True", "reason": reason,
            "lastTransitionTime": timestamp(self.now),
        }]}});
        self.patch(Kind::Job, job.name(), &patch, Actor::Kubernetes);
    }

    pub(crate) fn run_garbage_collector(&mut self) {
        let waits = |owner: &Object| owner.finalizers().iter().any(|name| name == FOREGROUND);
        for (owner_kind, owner_name, kind) in OWNERSHIP {
            for object in self.store.list(kind) {
                let reference = object.owner();
                if reference["kind"] != owner_name || object.is_terminating() {
                    continue;
                }
                // The Jobs of applications exist only as owner references.
                if self
                    .pods
                    .get(object.name())
                    .is_some_and(|pod| pod.replica.is_some())
                {
                    continue;
                }
                let owner = self.store.get(owner_kind, text(&reference["name"]));
                if owner.is_none_or(|owner| reference["uid"] != owner.uid() || waits(&owner)) {
                    self.delete(kind, &object, Deletion::default(), Actor::Kubernetes);
                }
            }
        }
        // Only Jobs are deleted in the foreground.
        for job in self.store.list(Kind::Job) {
            if waits(&job) && self.dependents(Kind::Pod, &job).is_empty() {
                let patch = json!({"metadata": {"finalizers": Value::Null}});
                self.patch(Kind::Job, job.name(), &patch, Actor::Kubernetes);
            }
        }
    }
}
