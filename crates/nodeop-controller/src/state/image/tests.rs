use serde_json::json;

use super::*;
use crate::testing::node_op;

const NAME: &str = "example.com:5000/os:v2";
const PINNED: &str = "example.com:5000/os:v2@sha256:a";
const A: Pull<'_> = Pull::Done("example.com:5000/os@sha256:a");
const B: Pull<'_> = Pull::Done("example.com:5000/os@sha256:b");

/// The record of an operation.
#[derive(Default)]
struct RecordedImage(Option<ResolvedImage>);

impl RecordedImage {
    fn next_request(&self) -> Request {
        request(self.0.as_ref(), NAME, Some("agent"))
    }

    fn observe(&mut self, request: &Request, pull: Pull<'_>) -> Verdict {
        observe(&mut self.0, &observation(request, pull))
    }

    /// Returns the record after the registry has failed twice, and a node has had a copy in
    /// between.
    fn without_registry() -> Self {
        let mut record = Self::after_outage();
        assert_eq!(record.observe(&local(NAME), A), Verdict::Replace);
        let again = record.next_request();
        assert_eq!(record.observe(&again, Pull::Failing), Verdict::Replace);
        record
    }

    /// Returns the record after the registry has failed.
    fn after_outage() -> Self {
        let mut record = Self::default();
        let first = record.next_request();
        assert_eq!(record.observe(&first, Pull::Failing), Verdict::Replace);
        record
    }
}

fn observation<'a>(request: &'a Request, pull: Pull<'a>) -> Observation<'a> {
    Observation {
        name: NAME,
        request,
        pull,
        architecture: "amd64",
        waits_for_registry: false,
        needs_digest: false,
    }
}

fn local(reference: &str) -> Request {
    Request {
        reference: reference.to_owned(),
        policy: PullPolicy::IfNotPresent,
    }
}

#[test]
fn first_registry_digest_pins_all_nodes() {
    let mut record = RecordedImage::default();
    let by_tag = record.next_request();
    assert_eq!(by_tag.policy, PullPolicy::Always);
    assert_eq!(record.observe(&by_tag, Pull::Pending), Verdict::Keep);
    assert_eq!(record.0, None);
    assert_eq!(record.observe(&by_tag, A), Verdict::Keep);
    assert_eq!(record.0.as_ref().unwrap().source, ImageSource::Registry);
    assert_eq!(record.next_request(), local(PINNED));

    // Pods that started at the same time.
    assert_eq!(record.observe(&by_tag, Pull::Pending), Verdict::Keep);
    assert_eq!(record.observe(&by_tag, A), Verdict::Keep);
    assert_eq!(record.observe(&by_tag, B), Verdict::Replace);
    assert_eq!(record.observe(&by_tag, Pull::Failing), Verdict::Replace);
    assert_eq!(record.observe(&by_tag, Pull::Unnamed), Verdict::Replace);
    assert_eq!(record.next_request(), local(PINNED));
}

/// One image can have several digests, and the runtime may report any of them.
#[test]
fn pod_requesting_digest_is_always_kept() {
    let mut record = RecordedImage::default();
    record.observe(&record.next_request(), A);
    assert_eq!(record.observe(&local(PINNED), B), Verdict::Keep);
    assert_eq!(record.observe(&local(PINNED), Pull::Failing), Verdict::Keep);
}

#[test]
fn preflight_needing_digest_is_repeated() {
    let evaluate = |record: &mut RecordedImage, request: &Request| {
        let pod = Observation {
            needs_digest: true,
            ..observation(request, A)
        };
        observe(&mut record.0, &pod)
    };
    let mut record = RecordedImage::default();
    let by_tag = record.next_request();
    assert_eq!(evaluate(&mut record, &by_tag), Verdict::Replace);
    assert_eq!(evaluate(&mut record, &local(PINNED)), Verdict::Keep);
    // A copy on a node has no digest to wait for.
    let mut record = RecordedImage::without_registry();
    assert_eq!(evaluate(&mut record, &local(NAME)), Verdict::Keep);
}

#[test]
fn digest_from_other_repository_is_pulled_again() {
    let mut record = RecordedImage::default();
    let mirrored = Pull::Done("mirror.example.com/other@sha256:a");
    assert_eq!(
        record.observe(&record.next_request(), mirrored),
        Verdict::Replace
    );
    assert_eq!(record.next_request(), local(PINNED));
}

#[test]
fn local_copy_is_last_resort() {
    let mut record = RecordedImage::default();
    let by_tag = record.next_request();
    let too_early = Observation {
        waits_for_registry: true,
        ..observation(&by_tag, Pull::Failing)
    };
    assert_eq!(observe(&mut record.0, &too_early), Verdict::Keep);
    assert_eq!(record.0, None);

    let mut record = RecordedImage::without_registry();
    assert_eq!(record.next_request(), local(NAME));
    assert_eq!(record.observe(&local(NAME), Pull::Failing), Verdict::Keep);
    assert_eq!(record.observe(&local(NAME), A), Verdict::Keep);
    assert_eq!(record.0.as_ref().unwrap().source, ImageSource::Node);
    assert_eq!(record.next_request(), local(NAME));
}

#[test]
fn image_pulled_after_registry_outage_is_pinned() {
    let mut record = RecordedImage::after_outage();
    assert_eq!(record.next_request(), local(NAME));
    assert_eq!(record.observe(&local(NAME), Pull::Failing), Verdict::Keep);
    // This may also be a stale copy.
    assert_eq!(record.observe(&local(NAME), B), Verdict::Replace);
    let again = record.next_request();
    assert_eq!(again.policy, PullPolicy::Always);
    assert_eq!(record.observe(&again, A), Verdict::Keep);
    assert_eq!(record.0.as_ref().unwrap().source, ImageSource::Registry);
    assert_eq!(record.next_request(), local(PINNED));
    assert_eq!(record.observe(&local(NAME), B), Verdict::Replace);
}

#[test]
fn imported_images_are_compared_per_architecture() {
    for [first, other] in [
        ["sha256:a", "sha256:b"],
        // As k3s names them.
        [
            "example.com:5000/os@sha256:a",
            "example.com:5000/os@sha256:b",
        ],
        ["docker.io/library/import-1@sha256:a", "import-2@sha256:b"],
    ] {
        let mut record = RecordedImage::without_registry();
        let request = local(NAME);
        assert_eq!(record.observe(&request, Pull::Done(first)), Verdict::Keep);
        assert_eq!(record.next_request(), request);
        assert_eq!(record.observe(&request, Pull::Done(first)), Verdict::Keep);
        let Verdict::Mismatch(message) = record.observe(&request, Pull::Done(other)) else {
            panic!("{other} was accepted");
        };
        assert!(message.contains("is sha256:b, but the operation uses sha256:a"));
        let on_arm = Observation {
            architecture: "arm64",
            ..observation(&request, Pull::Done(other))
        };
        assert_eq!(observe(&mut record.0, &on_arm), Verdict::Keep);
    }
}

#[test]
fn spec_digest_and_agent_image_skip_registry() {
    assert_eq!(request(None, "agent", Some("agent")), local("agent"));
    let by_digest = request(None, PINNED, Some("agent"));
    assert_eq!(by_digest, local(PINNED));
    let mut record = None;
    let pod = Observation {
        name: PINNED,
        ..observation(&by_digest, B)
    };
    assert_eq!(observe(&mut record, &pod), Verdict::Keep);
    let record = record.unwrap();
    assert_eq!(record.source, ImageSource::Spec);
    assert_eq!(record.digest.as_deref(), Some("sha256:a"));
    assert_eq!(record.reference(), PINNED);
}

#[test]
fn short_names_match_expanded_repositories() {
    for (id, image, matches) in [
        ("docker.io/library/busybox@sha256:a", "busybox:1.37", true),
        ("docker-pullable://busybox@sha256:a", "busybox", true),
        ("localhost:5000/os@sha256:a", "localhost:5000/os", true),
        ("docker.io/library/mybusybox@sha256:a", "busybox", false),
        ("sha256:a", "busybox", false),
    ] {
        assert_eq!(is_of_repository(id, image), matches, "{id} {image}");
    }
}

#[test]
fn recorded_image_must_match_spec() {
    for (image, counts) in [
        (json!(NAME), true),
        (json!(null), true),
        (json!("b"), false),
    ] {
        let mut node_op = node_op(&json!({"command": ["true"], "image": image}));
        node_op.status.get_or_insert_default().image = RecordedImage::without_registry().0;
        assert_eq!(recorded(&node_op).is_some(), counts, "{image}");
    }
}

#[test]
fn request_round_trips_through_annotation() {
    for request in [local(PINNED), RecordedImage::default().next_request()] {
        let value = request.to_annotation();
        assert_eq!(Request::from_annotation(&value), Some(request));
    }
}
