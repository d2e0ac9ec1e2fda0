//! The settings of the workload `kubernetes`.

use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::generator::Generator;
use ticketcd_base::settings::limits;
use ticketcd_base::settings::problem::{Checked, between, span_or_none};
use ticketcd_base::settings::types::Watchers;
use ticketcd_base::settings::units::Span;
use ticketcd_client::etcd::seeding::Target;
use ticketcd_history::store::Feature;

use super::{CLIENTS_PER_NAMESPACE, EVENT_TTL_SECONDS, KubernetesWorkload, OBJECTS_PER_LEASE_MAX};
use crate::seeder::Seeder;
use crate::sizes::RESPONSE_BYTES_MAX;
use crate::worker::Pending;
use crate::workload::{
    Amount, Blocked, Footprint, Leases, OVERHEAD_BYTES, RandomWeights, SeedError, SizeScope, Space, Started, WorkloadContext, WorkloadPlan,
    WorkloadSettings, check_weights, fraction_of_mix, operation_bytes_max,
};

/// The usual length of a key.
const KEY_BYTES: u32 = 48;

/// A workload that imitates the storage layer of a Kubernetes API server. The weights apply to etcd requests rather than API requests,
/// because the API server handles most API requests from its watch cache.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct KubernetesSettings {
    /// Number of objects to write before the load starts. They are spread evenly over the namespaces (one namespace per four clients).
    pub objects: u32,
    /// Size of an object in bytes. It must also fit into etcd's `--max-request-bytes`, which is 1.5 MiB by default.
    pub object_size: u32,
    /// Weight of updates, most of which are node heartbeats. An update is a put that compares the last seen `mod_revision` and is retried
    /// after a conflict.
    pub update: u32,
    /// Weight of creates. A create is a put that succeeds only if the key does not exist.
    pub create: u32,
    /// Weight of deletes, which use the same compare as updates.
    pub delete: u32,
    /// Weight of creating Event objects. These objects share leases, so they expire.
    pub event: u32,
    /// Weight of reading a single object.
    pub get: u32,
    /// Weight of lists, which are read page by page at a single revision. A list covers only the client's namespace unless
    /// `list_all_namespaces` is set.
    pub list: u32,
    /// List the objects in all namespaces, as `kubectl get pods --all-namespaces` does.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub list_all_namespaces: bool,
    /// Weight of watches. Each one starts with a list, and then watches all namespaces from the revision of that list.
    pub watch: u32,
    /// Maximum number of objects per page of a list. A page must not exceed 64 MiB.
    pub page_size: u32,
    /// Maximum number of open watches. At the limit, opening a watch closes the oldest one.
    pub watches_max: u32,
    /// Interval between progress requests on each watch stream, or 0 for none. A real API server sends one every 100 ms while it waits for
    /// its watch cache.
    pub progress_every: Span,
}

impl Default for KubernetesSettings {
    fn default() -> Self {
        Self {
            objects: 1_000,
            object_size: 1_024,
            update: 60,
            create: 6,
            delete: 6,
            event: 12,
            get: 12,
            list: 3,
            list_all_namespaces: false,
            watch: 1,
            page_size: 500,
            watches_max: 20,
            progress_every: Span::seconds(1),
        }
    }
}

impl KubernetesSettings {
    fn new_workload(&self, context: &WorkloadContext<'_>) -> KubernetesWorkload {
        let WorkloadPlan { clients, seed, keys, .. } = context.plan;
        KubernetesWorkload::new(self, clients, seed, keys.clone(), context.watches.clone())
    }
}

impl WorkloadSettings for KubernetesSettings {
    fn check(&self, path: &str, _txn_operations_max: u32) -> Checked {
        let path_of = |key: &str| format!("{path}.{key}");
        between(&path_of("objects"), self.objects, 1, limits::KEYS_MAX)?;
        between(&path_of("object_size"), self.object_size, limits::VALUE_BYTES_MIN, limits::VALUE_BYTES_MAX)?;
        check_weights(path, &self.weights())?;
        between(&path_of("page_size"), self.page_size, 1, limits::KEYS_MAX)?;
        span_or_none(&path_of("progress_every"), self.progress_every, limits::SPAN_MAX)?;
        between(&path_of("watches_max"), self.watches_max, 1, limits::WATCHERS_MAX)
    }

    fn check_sizes(&self, scope: &SizeScope<'_>) -> Checked {
        scope.check_request("object_size", 1, KEY_BYTES + self.object_size)?;
        let namespaces = if self.list_all_namespaces { 1 } else { scope.clients.div_ceil(CLIENTS_PER_NAMESPACE).max(1) };
        let listed = if self.list + self.watch > 0 { self.page_size.min(self.objects / namespaces) } else { 0 };
        scope.check_response("page_size", listed.into(), self.object_size.into(), RESPONSE_BYTES_MAX)
    }

    fn weights(&self) -> Vec<(&'static str, u32)> {
        let Self { create, delete, update, event, get, list, watch, .. } = *self;
        vec![("create", create), ("delete", delete), ("update", update), ("event", event), ("get", get), ("list", list), ("watch", watch)]
    }

    fn main_operation(&self) -> &'static str {
        "update"
    }

    /// Needs no optional feature, because etcd-compatible stores are built to serve exactly these requests.
    fn needs(&self) -> Vec<Feature> {
        Vec::new()
    }

    /// The settings of the clients' watches, if the mix includes any.
    fn watches(&self) -> Option<Watchers> {
        (self.watch > 0).then(|| Watchers { open_max: self.watches_max, progress_every: self.progress_every, ..Watchers::default() })
    }

    fn footprint(&self, plan: &WorkloadPlan<'_>) -> Result<Footprint, SeedError> {
        let fraction = |weight| fraction_of_mix(weight, &self.weights());
        let object_bytes = u64::from(self.object_size + KEY_BYTES) + plan.keys.prefix().len() as u64 + OVERHEAD_BYTES;
        let writes = fraction(self.update + self.create + self.delete + self.event);
        Ok(Footprint {
            space: Space {
                bytes: Amount::growing(f64::from(self.objects) * object_bytes as f64, writes * object_bytes as f64),
                operation_bytes_max: operation_bytes_max(object_bytes, object_bytes),
                request_bytes: object_bytes,
                keys: Amount::growing(self.objects.into(), fraction(self.create + self.event)),
                key_bytes: KEY_BYTES,
            },
            leases: Leases { expiring: Amount::growing(0.0, fraction(self.event) / f64::from(OBJECTS_PER_LEASE_MAX)), ..Leases::NONE },
            watches: self.watches().map_or(0, |watches| watches.open_max),
            read_bytes: if self.list + self.watch > 0 { u64::from(self.page_size.min(self.objects)) * object_bytes } else { object_bytes },
            blocked: Blocked::None,
        })
    }

    fn key_lifetime(&self) -> Option<Duration> {
        (self.delete >= self.create).then(|| Duration::from_secs(EVENT_TTL_SECONDS.unsigned_abs()))
    }

    fn start(&self, context: &WorkloadContext<'_>) -> Started {
        Ok(Box::new(self.new_workload(context)))
    }

    fn seed<'a>(&'a self, context: &'a WorkloadContext<'a>, target: &'a Target) -> Pending<'a, Started> {
        Box::pin(async move {
            let workload = self.new_workload(context);
            let mut seeder = Seeder::new(target, &context.progress);
            let written = workload.write_initial_objects(&mut seeder, context.store).await;
            seeder.close().await;
            written.map(|()| Box::new(workload) as _)
        })
    }

    /// Generates random settings that always include creates. The numbers of objects and watches are sampled on a logarithmic scale.
    fn generate(random: &mut Generator<'_>, weights: &mut RandomWeights) -> Self {
        Self {
            objects: random.magnitude(1, 5_000),
            object_size: random.pick(&[64, 1_024, 4_096]),
            create: weights.next_weight().max(1),
            delete: weights.next_weight(),
            update: weights.next_weight(),
            event: weights.next_weight(),
            get: weights.next_weight(),
            list: weights.next_weight(),
            watch: weights.next_weight(),
            page_size: random.pick(&[10, 500]),
            watches_max: random.magnitude(1, 1_000),
            ..Self::default()
        }
    }
}
