//! Makes all nodes of an operation run one image (guarantee G8). Pure functions.
//!
//! The controller has no registry client. Preflight Pods ask the registry through their kubelets,
//! and the first digest that a Pod reports is recorded in `status.image`. All later Pods name that
//! digest. If no node reaches the registry, the nodes use their local copies, which must have the
//! same ID. A kubelet does not say whether it has used a local copy or has pulled the image after
//! all. So when the first node reports the image, one more Pod asks the registry.

use api_types::ImageReference;
use api_types::nodeop::{ImageSource, NodeOp, PendingLookup, ResolvedImage};

/// The `imagePullPolicy` of a container.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::Display)]
pub(crate) enum PullPolicy {
    /// The kubelet asks the registry.
    Always,
    /// The kubelet uses the node's copy, if it has one.
    IfNotPresent,
}

/// How a preflight Pod asks for the operation's image.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Request {
    /// The image of the container.
    pub reference: String,
    /// Its pull policy.
    pub policy: PullPolicy,
}

impl Request {
    /// Returns the request as the value of an annotation. Cached Pods have no containers, so the
    /// request cannot be read from the Pod's spec.
    pub(crate) fn to_annotation(&self) -> String {
        format!("{} {}", self.policy, self.reference)
    }

    /// The inverse of [`Self::to_annotation`].
    pub(crate) fn from_annotation(value: &str) -> Option<Self> {
        let (policy, reference) = value.split_once(' ')?;
        let policy = [PullPolicy::Always, PullPolicy::IfNotPresent]
            .into_iter()
            .find(|known| known.to_string() == policy)?;
        let reference = reference.to_owned();
        Some(Self { reference, policy })
    }
}

/// What a preflight Pod shows about the operation's image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Pull<'a> {
    /// The kubelet has reported neither an image nor an error.
    Pending,
    /// The kubelet cannot get the image.
    Failing,
    /// The container has ended, and the kubelet has not named its image.
    Unnamed,
    /// The `imageID` of the container: `REPOSITORY@sha256:…`, or `sha256:…` for an image without a
    /// registry digest.
    Done(&'a str),
}

/// What to do with a preflight Pod.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// The Pod's result counts.
    Keep,
    /// The Pod has to be replaced by a Pod with the current [`request`].
    Replace,
    /// The node has another image under the same name. Contains the message for its status.
    Mismatch(String),
}

/// Returns what the status has recorded about the image that the spec names.
pub(crate) fn recorded(node_op: &NodeOp) -> Option<&ResolvedImage> {
    let image = node_op.status.as_ref()?.image.as_ref()?;
    // Without spec.image, the recorded image also outlives a change of the default image.
    let named = node_op.spec.image.as_ref();
    named
        .is_none_or(|name| *name == image.name)
        .then_some(image)
}

/// Returns how the next preflight Pod asks for the image `name`. The image of the node agent must
/// work without a registry, as in a rollback, so it never waits for one.
pub(crate) fn request(
    recorded: Option<&ResolvedImage>,
    name: &str,
    agent_image: Option<&str>,
) -> Request {
    let is_resolved = recorded.is_some_and(|image| image.pending != Some(PendingLookup::Registry));
    let is_local =
        is_resolved || ImageReference::new(name).digest().is_some() || Some(name) == agent_image;
    Request {
        reference: recorded.map_or_else(|| name.to_owned(), ResolvedImage::reference),
        policy: if is_local {
            PullPolicy::IfNotPresent
        } else {
            PullPolicy::Always
        },
    }
}

/// A preflight Pod and its node.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Observation<'a> {
    /// The image as the spec names it.
    pub name: &'a str,
    /// How the Pod asked for it.
    pub request: &'a Request,
    /// What the Pod got.
    pub pull: Pull<'a>,
    /// The CPU architecture of the node.
    pub architecture: &'a str,
    /// `true` if it is too early to give up on the registry and use local copies.
    pub waits_for_registry: bool,
    /// `true` if the result of the Pod counts only if it knew the digest.
    pub needs_digest: bool,
}

/// Records the image that a Pod reports, unless an earlier Pod has determined the image. Then
/// compares the Pod's image with the record.
pub(crate) fn observe(record: &mut Option<ResolvedImage>, pod: &Observation<'_>) -> Verdict {
    let new = |source| ResolvedImage {
        name: pod.name.to_owned(),
        source,
        ..ResolvedImage::default()
    };
    if let Some(digest) = ImageReference::new(pod.name).digest() {
        record.get_or_insert_with(|| ResolvedImage {
            digest: Some(digest.to_owned()),
            ..new(ImageSource::Spec)
        });
    }
    let source = match pod.request.policy {
        PullPolicy::Always => ImageSource::Registry,
        PullPolicy::IfNotPresent => ImageSource::Node,
    };
    let replace_if_outdated = |record: &Option<ResolvedImage>| match record {
        Some(record)
            if source == ImageSource::Registry || pod.request.reference != record.reference() =>
        {
            Verdict::Replace
        }
        _ => Verdict::Keep,
    };
    if let Some(record) = record
        && let Some(verdict) = continue_lookup(record, source, pod.pull)
    {
        return verdict;
    }
    match pod.pull {
        Pull::Pending => Verdict::Keep,
        Pull::Unnamed => replace_if_outdated(record),
        Pull::Failing => {
            // A node's copy may be stale, so it is the last resort.
            if source == ImageSource::Registry && !pod.waits_for_registry {
                record.get_or_insert_with(|| ResolvedImage {
                    pending: Some(PendingLookup::Node),
                    ..new(ImageSource::Node)
                });
            }
            replace_if_outdated(record)
        }
        Pull::Done(id) => {
            let record = record.get_or_insert_with(|| new(source));
            if record.digest.is_none() && record.local_ids.is_empty() {
                record.source = source;
                // The digest of a copy may be one that only this node knows, as after an import.
                if source == ImageSource::Registry {
                    record.digest = ImageReference::new(id).digest().map(str::to_owned);
                }
            }
            compare(record, pod, id)
        }
    }
}

/// Advances the pending lookup by what a Pod has got from this source. Returns a verdict if the
/// registry has to be asked first.
fn continue_lookup(
    record: &mut ResolvedImage,
    source: ImageSource,
    pull: Pull<'_>,
) -> Option<Verdict> {
    match (record.pending?, source, pull) {
        // An ID without a digest cannot come from a registry.
        (_, ImageSource::Node, Pull::Done(id)) if ImageReference::new(id).digest().is_some() => {
            record.pending = Some(PendingLookup::Registry);
            return Some(Verdict::Replace);
        }
        (_, _, Pull::Done(_))
        | (PendingLookup::Registry, ImageSource::Registry, Pull::Failing | Pull::Unnamed) => {
            record.pending = None;
        }
        _ => {}
    }
    None
}

fn compare(record: &mut ResolvedImage, pod: &Observation<'_>, id: &str) -> Verdict {
    let found = ImageReference::new(id).digest().unwrap_or(id);
    if let Some(digest) = &record.digest {
        // One image can have several digests, of which the runtime reports any. So the ID counts
        // only for a Pod that did not ask for the digest.
        let has_asked = pod.request.reference == record.reference();
        // If the node has the digest only under another repository, the Job would have to pull the
        // image after the drain.
        let has_it = found == digest && is_of_repository(id, &record.name);
        return if has_asked || has_it && !pod.needs_digest {
            Verdict::Keep
        } else {
            Verdict::Replace
        };
    }
    let ids = &mut record.local_ids;
    let expected = ids
        .entry(pod.architecture.to_owned())
        .or_insert_with(|| found.to_owned());
    if expected == found {
        return Verdict::Keep;
    }
    Verdict::Mismatch(format!(
        "The node's copy of {} is {found}, but the operation uses {expected}. Without a \
         registry, all nodes must import the same file.",
        record.name
    ))
}

/// Returns `true` if an `imageID` names the repository of an image. Runtimes expand short names,
/// such as `busybox` to `docker.io/library/busybox`, and cri-dockerd adds `docker-pullable://`.
fn is_of_repository(id: &str, image: &str) -> bool {
    let id = ImageReference::new(id);
    let image = ImageReference::new(image);
    if id.digest().is_none() || image.digest().is_some() {
        return false;
    }
    let prefix = id.without_digest().strip_suffix(image.repository());
    prefix.is_some_and(|prefix| prefix.is_empty() || prefix.ends_with('/'))
}

#[cfg(test)]
mod tests;
