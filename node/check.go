package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/lacewing-mqtt/lacewing/cluster"
	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/transport"
	"github.com/lacewing-mqtt/lacewing/impl/admin/imports"
	"github.com/lacewing-mqtt/lacewing/impl/admin/streams"
	"github.com/lacewing-mqtt/lacewing/node/internal/autotls"
	"github.com/lacewing-mqtt/lacewing/node/internal/certs"
	"github.com/lacewing-mqtt/lacewing/node/internal/host"
	"github.com/lacewing-mqtt/lacewing/node/internal/listen"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// Check loads a configuration and finds the errors that would stop a node with a new data directory from starting. It
// returns all of them, joined, and [ExitCode] gives the code of that start. It writes the start's warnings to warnings.
//
// Check opens no port, and keeps its state in a temporary directory.
func Check(ctx context.Context, o config.LoadOptions, warnings io.Writer) (*config.Config, error) {
	cfg, faults := config.LoadValid(Table(), o)
	cfg, unread := readSecretFiles(cfg, findLiteralCookie(cfg))
	faults = append(faults, unread...)
	dir, err := makeCheckDir(cfg)
	if err != nil {
		return nil, fmt.Errorf("the check needs a temporary directory; set TMPDIR to a writable one: %w", err)
	}
	defer os.RemoveAll(dir) // it has nothing of value
	if cfg, err = cfg.WriteTranslatedFiles(dir); err != nil {
		return nil, fmt.Errorf("cannot check the configuration: %w", err)
	}
	c := &checker{node: &Node{name: cfg.String("node.name"), data: dataDir{dir}, log: newWarningLogger(warnings)}, cfg: cfg, warnings: warnings, faulty: map[string]bool{}}
	c.service = host.PackagedService(cfg.File())
	c.node.conf.current.Store(cfg)
	c.node.logging = &logging{log: c.node.log, always: c.node.log}
	c.certs = certs.Source{Dir: c.node.data.file("certs"), Host: c.node.hostname(), Log: c.node.log, Always: c.node.log}
	c.node.listeners = listen.New(listen.Options{Config: c.node.Config, Log: c.node.log, Serving: func() error { return errStarting }})
	for _, err := range faults {
		c.add(&StartError{What: "invalid configuration", Err: err, Code: ExitConfig})
		if f, ok := errors.AsType[*config.Fault](err); ok {
			key, _, _ := cfg.Table().Lookup(f.Key)
			c.faulty[key.Plugin] = true
		}
	}
	for _, notice := range cfg.Notices() {
		c.node.log.Warn("check the configuration", "detail", notice)
	}
	if data, ok := cfg.Translation().Data.(*imports.StartupData); ok && data.Unreadable != nil {
		c.node.log.Warn("the node will reject clients until an export of EMQX is imported", "err", data.Unreadable)
	}
	if err := c.run(ctx); err != nil {
		return nil, fmt.Errorf("cannot check the configuration: %w", err)
	}
	return cfg, errors.Join(append(c.errs, c.conflicts...)...)
}

// makeCheckDir creates a temporary directory. A container with a read-only root can write only to its shared memory and its volume.
func makeCheckDir(cfg *config.Config) (string, error) {
	var first error
	for _, parent := range []string{os.TempDir(), "/dev/shm", cfg.String("node.data_dir")} {
		dir, err := os.MkdirTemp(parent, "lacewing-check-")
		if err == nil {
			return dir, nil
		}
		first = cmp.Or(first, err)
	}
	return "", first
}

// newWarningLogger returns a logger that writes only warnings and errors, without times.
func newWarningLogger(w io.Writer) *slog.Logger {
	return slog.New(slog.NewTextHandler(w, &slog.HandlerOptions{Level: slog.LevelWarn, ReplaceAttr: func(groups []string, a slog.Attr) slog.Attr {
		if a.Key == slog.TimeKey {
			return slog.Attr{}
		}
		return formatAttr(groups, a)
	}}))
}

// checker is the state of [Check].
type checker struct {
	node    *Node // has only the parts that validation needs, and is never started
	cfg     *config.Config
	certs   certs.Source
	faulty  map[string]bool // the plugins that have an invalid value, which cfg lacks
	service *host.Service   // the packaged service if it reads this configuration, or nil

	warnings  io.Writer
	errs      []error
	addresses []boundAddress
	conflicts []error // between addresses; a start finds them last
}

// add records an error. One without an exit code is an error of the configuration.
func (c *checker) add(err error) {
	if _, hasCode := errors.AsType[*StartError](err); hasCode {
		c.errs = append(c.errs, err)
	} else if err != nil {
		c.errs = append(c.errs, &StartError{What: "invalid configuration", Err: err, Code: ExitConfig})
	}
}

// run makes the checks. Its own error means that it could not.
func (c *checker) run(ctx context.Context) (err error) {
	n, cfg := c.node, c.cfg
	quiet := slog.New(slog.DiscardHandler)
	if n.meta, err = raftstore.Open(raftstore.Options{Dir: n.data.path, Logger: quiet}); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, n.meta.Close()) }()
	if n.engine, err = engine.New(engine.Options{Node: n.name, Logger: quiet}); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, n.engine.Close(ctx)) }()

	cfg, _ = n.withKeptSettings(WithDirectorySettings(cfg, cfg.String("node.data_dir"), cfg.Translation().HasUndecidedInput))
	c.cfg = cfg
	n.conf.current.Store(cfg)
	c.add(streams.CheckConfig(cfg))
	c.add(checkRole(cfg))
	c.checkDataDir()
	c.warnOfLoss()
	c.listUpgradeSteps()
	c.checkServiceFiles("")
	c.checkCluster()
	c.add(n.loadACME(quiet))
	if s := autotls.ReadSettings(cfg); len(s.Domains) > 0 && s.Listener != "" {
		c.claimAddress("acme.listener", "tcp", s.Listener)
	}
	if err := n.createDefaultUsers(ctx); err != nil {
		c.errs = append(c.errs, err) // a start has no exit code for some of these either
	}
	if set, err := parseACLFile(cfg.Path(config.ACLFileKey)); err != nil {
		c.add(err)
	} else {
		for _, warning := range set.Warnings() {
			n.log.Warn("questionable rule in the ACL file", "detail", warning)
		}
	}
	c.add(n.engine.Configure(engineSettings(cfg)))
	c.add(n.engine.SetGroupStrategies(groupStrategies(cfg)))
	all := zones(cfg)
	for _, name := range sortedKeys(all) {
		if err := n.engine.SetZone(name, all[name]); err != nil {
			c.add(fmt.Errorf("zone %s: %w", name, err))
		}
	}
	for _, l := range cfg.Listeners() {
		c.checkListener(l.Key(), l.Key(), "tcp", l)
	}
	return c.checkPlugins(ctx)
}

// checkDataDir reports a path at which no directory can exist.
func (c *checker) checkDataDir() {
	d := dataDir{c.cfg.String("node.data_dir")}
	info, err := os.Stat(d.path)
	if err == nil && !info.IsDir() {
		err = syscall.ENOTDIR
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		c.add(d.unusable(err))
	}
}

// warnOfLoss predicts that the node will not start. Only a start knows the runtime values that could prevent that.
func (c *checker) warnOfLoss() {
	if err := c.node.findConfigLoss(dataDir{c.cfg.String("node.data_dir")}, c.cfg); err != nil {
		fmt.Fprintf(c.warnings, "warning: the node will exit with code %d, unless commands have set these keys or plugins, because %v\n", ExitConfig, err)
	}
}

// listUpgradeSteps reports what an upgrade of the data directory changes, as far as the loaded configuration shows it.
func (c *checker) listUpgradeSteps() {
	a := c.node.accessOf(c.cfg)
	if err := a.Check(); err != nil {
		c.node.log.Warn("the first start will exit, unless a command has made this choice", "detail", err.Error())
	} else if keys := a.KeysThatMetadataMayNeed(); len(keys) > 0 {
		c.node.log.Warn("this check cannot see rules that commands have stored: if one of them allows a topic, the first start exits until these keys are set",
			"keys", strings.Join(keys, " "), "see", "lacewing ctl acl list, and lacewing ctl acl user list")
	}
	for _, advice := range a.Advice() {
		c.node.log.Warn("the upgrade changes a default, unless a command has set its key", "detail", advice)
	}
}

// checkServiceFiles reports the files that the packaged service cannot read, although the user who runs the check can. It
// looks at the keys of one plugin, or for "", at those of the broker itself.
func (c *checker) checkServiceFiles(plugin string) {
	if c.service == nil {
		return
	}
	for _, v := range c.cfg.Values() {
		isFile := v.Row.Type == config.String && (strings.HasSuffix(v.Key, "file") || strings.HasSuffix(v.Key, ".pubkey"))
		// The default of a key such as mqtt.acl_file is relative, and the service has another working directory.
		if !isFile || v.Row.Plugin != plugin || !filepath.IsAbs(c.cfg.Path(v.Key)) {
			continue
		}
		switch err := c.service.CheckFile(c.cfg.Path(v.Key)); {
		case err == nil:
		case c.service.Customized:
			c.node.log.Warn("the packaged systemd unit cannot read a file: check that your changes to the unit allow it", "key", v.Key, "err", err)
		default:
			c.add(fmt.Errorf("%s: %w", v.Key, err))
		}
	}
}

// checkDiscovery reports settings with which a new node would wait forever. A start accepts them, because a member of a
// cluster knows the other members.
func (c *checker) checkDiscovery() {
	switch seeds := c.cfg.List("cluster.static.seeds"); c.cfg.String("cluster.discovery") {
	case cluster.Static:
		if len(seeds) == 0 {
			c.add(errors.New("cluster.discovery is static, but cluster.static.seeds is not set, so a new node would find no cluster"))
		}
		for _, seed := range seeds {
			if name, host, _ := strings.Cut(seed, "@"); name == "" || host == "" || strings.ContainsAny(host, "@ \t") {
				c.add(fmt.Errorf("cluster.static.seeds: %q is not name@host or name@host:port, so the seeds cannot form a cluster", seed))
			}
		}
	case cluster.DNS:
		if c.cfg.String("cluster.dns.name") == "" {
			c.add(errors.New("cluster.discovery is dns, but cluster.dns.name is not set, so a new node would find no cluster"))
		}
	}
}

func (c *checker) checkCluster() {
	if c.cfg.String("cluster.listen") == "off" {
		return
	}
	c.checkDiscovery()
	address, _ := clusterAddress(c.cfg, c.node.hostname())
	if _, err := cluster.Cookie(c.cfg.Secret("node.cookie").Reveal(), c.node.data.path, address); err != nil {
		c.add(lacksCookie("cluster port " + address + " is reachable from other machines"))
	}
	bundle, err := certs.LoadCluster(c.cfg)
	if err == nil && bundle != nil {
		err = bundle.Verify()
	}
	c.add(err)
	c.claimAddress("cluster.listen", "tcp", address)
}

// checkListener checks a listener whose address is the value of key, and whose other keys begin with prefix.
func (c *checker) checkListener(key, prefix, network string, l config.Listener) {
	if c.cfg.IsTiebreaker() { // it opens none, and need not have their files
		return
	}
	c.claimAddress(key, network, l.Address)
	err := l.CheckCertLogin()
	if err == nil && l.TLS != nil {
		var files transport.TLS
		if files, err = c.certs.Resolve(prefix, *l.TLS); err == nil {
			_, err = files.Config()
		}
	}
	if err != nil {
		c.add(&StartError{What: key, Err: err, Code: ExitConfig})
	}
}

// boundAddress is an address that a listener would bind.
type boundAddress struct{ key, network, host, port string }

// claimAddress reports an address that another listener of the configuration has too.
func (c *checker) claimAddress(key, network, address string) {
	a := boundAddress{key: key, network: network, port: address}
	if host, port, err := net.SplitHostPort(address); err == nil {
		a.host, a.port = strings.Replace(host, "localhost", "127.0.0.1", 1), port
	}
	covers := func(wide, host string) bool {
		return wide == host || wide == "" || wide == "0.0.0.0" && !strings.Contains(host, ":") || wide == "::" && strings.Contains(host, ":")
	}
	for _, b := range c.addresses {
		if a.port != "0" && a.port == b.port && a.network == b.network && (covers(a.host, b.host) || covers(b.host, a.host)) {
			c.conflicts = append(c.conflicts, &StartError{What: fmt.Sprintf("%s and %s both use port %s; change one of them", b.key, a.key, a.port), Code: ExitListen})
			return
		}
	}
	c.addresses = append(c.addresses, a)
}
