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
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/lacewing-mqtt/lacewing/cluster"
	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/transport"
	"github.com/lacewing-mqtt/lacewing/impl/admin/imports"
	"github.com/lacewing-mqtt/lacewing/impl/admin/streams"
	"github.com/lacewing-mqtt/lacewing/internal/controlsocket"
	"github.com/lacewing-mqtt/lacewing/node/internal/autotls"
	"github.com/lacewing-mqtt/lacewing/node/internal/certs"
	"github.com/lacewing-mqtt/lacewing/node/internal/datadir"
	"github.com/lacewing-mqtt/lacewing/node/internal/enforce"
	"github.com/lacewing-mqtt/lacewing/node/internal/host"
	"github.com/lacewing-mqtt/lacewing/node/internal/logging"
	"github.com/lacewing-mqtt/lacewing/node/internal/startup"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// Check loads a configuration and finds the errors that would stop its node from starting, given what that node has stored. It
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
	if cfg, err = cfg.WriteTranslatedFiles(filepath.Join(dir, datadir.TranslatedDir)); err != nil {
		return nil, fmt.Errorf("cannot check the configuration: %w", err)
	}
	realPaths := strings.NewReplacer(startup.Absolute(dir), startup.Absolute(cfg.String("node.data_dir")))
	name, log := cfg.String("node.name"), logging.NewWarningLogger(replacingWriter{warnings, realPaths})
	c := &checker{log: log, cfg: cfg, faulty: map[string]bool{}, service: host.PackagedService(cfg.File())}
	c.layers = &configLayers{node: name, data: datadir.Dir{Path: dir}, log: log, always: log, plugins: describePlugins(nil, pluginHooks{dataDir: dir})}
	c.layers.setLoaded(cfg)
	c.certs = certs.Source{Dir: c.layers.data.File(datadir.CertsDir), Host: hostOf(name), Log: log, Always: log}
	for _, err := range faults {
		c.add(&StartError{What: "invalid configuration", Err: err, Code: ExitConfig})
		if f, ok := errors.AsType[*config.Fault](err); ok {
			key, _, _ := cfg.Table().Lookup(f.Key)
			c.faulty[key.Plugin] = true
		}
	}
	for _, notice := range cfg.Notices() {
		c.log.Warn("check the configuration", "detail", notice)
	}
	if data := imports.StartupDataOf(cfg.Translation()); data.Unreadable != nil {
		c.log.Warn("the node will reject clients until an export of EMQX is imported", "err", data.Unreadable)
	}
	if err := c.run(ctx); err != nil {
		return nil, fmt.Errorf("cannot check the configuration: %w", err)
	}
	c.checkUserImport()
	for i, err := range c.errs {
		if text := realPaths.Replace(err.Error()); text != err.Error() {
			c.errs[i] = &StartError{What: text, Code: ExitCode(err)}
		}
	}
	return cfg, errors.Join(append(c.errs, c.conflicts...)...)
}

// replacingWriter makes warnings name the files of a start, and not their copies in the check's temporary directory.
type replacingWriter struct {
	w io.Writer
	r *strings.Replacer
}

func (w replacingWriter) Write(line []byte) (int, error) {
	_, err := w.r.WriteString(w.w, string(line))
	return len(line), err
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

// checker is the state of [Check].
type checker struct {
	log     *slog.Logger
	layers  *configLayers  // with a temporary directory, and metadata there
	engine  *engine.Engine // has no clients
	cfg     *config.Config // once the stored values are loaded, it includes them
	certs   certs.Source
	stored  *raftstore.Excerpt // nil for a new node, or if it cannot be read
	faulty  map[string]bool    // the plugins that have an invalid value, which cfg lacks
	service *host.Service      // the packaged service if it reads this configuration, or nil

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
	layers := c.layers
	quiet := slog.New(slog.DiscardHandler)
	if layers.meta, err = raftstore.Open(raftstore.Options{Dir: layers.data.Path, Logger: quiet}); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, layers.meta.Close()) }()
	if c.engine, err = engine.New(engine.Options{Node: layers.node, Logger: quiet}); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.engine.Close(ctx)) }()

	c.add(streams.CheckConfig(c.cfg))
	c.add(checkRole(c.cfg))
	c.loadStored(ctx)
	cfg := c.cfg
	c.checkServiceFiles("")
	c.checkCluster()
	_, acmeErr := loadACME(cfg, autotls.Options{Store: layers.meta})
	c.add(acmeErr)
	if s := autotls.ReadSettings(cfg); len(s.Domains) > 0 && s.Listener != "" {
		c.claimAddress("acme.listener", "tcp", s.Listener)
	}
	if err := (defaultUsers{layers: layers}).create(ctx, false); err != nil {
		c.errs = append(c.errs, err) // a start has no exit code for some of these either
	}
	if set, err := enforce.ReadFile(cfg.Path(config.ACLFileKey)); err != nil {
		c.add(err)
	} else {
		for _, warning := range enforce.Warnings(set, cfg) {
			c.log.Warn("questionable rule in the ACL file", "detail", warning)
		}
	}
	c.add(c.engine.Configure(engineSettings(cfg)))
	c.add(c.engine.SetGroupStrategies(groupStrategies(cfg)))
	all := zones(cfg)
	for _, name := range sortedKeys(all) {
		if err := c.engine.SetZone(name, all[name]); err != nil {
			c.add(fmt.Errorf("zone %s: %w", name, err))
		}
	}
	for _, l := range cfg.Listeners() {
		c.checkListener(l.Key(), l.Key(), "tcp", l)
	}
	return c.checkPlugins(ctx)
}

// loadStored adds the node's stored values to c.cfg, and makes the checks of a start that need them.
func (c *checker) loadStored(ctx context.Context) {
	layers, dir := c.layers, directoryOf(c.cfg)
	isValid := len(c.errs) == 0
	var err error
	if c.stored, err = readExcerpt(ctx, c.cfg); c.stored != nil {
		if err = layers.meta.RestoreExcerpt(c.stored); err != nil {
			err = datadir.Dir{Path: dir.Path}.Unusable(err)
		}
	}
	c.add(err)
	base, kept := layers.withKeptSettings(WithDirectorySettings(c.cfg, dir.Path, dir.HasEMQX5Input))
	layers.base.Store(base)
	cfg, invalid := layers.withOverrides(layers.overrides())
	layers.warnOverrides(invalid)
	layers.current.Store(cfg)
	c.cfg = cfg
	if err != nil || !isValid { // a value that is missing would look like a lost one
		return
	}
	layers.logOverrides()
	c.add(layers.findLoss(datadir.Dir{Path: dir.Path}, base))
	access := layers.accessOf(base)
	c.add(asUpgradeChoice(access.Check()))
	c.add(layers.checkRuntimeRestrictions(cfg))
	for _, advice := range access.Advice() {
		c.log.Warn("the upgrade changes a default", "detail", advice)
	}
	for _, key := range sortedKeys(kept) {
		c.log.Warn("the upgrade will store a setting that keeps the earlier behavior", "key", key, "value", kept[key])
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
			c.log.Warn("the packaged systemd unit cannot read a file: check that your changes to the unit allow it", "key", v.Key, "err", err)
		default:
			c.add(fmt.Errorf("%s: %w", v.Key, err))
		}
	}
}

// checkDiscovery reports settings with which a new node would wait forever. A start accepts them.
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
	if c.stored == nil || !c.stored.IsClustered {
		c.checkDiscovery()
	}
	address, _ := clusterAddress(c.cfg, hostOf(c.layers.node))
	if _, err := cluster.Cookie(c.cfg.Secret("node.cookie").Reveal(), c.layers.data.Path, address); err != nil {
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
	address := l.Address
	if port, isWildcard := strings.CutPrefix(strings.TrimPrefix(config.ListenAddress(address), "[::]"), ":"); isWildcard && l.IPv6Only {
		address = "[::]:" + port
	} else if isWildcard {
		address = port
	}
	c.claimAddress(key, network, address)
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

// checkUserImport reports a file that cannot be imported. A node that has stored data may have imported one that is gone now.
func (c *checker) checkUserImport() {
	path := c.cfg.Path(config.UserImportKey)
	if path == "" {
		return
	}
	switch _, err := imports.ReadUserFile(path); {
	case !errors.Is(err, fs.ErrNotExist):
		c.add(err)
	case c.stored == nil:
		c.log.Warn("the node will reject clients until it has the file of users, or has joined a cluster that has imported it", "err", err)
	}
}

// excerptTimeout limits the request to a running node. One that is starting holds a request for startWait.
const excerptTimeout = time.Minute

// readExcerpt returns what the node of a configuration has stored, or nil for a new node. It changes nothing in the data directory.
func readExcerpt(ctx context.Context, cfg *config.Config) (*raftstore.Excerpt, error) {
	d := datadir.Dir{Path: cfg.String("node.data_dir")}
	info, err := os.Stat(d.Path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, nil
	case err != nil:
		return nil, d.Unusable(err)
	case !info.IsDir():
		return nil, d.Unusable(syscall.ENOTDIR)
	}
	waits := cfg.String("cluster.listen") != "off" && cluster.WaitsForPeers(cfg.String("cluster.discovery"), d.Path)
	excerpt, err := raftstore.ReadExcerpt(raftstore.Options{Dir: d.Path, Used: d.HasOpenedMetadata(), Wait: waits})
	switch {
	case err == nil:
		return excerpt, nil
	case errors.Is(err, fs.ErrPermission): // the advice of a start would give the directory to the wrong user
		return nil, &StartError{What: "cannot read the stored settings in " + d.Path + "; run the check as the node's user", Err: err, Code: ExitData}
	case !errors.Is(err, raftstore.ErrInUse):
		return nil, d.ExplainMetadataError(err)
	}
	if excerpt, err = fetchExcerpt(ctx, d); err != nil {
		what := "the node that uses " + d.Path + " does not report its stored settings; repeat the check when it has started, or when it has stopped"
		return nil, &StartError{What: what, Err: err, Code: ExitData}
	}
	return excerpt, nil
}

// fetchExcerpt asks a running node for a backup of its metadata, which every release has on its control socket.
func fetchExcerpt(ctx context.Context, d datadir.Dir) (*raftstore.Excerpt, error) {
	path, err := controlsocket.Path(d.Path)
	if err != nil {
		return nil, err
	}
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) { return controlsocket.Dial(ctx, path) }
	client := http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}, Timeout: excerptTimeout}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://localhost"+ControlPath+"/backup", nil)
	if err != nil {
		return nil, err
	}
	response, err := client.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		text, _ := io.ReadAll(io.LimitReader(response.Body, 1<<10)) // the status is enough
		return nil, fmt.Errorf("%s: %s", response.Status, strings.TrimSpace(string(text)))
	}
	return raftstore.ExcerptOfBackup(response.Body)
}
