//! Splits list and watch responses into the JSON of single objects as they arrive, so that memory
//! depends on the largest object and not on the length of the response.

use std::io;
use std::pin::Pin;
use std::sync::Arc;

use futures::{AsyncBufRead, AsyncBufReadExt as _};
use http::{HeaderMap, HeaderName, HeaderValue};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ListMeta;
use kube::api::{ListParams, WatchParams};
use kube::core::{Request, Status};
use kube::{Api, Client, Resource};
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use tokio::sync::Semaphore;

/// Objects per page unless the caller sets a limit, as in client-go.
pub(crate) const PAGE_SIZE: u32 = 500;
/// Longest JSON value. An object has at most 3 MiB, and escaping can make it six times as long.
const MAX_VALUE_BYTES: usize = 32 << 20;
/// Size from which a value counts as large. Also the most that is read beyond the end of a value.
const LARGE_VALUE_BYTES: usize = 512 << 10;

thread_local! {
    /// Lets only one list at a time buffer a large value. Thread-local suffices because a
    /// controller has one thread, and it keeps tests with their own clocks from waiting for each
    /// other.
    static LARGE_VALUE: Arc<Semaphore> = Arc::new(Semaphore::new(1));
}

type Body = Pin<Box<dyn AsyncBufRead + Send>>;

/// A paginated list whose objects are not parsed.
pub struct RawList {
    client: Client,
    request: Request,
    metadata_only: bool,
    params: ListParams,
    headers: HeaderMap,
    state: ListState,
    /// Metadata of the latest page.
    metadata: ListMeta,
}

enum ListState {
    BeforePage,
    /// Between two keys of the page.
    InPage(Scanner<Body>),
    /// Between two elements of `items`.
    InItems(Scanner<Body>),
    Done,
}

impl RawList {
    /// Prepares a list; [`next`](Self::next) sends the requests. `params.limit` is the page size.
    pub fn new<K: Resource + Clone>(api: &Api<K>, params: &ListParams) -> Self {
        Self {
            client: api.clone().into_client(),
            request: Request::new(api.resource_url()),
            metadata_only: K::metadata_api(),
            params: params.clone().limit(params.limit.unwrap_or(PAGE_SIZE)),
            headers: HeaderMap::new(),
            state: ListState::BeforePage,
            metadata: ListMeta::default(),
        }
    }

    /// Adds a header to each request.
    #[must_use]
    pub fn header(mut self, name: HeaderName, value: HeaderValue) -> Self {
        self.headers.insert(name, value);
        self
    }

    /// Returns the JSON of the next object, or `None` at the end. After an error or a
    /// cancellation, the list is incomplete and must be dropped.
    ///
    /// # Errors
    ///
    /// Fails if the request for a page fails, or if its response breaks off or is not a list.
    pub async fn next(&mut self) -> kube::Result<Option<Vec<u8>>> {
        loop {
            self.state = match std::mem::replace(&mut self.state, ListState::Done) {
                ListState::BeforePage => ListState::InPage(self.open_page().await?),
                ListState::InPage(page) => self.read_page_field(page).await?,
                ListState::InItems(mut page) => {
                    if !page.consume(b']').await? {
                        let object = page.value().await?;
                        self.state = ListState::InItems(page);
                        return Ok(Some(object));
                    }
                    ListState::InPage(page)
                }
                ListState::Done => return Ok(None),
            };
        }
    }

    /// Returns the resourceVersion at which a watch continues the finished list.
    pub(crate) fn resource_version(&self) -> Option<&str> {
        let version = self.metadata.resource_version.as_deref();
        version.filter(|version| !version.is_empty())
    }

    async fn open_page(&mut self) -> kube::Result<Scanner<Body>> {
        let request = if self.metadata_only {
            self.request.list_metadata(&self.params)
        } else {
            self.request.list(&self.params)
        };
        let mut request = request.map_err(kube::Error::BuildRequest)?;
        request.headers_mut().extend(self.headers.clone());
        let body: Body = Box::pin(self.client.request_stream(request).await?);
        self.metadata = ListMeta::default();
        Scanner::open(body).await
    }

    async fn read_page_field(&mut self, mut page: Scanner<Body>) -> kube::Result<ListState> {
        match page.key().await?.as_deref() {
            Some("metadata") => self.metadata = parse(&page.value().await?)?,
            // An empty list may have `null` instead.
            Some("items") if page.consume(b'[').await? => return Ok(ListState::InItems(page)),
            Some(_) => drop(page.value().await?),
            None => {
                // Only a response that was read to its end frees the connection for reuse.
                while page.fill().await? {}
                let token = self.metadata.continue_.take();
                self.params.continue_token = token.filter(|token| !token.is_empty());
                return Ok(match self.params.continue_token {
                    Some(_) => ListState::BeforePage,
                    None => ListState::Done,
                });
            }
        }
        Ok(ListState::InPage(page))
    }
}

/// An event of a watch, with the JSON of its object.
pub(crate) enum RawEvent {
    Applied(Vec<u8>),
    Deleted(Vec<u8>),
    Bookmark { resource_version: String },
}

/// One watch request whose objects are not parsed.
pub(crate) struct RawWatch(Body);

impl RawWatch {
    /// Sends the request.
    pub(crate) async fn open<K: Resource + Clone>(
        api: &Api<K>,
        params: &WatchParams,
        resource_version: &str,
    ) -> kube::Result<Self> {
        let request = Request::new(api.resource_url());
        let request = if K::metadata_api() {
            request.watch_metadata(params, resource_version)
        } else {
            request.watch(params, resource_version)
        };
        let request = request.map_err(kube::Error::BuildRequest)?;
        let body = api.clone().into_client().request_stream(request).await?;
        Ok(Self(Box::pin(body)))
    }

    /// Returns the next event, or `None` once the API server has ended the watch.
    pub(crate) async fn next(&mut self) -> kube::Result<Option<RawEvent>> {
        #[derive(Deserialize)]
        struct Bookmark {
            metadata: ListMeta,
        }

        let mut line = Vec::new();
        let read = self.0.read_until(b'\n', &mut line).await;
        if read.map_err(kube::Error::ReadEvents)? == 0 {
            return Ok(None);
        }
        let mut event = Scanner::open(line.as_slice()).await?;
        let mut event_type = String::new();
        let mut object = Vec::new();
        while let Some(key) = event.key().await? {
            let value = event.value().await?;
            match key.as_str() {
                "type" => event_type = parse(&value)?,
                "object" => object = value,
                _ => {}
            }
        }
        Ok(Some(match event_type.as_str() {
            "ADDED" | "MODIFIED" => RawEvent::Applied(object),
            "DELETED" => RawEvent::Deleted(object),
            "BOOKMARK" => {
                let version = parse::<Bookmark>(&object)?.metadata.resource_version;
                RawEvent::Bookmark {
                    resource_version: version.ok_or_else(malformed)?,
                }
            }
            "ERROR" => return Err(kube::Error::Api(parse::<Status>(&object)?.boxed())),
            _ => return Err(malformed()),
        }))
    }
}

fn parse<T: DeserializeOwned>(json: &[u8]) -> kube::Result<T> {
    serde_json::from_slice(json).map_err(kube::Error::SerdeError)
}

/// Returns the length of the first JSON value, if it is complete.
fn value_length(json: &[u8]) -> Option<usize> {
    let mut values = serde_json::Deserializer::from_slice(json).into_iter::<IgnoredAny>();
    values.next()?.ok()?;
    // A number at the very end may have more digits.
    Some(values.byte_offset()).filter(|length| *length < json.len())
}

fn malformed() -> kube::Error {
    kube::Error::ReadEvents(io::Error::other("the response is incomplete or malformed"))
}

/// Walks through the outer levels of a JSON object. `serde_json`, which cannot read from an
/// asynchronous source, finds the end of each value in a buffer.
struct Scanner<R> {
    reader: R,
    buffer: Vec<u8>,
    /// Start of the part of `buffer` that has not been consumed.
    position: usize,
}

impl<R: AsyncBufRead + Unpin> Scanner<R> {
    /// Consumes the opening brace.
    async fn open(reader: R) -> kube::Result<Self> {
        let mut scanner = Self {
            reader,
            buffer: Vec::new(),
            position: 0,
        };
        if !scanner.consume(b'{').await? {
            return Err(malformed());
        }
        Ok(scanner)
    }

    /// Returns the next key, or `None` after the closing brace.
    async fn key(&mut self) -> kube::Result<Option<String>> {
        if self.consume(b'}').await? {
            return Ok(None);
        }
        parse(&self.value().await?).map(Some)
    }

    /// Consumes the next token if it equals `token`, and returns `true` if it did.
    async fn consume(&mut self, token: u8) -> kube::Result<bool> {
        let is_next = self.peek().await? == token;
        self.position += usize::from(is_next);
        Ok(is_next)
    }

    /// Consumes the next value and returns its JSON.
    async fn value(&mut self) -> kube::Result<Vec<u8>> {
        self.peek().await?;
        let mut permit = None;
        let length = loop {
            let unconsumed = &self.buffer[self.position..];
            if let Some(length) = value_length(unconsumed) {
                break length;
            }
            if unconsumed.len() > LARGE_VALUE_BYTES && permit.is_none() {
                permit = LARGE_VALUE.with(Arc::clone).acquire_owned().await.ok();
            }
            if !self.fill().await? {
                return Err(malformed());
            }
        };
        let start = self.position;
        self.position += length;
        if length <= LARGE_VALUE_BYTES {
            return Ok(self.buffer[start..self.position].to_vec());
        }
        // Return the buffer itself, which avoids a second large allocation and leaves the scanner
        // with a small buffer.
        let rest = self.buffer.split_off(self.position);
        let mut value = std::mem::replace(&mut self.buffer, rest);
        value.drain(..start);
        self.position = 0;
        Ok(value)
    }

    /// Skips whitespace and separators, and returns the first byte of the next token.
    async fn peek(&mut self) -> kube::Result<u8> {
        loop {
            match self.buffer.get(self.position).copied() {
                Some(b' ' | b'\t' | b'\r' | b'\n' | b',' | b':') => self.position += 1,
                Some(byte) => return Ok(byte),
                None => {
                    if !self.fill().await? {
                        return Err(malformed());
                    }
                }
            }
        }
    }

    /// Reads until the unconsumed part has doubled or grown by [`LARGE_VALUE_BYTES`], so that a
    /// long value is not scanned after each chunk. Returns `false` if nothing was left to read.
    async fn fill(&mut self) -> kube::Result<bool> {
        self.buffer.drain(..self.position);
        self.position = 0;
        let length_before = self.buffer.len();
        if length_before > MAX_VALUE_BYTES {
            return Err(malformed());
        }
        while self.buffer.len() <= length_before + length_before.min(LARGE_VALUE_BYTES) {
            let chunk = self.reader.fill_buf().await;
            let chunk = chunk.map_err(kube::Error::ReadEvents)?;
            if chunk.is_empty() {
                break;
            }
            let length = chunk.len();
            self.buffer.extend_from_slice(chunk);
            self.reader.consume_unpin(length);
        }
        Ok(self.buffer.len() > length_before)
    }
}

#[cfg(test)]
mod tests {
    use futures::executor::block_on;
    use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _};
    use proptest::prelude::*;
    use serde_json::{Value, json};

    use super::*;

    /// Scans an object that arrives in chunks of this size.
    fn scan(json: &[u8], chunk_size: usize) -> kube::Result<Value> {
        let chunks = json.chunks(chunk_size).map(io::Result::Ok);
        block_on(async {
            let mut scanner =
                Scanner::open(futures::stream::iter(chunks).into_async_read()).await?;
            let mut object = json!({});
            while let Some(key) = scanner.key().await? {
                object[key] = parse(&scanner.value().await?)?;
            }
            Ok(object)
        })
    }

    #[test]
    fn large_values_are_buffered_one_at_a_time() {
        let large = json!({"a": "x".repeat(8 * LARGE_VALUE_BYTES), "b": 1});
        let json = large.to_string();
        let open = |length: usize| {
            let chunks = json.as_bytes()[..length].chunks(4096).map(io::Result::Ok);
            let mut scanner = block_on(Scanner::open(
                futures::stream::iter(chunks)
                    .chain(futures::stream::pending())
                    .into_async_read(),
            ))
            .unwrap();
            block_on(scanner.key()).unwrap();
            scanner
        };
        let mut first = open(json.len() / 2);
        let mut first_value = Box::pin(first.value());
        assert!((&mut first_value).now_or_never().is_none());
        let mut second = open(json.len());
        assert!(second.value().now_or_never().is_none());
        assert!(second.buffer.len() < 3 * LARGE_VALUE_BYTES);
        assert_eq!(scan(br#"{"small": 1}"#, 3).unwrap(), json!({"small": 1}));

        drop(first_value);
        assert_eq!(scan(json.as_bytes(), 4096).unwrap(), large);
    }

    proptest! {
        #[test]
        fn response_may_be_split_but_not_truncated(
            text in r#"[\]\[{}",:\\é\n]{0,12}"#,
            number: i64,
            chunk_size in 1_usize..40,
            end: prop::sample::Index,
        ) {
            let object = json!({"a": number, "b": [{"c": text, "d": -0.5}], &text: null});
            for json in [format!("{object}"), format!("{object:#}")] {
                prop_assert_eq!(&scan(json.as_bytes(), chunk_size).unwrap(), &object);
                let truncated = &json.as_bytes()[..end.index(json.len())];
                prop_assert!(scan(truncated, chunk_size).is_err());
            }
        }
    }
}
