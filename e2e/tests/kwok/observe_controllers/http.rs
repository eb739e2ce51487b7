//! A minimal HTTP client for Prometheus and the admin servers of the controllers.

use e2e::wait::TIMEOUT;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

/// Sends a plain HTTP request, and returns the response body. Returns `None` if there is no
/// response.
pub(crate) async fn http(address: &str, path: &str) -> Option<String> {
    let exchange = async {
        let mut stream = TcpStream::connect(address).await.ok()?;
        let request = format!("GET {path} HTTP/1.0\r\nhost: {address}\r\n\r\n");
        stream.write_all(request.as_bytes()).await.ok()?;
        let mut response = String::new();
        stream.read_to_string(&mut response).await.ok()?;
        let (_, body) = response.split_once("\r\n\r\n")?;
        Some(body.to_owned())
    };
    tokio::time::timeout(TIMEOUT, exchange).await.ok()?
}
