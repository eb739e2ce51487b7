//! What the updater does with signed and unsigned releases.

use rcgen::KeyPair;

use super::*;
use crate::updater::signature::testing::{Sigstore, digest, signed_with_key, statement};

const INSTALLED: &str = "history: [{image: 'os:1.0.0', digest: 'sha256:1.0.0', result: Installed}]";

impl World {
    /// Attaches these bundles to a digest, and lists them under this path.
    fn attach(&mut self, list: String, bundles: &[String]) {
        let mut manifests = Vec::new();
        for bundle in bundles {
            let name = format!("sha256:file{}", self.files.len());
            let media_type = "application/vnd.dev.sigstore.bundle.v0.3+json";
            let manifest = json!({"layers": [{"mediaType": media_type, "digest": name}]});
            self.files
                .insert(format!("manifests/{name}"), manifest.to_string());
            self.files.insert(format!("blobs/{name}"), bundle.clone());
            manifests.push(json!({"digest": name}));
        }
        self.files
            .insert(list, json!({"manifests": manifests}).to_string());
    }

    /// Returns a registry whose tags have the digests 0, 1 and so on. Those with a star are signed.
    fn signed(tags: &str, key: &KeyPair) -> Self {
        let mut world = Self {
            signed_by: Some(key.public_key_pem()),
            ..Self::default()
        };
        for (number, word) in (0..).zip(tags.split(' ')) {
            let (tag, digest) = (word.trim_end_matches('*'), digest(number));
            world.tags.push(format!("{tag}={digest}"));
            if tag != word {
                let bundle = signed_with_key(&statement(&digest, &format!("os:{tag}")), key);
                world.attach(format!("referrers/{digest}"), &[bundle.to_string()]);
            }
        }
        world
    }
}

#[tokio::test]
async fn official_image_needs_signature_of_kairos_in_mirror() {
    let nodes = [hadron("a", "4.6.0/1.36.5")];
    let official = |versions| format!("quay.io/kairos/hadron:{}", tag(versions));
    let upgrade = completed(&official("4.6.0/1.36.5"), &[]);
    let mut world = World::kairos(&nodes, "4.6.0/1.36.5").approving("4.7.0");
    world
        .tags
        .push(format!("{}={}", tag("4.7.0/1.36.5"), digest(1)));
    let referrers = digest(1).replace(':', "-");
    let unsigned = world.outcome(&upgrade).await;
    check(&unsigned, "keep", &format!("needs the tag {referrers}"));
    check(&unsigned, "keep", "error: quay.io/kairos/hadron:");

    let sigstore = Sigstore::new();
    let bundle = sigstore.sign(
        &statement(&digest(1), ""),
        "https://token.actions.githubusercontent.com",
        "https://github.com/kairos-io/kairos",
        "refs/tags/v4.7.0",
    );
    world.attach(format!("manifests/{referrers}"), &[bundle.to_string()]);
    check(&world.outcome(&upgrade).await, "keep", "is not valid");

    let served = world.clone();
    let respond = move |_: &str, request: &str| served.respond(request);
    let flags = LatestFlags {
        latest: true,
        registry: Some(format!(
            "http://{}/a",
            testing::serve(respond.clone()).await
        )),
        ca_file: None,
        signed_by: None,
    };
    let connection = testing::connection_to(PERMISSIONS, respond).await;
    let note = |line: &str| world.notes.lock().unwrap().push_str(line);
    let root = sigstore.root();
    let mut source = Source::new(&flags, &upgrade, Stage::Completed, &note).unwrap();
    source.root = &root;
    let offer = source.look_up(&connection, &json!({})).await.unwrap().offer;
    let pinned = format!("{}@{}", official("4.7.0/1.36.5"), digest(1));
    assert!(
        matches!(&offer, Offer::Newer(image) if *image == pinned),
        "{offer:?}"
    );
    let signer = "is signed by https://github.com/kairos-io/kairos for refs/tags/v4.7.0.";
    assert!(world.notes.lock().unwrap().ends_with(signer));
}

#[tokio::test]
async fn highest_verified_release_is_set_by_digest() {
    let key = KeyPair::generate().unwrap();
    let second = |tag: &str| format!("os:{tag}@{}", digest(1));
    for (current, tags, verb, part, fails) in [
        ("1.0.0", "1.0.0 1.0.1*", "set", second("1.0.1"), false),
        ("1.0.0", "1.0.0 1.0.1* 1.0.2", "set", second("1.0.1"), true),
        (
            "1.0.0",
            "1.0.0 1.0.1",
            "keep",
            "No newer release of os is verified".to_owned(),
            true,
        ),
        ("1.0.0", "1.0.0 2.0.0", "keep", String::new(), true),
        ("1.0.0", "1.0.0 2.0.0*", "fail", second("2.0.0"), false),
        // These tags have moved.
        ("1.0.0", "old 1.0.0*", "set", second("1.0.0"), false),
        ("1.0.0", "old 1.0.0", "fail", String::new(), true),
        ("stable", "old stable*", "set", second("stable"), false),
        ("stable", "old stable", "fail", String::new(), true),
    ] {
        let status = format!("image: {{name: 'os:{current}', digest: '{}'}}", digest(0));
        let upgrade = upgrade("Completed", &format!("os:{current}"), &status);
        let outcome = World::signed(tags, &key).outcome(&upgrade).await;
        check(&outcome, verb, &part);
        assert_eq!(outcome.contains("is not installed"), fails, "{outcome}");
    }
}

#[tokio::test]
async fn late_signature_is_accepted() {
    let key = KeyPair::generate().unwrap();
    let mut upgrade = completed("os:1.0.0", &[]);
    World::signed("1.0.0 1.0.1", &key).apply(&mut upgrade).await;
    let outcome = World::signed("1.0.0 1.0.1*", &key).outcome(&upgrade).await;
    assert_eq!(outcome, format!("set os:1.0.1@{}", digest(1)));
}

#[tokio::test]
async fn junk_within_limits_hides_no_signature() {
    let key = KeyPair::generate().unwrap();
    let valid = signed_with_key(&statement(&digest(1), "os:1.0.1"), &key).to_string();
    let large = valid.clone() + &" ".repeat(256 << 10);
    let after = |junk: &str, count| [vec![junk.to_owned(); count], vec![valid.clone()]].concat();
    for (bundles, verb, part) in [
        (after("{", 49), "set", "os:1.0.1"),
        (after(&large, 1), "set", "os:1.0.1"),
        (after("{", 50), "keep", "malformed"),
        (vec![large.clone()], "keep", "larger than 256 KiB"),
    ] {
        let mut world = World::signed("1.0.0 1.0.1", &key);
        world.attach(format!("referrers/{}", digest(1)), &bundles);
        check(
            &world.outcome(&completed("os:1.0.0", &[])).await,
            verb,
            part,
        );
    }
}

#[tokio::test]
async fn bare_tag_is_not_retried() {
    let world = World::signed("1.0.0", &KeyPair::generate().unwrap()).after(DAY);
    let status = "nodeStatuses: {a: {phase: Failed, state: Unchanged}}";
    for (image, verb, part) in [
        ("os:1.0.0".to_owned(), "keep", "may have moved"),
        (format!("os:1.0.0@{}", digest(0)), "retry", ""),
    ] {
        check(
            &world.outcome(&upgrade("Failed", &image, status)).await,
            verb,
            part,
        );
    }
}

#[tokio::test]
async fn withdrawal_returns_only_to_digest() {
    let mut world = World::new("1.0.0");
    world.signed_by = Some(KeyPair::generate().unwrap().public_key_pem());
    let pinned = INSTALLED.replace("os:1.0.0", "os:1.0.0@sha256:1.0.0");
    for (history, verb) in [(INSTALLED, "pause"), (&pinned, "set os:1.0.0@sha256:1.0.0")] {
        let waiting = upgrade("Running", "os:1.1.0@sha256:1.1.0", history);
        check(&world.outcome(&waiting).await, verb, "was withdrawn");
    }
}

#[tokio::test]
async fn own_signature_replaces_approval_of_kairos() {
    let key = KeyPair::generate().unwrap();
    let next = tag("4.7.0/1.36.5");
    let mut world = World::signed(&next, &key);
    world.nodes = vec![hadron("a", "4.6.0/1.36.5")];
    let bundle = signed_with_key(&statement(&digest(0), &format!("hadron:{next}")), &key);
    world.attach(format!("referrers/{}", digest(0)), &[bundle.to_string()]);
    let outcome = world.outcome(&completed(&image("4.6.0/1.36.5"), &[])).await;
    check(&outcome, "set", &next);
}
