package checklist

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/diagnosis/internal/disk"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/gate"
	"github.com/lacewing-mqtt/lacewing/internal/shell"
)

const (
	minDescriptors   = 10_000 // the defaults of many systems, 1024 and 4096, are too low for a broker
	raiseDescriptors = "Raise LimitNOFILE in the service, or run ulimit -n 1048576 before you start the node."
)

// inFile describes the fix for keys that cannot be changed at runtime.
func inFile(setting string) string {
	return "Set " + setting + " in the configuration file, and restart the node."
}

func (k *Checker) checkAdminPassword(context.Context) []finding {
	if !k.o.DefaultPassword() {
		return k.checkAccessInEffect()
	}
	return failed("lacewing ctl admins passwd "+shell.Quote(cmp.Or(k.o.Config().String("dashboard.default_user.login"), "admin")),
		"An admin user still has the default password.")
}

func (k *Checker) checkCertificates(context.Context) (found []finding) {
	for _, c := range k.o.Certificates() {
		switch {
		case c.NotAfter.Before(k.now()):
			found = append(found, failed("Replace its files, which the node loads within a minute. To load them now, run: lacewing ctl reload certificates", "The certificate of %s has expired.", c.Listener)...)
		case c.SelfSigned && c.Listener != "cluster port": // the nodes may trust one shared certificate
			fix := inFile("acme.domains, or the listener's certfile and keyfile,")
			if key, isMQTT := listenerKey(c.Listener); isMQTT {
				fix = installCertificate(key)
			} else if plugin, isHTTPS := strings.CutPrefix(c.Listener, "https "); isHTTPS {
				fix = installCertificate(plugin + ".listener.https")
			}
			found = append(found, failed(fix, "Clients get a self-signed certificate on %s.", c.Listener)...)
		}
	}
	return found
}

// installCertificate returns the fix that gives a listener a certificate.
func installCertificate(key string) string {
	return fmt.Sprintf("Copy a certificate that your devices trust to every node, and run: lacewing ctl config set %s.certfile=CERTFILE %[1]s.keyfile=KEYFILE", key)
}

func (k *Checker) checkTLS(context.Context) []finding {
	hasTLS := slices.ContainsFunc(k.o.Listeners(), func(l Listener) bool { return l.IsEncrypted && strings.HasPrefix(l.Name, "mqtt:") })
	return k.probeListeners(func(l Listener) []finding {
		key, isMQTT := listenerKey(l.Name)
		switch {
		case l.local().Addr().IsLoopback():
			return nil
		case l.IsEncrypted && l.IsProxied && (l.Info().PeerCertLogin || l.Info().PeerCertAsUsername != engine.PeerCertNone):
			return undecided("If only the load balancer can reach this port, skip this item.",
				"The node cannot tell who may send a PROXY header, which can name the user in the place of a certificate,")
		case l.IsEncrypted:
			return nil
		case l.IsProxied:
			return undecided("If the load balancer accepts only TLS, and only it can reach this port, skip this item.",
				"The node cannot tell whether devices reach the load balancer with TLS")
		case !isMQTT:
			key = l.Info().Name
		case !hasTLS:
			return failed(installCertificate("listener.ssl.external")+" listener.ssl.external=8883", "There is no TLS listener for the devices")
		}
		return failed("Move its devices to a listener with TLS, and then run: lacewing ctl config set "+key+" off", "Passwords and messages are sent in clear text")
	})
}

func (k *Checker) checkDurability(context.Context) []finding {
	if k.o.Config().Bool("store.volatile") {
		return failed(inFile("store.volatile = false"), "The node starts even if it has lost its store, because store.volatile is on.")
	}
	mode := k.o.Config().String("store.durability")
	return failedIf(mode != "fsync", inFile("store.durability = fsync"), "A power loss can lose acknowledged messages, because store.durability is %s.", mode)
}

func (k *Checker) checkDisk(ctx context.Context) []finding {
	if kind := disk.DescribeVolatile(k.o.Dir); kind != "" {
		return failed("Move the data directory to a persistent disk or volume.", "The data directory is on %s.", kind)
	}
	room, _, ok := disk.Free(k.o.Dir)
	if !ok {
		return undecided("Compare the disk with store.max_bytes yourself, and skip this item.", "The free space of the disk is unknown.")
	}
	if k.o.IsTiebreaker {
		return k.checkRoomForCopies(ctx, room+k.o.CopiesBytes())
	}
	cfg := k.o.Config()
	if cfg.IsAuto("store.max_bytes") {
		return nil
	}
	store, _ := k.o.Engine.StoreStats() // a store error has its alert
	room += store.Bytes + store.Reserved + k.o.CopiesBytes()
	limit, copies := int64(cfg.Bytes("store.max_bytes")), int64(k.copies())
	return failedIf(limit > room/copies, inFile("store.max_bytes = auto"),
		"The disk has room for %d MB for each copy, but store.max_bytes is %d MB.", room/copies>>20, limit>>20)
}

// checkRoomForCopies checks the disk of a tiebreaker, whose copies grow to the limits of the servers instead of its own.
func (k *Checker) checkRoomForCopies(ctx context.Context, room int64) []finding {
	limit := k.o.Monitor.LargestPeerStoreLimit(ctx) // a server that fails has its own finding
	roomForEach := room / int64(max(k.copies()-1, 1))
	return failedIf(limit > roomForEach, "Enlarge the tiebreaker's disk, or lower store.max_bytes on the servers.",
		"The tiebreaker's disk has room for %d MB for each copy, but a server's store can grow to %d MB.", roomForEach>>20, limit>>20)
}

// checkMemory covers the case in which the item's alarm cannot be raised.
func (k *Checker) checkMemory(context.Context) []finding {
	if k.o.MemoryLimit == 0 {
		return undecided(inFile("node.memory_limit"), "The memory limit is unknown.")
	}
	return nil
}

func (k *Checker) checkDescriptors(context.Context) []finding {
	if k.o.IsTiebreaker {
		return nil
	}
	limit := k.o.Descriptors
	if limit == 0 {
		return undecided("Check the limit yourself, and skip this item.", "The file descriptor limit is unknown.")
	}
	return failedIf(limit < minDescriptors, raiseDescriptors, "The node can open only %d files and connections.", limit)
}

// addNodes is the fix for a cluster that is too small.
const addNodes = "Add nodes with lacewing ctl cluster join NODE. The third can be a small machine with cluster.role = tiebreaker. " +
	"To accept a single node, run: lacewing ctl checklist --skip cluster"

func (k *Checker) checkClusterSize(context.Context) []finding {
	return failedIf(len(k.cluster.Nodes()) < 3, addNodes, "With fewer than three nodes, the cluster tolerates the loss of none.")
}

func (k *Checker) checkSameAccess(ctx context.Context) (found []finding) {
	err := k.o.AccessDifferences(ctx, k.cluster, func(difference, advice string) { found = append(found, failed(advice, "%s", difference)...) })
	if err != nil {
		return undecided("lacewing ctl acl status", "The nodes cannot be compared: %v.", err)
	}
	return found
}

// copies returns the number of nodes that should store each session.
func (k *Checker) copies() int {
	if r := k.o.Monitor.Replication(); r != nil {
		return max(r.Copies, 1)
	}
	return 1
}

func (k *Checker) checkReplication(context.Context) []finding {
	fix := "lacewing ctl config set cluster.replication.copies auto"
	if len(k.cluster.Nodes()) < 3 {
		fix = addNodes
	}
	return failedIf(k.copies() == 1, fix, "Each session is stored on one node, and is lost with that node's disk.")
}

func (k *Checker) checkRack(context.Context) []finding {
	if k.copies() == 1 {
		return nil
	}
	if risk := k.o.RackRisk(); risk != "" {
		return failed(inFile("cluster.replication.rack"), "%s", risk)
	}
	return failedIf(k.o.Config().String("cluster.replication.rack") == "",
		inFile("cluster.replication.rack to the node's rack or availability zone"), "The node has no rack, so all copies of a session may fail together.")
}

func (k *Checker) checkFailover(context.Context) (found []finding) {
	r := k.o.Monitor.Replication()
	if r == nil || r.Shortages == nil {
		return undecided("Start or upgrade the other nodes, and end their drains. To see their states, run: lacewing ctl cluster status",
			"Too few other nodes are running and accept clients, or one of them does not report its capacity.")
	}
	for _, s := range *r.Shortages {
		found = append(found, failed("Raise the limit, or add a node with: lacewing ctl cluster join NODE", "%s", s.Message)...)
	}
	return found
}

func (k *Checker) checkServing(context.Context) []finding {
	s := k.o.Status()
	if s.State == gate.Draining {
		return failed("lacewing ctl cluster drain --stop", "The node is drained.")
	}
	if s.State == gate.Serving && len(k.o.Listeners()) == 0 {
		return failed("Restart a stopped listener, or run: lacewing ctl config set listener.ssl.external 8883", "The node has no open listener for clients.")
	}
	return failedIf(s.State != gate.Serving && s.State != gate.Voting, "lacewing ctl alerts", "The node is %s: %v.", s.State, s.Reason)
}

func (k *Checker) checkLogLevel(context.Context) []finding {
	level := k.o.Config().String("log.level")
	return failedIf(!slices.Contains([]string{"debug", "info", "notice", "warning"}, level), "lacewing ctl config set log.level warning",
		"Alarms are not logged, because log.level is %s.", level)
}

func (k *Checker) checkOverrides(context.Context) (found []finding) {
	for _, o := range k.o.Overrides() {
		fix := "If the runtime value is right, remove the other one, and reload the configuration. To use the other one instead, run: lacewing ctl config unset " + o.Key
		found = append(found, failedIf(o.Conflict, fix, "A runtime change of %s takes precedence over %s.", o.Key, o.FileSource)...)
	}
	return append(found, k.checkKeptSettings()...)
}

// checkKeptSettings reports the settings of plugins that an upgrade has stored, while they have an effect.
func (k *Checker) checkKeptSettings() (found []finding) {
	cfg := k.o.Config()
	for _, v := range cfg.KeptValues() {
		_, runs := k.cluster.Plugins.Running(v.Row.Plugin)
		hasEffect, fix := runs, "Set the value that you want, for example with: lacewing ctl config set "+v.Key+" VALUE"
		if v.Key == config.DormantUsersKey(v.Row.Plugin) {
			hasEffect = !runs && len(cfg.StatedUsers(v.Row.Plugin)) > 0
			fix = "Remove those users from the configuration, or run: lacewing ctl plugins load " + v.Row.Plugin
		}
		found = append(found, failedIf(hasEffect, fix, "An upgrade has set %s to %s, to keep the behavior of an earlier release.", v.Key, v.Text)...)
	}
	return found
}

func (k *Checker) checkAlerts(ctx context.Context) (found []finding) {
	all, err := k.o.Monitor.Troubles(ctx)
	if err != nil {
		return undecided("lacewing ctl alerts", "The alerts cannot be listed: %v.", err)
	}
	items := listItems()
	for _, t := range all.Items {
		d, _ := alarm.Lookup(conv.Deref(t.Name))
		hasItem := slices.ContainsFunc(items, func(item checklistItem) bool { return slices.Contains(item.alarms, d) })
		if t.Severity == api.Notice || hasItem {
			continue
		}
		f := finding{Status: api.ChecklistFailed, Message: t.Message, Fix: "lacewing ctl alerts"}
		if t.Kind == api.TroubleKindRefusedLogins && t.Username != nil { // they are counted by user
			f.Message = fmt.Sprintf("User %q: %s", *t.Username, t.Message)
		} else if t.ClientId != nil {
			f.Message = fmt.Sprintf("Client %q: %s", *t.ClientId, t.Message)
		}
		if t.Node != nil {
			f.Nodes = []string{*t.Node}
		}
		found = append(found, f)
	}
	return found
}
