//! Flags of the commands that run scenarios: on which cluster, how, and whether the run is shown while it happens.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use clap::ValueHint;
use clap::builder::PossibleValuesParser;
use ticketcd_base::settings::metric::Metric;
use ticketcd_base::settings::units::Span;
use ticketcd_base::terminal::note;
use ticketcd_client::etcd::{Endpoint, variables};
use ticketcd_history::io_reason;
use ticketcd_testbed::testbed::{Backend, Cluster, Maintenance};
use toml::Value;

use super::connection::TlsFlags;
use super::kubernetes_flags::KubernetesFlags;
use super::scenario_flags::ScenarioFlags;
use super::skip_flag::SkipFlag;
use super::vary::{Variation, VaryFlags};
use super::{Failure, cannot, offered};
use crate::classroom::secret;
use crate::live::{Address, Page, Slides, open};
use crate::run::{self, RunOptions};
use crate::scenario::{self, Override, Scenario};
use crate::tasks::OwnThread;

/// The backends that start a cluster. An existing one is named by its endpoints.
pub(super) const STARTED: [&str; 2] = ["local", "docker"];

/// Flags of every command that starts a cluster.
#[derive(Default, clap::Args)]
pub(super) struct BackendFlags {
    /// Run the members as processes or containers [default: local]
    #[arg(long, value_parser = PossibleValuesParser::new(STARTED))]
    backend: Option<String>,
    /// etcd image for containers. It implies --backend docker, unless you or your scenario file choose a backend [default: built from --etcd]
    #[arg(long, value_name = "IMAGE")]
    image: Option<String>,
}

impl BackendFlags {
    /// The name of the backend that these flags choose.
    fn chosen(&self) -> Option<&str> {
        // Only a container has an image.
        self.backend.as_deref().or(self.image.as_ref().map(|_| "docker"))
    }

    /// The changes that these flags make to a scenario.
    pub(super) fn overrides(&self) -> Vec<Override> {
        let backend = self.chosen().map(|name| Override::new("cluster.backend", name));
        let backend = if self.backend.is_some() { backend } else { backend.map(Override::unless_chosen) };
        let image = self.image.as_deref().map(|image| Override::new("cluster.image", image));
        backend.into_iter().chain(image).collect()
    }
}

/// Flags of commands that run a scenario of their own on one cluster.
#[derive(Default, clap::Args)]
pub(super) struct ClusterFlags {
    /// etcd version, or the path of an etcd binary
    #[arg(long, value_name = "VERSION|PATH", value_hint = ValueHint::FilePath)]
    etcd: Option<String>,
    #[command(flatten)]
    backend: BackendFlags,
}

impl ClusterFlags {
    /// The changes that these flags make to a scenario.
    pub(super) fn overrides(&self) -> Vec<Override> {
        self.etcd.as_deref().map(etcd_override).into_iter().chain(self.backend.overrides()).collect()
    }

    /// These settings, with what these flags say.
    pub(super) fn apply(self, settings: Cluster) -> Cluster {
        let named = Backend::ALL.into_iter().find(|(name, _)| self.backend.chosen() == Some(name));
        let backend = named.map_or(settings.backend, |(_, backend)| backend);
        Cluster { backend, etcd: self.etcd.map(Into::into), image: self.backend.image, ..settings }
    }
}

/// The override of `--etcd`.
pub(super) fn etcd_override(version_or_path: &str) -> Override {
    Override::new("cluster.etcd", version_or_path).typed_as(format!("--etcd {version_or_path}"))
}

/// A path as a scenario stores it: absolute, because a run may be repeated from another directory.
fn stored_path(path: &Path) -> Result<String, Failure> {
    let absolute = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let not_text = || Failure::Usage(format!("the path {} is not valid UTF-8; rename the file, or pass a link to it", absolute.display()));
    absolute.to_str().map(str::to_owned).ok_or_else(not_text)
}

/// The flags that name an existing cluster.
pub(super) const EXISTING: &str = "existing";

/// Flags of a run on an existing cluster.
#[derive(Default, clap::Args)]
#[command(next_help_heading = "Existing cluster", mut_arg("server_name", |name| name.requires(EXISTING)))]
#[command(group = clap::ArgGroup::new(EXISTING).args(["endpoints", "selector"]))]
pub(super) struct ExternalFlags {
    /// Use an existing cluster instead of starting one. Separate its client URLs with commas; one URL is enough to find the other members
    #[arg(long, value_delimiter = ',', value_name = "URL")]
    endpoints: Vec<String>,
    /// Use the existing etcd pods with these labels, such as app=etcd. The load runs inside Kubernetes
    #[arg(long, value_name = "LABELS")]
    selector: Option<String>,
    /// Kubernetes Secret that holds the credentials for etcd: ca.crt, tls.crt, tls.key and password
    #[arg(long, value_name = "NAME", requires = EXISTING)]
    secret: Option<String>,
    /// Key prefix for the run. Nothing outside it is read or written [default: ticketcd/RUN/]
    #[arg(long, requires = EXISTING)]
    prefix: Option<String>,
    #[command(flatten)]
    tls: TlsFlags,
    /// etcd user name. The password is read from ETCDCTL_PASSWORD or --password-file
    #[arg(long, id = "run_user", env = variables::USER, hide_env_values = true, value_name = "USER")]
    user: Option<String>,
    /// File that contains the user's password on its first line
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath, requires = EXISTING)]
    password_file: Option<PathBuf>,
    /// Allow these operations, which affect the whole cluster. `leases` lifts the limit on new leases per second
    #[arg(long, value_delimiter = ',', value_parser = PossibleValuesParser::new(Maintenance::ALL.map(|(name, _)| name)), requires = EXISTING)]
    allow: Vec<String>,
    /// The members' database quota, such as 8GiB. A run stays below 90% of it. It is required if a member's quota cannot be read
    /// [default: what the members report]
    #[arg(long, value_name = "SIZE", requires = EXISTING)]
    quota: Option<String>,
    /// Leave the run's keys in the cluster afterwards
    #[arg(long, requires = EXISTING)]
    keep_data: bool,
}

impl ExternalFlags {
    /// The changes that these flags make to a scenario. Without `--endpoints` or `--selector` there are none: variables alone, which another command
    /// may have needed, send no load to a cluster.
    ///
    /// # Errors
    /// When a password is among the arguments, where every user of the machine can read it.
    pub(super) fn overrides(&self) -> Result<Vec<Override>, Failure> {
        let mut overrides = match self.selector.as_deref() {
            Some(selector) => {
                vec![Override::new("cluster.backend", "kubernetes").in_passing(&[]), Override::new("cluster.kubernetes.selector", selector)]
            }
            None if self.endpoints.is_empty() => return Ok(Vec::new()),
            None => self.of_endpoints()?,
        };
        overrides.extend(self.secret.as_deref().map(|secret| Override::new("cluster.kubernetes.secret", secret)));
        let file = |path: &Option<PathBuf>| path.as_deref().map(stored_path).transpose();
        let settings = [
            ("cacert", file(&self.tls.cacert)?.map(Value::from)),
            ("cert", file(&self.tls.cert)?.map(Value::from)),
            ("key", file(&self.tls.key)?.map(Value::from)),
            ("password_file", file(&self.password_file)?.map(Value::from)),
            ("prefix", self.prefix.as_deref().map(Value::from)),
            ("server_name", self.tls.server_name.as_deref().map(Value::from)),
            ("user", self.user_name()?.map(Value::from)),
            ("insecure_skip_tls_verify", self.tls.skip_tls_verify.filter(|is_set| *is_set).map(Value::from)),
            ("allow", if self.allow.is_empty() { None } else { Some(self.allow.clone().into()) }),
            ("quota", self.quota.as_deref().map(Value::from)),
            ("keep_data", if self.keep_data { Some(true.into()) } else { None }),
        ];
        overrides.extend(settings.into_iter().filter_map(|(name, value)| Some(Override::new(format!("cluster.external.{name}"), value?))));
        Ok(overrides)
    }

    fn of_endpoints(&self) -> Result<Vec<Override>, Failure> {
        let with_tls = self.tls.cacert.is_some() || self.tls.cert.is_some() || self.tls.transport == Some(false);
        let endpoints = Endpoint::list(&self.endpoints, with_tls).map_err(Failure::usage)?;
        let endpoints: Vec<String> = endpoints.iter().map(ToString::to_string).collect();
        Ok(vec![
            // The load can reach an existing cluster from pods too.
            Override::new("cluster.backend", "external").in_passing(&["kubernetes"]),
            Override::new("cluster.members", u32::try_from(endpoints.len()).unwrap_or(u32::MAX)),
            Override::new("cluster.external.endpoints", endpoints),
        ])
    }

    /// The user without the password, which the testbed reads for itself.
    fn user_name(&self) -> Result<Option<&str>, Failure> {
        let Some(user) = self.user.as_deref() else { return Ok(None) };
        match user.split_once(':') {
            None => Ok(Some(user)),
            Some((name, _)) if variables::read(variables::USER).is_some_and(|variable| variable == user) => Ok(Some(name)),
            Some(_) => Err(Failure::usage(
                "a password on the command line can be read by every user of this machine: pass only the user name, and put the password \
                 in ETCDCTL_PASSWORD or in a file for --password-file",
            )),
        }
    }
}

/// Flags of every command that runs a scenario.
#[derive(Default, clap::Args)]
pub(super) struct RunFlags {
    /// Seed for the random choices of the run [default: random]
    #[arg(long)]
    pub seed: Option<u64>,
    // `--fault random` must get the same seed as the run.
    #[arg(skip)]
    pub random_seed: OnceLock<u64>,
    /// Repeat the run N times with different seeds. Each metric is then reported as a median with an interval
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub runs: Option<u32>,
    /// Output directory. It must be new or empty [default: reports/NAME-TIME]
    #[arg(long, value_name = "DIR", value_hint = ValueHint::DirPath)]
    pub out: Option<PathBuf>,
    /// etcd version, or the path of an etcd binary. With several values, separated by commas, the scenario runs once for each
    #[arg(long, value_name = "VERSION|PATH", value_delimiter = ',', value_hint = ValueHint::FilePath)]
    pub etcd: Vec<String>,
    #[command(flatten)]
    pub backend: BackendFlags,
    /// Purchase strategy, such as naive, optimistic or batched. With several values, separated by commas, the scenario runs once for each
    #[arg(long, value_delimiter = ',', value_parser = offered::strategy())]
    pub strategy: Vec<String>,
    #[command(flatten)]
    pub changes: ScenarioFlags,
    #[command(flatten)]
    pub vary: VaryFlags,
    // Only `run` has the flag `--metric`.
    #[arg(skip)]
    pub metrics: Vec<Metric>,
    // What the command itself changes in the scenario. `--set` comes after it.
    #[arg(skip)]
    pub presets: Vec<Override>,
    /// Time limit for the whole command, such as 5m. A scenario that does not fit is rejected, and one that runs out of time does not pass
    #[arg(long, value_name = "TIME")]
    pub budget: Option<Span>,
    /// Stop the load as soon as a metric exceeds a bound. It is judged over the whole load and over the last few seconds. Examples are
    /// 'outage.write.max>3s' and 'purchase.response.p99>2s'. You can repeat this flag
    #[arg(long, value_name = "CONDITION")]
    pub abort_if: Vec<String>,
    /// Skip faults and maintenance that the cluster does not allow, or that would cost an existing cluster its quorum, and the checks
    /// of Raft and the WAL if they are not available. Without this flag, such a run is rejected
    #[arg(long)]
    pub skip_unavailable_faults: bool,
    /// Stop the load as soon as a violation is found
    #[arg(long)]
    pub fail_fast: bool,
    // A suite's runs share the machine, and meet known bugs whose waivers only the final verdict applies in full.
    #[arg(skip)]
    pub has_only_cheap_checks: bool,
    #[command(flatten)]
    pub external: ExternalFlags,
    #[command(flatten)]
    pub kubernetes: KubernetesFlags,
}

impl RunFlags {
    /// The seed of the first run.
    pub(super) fn first_seed(&self) -> u64 {
        self.seed.unwrap_or_else(|| *self.random_seed.get_or_init(super::run::new_seed))
    }

    /// Loads a scenario with these flags, one of the strategies, one of the builds of etcd and one combination of varied settings.
    ///
    /// # Errors
    /// When the scenario cannot be used with them.
    pub(super) fn load(&self, name: &str, strategy: Option<&str>, etcd: Option<&str>, variation: &Variation) -> Result<Scenario, Failure> {
        if self.changes.config.is_given() && !self.external.overrides()?.is_empty() {
            return Err(Failure::usage(
                "--etcd-config is for members that ticketcd starts; omit it, because an existing cluster keeps its settings",
            ));
        }
        if self.changes.load.members.is_some() && !self.external.overrides()?.is_empty() {
            return Err(Failure::usage(
                "--members is for a cluster that ticketcd starts; omit it, because an existing cluster keeps its members",
            ));
        }
        // Flags are shorthands for keys, so that they are checked like keys and end up in the resolved scenario.
        let set = self.changes.overrides(self.first_seed(), false)?;
        let mut overrides =
            [self.external.overrides()?, self.presets.clone(), set, self.backend.overrides(), self.kubernetes.overrides()].concat();
        overrides.extend(variation.overrides());
        let strategy = strategy.map(|strategy| Override::new("load.strategy", strategy).typed_as(format!("--strategy {strategy}")));
        overrides.extend(if self.strategy.len() > 1 { strategy.map(Override::varied) } else { strategy });
        overrides.extend(etcd.map(etcd_override));
        let mut left_out = Vec::new();
        let mut protocol = None;
        let mut scenario = scenario::load_adjusted(name, &overrides, |scenario| {
            self.changes.extend(scenario);
            variation.adjust(scenario);
            if self.skip_unavailable_faults {
                left_out = scenario.leave_out_without_target();
            }
            protocol = scenario.leave_out_protocol();
        })?;
        if let Some((name, why)) = protocol {
            SkipFlag { skip_unavailable_faults: self.skip_unavailable_faults }.allow(&format!("{name} cannot run, because {why}"))?;
            left_out.push((name, why));
        }
        variation.check(&scenario)?;
        run::note_left_out(&left_out);
        for condition in &self.abort_if {
            scenario.abort_if(condition).map_err(Failure::usage)?;
        }
        Ok(scenario)
    }

    pub(super) fn options(&self, scenario: Scenario, seed: u64) -> RunOptions {
        let skip_unavailable_faults = self.skip_unavailable_faults;
        let fail_fast = self.fail_fast;
        RunOptions {
            skip_unavailable_faults,
            fail_fast,
            checks_thoroughly: fail_fast && !self.has_only_cheap_checks,
            budget: self.budget_per_run(),
            ..RunOptions::new(scenario, seed, self.out.clone())
        }
    }

    /// Whether all variants are meant to get the same faults from `--fault`.
    pub(super) fn shares_fault_flags(&self) -> bool {
        self.changes.load.has_fault_flags() && !self.vary.varies("fault") && !self.vary.varies("random_faults")
    }

    /// How many runs these flags ask for. A mistake in `--vary` is reported when the variants are loaded.
    pub(super) fn run_count(&self) -> usize {
        let variations = self.vary.variations().map_or(1, |variations| variations.len());
        variations * self.strategy.len().max(1) * self.etcd.len().max(1) * self.runs.unwrap_or(1) as usize
    }

    /// The runs share the budget equally.
    fn budget_per_run(&self) -> Option<Span> {
        Some(Span(self.budget?.0 / u32::try_from(self.run_count()).unwrap_or(u32::MAX).max(1)))
    }

    /// Checks that a scenario fits its share of the budget. Returns how long it will take and its new time limit, if any, a line each.
    pub(super) fn fit(&self, scenario: &mut Scenario) -> Result<Vec<String>, Failure> {
        let Some(budget) = self.budget_per_run() else { return Ok(Vec::new()) };
        let shared = if self.run_count() > 1 {
            format!("the {} runs share the budget, and for each of them ", self.run_count())
        } else {
            String::new()
        };
        let limit = scenario.fit(budget).map_err(|error| Failure::Usage(format!("{shared}{error}")))?;
        let each = if self.run_count() > 1 { " for each run" } else { "" };
        let mut lines = vec![format!("budget: {}{each}; predicted: {}", scenario::time(budget.0), scenario::time(scenario.predicted()))];
        lines.extend(limit.map(|limit| format!("budget: the load is limited to {}", scenario::time(limit.0))));
        Ok(lines)
    }
}

/// The environment variable with the token that protects a page that other machines can reach.
const TOKEN: &str = "TICKETCD_LIVE_TOKEN";

/// The minimum length of a token, so that nobody can guess it during a run.
const TOKEN_LENGTH_MIN: usize = 8;
const TEACHER_TOKEN_LENGTH: usize = 24;

#[derive(Clone, Copy, Default, clap::Args)]
pub(super) struct LiveFlags {
    /// Watch the run and inject faults in a browser. ADDR is PORT, localhost:PORT or IP:PORT; --live alone uses port 8099.
    /// To let other machines watch, set TICKETCD_LIVE_TOKEN
    #[arg(long, value_name = "ADDR", num_args = 0..=1, require_equals = true, default_missing_value = "8099")]
    #[arg(value_parser = listen_address)]
    pub live: Option<SocketAddr>,
}

impl LiveFlags {
    /// Runs `work`, with a page if one is wanted. Browsers that show the page then get the report in the run directory that `work` returns.
    ///
    /// # Errors
    /// When the page cannot be served, or when `work` fails.
    pub(super) async fn show<T>(self, work: impl AsyncFnOnce(Option<Page>) -> Result<(T, PathBuf), Failure>) -> Result<T, Failure> {
        self.show_to(None, work).await
    }

    /// Like [`Self::show`], but the page shows the slides of a lesson. If the lesson has a classroom, this also prints the students' link.
    pub(super) async fn show_to<T>(
        self,
        slides: Option<Slides>,
        work: impl AsyncFnOnce(Option<Page>) -> Result<(T, PathBuf), Failure>,
    ) -> Result<T, Failure> {
        let Some(listen) = self.live else { return Ok(work(None).await?.0) };
        // The students reach the same server, so the teacher's routes always need a token.
        let classroom = slides.as_ref().and_then(|slides| slides.classroom.as_ref());
        let token = token()?.or_else(|| classroom.map(|_| secret(TEACHER_TOKEN_LENGTH)));
        if token.is_none() && !listen.ip().is_loopback() {
            let message = format!("other machines can reach {listen}, so the page needs a password: set {TOKEN}");
            return Err(Failure::Usage(message));
        }
        let unavailable = |error: std::io::Error| {
            Failure::NotCarriedOut(format!("cannot listen on {listen}: {}. --live=0 picks a free port", io_reason(&error)))
        };
        // On the main runtime, the requests of a large class would keep its orders from being sent until they time out.
        let thread = OwnThread::start("live-page").map_err(cannot(Failure::NotCarriedOut, "start a thread"))?;
        let (page, server) = thread.host(open(Address { listen, token }, slides)).await.map_err(unavailable)?;
        note(format_args!("live: {}", page.url()));
        if let Some(link) = page.students_link() {
            let advice = if listen.ip().is_loopback() { " (this machine only; for phones, use --live=0.0.0.0:8099)" } else { "" };
            note(format_args!("students: {link}{advice}"));
        }
        let (done, directory) = work(Some(page.clone())).await?;
        page.close(server, &directory).await;
        Ok(done)
    }
}

/// Parses an address to listen on. A port without a host means the loopback interface.
pub(super) fn listen_address(text: &str) -> Result<SocketAddr, &'static str> {
    match text.strip_prefix("localhost:").unwrap_or(text).parse() {
        Ok(port) => Ok(SocketAddr::new(Ipv4Addr::LOCALHOST.into(), port)),
        Err(_) => text.parse().map_err(|_| "expected PORT, localhost:PORT or IP:PORT, with a port up to 65535"),
    }
}

/// The token, if one is set.
fn token() -> Result<Option<String>, Failure> {
    let Some(token) = std::env::var(TOKEN).ok().filter(|token| !token.is_empty()) else { return Ok(None) };
    let is_plain = token.bytes().all(|letter| letter.is_ascii_alphanumeric() || b"-_".contains(&letter));
    if token.len() < TOKEN_LENGTH_MIN || !is_plain {
        return Err(Failure::Usage(format!(
            "{TOKEN} must be at least {TOKEN_LENGTH_MIN} characters long, and contain only letters, digits, - and _"
        )));
    }
    Ok(Some(token))
}
