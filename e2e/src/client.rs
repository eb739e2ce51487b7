//! The Kubernetes client of the tests, which never repeats a create.
//!
//! By default, kube repeats a request that gets the status 429, 503 or 504. On a busy machine, the
//! API server may answer 504 and then still carry the request out. A second POST would then fail
//! with `AlreadyExists`, or create a second object if the first one has a generated name. Other
//! requests have the same effect when they are repeated, so they keep the retries.

use http::{Method, Request};
use kube::client::Body;
use kube::{Client, Config};

/// Returns a client for this configuration, whatever its `default_retry` says.
pub fn from_config(config: &Config) -> kube::Result<Client> {
    let with_retry = |default_retry| {
        let mut config = config.clone();
        config.default_retry = default_retry;
        // As in the controllers, whose watches some tests run with this client.
        config.disable_compression = true;
        Client::try_from(config)
    };
    let retrying = with_retry(true)?;
    let single_attempt = with_retry(false)?;
    let service = tower::service_fn(move |request: Request<Body>| {
        let client = if request.method() == Method::POST {
            single_attempt.clone()
        } else {
            retrying.clone()
        };
        async move { client.send(request).await }
    });
    Ok(Client::new(service, &config.default_namespace))
}

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Write as _};
    use std::net::TcpListener;
    use std::thread;

    use super::*;

    /// Sends a request to a server that times out once and then succeeds. Returns the final status.
    async fn send_after_timeout(method: Method) -> u16 {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        thread::spawn(move || {
            for status in ["504 Gateway Timeout", "200 OK"] {
                let (mut stream, _) = listener.accept().unwrap();
                assert_ne!(stream.read(&mut [0; 8192]).unwrap(), 0);
                let headers = "Content-Length: 0\r\nConnection: close";
                write!(stream, "HTTP/1.1 {status}\r\n{headers}\r\n\r\n").unwrap();
            }
        });
        let client = from_config(&Config::new(url.parse().unwrap())).unwrap();
        let request = Request::builder()
            .method(method)
            .uri("/api/v1/nodes")
            .body(Body::from(Vec::new()))
            .unwrap();
        client.send(request).await.unwrap().status().as_u16()
    }

    #[tokio::test]
    async fn create_is_not_repeated() {
        assert_eq!(send_after_timeout(Method::POST).await, 504);
    }

    #[tokio::test]
    async fn read_is_repeated() {
        assert_eq!(send_after_timeout(Method::GET).await, 200);
    }
}
