//! Lists the tags of an image, by the API that all registries have (the distribution specification
//! of the Open Container Initiative).

use std::time::Duration;

use anyhow::{Context as _, anyhow, bail, ensure};
use http::header::{AUTHORIZATION, HeaderMap, LINK, WWW_AUTHENTICATE};
use http::{Request, Response, StatusCode, Uri};
use http_body_util::{BodyExt as _, Limited};
use kube::client::Body;
use kube::{Client, Config};
use operator_runtime::client::describe;
use serde_json::Value;
use tokio::time::timeout;

/// Deadline of one request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// Limit of one answer.
const MAX_BYTES: usize = 8 * 1024 * 1024;
/// Limit of the answers for one image. quay.io has 50 or 100 tags in each.
const MAX_PAGES: usize = 1000;

/// Returns the tags of an image, such as `quay.io/kairos/hadron`. A registry without TLS has
/// `http://` before its name.
pub(crate) async fn tags(image: &str) -> anyhow::Result<Vec<String>> {
    let failed = || format!("failed to list the tags of {image}");
    let url = if image.starts_with("http://") {
        image.to_owned()
    } else {
        format!("https://{image}")
    };
    let url: Uri = url.parse().with_context(failed)?;
    read_pages(&url).await.with_context(failed)
}

async fn read_pages(image: &Uri) -> anyhow::Result<Vec<String>> {
    let mut page: Uri = format!("/v2{}/tags/list", image.path()).parse()?;
    let (mut tags, mut token) = (Vec::new(), None);
    for _ in 0..MAX_PAGES {
        let mut answer = get(image, &page, token.as_deref()).await?;
        if answer.status() == StatusCode::UNAUTHORIZED && token.is_none() {
            token = Some(anonymous_token(answer.headers(), image).await?);
            answer = get(image, &page, token.as_deref()).await?;
        }
        let list = json(&answer)?;
        let names = list["tags"].as_array().into_iter().flatten();
        tags.extend(names.filter_map(Value::as_str).map(str::to_owned));
        match next_page(answer.headers()) {
            Some(next) => page = next,
            None => return Ok(tags),
        }
    }
    bail!("there are more than {MAX_PAGES} pages of them")
}

/// Returns the address of the next page, as in `</v2/kairos/hadron/tags/list?last=v1>; rel="next"`.
fn next_page(headers: &HeaderMap) -> Option<Uri> {
    let link = headers.get(LINK)?.to_str().ok()?;
    let (address, _) = link.strip_prefix('<')?.split_once('>')?;
    address.parse().ok()
}

/// Returns a token for a public image, from the server that the registry names in its refusal.
async fn anonymous_token(headers: &HeaderMap, image: &Uri) -> anyhow::Result<String> {
    let challenge = headers
        .get(WWW_AUTHENTICATE)
        .and_then(|value| value.to_str().ok());
    let parameter = |name: &str| {
        let (_, value) = challenge?.split_once(&format!("{name}=\""))?;
        value.split('"').next()
    };
    let login = "the registry wants a login, which this command does not have";
    let is_token = challenge.is_some_and(|challenge| challenge.starts_with("Bearer "));
    let realm = parameter("realm").filter(|_| is_token).context(login)?;
    let service = parameter("service").unwrap_or_default().replace(' ', "%20");
    let name = image.path().trim_start_matches('/');
    let address = format!("{realm}?service={service}&scope=repository:{name}:pull");
    let address: Uri = address.parse()?;
    let answer = json(&get(&address, &address, None).await?)?;
    let token = answer["token"].as_str().or(answer["access_token"].as_str());
    Ok(token.context(login)?.to_owned())
}

/// Sends a request for the path of `page` to `server`. This is the client of kube, because it has
/// TLS with the certificates of this machine.
async fn get(server: &Uri, page: &Uri, token: Option<&str>) -> anyhow::Result<Response<Vec<u8>>> {
    let path = page.path_and_query().context("the address has no path")?;
    let mut parts = server.clone().into_parts();
    parts.path_and_query = Some("/".parse()?);
    let client = Client::try_from(Config::new(Uri::from_parts(parts)?))?;
    let mut request = Request::get(path.as_str());
    if let Some(token) = token {
        request = request.header(AUTHORIZATION, format!("Bearer {token}"));
    }
    let request = request.body(Body::empty())?;
    let answer = async {
        let answer = client.send(request).await;
        let (head, body) = answer
            .map_err(|error| anyhow!(describe(&error)))?
            .into_parts();
        let body = Limited::new(body, MAX_BYTES).collect().await;
        let body = body.map_err(|error| anyhow!("the answer breaks off: {error}"))?;
        anyhow::Ok(Response::from_parts(head, body.to_bytes().to_vec()))
    };
    let seconds = REQUEST_TIMEOUT.as_secs();
    let late = || format!("no answer from the registry within {seconds} s");
    timeout(REQUEST_TIMEOUT, answer).await.with_context(late)?
}

/// Returns the content of an answer.
fn json(answer: &Response<Vec<u8>>) -> anyhow::Result<Value> {
    let status = answer.status();
    ensure!(status.is_success(), "the registry answers {status}");
    serde_json::from_slice(answer.body()).context("the answer is not that of a registry")
}

#[cfg(test)]
pub(crate) mod tests {
    use std::sync::{Arc, Mutex};

    use super::*;
    use crate::testing;

    /// Starts a registry that wants a token and has one tag on each page. Returns its address and
    /// the log of the requests.
    pub(crate) async fn registry(tags: &'static [&str]) -> (String, Arc<Mutex<Vec<String>>>) {
        let requests = Arc::new(Mutex::new(Vec::new()));
        let log = Arc::clone(&requests);
        let address = testing::serve(move |address, request| {
            let line = request.lines().next().unwrap();
            log.lock().unwrap().push(line.to_owned());
            if line.starts_with(
                "GET /auth?service=our%20registry&scope=repository:kairos/hadron:pull ",
            ) {
                return (
                    "200 OK".to_owned(),
                    r#"{"token": "t", "access_token": "t"}"#.to_owned(),
                );
            }
            if !request
                .to_lowercase()
                .contains("authorization: bearer t\r\n")
            {
                let realm =
                    format!("Bearer realm=\"http://{address}/auth\",service=\"our registry\"");
                return (format!("401 -\r\nwww-authenticate: {realm}"), String::new());
            }
            let (_, page) = line.split_once("/v2/kairos/hadron/tags/list").unwrap();
            let page = page.trim_start_matches("?page=");
            let index: usize = page.split(' ').next().unwrap().parse().unwrap_or_default();
            let next = format!(
                "</v2/kairos/hadron/tags/list?page={}>; rel=\"next\"",
                index + 1
            );
            let header = if index + 1 < tags.len() {
                format!("\r\nlink: {next}")
            } else {
                String::new()
            };
            let body = serde_json::json!({"name": "kairos/hadron", "tags": [tags[index]]});
            (format!("200 OK{header}"), body.to_string())
        });
        (format!("http://{}", address.await), requests)
    }

    #[tokio::test]
    async fn all_pages_are_read_with_one_anonymous_token() {
        let (address, requests) = registry(&["v1", "v2", "v3"]).await;
        let found = tags(&format!("{address}/kairos/hadron")).await.unwrap();
        assert_eq!(found, ["v1", "v2", "v3"]);
        // The refusal, the token and three pages.
        assert_eq!(requests.lock().unwrap().len(), 5);
    }

    #[tokio::test]
    async fn a_registry_that_wants_a_login_or_lacks_the_image_is_named() {
        for (head, expected) in [
            (
                "401 -\r\nwww-authenticate: Basic realm=\"a\"",
                "wants a login",
            ),
            ("404 Not Found", "the registry answers 404"),
        ] {
            let address = testing::serve(move |_, _| (head.to_owned(), String::new())).await;
            let error = tags(&format!("http://{address}/a")).await.unwrap_err();
            let error = format!("{error:#}");
            assert!(
                error.starts_with("failed to list the tags of http://"),
                "{error}"
            );
            assert!(error.contains(expected), "{error}");
        }
    }
}
