//! A registry that follows the distribution specification, unless a test gives it the deviations of
//! a real one. The unit tests and the tests of the binary share this file.
//!
//! <https://github.com/opencontainers/distribution-spec/blob/main/spec.md>

#![allow(dead_code, reason = "each test binary uses a part")]

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use fake_apiserver::socket::{Response, serve};
use reqwest::Url;
use serde_json::{Value, json};

/// `ann:secret` in Base64.
pub(crate) const LOGIN: &str = "YW5uOnNlY3JldA==";
/// The digest of every tag.
pub(crate) const DIGEST: &str = "sha256:1";
/// The contents of the bundles that are attached to [`DIGEST`]. A page of referrers has two.
pub(crate) const BUNDLES: [&str; 5] = ["a", "b", "c", "d", "e"];

/// How a registry differs from the plainest one that the specification allows.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Deviation {
    /// Tags are not sorted. `Link` is absolute, with a token as `last`, and a tag gets 405.
    TokenAsLast,
    /// `Link` has the parameter `next_page`, and `last` is ignored.
    OwnParameter,
    /// A page has at most this many tags.
    MaxPage(usize),
    /// As in version 1.0 of the specification.
    NoLink,
    /// Every response has all tags.
    NoPages,
    /// There is no token service.
    BasicLogin,
    /// The token service has another origin.
    SeparateTokenService,
    /// The token service denies an anonymous client, instead of giving it a useless token.
    DeniesToken,
    /// The token is in the field of OAuth 2.
    AccessToken,
    /// `/v2/` needs no login, and so has no challenge.
    OpenRoot,
    /// The challenge of `/v2/` has an example as its scope, which the token service denies.
    ExampleScope,
    /// Every challenge has this scope.
    ConstantScope(&'static str),
    /// The list of tags needs the action `metadata_read` instead of `pull`.
    MetadataScope,
    /// A private repository does not exist for an anonymous client.
    HidesRepository,
    /// The first requests for a token and for a later page get 429, with these header lines.
    Throttles(&'static str),
    /// The referrers API answers with this status, and the referrers are under their tag.
    NoReferrers(u16),
    /// Without an index under the tag of the referrers, that tag names the image itself.
    TagNamesSubject,
}

use Deviation as D;

/// The registries, each with the report or the documentation of its deviations.
pub(crate) const REGISTRIES: &[(&str, &[Deviation])] = &[
    ("the specification", &[]),
    ("version 1.0", &[D::NoLink, D::NoReferrers(404)]),
    ("short pages without Link", &[D::NoLink, D::MaxPage(100)]),
    ("a proxy with an open root", &[D::OpenRoot, D::BasicLogin]),
    ("an open root with tokens", &[D::OpenRoot]),
    ("a discreet registry", &[D::HidesRepository]),
    ("Amazon ECR", &[D::TokenAsLast, D::BasicLogin]),
    // SgtSilvio/gradle-oci#141
    ("ECR Public", &[D::TokenAsLast, D::ConstantScope("aws")]),
    // deitch/docker_registry2#106 and #56
    ("Quay", &[D::MaxPage(100)]),
    ("Quay of 2022", &[D::MaxPage(50), D::OwnParameter]),
    // cloudflare/serverless-registry#149
    ("GHCR", &[D::ExampleScope, D::NoReferrers(404)]),
    // <https://docs.docker.com/docker-hub/usage/>
    ("Docker Hub", &[D::SeparateTokenService, D::Throttles("")]),
    ("a rate limit", &[D::Throttles("\r\nretry-after: 1")]),
    // goharbor/harbor#18305
    ("Harbor 2.7", &[D::NoReferrers(401)]),
    // oras-project/oras-go#1396
    (
        "GitLab",
        &[
            D::SeparateTokenService,
            D::NoReferrers(404),
            D::TagNamesSubject,
        ],
    ),
    // google/go-containerregistry#897
    ("Artifact Registry", &[D::NoPages, D::DeniesToken]),
    // renovatebot/renovate#14708
    ("Azure", &[D::MetadataScope, D::AccessToken]),
    // google/go-containerregistry#2026
    ("Artifactory", &[D::NoReferrers(406)]),
];

/// Has the repository `kairos/hadron`, and `kairos/kairos-init`, which approves v4.7.0.
#[derive(Clone, Default)]
pub(crate) struct Mock {
    pub deviations: &'static [Deviation],
    /// Those of `kairos/hadron`, in lexical order.
    pub tags: Vec<String>,
    /// Whether a client needs [`LOGIN`].
    pub is_private: bool,
    /// The path and the query of each request so far.
    pub requests: Arc<Mutex<Vec<String>>>,
}

/// Returns this many tags in lexical order.
pub(crate) fn numbered_tags(count: usize) -> Vec<String> {
    (0..count).map(|number| format!("t{number:04}")).collect()
}

fn ok(headers: &str, body: &Value) -> Response {
    Response::Whole(format!("200 OK{headers}"), body.to_string())
}

fn error(status: u16, headers: &str, code: &str) -> Response {
    let body = json!({"errors": [{"code": code}]});
    Response::Whole(format!("{status} -{headers}"), body.to_string())
}

fn link(target: &str) -> String {
    format!("\r\nlink: <{target}>; rel=\"next\"")
}

fn index(bundles: &[&str]) -> Value {
    let entry = |bundle| json!({"digest": format!("sha256:{bundle}")});
    json!({"manifests": bundles.iter().map(entry).collect::<Value>()})
}

struct Request {
    url: Url,
    query: BTreeMap<String, String>,
    authorization: String,
}

impl Request {
    fn parse(address: &str, head: &str) -> Self {
        let target = head.split(' ').nth(1).unwrap();
        let url = Url::parse(&format!("http://{address}{target}")).unwrap();
        let authorization = head
            .lines()
            .find_map(|line| line.strip_prefix("authorization: "));
        Self {
            query: url.query_pairs().into_owned().collect(),
            url,
            authorization: authorization.unwrap_or_default().to_owned(),
        }
    }

    fn has_password(&self) -> bool {
        self.authorization == format!("Basic {LOGIN}")
    }
}

impl Mock {
    /// Starts the registry, and returns its address.
    pub(crate) async fn start(&self) -> String {
        let start = |token_service: Option<String>| {
            let mock = self.clone();
            serve(move |address, head| {
                let token_service = token_service.as_deref().unwrap_or(address);
                mock.respond(&Request::parse(address, head), token_service)
            })
        };
        let other = start(None).await;
        start(self.has(D::SeparateTokenService).then_some(other)).await
    }

    /// Returns the number of requests so far whose path or query contains this text.
    pub(crate) fn count(&self, part: &str) -> usize {
        let requests = self.requests.lock().unwrap();
        requests.iter().filter(|path| path.contains(part)).count()
    }

    fn has(&self, deviation: Deviation) -> bool {
        self.deviations.contains(&deviation)
    }

    fn respond(&self, request: &Request, token_service: &str) -> Response {
        let path = request.url.path();
        let target = format!("{path}?{}", request.url.query().unwrap_or_default());
        let is_first = |part| target.contains(part) && self.count(part) == 0;
        let is_throttled = is_first("/token") || is_first("last=");
        self.requests.lock().unwrap().push(target);
        for deviation in self.deviations {
            if let D::Throttles(headers) = deviation
                && is_throttled
            {
                return error(429, headers, "TOOMANYREQUESTS");
            }
        }
        let segments: Vec<&str> = path.split('/').skip(1).collect();
        let (name, kind, reference) = match segments[..] {
            ["token"] => return self.token(request),
            ["v2", "kairos", name, kind, reference] => (name, kind, reference),
            _ if self.has(D::OpenRoot) => return ok("", &json!({})),
            _ => {
                let example = "repository:user/image:pull";
                return self.challenge(token_service, self.has(D::ExampleScope).then_some(example));
            }
        };
        let scope = self.scope(name, kind);
        let is_allowed = if self.has(D::BasicLogin) {
            !self.is_private || request.has_password()
        } else {
            request.authorization == format!("Bearer {scope}")
        };
        if !is_allowed && self.has(D::HidesRepository) && request.authorization.is_empty() {
            return error(404, "", "NAME_UNKNOWN");
        } else if !is_allowed {
            return self.challenge(token_service, Some(&scope));
        }
        let tags = match name {
            "hadron" => self.tags.clone(),
            _ => vec!["latest".to_owned(), "v4.7.0".to_owned()],
        };
        match kind {
            "tags" => self.page_of_tags(request, tags),
            "referrers" => self.referrers(request, reference),
            "manifests" if tags.iter().any(|tag| tag == reference) => {
                ok(&format!("\r\ndocker-content-digest: {DIGEST}"), &json!({}))
            }
            "manifests" => self.manifest(reference),
            _ => Response::ok(reference.trim_start_matches("sha256:")),
        }
    }

    fn scope(&self, name: &str, kind: &str) -> String {
        let special = self
            .deviations
            .iter()
            .find_map(|deviation| match deviation {
                D::ConstantScope(scope) => Some((*scope).to_owned()),
                D::MetadataScope if kind == "tags" => {
                    Some(format!("repository:kairos/{name}:metadata_read"))
                }
                _ => None,
            });
        special.unwrap_or_else(|| format!("repository:kairos/{name}:pull"))
    }

    fn challenge(&self, token_service: &str, scope: Option<&str>) -> Response {
        let scope = scope.map(|scope| format!(",scope=\"{scope}\""));
        let challenge = if self.has(D::BasicLogin) {
            "Basic realm=\"registry\"".to_owned()
        } else {
            let realm = format!("realm=\"http://{token_service}/token\"");
            let scope = scope.unwrap_or_default();
            format!("Bearer {realm},service=\"our registry\"{scope}")
        };
        let header = format!("\r\nwww-authenticate: {challenge}");
        error(401, &header, "UNAUTHORIZED")
    }

    /// A token is the text of the scope that it grants.
    fn token(&self, request: &Request) -> Response {
        let scope = request.query["scope"].as_str();
        let is_granted = !self.is_private || request.has_password();
        if request.query["service"] != "our registry"
            || scope.contains("user/image")
            || (!is_granted && self.has(D::DeniesToken))
        {
            return error(403, "", "DENIED");
        }
        let field = if self.has(D::AccessToken) {
            "access_token"
        } else {
            "token"
        };
        let token = if is_granted { scope } else { "nothing" };
        ok("", &json!({field: token}))
    }

    fn page_of_tags(&self, request: &Request, mut tags: Vec<String>) -> Response {
        if self.has(D::NoPages) {
            return ok("", &json!({"name": "a", "tags": tags, "child": []}));
        }
        let number = |name| request.query.get(name).map(|text| text.parse().unwrap());
        let asked = number("n").unwrap_or(100);
        let size = self.deviations.iter().fold(asked, |size, own| match own {
            D::MaxPage(max) => usize::min(size, *max),
            _ => size,
        });
        let last = request.query.get("last");
        let start = if self.has(D::TokenAsLast) {
            tags.reverse();
            let position = last.map_or(Some("0"), |last| last.strip_prefix("x+/="));
            match position {
                Some(position) if asked <= 1000 => position.parse().unwrap(),
                _ => return error(405, "", "UNSUPPORTED"),
            }
        } else if self.has(D::OwnParameter) {
            number("next_page").unwrap_or(0)
        } else {
            tags.partition_point(|tag| Some(tag) <= last)
        };
        let end = tags.len().min(start + size);
        let path = request.url.path();
        let header = if end == tags.len() || self.has(D::NoLink) {
            String::new()
        } else if self.has(D::TokenAsLast) {
            let origin = request.url.origin().ascii_serialization();
            link(&format!("{origin}{path}?last=x%2B%2F%3D{end}&n={size}"))
        } else if self.has(D::OwnParameter) {
            link(&format!("{path}?next_page={end}&n={size}"))
        } else {
            link(&format!("{path}?n={size}&last={}", tags[end - 1]))
        };
        ok(&header, &json!({"name": "a", "tags": tags[start..end]}))
    }

    fn status_without_referrers(&self) -> Option<u16> {
        self.deviations.iter().find_map(|own| match own {
            D::NoReferrers(status) => Some(*status),
            _ => None,
        })
    }

    fn referrers(&self, request: &Request, digest: &str) -> Response {
        if let Some(status) = self.status_without_referrers() {
            return error(status, "", "UNSUPPORTED");
        }
        if digest != DIGEST {
            return ok("", &index(&[]));
        }
        let page = request.query.get("page");
        let page: usize = page.map_or(0, |page| page.parse().unwrap());
        let pages: Vec<_> = BUNDLES.chunks(2).collect();
        let next = (page + 1 < pages.len()).then(|| link(&format!("?page={}", page + 1)));
        ok(&next.unwrap_or_default(), &index(pages[page]))
    }

    fn manifest(&self, reference: &str) -> Response {
        if reference == DIGEST.replace(':', "-") && self.status_without_referrers().is_some() {
            ok("", &index(&BUNDLES))
        } else if reference.starts_with("sha256-") && self.has(D::TagNamesSubject) {
            ok("", &index(&["amd64"]))
        } else if let Some(name) = reference.strip_prefix("sha256:") {
            let media_type = if BUNDLES.contains(&name) {
                "application/vnd.dev.sigstore.bundle.v0.3+json"
            } else {
                "application/vnd.oci.image.layer.v1.tar"
            };
            let layer = json!({"mediaType": media_type, "digest": reference});
            ok("", &json!({"layers": [layer]}))
        } else {
            error(404, "", "MANIFEST_UNKNOWN")
        }
    }
}
