// Command seeded-etcd is real etcd with one seeded bug. It tests the tester: a
// run against it must pass without a bug and must fail with each of them.
//
//	CGO_ENABLED=0 go build -trimpath -ldflags "-s -w" -o /tmp/seeded-etcd .
//	/tmp/seeded-etcd --list-bugs
//	SEEDED_BUG=range-count-limited ticketcd verify --etcd /tmp/seeded-etcd
//
// It takes etcd's flags, except --config-file. A member logs "seeded bug acted"
// once, when the bug first changes something. A pass without that line means
// that the load never reached the bug; a pass with it points to a missing check.
package main

import (
	"flag"
	"fmt"
	"os"
	"runtime"

	"go.etcd.io/etcd/api/v3/version"
	"go.etcd.io/etcd/pkg/v3/flags"
	"go.etcd.io/etcd/pkg/v3/osutil"
	"go.etcd.io/etcd/server/v3/embed"
	"go.uber.org/zap"
)

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "seeded-etcd:", err)
		os.Exit(1)
	}
}

func run() error {
	cfg := embed.NewConfig()
	fs := flag.NewFlagSet("etcd", flag.ExitOnError)
	cfg.AddFlags(fs)
	fs.StringVar(&cfg.ClusterState, "initial-cluster-state", embed.ClusterStateFlagNew, "Initial cluster state ('new' or 'existing').")
	printVersion := fs.Bool("version", false, "Print the version and exit.")
	listBugs := fs.Bool("list-bugs", false, "Print the values of SEEDED_BUG and exit.")
	_ = fs.Parse(os.Args[1:]) // It exits on an error.

	switch {
	case fs.NArg() > 0:
		return fmt.Errorf("%q is not a valid flag", fs.Arg(0))
	case *printVersion:
		fmt.Printf("etcd Version: %s\nGit SHA: %s\nGo Version: %s\nGo OS/Arch: %s/%s\n",
			version.Version, version.GitSHA, runtime.Version(), runtime.GOOS, runtime.GOARCH)
		return nil
	case *listBugs:
		for _, b := range bugs {
			fmt.Printf("%s\t%s\n", b.name, b.sentence())
		}
		return nil
	}

	selected, err := findBug(os.Getenv("SEEDED_BUG"))
	if err != nil {
		return err
	}
	if err := complete(cfg, fs); err != nil {
		return fmt.Errorf("failed to verify flags: %w", err)
	}
	serve(cfg, selected)
	return nil
}

// complete does what etcd's own main package does after it has parsed the
// flags. That package cannot be used: it does not export its configuration.
func complete(cfg *embed.Config, fs *flag.FlagSet) error {
	if err := flags.SetFlagsFromEnv(zap.NewNop(), "ETCD", fs); err != nil {
		return err
	}
	cfg.ListenPeerUrls = flags.UniqueURLsFromFlag(fs, "listen-peer-urls")
	cfg.AdvertisePeerUrls = flags.UniqueURLsFromFlag(fs, "initial-advertise-peer-urls")
	cfg.ListenClientUrls = flags.UniqueURLsFromFlag(fs, "listen-client-urls")
	cfg.ListenClientHttpUrls = flags.UniqueURLsFromFlag(fs, "listen-client-http-urls")
	cfg.AdvertiseClientUrls = flags.UniqueURLsFromFlag(fs, "advertise-client-urls")
	cfg.ListenMetricsUrls = flags.UniqueURLsFromFlag(fs, "listen-metrics-urls")
	cfg.DiscoveryCfg.Endpoints = flags.UniqueStringsFromFlag(fs, "discovery-endpoints")
	cfg.CORS = flags.UniqueURLsMapFromFlag(fs, "cors")
	cfg.HostWhitelist = flags.UniqueStringsMapFromFlag(fs, "host-whitelist")
	cfg.ClientTLSInfo.AllowedHostnames = flags.StringsFromFlag(fs, "client-cert-allowed-hostname")
	cfg.PeerTLSInfo.AllowedCNs = flags.StringsFromFlag(fs, "peer-cert-allowed-cn")
	cfg.PeerTLSInfo.AllowedHostnames = flags.StringsFromFlag(fs, "peer-cert-allowed-hostname")
	cfg.CipherSuites = flags.StringsFromFlag(fs, "cipher-suites")
	cfg.MaxConcurrentStreams = flags.Uint32FromFlag(fs, "max-concurrent-streams")
	cfg.LogOutputs = flags.UniqueStringsFromFlag(fs, "log-outputs")
	fs.Visit(func(f *flag.Flag) { cfg.FlagsExplicitlySet[f.Name] = true })

	if !flags.IsSet(fs, "initial-cluster") {
		cfg.InitialCluster = cfg.InitialClusterFromName(cfg.Name)
	}
	if cfg.Dir == "" {
		cfg.Dir = cfg.Name + ".etcd"
	}
	if cfg.WarningUnaryRequestDuration == 0 {
		cfg.WarningUnaryRequestDuration = embed.DefaultWarningUnaryRequestDuration
	}
	return cfg.Validate()
}

// serve runs the member until it stops. Its log lines and exit statuses are
// etcd's, because a tester reads both.
func serve(cfg *embed.Config, selected *bug) {
	logger := cfg.GetLogger()
	logger.Info("Running: ", zap.Strings("args", os.Args))
	cfg.SetupGlobalLoggers()

	var s *seed
	if selected != nil {
		s = install(selected, cfg)
	}
	etcd, err := embed.StartEtcd(cfg)
	if err != nil {
		logger.Fatal("discovery failed", zap.Error(err))
	}
	if s != nil {
		go s.start(etcd.Server)
	}

	osutil.RegisterInterruptHandler(etcd.Close)
	select {
	case <-etcd.Server.ReadyNotify():
	case <-etcd.Server.StopNotify():
	}
	osutil.HandleInterrupts(logger)
	select {
	case err := <-etcd.Err():
		logger.Fatal("listener failed", zap.Error(err))
	case <-etcd.Server.StopNotify():
	}
	osutil.Exit(0)
}
