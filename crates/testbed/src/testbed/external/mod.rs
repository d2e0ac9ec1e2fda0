//! An existing cluster, which others may use during the run.
//!
//! Nothing is started or stopped here but by the commands of the cluster's owner. A run reads and writes below its prefix only.

mod cluster;
mod discovery;
pub mod heal;
mod hooks;
pub mod leftovers;
mod member;
mod preflight;
mod store;

use std::sync::Arc;

use async_trait::async_trait;
use ticketcd_history::run_info::Gateway;

pub use super::error::ExternalError;
pub use super::settings::external::{External, Maintenance};
pub use cluster::password;
pub(super) use cluster::prepare;
pub(super) use discovery::Addresses;
pub use discovery::Notice;
pub use preflight::FoundMember;

use cluster::ExternalCluster;
use heal::PendingHeals;
use member::ExternalMember;
use ticketcd_client::etcd::{ClientError, Endpoint};
use ticketcd_client::record::Sink;

use super::lifecycle::Lifecycle;
use super::member::Member;
use super::prepare::Source;
use super::settings::external::DEFAULT_PREFIX;
use super::{Access, Capabilities, Prepared, StartOptions, Testbed, TestbedError, start_proxy};
use crate::net::{LinkTable, Side};

impl ExternalError {
    /// A member cannot be reached, or refuses the credentials.
    fn not_reachable(error: ClientError) -> Self {
        Self(format!("{error}. A run needs every member that it names: leave this one out if it is down"))
    }

    /// A member does not vote.
    fn learner(endpoint: &Endpoint) -> Self {
        Self(format!("{endpoint} is a learner, which serves no linearizable reads and no writes: omit it, or promote it"))
    }
}

/// What may be done on an external cluster with these settings.
fn capabilities(settings: &External, found: &[FoundMember]) -> Capabilities {
    Capabilities {
        members_on_this_host: found.iter().all(|member| discovery::is_on_this_machine(&member.endpoint)),
        // A proxy hides more than a load balancer does.
        gateway: found.iter().filter_map(|member| member.gateway).max_by_key(|gateway| *gateway == Gateway::Proxy),
        ..settings.capabilities()
    }
}

#[async_trait]
impl Source for ExternalCluster {
    /// Connects to the members. There is a proxy in front of each, for the load, when a fault shapes client links.
    async fn start(&self, prepared: &Prepared, options: StartOptions, sink: Sink) -> Result<Testbed, TestbedError> {
        let links = LinkTable::new();
        let heals = Arc::new(PendingHeals::new(options.run_directory.as_deref()));
        let hooks = prepared.cluster.external.as_ref().map(|external| external.hooks.clone()).unwrap_or_default();
        let (mut members, mut proxies) = (Vec::new(), Vec::new());
        for found in &self.members {
            let harness = Access { endpoint: found.endpoint.clone(), security: self.identifying_security() };
            let client = harness.connect(1).await?;
            // Like any application, the load is served by whichever member its address leads to.
            let mut load = Access { endpoint: found.endpoint.clone(), security: self.security.clone() };
            if options.shape_clients {
                let proxy = start_proxy(Side::Clients, found.index, options.listen, found.endpoint.clone(), &links).await?;
                load.endpoint = Endpoint::Url(proxy.url());
                if let Some(parts) = found.endpoint.parts().filter(|parts| parts.with_tls) {
                    load.endpoint = Endpoint::Url(format!("https://{}", proxy.address()));
                    // The certificate is the member's, and does not name the proxy.
                    load.security.server_name.get_or_insert_with(|| parts.host.to_owned());
                }
                proxies.push(proxy);
            }
            let runner = ExternalMember::new(found.clone(), client, hooks.clone(), Arc::clone(&heals));
            // It was started before the run.
            let (lifecycle, runner) = (Lifecycle::new(found.index, sink.clone(), 1), Box::new(runner));
            let advertised_url = found.endpoint.to_string();
            members.push(Arc::new(Member { lifecycle, runner, load, harness, advertised_url, log: None, starting: Default::default() }));
        }
        let quorum = self.quorum_guard().await?;
        Ok(Testbed { quorum, _proxies: proxies, ..Testbed::new(members, links, prepared.capabilities) })
    }
}
