//! Programs on a cluster that demands TLS.

use std::sync::Arc;

use ticketcd_client::etcd::ring_provider;
use ticketcd_history::annotation::Purpose;
use ticketcd_history::event::Event;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::{ClientConfig, RootCertStore};

use super::{CALM, Ended, Run};

fn recorded_puts(ended: &Ended) -> usize {
    ended.events().filter(|event| matches!(event, Event::Invoke(invoke) if invoke.purpose == Purpose::Put)).count()
}

#[test]
fn the_gateway_accepts_the_client_certificate_when_authentication_is_on() {
    let script = r#"post() {
            path=$1; shift
            curl -sf --noproxy '*' --cacert "$ETCDCTL_CACERT" --cert "$ETCDCTL_CERT" --key "$ETCDCTL_KEY" "$ETCDCTL_ENDPOINTS/v3/$path" "$@"
        }
        login="{\"name\":\"$ETCDCTL_USER\",\"password\":\"$ETCDCTL_PASSWORD\"}"
        token=$(post auth/authenticate -d "$login" | sed 's/.*"token":"\([^"]*\)".*/\1/')
        post kv/put -H "Authorization: $token" -d '{"key":"YQ=="}' >/dev/null"#;
    let arguments = [&CALM[..], &["--set", "cluster.tls=true", "--set", "cluster.auth=true"]].concat();
    let ended = Run::start(&arguments, &["sh", "-c", script]).wait();
    assert_eq!((ended.code, recorded_puts(&ended)), (Some(0), 1));
}

#[tokio::test]
async fn a_grpc_client_may_offer_http_1_as_well() {
    let copy = r#"cp "$ETCDCTL_CACERT" ca.pem; cp "$ETCDCTL_CERT" client.pem; cp "$ETCDCTL_KEY" key.pem"#;
    let (run, given) = Run::waiting(&["--set", "cluster.tls=true"], copy).await;
    let certificate = |file| CertificateDer::from_pem_file(run.path(file)).unwrap();
    let mut trusted = RootCertStore::empty();
    trusted.add(certificate("ca.pem")).unwrap();
    let builder = ClientConfig::builder_with_provider(Arc::new(ring_provider())).with_safe_default_protocol_versions().unwrap();
    let key = PrivateKeyDer::from_pem_file(run.path("key.pem")).unwrap();
    let mut config = builder.with_root_certificates(trusted).with_client_auth_cert(vec![certificate("client.pem")], key).unwrap();
    config.alpn_protocols = vec![b"http/1.1".to_vec(), b"h2".to_vec()];

    let endpoint = &given.endpoints[0];
    let socket = TcpStream::connect(endpoint.trim_start_matches("https://")).await.unwrap();
    let socket = TlsConnector::from(Arc::new(config)).connect("localhost".try_into().unwrap(), socket).await.unwrap();
    let (mut requests, connection) = h2::client::handshake(socket).await.unwrap();
    tokio::spawn(connection);
    let request = http::Request::post(format!("{endpoint}/etcdserverpb.KV/Put")).header("content-type", "application/grpc");
    let (response, mut body) = requests.send_request(request.header("te", "trailers").body(()).unwrap(), false).unwrap();
    // A put of the key `a`.
    body.send_data(b"\0\0\0\0\x03\x0a\x01a".as_slice().into(), true).unwrap();
    let mut response = response.await.unwrap().into_body();
    while response.data().await.is_some() {}
    assert_eq!(response.trailers().await.unwrap().unwrap()["grpc-status"], "0");
    let ended = run.exit(0).await;
    assert_eq!((ended.code, recorded_puts(&ended)), (Some(0), 1));
}
