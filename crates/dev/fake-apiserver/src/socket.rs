//! A stub HTTP server on the loopback interface, for tests of a binary or of a registry client.

use std::future::pending;
use std::sync::{Arc, Mutex};

use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

/// What the server sends before it closes the connection.
#[derive(Debug)]
pub enum Response {
    /// A status such as `200 OK` with any further header lines, and a body.
    Whole(String, String),
    /// The status 200, the start of a body, and then a text for as long as the client reads.
    Endless(String, String),
    /// Nothing. The connection stays open.
    Never,
}

impl Response {
    /// Returns the status 200 with this body.
    pub fn ok(body: impl Into<String>) -> Self {
        Self::Whole("200 OK".to_owned(), body.into())
    }
}

/// Starts a server in the current runtime, and returns its address. `respond` gets this address,
/// and the head and the body of a request.
pub async fn serve(respond: impl FnMut(&str, &str) -> Response + Send + 'static) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let respond = Arc::new(Mutex::new(respond));
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let respond = Arc::clone(&respond);
            tokio::spawn(async move {
                let request = read_request(&mut stream).await?;
                let own = stream.local_addr().ok()?.to_string();
                let response = respond.lock().unwrap()(&own, &request);
                send(&mut stream, response).await.ok()
            });
        }
    });
    address
}

/// Returns the head and the body of a request, or `None` if the client sends no complete one.
pub async fn read_request(stream: &mut (impl AsyncRead + Unpin)) -> Option<String> {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        let byte = stream.read_u8().await.ok()?;
        // A client that tries TLS first must fail at once.
        if head.is_empty() && !byte.is_ascii_uppercase() {
            return Some(head);
        }
        head.push(byte.into());
    }
    let length = head
        .to_lowercase()
        .lines()
        .find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    let mut body = vec![0; length.unwrap_or(0)];
    stream.read_exact(&mut body).await.ok()?;
    Some(head + &String::from_utf8_lossy(&body))
}

async fn send(stream: &mut TcpStream, response: Response) -> std::io::Result<()> {
    match response {
        Response::Whole(status, body) => {
            let head = format!("HTTP/1.1 {status}\r\ncontent-length: {}", body.len());
            let text = format!("{head}\r\nconnection: close\r\n\r\n{body}");
            stream.write_all(text.as_bytes()).await
        }
        Response::Endless(start, repeated) => {
            let start = format!("HTTP/1.1 200 OK\r\n\r\n{start}");
            stream.write_all(start.as_bytes()).await?;
            loop {
                stream.write_all(repeated.as_bytes()).await?;
            }
        }
        Response::Never => pending().await,
    }
}
