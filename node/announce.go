package node

import (
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/bytesize"
	"github.com/lacewing-mqtt/lacewing/internal/fileowner"
	"github.com/lacewing-mqtt/lacewing/internal/gate"
	"github.com/lacewing-mqtt/lacewing/internal/risk"
	"github.com/lacewing-mqtt/lacewing/internal/shell"
	"github.com/lacewing-mqtt/lacewing/node/internal/host"
	"github.com/lacewing-mqtt/lacewing/node/internal/logging"
	"github.com/lacewing-mqtt/lacewing/node/internal/startup"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// announce logs what an operator needs to know about a node that has just started, regardless of the log level.
func (n *Node) announce() {
	log, cfg := n.logging.Always, n.Config()
	log.Info("Lacewing started", "version", n.release, "node", n.name, "data_dir", startup.Absolute(n.data.Path))
	n.announceFiles()
	if level := cfg.String("log.level"); logging.HidesWarnings(level) { // as in EMQ's shipped files
		_, source := cfg.Origin("log.level")
		log.Info("log.level hides warnings and alarms", "log.level", level, "from", source)
	}
	if release := cfg.String("compat.release"); release != "documented" {
		_, source := cfg.Origin("compat.release")
		log.Info("emulating an EMQ release where it differed from its documentation: set compat.release = documented to turn this off",
			"release", release, "from", source)
	}
	for _, l := range n.Listening() {
		log.Info("listening", "listener", l.Name, "address", l.Address)
	}
	n.ownDescriptors.Store(int64(max(host.CountDescriptors()-n.connections(), 0)))
	log.Info("resource limits", "descriptors", n.limits.Descriptors, "max_connections", n.maxConnections(),
		"cores", fmt.Sprintf("%.3g", n.limits.Cores), "GOMAXPROCS", runtime.GOMAXPROCS(0), "event_loops", n.driver.Loops(), "memory", describeMemory(n.limits.Memory))
	n.announceAPI()
	n.announceClosedPorts(cfg)
	n.announceAnonymous(cfg)
	n.announceDefaultPassword(cfg)
}

// announceFiles logs the configuration file and the ACL file in use, and warns about other files
// that an operator may wrongly believe to be in use.
func (n *Node) announceFiles() {
	log, file := n.logging.Always, n.layers.base.Load().File()
	switch _, err := os.Stat(file); {
	case file == "":
		log.Info("no configuration file: using defaults, environment variables and flags")
	case err != nil: // only the files around an EMQ main file were mounted
		log.Info("configuration files loaded", "dir", startup.Absolute(filepath.Dir(file)))
	default:
		log.Info("configuration file loaded", "file", startup.Absolute(file))
	}
	n.access.LogRules()
	configs := []string{"lacewing.conf", "etc/lacewing.conf", n.data.File("lacewing.conf")}
	acls := []string{"acl.conf", config.DefaultACLFile, n.data.File("acl.conf")}
	if n.conf.file == "" { // otherwise this may be a second node beside the packaged one
		configs, acls = append(configs, "/etc/lacewing/lacewing.conf"), append(acls, "/etc/lacewing/acl.conf")
	}
	for _, name := range configs {
		if isUnused(name, file) {
			log.Warn("configuration file is not in use: pass it with --config", "file", startup.Absolute(name))
		}
	}
	for _, name := range acls {
		isTranslated := slices.ContainsFunc(n.LoadedConfig().Translation().Files, func(read string) bool { return !isUnused(name, read) })
		if !isTranslated && isUnused(name, n.access.LoadedFile().File) {
			log.Warn("ACL file is not in use: name it in mqtt.acl_file", "file", startup.Absolute(name))
		}
	}
}

// isUnused reports whether the named file exists and is not the file in use.
func isUnused(name, inUse string) bool {
	found, err := os.Stat(name)
	if err != nil {
		return false
	}
	used, err := os.Stat(inUse)
	return err != nil || !os.SameFile(found, used)
}

// announceAPI logs where the console and the REST API are, and how to create the first API key.
func (n *Node) announceAPI() {
	log := n.logging.Always
	if url := n.listeners.URL("dashboard"); url != "" {
		log.Info("console available", "url", url+"/")
	}
	url := n.listeners.URL("management")
	if url == "" {
		return
	}
	log.Info("REST API available: use the Lacewing API with an API key", "url", url, "lacewing_api", url+"/api/lacewing/v1", "api_docs", url+"/api-docs/")
	if _, keys := n.meta.View().Applications(0, 0); keys == 0 {
		command := "lacewing ctl"
		if n.data.Path != "data" {
			command += " --data-dir " + shell.Quote(n.data.Path)
		}
		log.Info("no API keys yet: create one with this command", "command", command+" apikeys add myapp")
	}
}

// announceAnonymous says who can connect without a login to the listeners on all interfaces.
func (n *Node) announceAnonymous(cfg *config.Config) {
	if n.gate.Has(gate.PluginMissing) || n.plugins.Strict() {
		return
	}
	open := map[string][]string{} // addresses, by the key that allows anonymous clients there
	exposed, hasPlugin, isOnlyLocal := n.listeners.Exposed(), n.engine.HasLogins(), false
	for _, zone := range sortedKeys(exposed) {
		key := config.AnonymousKey
		if !cfg.Bool(key) {
			key = "zone." + zone + ".allow_anonymous"
		}
		anonymous := cfg.Zone(zone).Anonymous
		if anonymous.IsOpen(hasPlugin) {
			open[key] = append(open[key], exposed[zone]...)
		}
		isOnlyLocal = isOnlyLocal || anonymous == config.LocalUntilPlugin
	}
	for _, key := range sortedKeys(open) {
		attrs := []any{"addresses", strings.Join(open[key], ","), "key", key}
		if names := n.engine.AuthOrder(); len(names) > 0 {
			attrs = append(attrs, "including_clients_unknown_to", strings.Join(names, ","))
		}
		risk.Anonymous.Log(n.logging.Always, attrs...)
	}
	if isOnlyLocal && n.engine.LacksLogins() {
		n.logging.Always.Info("no logins yet: only clients on this machine can connect", "advice", n.adviseOnLogins())
	}
}

// adviseOnLogins says how a node without an authentication plugin can admit clients. It never suggests opening a node that has users.
func (n *Node) adviseOnLogins() string {
	for _, plugin := range config.UserPlugins() {
		if _, stored := n.meta.View().Credentials(plugin, 0, 0); stored > 0 || len(n.Config().StatedUsers(plugin)) > 0 {
			return `users exist, but their plugin is not loaded: run "lacewing ctl plugins load ` + plugin + ` --all-nodes"`
		}
	}
	return alarm.LoginAdvice
}

func (n *Node) announceDefaultPassword(cfg *config.Config) {
	login := cfg.String("dashboard.default_user.login")
	user, exists := n.meta.View().User(login)
	switch {
	case !exists, cfg.Mosquitto() != nil && n.listeners.URL("dashboard") == "":
		return
	case user.Hash == raftstore.LockedHash:
		n.logging.Always.Info("admin user has no password, because the default one ends with the first login: set one to use the console",
			"username", login, "command", admin.PasswordCommand(login))
		return
	case !user.Check(raftstore.DefaultPassword):
		return
	}
	if IsInImage() {
		variable := "LACEWING_DASHBOARD__DEFAULT_USER__PASSWORD"
		if config.IsEMQXRelease(cfg.String(config.EMQX5Key)) {
			variable = "EMQX_DASHBOARD__DEFAULT_PASSWORD"
		}
		risk.DefaultPasswordInImage.Log(n.logging.Always, "username", login, "set_it_with", "-e "+variable+"=NEW",
			"or_run", "docker exec CONTAINER lacewing ctl admins passwd "+shell.Quote(login)+" NEW")
		return
	}
	risk.DefaultPassword.Log(n.logging.Always, "username", login, "password", raftstore.DefaultPassword)
}

func describeMemory(n uint64) string {
	if n == 0 {
		return "unknown"
	}
	return bytesize.Format(int64(n))
}

// announceClosedPorts names the variables that open what mosquitto does not have.
func (n *Node) announceClosedPorts(cfg *config.Config) {
	if cfg.Mosquitto() == nil {
		return
	}
	if n.listeners.URL("dashboard") == "" && !cfg.IsSet(defaultPasswordKey) {
		n.logging.Always.Info("the console and the REST API are off until an admin password is set", "variable", "LACEWING_DASHBOARD__DEFAULT_USER__PASSWORD")
	}
	if n.cluster == nil && !cfg.IsSet("node.cookie") {
		n.logging.Always.Info("the cluster port is off until a cookie is set", "variable", "LACEWING_NODE__COOKIE")
	}
}

// warnOtherOwner warns when root runs a node in the directory of another user, such as that of the service.
func (n *Node) warnOtherOwner() {
	if uid, gid, other := fileowner.Other(n.data.Path); other {
		n.logging.Always.Warn("running as root in a data directory of another user, who cannot open the new files",
			"data_dir", startup.Absolute(n.data.Path), "fix", fmt.Sprintf("chown -R %d:%d %s", uid, gid, startup.Absolute(n.data.Path)))
	}
}

// warnPlatform warns about what an operating system other than Linux does differently. Call it before the listeners are opened.
func warnPlatform(log *slog.Logger, goos string, cfg *config.Config) {
	if goos == "linux" {
		return
	}
	if goos == "windows" {
		log.Warn("Windows is not supported, and a full disk or a power loss can lose data: use WSL 2 or a container")
	}
	if cfg.IsTiebreaker() {
		return
	}
	// Unlike Linux, these systems let a node listen on all addresses while another program has the same port on one of them.
	for _, l := range cfg.Listeners() {
		host, port, err := net.SplitHostPort(l.Address)
		if err != nil { // only a port
			port = l.Address
		}
		if host != "" && !net.ParseIP(host).IsUnspecified() {
			continue
		}
		address := net.JoinHostPort("127.0.0.1", port)
		probe, err := net.Listen("tcp", address)
		if err != nil {
			log.Warn("cannot listen on loopback: local clients may reach another program", "listener", l.Key(), "address", address, "err", err)
			continue
		}
		_ = probe.Close() // it has no connections
	}
}
