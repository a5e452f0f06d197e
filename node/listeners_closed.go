package node

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/longlock"
	"github.com/lacewing-mqtt/lacewing/node/internal/listen"
)

// internalListener serves only local programs, so it does not make a node useful to a load balancer.
const internalListener = "listener.tcp.internal"

// httpPlugins are the plugins whose listeners serve the APIs, the console and the health checks.
var httpPlugins = []string{"management", "dashboard"}

// closedListeners has the MQTT and HTTP listeners that should be open and are not. Heartbeats and health checks read them, and must
// not wait for a change of listeners. A listener that an operator has stopped is not among them.
type closedListeners struct {
	reporting longlock.Mutex // keeps an older report from replacing a newer one
	byKey     atomic.Value   // a map[string]string
}

// causes returns, by key, why each listener is closed and what opens it. The map must not be modified.
func (c *closedListeners) causes() map[string]string {
	causes, _ := c.byKey.Load().(map[string]string)
	return causes
}

func (c *closedListeners) keys() []string { return sortedKeys(c.causes()) }

// reportClosedListeners records the configured listeners that could not be opened, and maintains their alarm. Its advice changes no
// other node, because the listener may work there.
func (n *Node) reportClosedListeners() {
	n.closedListeners.reporting.Lock()
	defer n.closedListeners.reporting.Unlock()
	causes := n.findClosedListeners()
	n.closedListeners.byKey.Store(causes)
	closed, byCause := sortedKeys(causes), map[string][]string{}
	for _, key := range closed {
		byCause[causes[key]] = append(byCause[causes[key]], key)
	}
	var reasons []string
	for _, cause := range sortedKeys(byCause) {
		reasons = append(reasons, strings.Join(byCause[cause], ", ")+": "+cause)
	}
	if len(closed) > 0 {
		reasons = append(reasons, "to do without it on this node, run lacewing ctl config set --node "+n.name+" "+strings.Join(closed, "=off ")+"=off")
	}
	admin.SetAlarm(n.engine.Alarms(), alarm.ListenerClosed.New(strings.Join(reasons, "; ")))
	n.reportMissingListeners()
}

// reportMissingListeners maintains the alarm of a server that is healthy, but whose configuration lets no client reach it.
func (n *Node) reportMissingListeners() {
	cfg, summary := n.Config(), ""
	needsListener := !n.IsTiebreaker() && !n.isEmbedded
	if needsListener && len(n.listeners.Endpoints()) == 0 && len(cfg.Listeners())+len(cfg.WithheldListeners()) == 0 {
		summary = "all MQTT listeners are off, so no client can connect; the log of the start names a listener that could not be translated; " +
			"to open one, set listener.tcp.external"
	}
	admin.SetAlarm(n.engine.Alarms(), alarm.NoListener.New(summary))
}

// findClosedListeners returns the current [closedListeners.causes].
func (n *Node) findClosedListeners() map[string]string {
	const isRetried = "; it opens by itself when its files can be used"
	cfg, causes := n.Config(), map[string]string{}
	if failures := n.listeners.Failures(); len(failures) > 0 {
		for _, l := range cfg.Listeners() {
			if err := failures[l.Key()]; listen.AwaitsFile(l, err) {
				causes[l.Key()] = err.Error() + isRetried
			} else if err != nil {
				causes[l.Key()] = strings.TrimPrefix(err.Error(), "listener "+listen.Name(l)+": ") +
					"; fix the cause, and open it with lacewing ctl listeners restart " + listen.Name(l) + " --node " + n.name
			}
		}
	}
	for _, key := range cfg.WithheldListeners() {
		if n.IsTiebreaker() {
			break
		}
		causes[key] = "its address was changed at runtime, but this node's configuration file does not define the listener; " +
			"add it to the file and run lacewing ctl reload configuration, or if no node needs it, run lacewing ctl config unset " + key
	}
	for key, err := range n.listeners.PendingHTTPS() {
		causes[key] = err.Error() + isRetried
	}
	for _, plugin := range httpPlugins {
		for _, key := range []string{plugin + ".listener.http", plugin + ".listener.https"} {
			if address := cfg.String(key); address != "" && address != "off" && n.plugins.HasFailed(plugin) {
				causes[key] = "the plugin " + plugin + " has failed to start"
			}
		}
	}
	return causes
}

// checkListeners returns an error if closed listeners should stop a rollout at this node, and send its clients elsewhere.
func (n *Node) checkListeners() error {
	closed := n.closedListeners.keys()
	if len(closed) == 0 {
		return nil
	}
	const advice = "; to see the cause and the fix, run lacewing ctl alerts"
	isForDevices := func(key string) bool { return config.ListenerOf(key) != "" && key != internalListener }
	if slices.ContainsFunc(closed, isForDevices) && !slices.ContainsFunc(n.listeners.OpenKeys(), isForDevices) {
		return errors.New("the node has no MQTT listener for devices, because it cannot open " + strings.Join(closed, ", ") + advice)
	}
	if n.cluster == nil {
		return nil
	}
	if missed := n.cluster.FindListenersOpenElsewhere(closed); len(missed) > 0 {
		return fmt.Errorf("the node cannot open %s, which most other members have open%s", strings.Join(missed, ", "), advice)
	}
	return nil
}

// describeListeners returns, by key, whether each MQTT and HTTP listener that should be open is open.
func (n *Node) describeListeners() map[string]bool {
	isOpen := map[string]bool{}
	for _, key := range n.closedListeners.keys() {
		isOpen[key] = false
	}
	for _, key := range n.listeners.OpenKeys() {
		isOpen[key] = true
	}
	for _, plugin := range httpPlugins {
		for _, scheme := range []string{"http", "https"} {
			if n.listeners.Addr(scheme+" "+plugin) != "" {
				isOpen[plugin+".listener."+scheme] = true
			}
		}
	}
	return isOpen
}
