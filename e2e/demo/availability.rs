//! A client of the demo's Service. Like an ingress controller, it sends its requests to the ready
//! endpoints, and learns of changes with a delay. It never retries a request.

use std::io::{self, Read as _, Write as _};
use std::net::{IpAddr, TcpStream};
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use e2e::cluster::{Cluster, enter_network_namespace};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::Api;
use kube::api::ListParams;
use tokio::task::block_in_place;
use tokio::time::timeout;

/// The replicas and the port in web.yaml.
const REPLICAS: usize = 2;
const PORT: u16 = 8080;
/// The time between reading the endpoints and sending a request to each.
const INTERVAL: Duration = Duration::from_millis(500);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
const API_TIMEOUT: Duration = Duration::from_mins(1);

/// One request to each ready endpoint.
pub(crate) struct Sample {
    ready: usize,
    failed: usize,
}

/// Sends requests while `work` runs, and returns its result and how they went.
pub(crate) async fn sample<T>(
    cluster: &Cluster,
    work: impl Future<Output = anyhow::Result<T>>,
) -> anyhow::Result<(T, Vec<Sample>)> {
    let network = cluster
        .network_namespace()
        .context("the cluster has no Pod network")?;
    let slices = Api::namespaced(cluster.client()?, "default");
    let mut work = std::pin::pin!(work);
    let mut samples = Vec::new();
    loop {
        let endpoints = ready_endpoints(&slices).await?;
        if let Ok(result) = timeout(INTERVAL, &mut work).await {
            return Ok((result?, samples));
        }
        samples.push(Sample {
            ready: endpoints.len(),
            failed: block_in_place(|| count_failures(network, endpoints))?,
        });
    }
}

/// Says what was measured. Fails if more than one Pod was ever down.
pub(crate) fn summary(samples: &[Sample]) -> anyhow::Result<String> {
    let fewest = samples
        .iter()
        .map(|sample| sample.ready)
        .min()
        .unwrap_or_default();
    let sent: usize = samples.iter().map(|sample| sample.ready).sum();
    let failed: usize = samples.iter().map(|sample| sample.failed).sum();
    let summary = format!(
        "{failed} of {sent} requests to web failed meanwhile. It always had at least {fewest} of \
         {REPLICAS} Pods Ready."
    );
    ensure!(fewest >= REPLICAS - 1, summary);
    Ok(summary)
}

async fn ready_endpoints(slices: &Api<EndpointSlice>) -> anyhow::Result<Vec<IpAddr>> {
    let params = ListParams::default().labels("kubernetes.io/service-name=web");
    timeout(API_TIMEOUT, slices.list(&params))
        .await??
        .into_iter()
        .flat_map(|slice| slice.endpoints.unwrap_or_default())
        .filter(|endpoint| {
            endpoint
                .conditions
                .as_ref()
                .is_some_and(|conditions| conditions.ready == Some(true))
        })
        .flat_map(|endpoint| endpoint.addresses)
        .map(|address| Ok(address.parse()?))
        .collect()
}

fn count_failures(network: &str, endpoints: Vec<IpAddr>) -> anyhow::Result<usize> {
    let network = network.to_owned();
    // The client gets its own thread, because a thread stays in the network namespace that it
    // enters.
    let client = thread::spawn(move || {
        enter_network_namespace(&network)?;
        Ok(endpoints
            .into_iter()
            .filter(|address| request(*address, PORT).is_err())
            .count())
    });
    client.join().ok().context("the client has panicked")?
}

fn request(address: IpAddr, port: u16) -> io::Result<()> {
    let mut stream = TcpStream::connect_timeout(&(address, port).into(), REQUEST_TIMEOUT)?;
    stream.set_read_timeout(Some(REQUEST_TIMEOUT))?;
    stream.write_all(b"GET / HTTP/1.0\r\n\r\n")?;
    if io::read_to_string(stream.take(4096))?.ends_with("hello\n") {
        Ok(())
    } else {
        Err(io::ErrorKind::InvalidData.into())
    }
}

#[test]
fn two_unavailable_pods_fail_demo() {
    let samples = |counts: [usize; 3]| counts.map(|ready| Sample { ready, failed: 1 });
    let text = summary(&samples([2, 1, 2])).unwrap();
    assert!(
        text.starts_with("3 of 5 requests") && text.contains("at least 1 of"),
        "{text}"
    );
    summary(&samples([2, 0, 2])).unwrap_err();
}

#[test]
fn closed_connection_counts_as_failure() {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    thread::spawn(move || listener.accept().unwrap().0.read(&mut [0; 64]));
    request(address.ip(), address.port()).unwrap_err();
}
