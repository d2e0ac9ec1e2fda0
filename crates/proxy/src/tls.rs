//! TLS on both sides of the proxy: it is a member to the program, and the program to a member.

use std::io;
use std::path::Path;
use std::sync::Arc;

use ticketcd_client::etcd::ring_provider;
use ticketcd_wire::transport::Stream;
use tokio::io::AsyncBufReadExt as _;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use tokio_rustls::rustls::server::WebPkiClientVerifier;
use tokio_rustls::rustls::{ClientConfig, RootCertStore, ServerConfig};
use tokio_rustls::{TlsAcceptor, TlsConnector, client, server};

const HTTP_1: &[u8] = b"http/1.1";
const HTTP_2: &[u8] = b"h2";

/// PEM files. Those of a member and of a client are a certificate and its key.
pub struct TlsFiles<'path> {
    pub authority: &'path Path,
    pub member: (&'path Path, &'path Path),
    pub client: (&'path Path, &'path Path),
}

#[derive(Clone)]
pub struct Tls {
    acceptor: TlsAcceptor,
    client: ClientConfig,
}

impl Tls {
    /// # Errors
    /// When a file cannot be read or used.
    pub fn new(files: &TlsFiles<'_>) -> io::Result<Self> {
        Self::read(files).map_err(io::Error::other)
    }

    fn read(files: &TlsFiles<'_>) -> Result<Self, Box<dyn std::error::Error + Send + Sync>> {
        let provider = Arc::new(ring_provider());
        let mut trusted = RootCertStore::empty();
        trusted.add(CertificateDer::from_pem_file(files.authority)?)?;
        let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(trusted.clone()), Arc::clone(&provider)).build()?;
        let mut server = ServerConfig::builder_with_provider(Arc::clone(&provider))
            .with_safe_default_protocol_versions()?
            .with_client_cert_verifier(verifier)
            .with_single_cert(vec![CertificateDer::from_pem_file(files.member.0)?], PrivateKeyDer::from_pem_file(files.member.1)?)?;
        // HTTP/1.1 comes first, so that a client of the gateway that knows both uses the one in which its requests are recorded.
        server.alpn_protocols = vec![HTTP_1.to_vec(), HTTP_2.to_vec()];
        let client = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .with_root_certificates(trusted)
            .with_client_auth_cert(
            vec![CertificateDer::from_pem_file(files.client.0)?],
            PrivateKeyDer::from_pem_file(files.client.1)?,
        )?;
        Ok(Self { acceptor: Arc::new(server).into(), client })
    }

    /// Makes both handshakes. The member is offered the application protocol that the program speaks.
    pub(crate) async fn between<Program: Stream, Member: Stream>(
        &self,
        program: Program,
        member: Member,
    ) -> io::Result<(server::TlsStream<Program>, client::TlsStream<Member>)> {
        let mut program = self.acceptor.accept(program).await?;
        let mut protocol = program.get_ref().1.alpn_protocol().map(<[u8]>::to_vec);
        // A gRPC client that offered both protocols speaks HTTP/2 whichever was chosen. Its preface begins with the method PRI.
        if protocol.as_deref() == Some(HTTP_1) && program.fill_buf().await?.starts_with(b"PRI") {
            protocol = Some(HTTP_2.to_vec());
        }
        let mut client = self.client.clone();
        client.alpn_protocols = Vec::from_iter(protocol);
        let name = ServerName::try_from("localhost").map_err(io::Error::other)?;
        Ok((program, TlsConnector::from(Arc::new(client)).connect(name, member).await?))
    }
}
