//! The settings of the workload `kubernetes`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::generator::Generator;
use ticketcd_base::settings::limits;
use ticketcd_base::settings::problem::{Checked, between, span_or_none};
use ticketcd_base::settings::types::Watchers;
use ticketcd_base::settings::units::Span;
use ticketcd_history::store::Feature;
use ticketcd_shop::dataset::{DatasetError, Target};

use super::KubernetesWorkload;
use crate::settings::Load;
use crate::worker::Pending;
use crate::workload::{
    ActiveWorkload, Footprint, OVERHEAD_BYTES, SeedError, Seeded, WorkloadContext, WorkloadPlan, WorkloadSettings, check_weights,
    seeding_client, share,
};

/// A workload that imitates the storage layer of a Kubernetes API server. The weights apply to etcd requests rather than API requests,
/// because the API server handles most API requests from its watch cache.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct KubernetesSettings {
    /// Number of objects to write before the load starts. They are spread evenly over the namespaces (one namespace per four clients).
    pub objects: u32,
    /// Size of an object in bytes.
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
    /// Maximum number of objects per page of a list.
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
    fn mix(&self) -> [(&'static str, u32); 7] {
        let Self { create, delete, update, event, get, list, watch, .. } = *self;
        [("create", create), ("delete", delete), ("update", update), ("event", event), ("get", get), ("list", list), ("watch", watch)]
    }

    fn workload(&self, context: &WorkloadContext<'_>) -> KubernetesWorkload {
        let WorkloadPlan { load, seed, keys, .. } = context.plan;
        KubernetesWorkload::new(self, load.buyers, seed, keys.clone(), context.watches.clone())
    }
}

impl WorkloadSettings for KubernetesSettings {
    fn check(&self, path: &str, _: u32) -> Checked {
        let at = |key: &str| format!("{path}.{key}");
        between(&at("objects"), self.objects, 1, limits::KEYS_MAX)?;
        between(&at("object_size"), self.object_size, limits::VALUE_BYTES_MIN, limits::VALUE_BYTES_MAX / 2)?;
        check_weights(path, self.mix())?;
        between(&at("page_size"), self.page_size, 1, limits::KEYS_MAX)?;
        span_or_none(&at("progress_every"), self.progress_every, limits::SPAN_MAX)?;
        between(&at("watches_max"), self.watches_max, 1, limits::WATCHERS_MAX)
    }

    fn weights(&self, _: &Load) -> Vec<(&'static str, u32)> {
        self.mix().to_vec()
    }

    fn main_operation(&self) -> &'static str {
        "update"
    }

    /// Compatible stores are made for this workload.
    fn needs(&self, _: &Load) -> Vec<Feature> {
        Vec::new()
    }

    fn watches(&self, _: &Load) -> Option<Watchers> {
        (self.watch > 0).then(|| Watchers { open_max: self.watches_max, progress_every: self.progress_every, ..Watchers::default() })
    }

    fn footprint(&self, _: &WorkloadPlan<'_>, operations: f64) -> Result<Footprint, DatasetError> {
        let keys = u64::from(self.objects);
        let bytes = u64::from(self.object_size) + OVERHEAD_BYTES;
        let writes = operations * share(self.update + self.create + self.delete + self.event, &self.mix());
        Ok(Footprint { keys, bytes: keys * bytes, load_bytes: writes as u64 * bytes })
    }

    fn start(&self, context: &WorkloadContext<'_>) -> Result<Box<dyn ActiveWorkload>, DatasetError> {
        Ok(Box::new(self.workload(context).prepared_elsewhere()))
    }

    fn seed<'a>(&'a self, context: &'a WorkloadContext<'a>, target: &'a Target) -> Pending<'a, Result<Seeded, SeedError>> {
        Box::pin(async move {
            let workload = self.workload(context);
            workload.prepare(seeding_client(target), context.store).await?;
            Ok(Seeded::without_sale(workload))
        })
    }

    fn generate(generator: &mut Generator<'_>, [create, delete, update, event, get, list, watch]: [u32; 7]) -> Self {
        Self {
            objects: generator.magnitude(1, 5_000),
            object_size: generator.one_of(&[64, 1_024, 4_096], 1_024),
            create: create.max(1),
            delete,
            update,
            event,
            get,
            list,
            watch,
            page_size: generator.one_of(&[10, 500], 500),
            watches_max: generator.magnitude(1, 1_000),
            ..Self::default()
        }
    }
}
