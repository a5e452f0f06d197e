package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
)

// Supervise tells the operator and the service supervisor that the node runs, reads
// access rules and certificates again whenever reload has something, and ends as
// Run does.
func (n *Node) Supervise(ctx context.Context, reload <-chan struct{}) error {
	supervisor := newNotifier()
	defer supervisor.close()
	n.announce()
	supervisor.ready("serving as " + n.name)

	done := make(chan struct{})
	finished := make(chan struct{})
	go func() {
		defer close(finished)
		var alive <-chan time.Time
		if every := supervisor.watchdog(); every > 0 {
			tick := time.NewTicker(every)
			defer tick.Stop()
			alive = tick.C
		}
		for {
			select {
			case <-done:
				return
			case <-alive:
				supervisor.alive()
			case <-reload:
				read, err := n.Reload(ctx)
				if len(read) > 0 {
					n.logging.always.Info("reloaded", "what", strings.Join(read, ", "))
				}
				if err != nil {
					n.log.Error("reload failed", "err", err)
				}
			}
		}
	}()
	fault := n.wait(ctx)
	supervisor.stopping(n.ShutdownTimeout())
	n.logging.always.Info("stopping")
	err := errors.Join(fault, n.shutdown(ctx))
	close(done)
	<-finished
	if errors.Is(err, context.DeadlineExceeded) {
		return &StartError{What: fmt.Sprintf("not stopped within node.shutdown_timeout (%s)", n.ShutdownTimeout()), Err: err, Code: ExitForced}
	}
	if err == nil {
		n.logging.always.Info("stopped")
	}
	return err
}

// announce writes what an operator wants to know of a node that has just started.
func (n *Node) announce() {
	say, cfg := n.logging.always, n.Config()
	say.Info("Lacewing "+n.release+" serves", "node", n.name, "data", n.data.path)
	n.announceFiles()
	if level := cfg.String("log.level"); levels[level] > slog.LevelWarn { // as in EMQ's shipped files
		_, source := cfg.Origin("log.level")
		say.Info("log.level hides warnings and alarms", "log.level", level, "from", source)
	}
	if release := cfg.String("compat.release"); release != "documented" {
		_, source := cfg.Origin("compat.release")
		say.Info("answers as EMQ "+release+" did, not as its documents say; compat.release = documented changes that", "from", source)
	}
	for _, l := range n.Listening() {
		say.Info("listening", "listener", l.Name, "address", l.Address)
	}
	say.Info("limits", "descriptors", n.limits.Descriptors, "for connections", n.usable(),
		"cores", fmt.Sprintf("%.3g", n.limits.Cores), "GOMAXPROCS", runtime.GOMAXPROCS(0), "memory", megabytes(n.limits.Memory))
	n.announceAPI(cfg)
	n.announceOpen(cfg)
}

// announceOpen says where anybody gets in.
func (n *Node) announceOpen(cfg *config.Config) {
	if n.lacksGuards() || n.plugins.Strict() {
		return
	}
	open := map[string][]string{} // addresses by the key that opens them
	for _, l := range n.openToAll() {
		key := "mqtt.allow_anonymous"
		switch zone := l.side.Info().Zone; {
		case !cfg.Zone(zone).AllowAnonymous:
			continue
		case !cfg.Bool(key):
			key = "zone." + zone + ".allow_anonymous"
		}
		open[key] = append(open[key], l.addr().String())
	}
	also := ""
	if names := n.engine.AuthOrder(); len(names) > 0 {
		also = ", also for clients that are not known to " + strings.Join(names, ", ")
	}
	for _, key := range slices.Sorted(maps.Keys(open)) {
		n.logging.always.Warn("anyone who reaches " + strings.Join(open[key], ", ") + " may connect: " + key + " is true" + also)
	}
}

// announceAPI says who gets in where, and how the first one does.
func (n *Node) announceAPI(cfg *config.Config) {
	say := n.logging.always
	if a := n.httpAddr("dashboard"); a != "" {
		say.Info("admin users: the console at " + a + "/, and pages to try all APIs at " + a + "/api-docs/")
	}
	if login := cfg.String("dashboard.default_user.login"); n.defaultPassword(login) {
		say.Info("admin user " + login + " has its first password, " + firstPassword + ", which is good from this machine only until it is changed")
	}
	a := n.httpAddr("management")
	if a == "" {
		return
	}
	line := "applications: API v3 at " + a + ", where admin users get v2 alone"
	if _, apps := n.meta.View().Applications(0, 0); apps == 0 {
		command := "lacewing ctl mgmt insert myapp MyApp"
		if n.data.path != "data" {
			command = "lacewing ctl --data-dir " + n.data.path + " mgmt insert myapp MyApp"
		}
		line += "; there is no application yet, make the first one with: " + command
	}
	say.Info(line)
}

// openToAll are the listeners for clients on all addresses that ask for no certificate.
func (n *Node) openToAll() []*clientListener {
	var open []*clientListener
	for _, l := range n.clientListeners() {
		host, _, err := net.SplitHostPort(l.addr().String())
		if ip := net.ParseIP(host); err == nil && ip != nil && ip.IsUnspecified() && !l.proven {
			open = append(open, l)
		}
	}
	return open
}

// firstPassword is that of the default admin user where none is configured.
const firstPassword = "public"

// defaultPassword reports whether the default admin user still has the first password.
func (n *Node) defaultPassword(login string) bool {
	u, ok := n.meta.View().User(login)
	return ok && u.Check(firstPassword)
}

// httpAddr is the URL of an HTTP listener of a plugin, "" without one.
func (n *Node) httpAddr(plugin string) string {
	for _, scheme := range []string{"http", "https"} {
		if a := n.Addr(scheme + " " + plugin); a != "" {
			return scheme + "://" + a
		}
	}
	return ""
}

func megabytes(n uint64) string {
	if n == 0 {
		return "unknown"
	}
	return fmt.Sprintf("%d MB", n>>20)
}
