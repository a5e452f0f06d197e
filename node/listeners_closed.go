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

// closedListeners has the keys of the MQTT listeners that should be open and are not. Heartbeats and health checks read them, and must
// not wait for a change of listeners. A listener that an operator has stopped is not among them.
type closedListeners struct {
	reporting longlock.Mutex // keeps an older report from replacing a newer one
	sorted    atomic.Value   // a []string
}

func (c *closedListeners) keys() []string {
	keys, _ := c.sorted.Load().([]string)
	return keys
}

// reportClosedListeners records the configured listeners that could not be opened, and maintains their alarm.
func (n *Node) reportClosedListeners() {
	n.closedListeners.reporting.Lock()
	defer n.closedListeners.reporting.Unlock()
	var reasons, stored []string
	failures := n.listeners.Failures()
	if len(failures) > 0 {
		for _, l := range n.Config().Listeners() {
			if err := failures[l.Key()]; err != nil {
				reasons = append(reasons, l.Key()+": "+err.Error(), "fix the cause, and open it with lacewing ctl listeners restart "+listen.Name(l))
			}
		}
		for _, o := range n.ownConfig().Overrides() {
			if failures[config.ListenerOf(o.Key)] != nil {
				stored = append(stored, o.Key)
			}
		}
	}
	if len(stored) > 0 {
		reasons = append(reasons, "to return all nodes to their configuration files instead, run lacewing ctl config unset "+strings.Join(stored, " "))
	}
	withheld := n.Config().WithheldListeners()
	for _, key := range withheld {
		reasons = append(reasons, key+": its address was changed at runtime, but this node's configuration file does not define the listener",
			"add it to the file and run lacewing ctl reload configuration, or remove the address from all nodes with lacewing ctl config unset "+key)
	}
	closed := slices.Concat(sortedKeys(failures), withheld)
	slices.Sort(closed)
	if len(closed) > 0 {
		reasons = append(reasons, "to do without it on this node, run lacewing ctl config set --node "+n.name+" "+strings.Join(closed, "=off ")+"=off")
	}
	n.closedListeners.sorted.Store(closed)
	admin.SetAlarm(n.engine.Alarms(), alarm.ListenerClosed.New(strings.Join(reasons, "; ")))
}

// checkListeners returns an error if closed listeners should stop a rollout at this node, and send its clients elsewhere.
func (n *Node) checkListeners() error {
	closed := n.closedListeners.keys()
	if len(closed) == 0 {
		return nil
	}
	const advice = "; for the cause and the way out, run lacewing ctl alerts"
	isForDevices := func(key string) bool { return key != internalListener }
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

// describeListeners returns, by key, whether each MQTT listener that should be open is open.
func (n *Node) describeListeners() map[string]bool {
	isOpen := map[string]bool{}
	for _, key := range n.closedListeners.keys() {
		isOpen[key] = false
	}
	for _, key := range n.listeners.OpenKeys() {
		isOpen[key] = true
	}
	return isOpen
}
