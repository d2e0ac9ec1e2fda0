//! Every gRPC method of etcd, with messages that are built and read by the names of their fields.
//!
//! Unlike typed messages, these need no code for each method, and can hold what no client library sends, such as an undefined enum value.

use std::future::poll_fn;
use std::sync::LazyLock;

use bytes::Bytes;
use h2::SendStream;
use prost_reflect::{DescriptorPool, DynamicMessage, MessageDescriptor, MethodDescriptor};
use tonic::Status;

use crate::request::grpc_message;
use crate::transport::{Messages, Transport};

static RPCS: LazyLock<Vec<Rpc>> = LazyLock::new(|| {
    let descriptors: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptors.bin"));
    let pool = DescriptorPool::decode(descriptors).expect("protoc has written the descriptors");
    let mut rpcs = Vec::new();
    for service in pool.services() {
        for method in service.methods() {
            rpcs.push(Rpc { path: format!("/{}/{}", service.full_name(), method.name()), method });
        }
    }
    rpcs
});

/// A method of one of etcd's services.
pub struct Rpc {
    path: String,
    method: MethodDescriptor,
}

/// The responses of a call. Dropping them cancels the call.
pub struct Responses {
    kind: MessageDescriptor,
    messages: Messages,
    /// Keeps the stream of requests open, if the method has one.
    _requests: Option<SendStream<Bytes>>,
}

impl Rpc {
    pub fn all() -> &'static [Self] {
        &RPCS
    }

    /// The name without its service, such as `LeaseGrant`. No two methods of etcd have the same name.
    pub fn name(&self) -> &str {
        self.method.name()
    }

    pub fn request_type(&self) -> MessageDescriptor {
        self.method.input()
    }

    /// Starts a call with these requests. Only a method that takes a stream accepts more than one.
    pub async fn call(&'static self, transport: &Transport, requests: &[&DynamicMessage]) -> Result<Responses, Status> {
        let frames: Bytes = requests.iter().map(|request| grpc_message(*request)).collect::<Vec<_>>().concat().into();
        let kind = self.method.output();
        if self.method.is_client_streaming() {
            let (requests, messages) = transport.stream(&self.path, frames).await?;
            return Ok(Responses { kind, messages, _requests: Some(requests) });
        }
        Ok(Responses { kind, messages: transport.begin_call(&self.path, frames).await?, _requests: None })
    }
}

impl Responses {
    /// The next response, or `None` once the call has ended without an error.
    pub async fn receive(&mut self) -> Result<Option<DynamicMessage>, Status> {
        let Some(message) = poll_fn(|context| self.messages.poll_next(context)).await? else { return Ok(None) };
        let decoded = DynamicMessage::decode(self.kind.clone(), message);
        decoded.map(Some).map_err(|error| Status::internal(format!("the response is malformed: {error}")))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_service_is_there_and_no_two_methods_share_a_name() {
        let services: BTreeSet<String> = Rpc::all().iter().map(|rpc| rpc.method.parent_service().name().to_owned()).collect();
        assert_eq!(Vec::from_iter(services), ["Auth", "Cluster", "Election", "KV", "Lease", "Lock", "Maintenance", "Watch"]);
        let names: BTreeSet<&str> = Rpc::all().iter().map(Rpc::name).collect();
        assert_eq!(names.len(), Rpc::all().len());
    }
}
