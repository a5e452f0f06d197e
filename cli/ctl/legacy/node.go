package legacy

import (
	"encoding/json"
	"errors"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/lacewing-mqtt/lacewing/cli/ctl"
	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/config"
	nodeapi "github.com/lacewing-mqtt/lacewing/gen/node"
	v3 "github.com/lacewing-mqtt/lacewing/gen/v3"
)

// product returns the application name, version and description that the emulated release prints.
func (c *call) product() (app, version, description string) {
	if c.release == emq2 {
		return "emqttd", "2.3.11", "Erlang MQTT Broker"
	}
	return "emqx", "3.0.1", "EMQ X Broker"
}

// laterVersion returns the version of EMQX 5 or 6 that the command stands for, or "" for an earlier release. These releases have
// emqx_ctl too, but health checks that were written for EMQ X 3 expect its output unless the release is stated.
func (c *call) laterVersion() string {
	cfg, err := apiclient.Target{}.Config()
	isStated := err == nil && cfg.StatesEMQXRelease()
	switch {
	case c.release == emq2, c.name != EMQX5 && !isStated:
		return ""
	case isStated && cfg.String(config.EMQX5Key) == "6":
		return "6.2.2"
	}
	return "5.8.9"
}

func (c *call) status([]string) error {
	if version := c.laterVersion(); version != "" {
		c.printf("Node %s %s is started\n", atom(c.self), version)
		return nil
	}
	app, version, _ := c.product()
	c.printf("Node %s is started\n%s %s is running\n", atom(c.self), app, version)
	return nil
}

func (c *call) broker([]string) error {
	a, err := apiclient.Fetch[struct{ Uptime, Datetime string }](c.V3.GetBroker(c, c.self))
	if err != nil {
		return err
	}
	_, version, description := c.product()
	for _, r := range [][2]string{{"sysdescr", description}, {"version", version}, {"uptime", a.Value.Uptime}, {"datetime", a.Value.Datetime}} {
		c.printf("%-10.10s: %s\n", r[0], r[1])
	}
	return nil
}

func (c *call) stats([]string) error {
	a, err := apiclient.Fetch[map[string]json.Number](c.V3.LookupNodeStats(c, c.self))
	if err != nil {
		return err
	}
	m := a.Value
	m["suboptions/max"] = m["subscriptions/max"] // in EMQ, both tables have the same rows
	shown := []string{
		"connections/count", "connections/max", "sessions/count", "sessions/max", "sessions/persistent/count", "sessions/persistent/max",
		"suboptions/max", "topics/count", "topics/max", "subscribers/count", "subscribers/max", "subscriptions/count", "subscriptions/max",
		"subscriptions/shared/count", "subscriptions/shared/max", "routes/count", "routes/max", "retained/count", "retained/max",
	}
	if c.release == emq2 {
		m["clients/count"], m["clients/max"] = m["connections/count"], m["connections/max"]
		shown = []string{
			"clients/count", "clients/max", "retained/count", "retained/max", "routes/count", "routes/max", "sessions/count", "sessions/max",
			"subscribers/count", "subscribers/max", "subscriptions/count", "subscriptions/max", "topics/count", "topics/max",
		}
	}
	for _, name := range shown {
		c.printf("%-20.20s: %s\n", name, metricValue(m, name))
	}
	return nil
}

// metricValue returns a metric by its 3.0 name, also if management.metric_names selects the names of 3.2.
func metricValue(m map[string]json.Number, name string) string {
	for _, n := range []string{name, strings.ReplaceAll(name, "/", ".")} {
		if v, ok := m[n]; ok && v != "" {
			return v.String()
		}
	}
	return "0"
}

// counters are the metrics that both releases print.
const counters = `bytes/received bytes/sent messages/dropped messages/qos0/received messages/qos0/sent messages/qos1/received messages/qos1/sent
messages/qos2/dropped messages/qos2/received messages/qos2/sent messages/received messages/retained messages/sent packets/connack packets/connect
packets/pingreq packets/pingresp packets/puback/missed packets/puback/received packets/puback/sent packets/pubcomp/missed packets/pubcomp/received
packets/pubcomp/sent packets/publish/received packets/publish/sent packets/pubrec/missed packets/pubrec/received packets/pubrec/sent
packets/pubrel/missed packets/pubrel/received packets/pubrel/sent packets/received packets/sent packets/suback packets/subscribe packets/unsuback
packets/unsubscribe`

func (c *call) metrics([]string) error {
	a, err := apiclient.Fetch[map[string]json.Number](c.V3.ListNodeMetrics(c, c.self))
	if err != nil {
		return err
	}
	m, names := a.Value, strings.Fields(counters)
	if c.release == emq2 {
		m["packets/disconnect"] = json.Number(metricValue(m, "packets/disconnect/received"))
		names = append(names, "packets/disconnect")
	} else {
		names = append(names, "messages/expired", "messages/forward", "messages/qos2/expired", "packets/auth", "packets/disconnect/received", "packets/disconnect/sent")
	}
	slices.Sort(names)
	for _, name := range names {
		c.printf("%-24.24s: %s\n", name, metricValue(m, name))
	}
	return nil
}

// vm prints the Erlang VM's statistics, using the closest Go equivalents. Values without an equivalent are 0.
func (c *call) vm([]string) error {
	f, err := c.ProcessInfo(c)
	if err != nil {
		return err
	}
	part := "all"
	if len(c.words) > 1 {
		part = c.words[1]
	}
	for _, p := range []struct {
		name   string
		format string
		rows   [][2]any
	}{
		{"load", "cpu/%-20.20s: %v\n", [][2]any{{"load1", f.Load1}, {"load5", f.Load5}, {"load15", f.Load15}}},
		{"memory", "memory/%-17.17s: %v\n", [][2]any{
			{"total", f.MemoryTotal}, {"processes", f.MemoryUsed}, {"processes_used", f.MemoryUsed}, {"system", f.MemoryTotal - f.MemoryUsed},
			{"atom", 0}, {"atom_used", 0}, {"binary", 0}, {"code", 0}, {"ets", 0},
		}},
		{"process", "process/%-16.16s: %v\n", [][2]any{{"limit", f.ProcessLimit}, {"count", f.ProcessCount}}},
		{"io", "io/%-21.21s: %v\n", [][2]any{{"max_fds", f.MaxFiles}, {"active_fds", f.Connections}}},
		{"ports", "ports/%-16.16s: %v\n", [][2]any{{"count", f.Connections}, {"limit", f.MaxFiles}}},
	} {
		for _, r := range p.rows {
			if part == "all" || part == p.name {
				c.printf(p.format, r[0], r[1])
			}
		}
	}
	return nil
}

func (c *call) listeners([]string) error {
	all, err := apiclient.Fetch[[]v3.NodeListeners](c.V3.ListListeners(c))
	if err != nil {
		return err
	}
	most, current := "max_conns", "current_conn"
	protocols := strings.NewReplacer()
	if c.release == emq2 {
		most, current = "max_clients", "current_clients"
		protocols = strings.NewReplacer("http:management", "mqtt:api", "http:dashboard", "dashboard:http", "https:management", "mqtt:api", "https:dashboard", "dashboard:https")
	}
	for _, n := range all.Value {
		if n.Node != c.self {
			continue
		}
		for _, l := range n.Listeners {
			ended := map[string]int64{}
			if text, err := l.ShutdownCount.MarshalJSON(); err == nil {
				_ = json.Unmarshal(text, &ended) // the API sends an empty list instead of an empty object
			}
			c.printf("listener on %s:%s\n", protocols.Replace(l.Protocol), l.ListenOn)
			for _, r := range [][2]any{{"acceptors", l.Acceptors}, {most, l.MaxConns}, {current, l.CurrentConns}, {"shutdown_count", formatShutdownCounts(ended)}} {
				c.printf("  %-16.16s: %v\n", r[0], r[1])
			}
		}
	}
	return nil
}

// fullName adds the prefix "mqtt:" to a protocol that lacks it.
func fullName(protocol string) string {
	if strings.Contains(protocol, ":") {
		return protocol
	}
	return "mqtt:" + protocol
}

func (c *call) stopListener(args []string) error {
	return c.listener("Stop", "stop", args, apiclient.Do(c.Control.StopListener(c, args[0]+" "+args[1])))
}

func (c *call) restartListener(args []string) error {
	return c.listener("Restart", "restart", args, apiclient.Do(c.Control.RestartListener(c, args[0]+" "+args[1])))
}

func (c *call) listener(done, undone string, args []string, err error) error {
	if err == nil {
		c.printf("%s %s listener on %s successfully.\n", done, fullName(args[0]), args[1])
		return nil
	}
	why, other := refusalMessage(err)
	if other != nil {
		return other
	}
	if apiclient.Refused(err).Status == http.StatusNotFound {
		why = "not_found"
	}
	c.printf("Failed to %s %s listener on %s, error:%s\n", undone, sanitize(fullName(args[0])), sanitize(args[1]), sanitize(why))
	return nil
}

func (c *call) clusterStatus([]string) error {
	a, err := apiclient.Fetch[nodeapi.ClusterStatus](c.Control.ClusterStatus(c))
	if _, err := refusalMessage(err); err != nil {
		return err
	}
	const running, stopped = "running_nodes", "stopped_nodes"
	lists := map[string][]string{}
	for _, m := range a.Value.Members {
		word := stopped
		if m.Running {
			word = running
		}
		lists[word] = append(lists[word], atom(m.Name))
	}
	if len(a.Value.Members) == 0 { // a node without a cluster port lists no members
		lists[running] = []string{atom(c.self)}
	}
	const lead = "Cluster status: "
	c.printf("%s%s\n", lead, namedLists(len(lead)+1, slices.Sorted(maps.Keys(lists)), lists))
	return nil
}

// clusterDone prints the result of a membership change, followed by the cluster's status.
func (c *call) clusterDone(done, undone string, err error) error {
	if err != nil {
		c.printf("%s: %s\n", undone, sanitize(err.Error()))
		return nil
	}
	c.printf("%s\n", done)
	return c.clusterStatus(nil)
}

// unreachable matches the operating system's errors for a node that cannot be reached.
var unreachable = regexp.MustCompile(`connection refused|no such host|unreachable|no route|i/o timeout|deadline exceeded`)

func (c *call) join(args []string) error {
	if args[0] == c.self {
		c.printf("Ignore.\n")
		return nil
	}
	a, err := apiclient.Fetch[nodeapi.ClusterStatus](c.Control.ClusterStatus(c))
	if _, err := refusalMessage(err); err != nil {
		return err
	}
	for _, m := range a.Value.Members {
		if m.Name == args[0] {
			c.printf("Failed to join the cluster: {already_in_cluster,%s}\n", atom(args[0]))
			return nil
		}
	}
	err = c.ctl("cluster", "join", "--", args[0])
	if err != nil && unreachable.MatchString(err.Error()) {
		err = errors.New("{node_down," + atom(args[0]) + "}")
	}
	return c.clusterDone("Join the cluster successfully.", "Failed to join the cluster", err)
}

func (c *call) leave([]string) error {
	a, err := apiclient.Fetch[nodeapi.ClusterStatus](c.Control.ClusterStatus(c))
	if _, err := refusalMessage(err); err != nil {
		return err
	}
	if len(a.Value.Members) < 2 {
		c.printf("Failed to leave the cluster: node_not_in_cluster\n")
		return nil
	}
	return c.clusterDone("Leave the cluster successfully.", "Failed to leave the cluster", c.ctl("cluster", "leave"))
}

func (c *call) forceLeave(args []string) error {
	err := apiclient.Do(c.Control.ClusterForceLeave(c, args[0]))
	if r := apiclient.Refused(err); r != nil && r.Status == 404 {
		err = errors.New("node_not_in_cluster")
	}
	return c.clusterDone("Remove the node from cluster successfully.", "Failed to remove the node from cluster", err)
}

func (c *call) acl([]string) error {
	what := []nodeapi.ReloadParamsWhat{nodeapi.Acl}
	err := apiclient.Do(c.Control.Reload(c, &nodeapi.ReloadParams{What: &what}))
	why, other := refusalMessage(err)
	switch {
	case other != nil:
		return other
	case err != nil:
		c.printf("Error: %s\n", sanitize(why))
	case c.release == emq2:
		c.printf("reload acl_internal successfully\n")
	}
	return nil
}

func (c *call) values() (map[string]string, error) {
	a, err := apiclient.Fetch[[]nodeapi.EffectiveConfig](c.Control.EffectiveConfigs(c))
	m := map[string]string{}
	for _, r := range a.Value {
		m[r.Key] = r.Value
	}
	return m, err
}

func (c *call) level([]string) error {
	m, err := c.values()
	if err == nil {
		c.printf("%s\n", m["log.level"])
	}
	return err
}

func (c *call) setLevel(args []string) error {
	if err := c.ctl("log", "level", "--", args[0]); err != nil {
		c.printf("[error] set overall log level failed: %s\n", sanitize(err.Error()))
		return nil
	}
	return c.level(nil)
}

// setPrimary sets the log level and prints the level in effect, which is unchanged if the argument is invalid.
func (c *call) setPrimary(args []string) error {
	_ = c.ctl("log", "level", "--", args[0]) // the printed level shows a failure
	return c.level(nil)
}

func (c *call) handlers([]string) error {
	m, err := c.values()
	if err == nil {
		c.printf("LogHandler(id=console, level=%s, destination=console)\n", m["log.level"])
	}
	return err
}

func (c *call) setHandler(args []string) error {
	if args[0] != "console" {
		c.printf("[error] {not_found,%s}\n", atom(args[0]))
		return nil
	}
	return c.setLevel(args[1:])
}

func (c *call) traces([]string) error {
	a, err := apiclient.Fetch[[]nodeapi.RunningTrace](c.Control.ListTraces(c))
	for _, t := range a.Value {
		kind, of := "client_id", t.ClientId
		if of == "" {
			kind, of = "topic", t.Topic
		}
		if c.release == emq2 {
			c.printf("trace %s %s -> %s\n", strings.TrimSuffix(kind, "_id"), sanitize(of), sanitize(t.File))
			continue
		}
		c.printf("Trace(%s=%s, level=all, destination=%s)\n", kind, sanitize(of), strconv.Quote(t.File))
	}
	return err
}

// traceStart returns the command that starts a trace. kind is the subcommand of "lacewing ctl trace start", and shown
// is its name in the output.
func traceStart(kind, shown string) func(*call, []string) error {
	return func(c *call, args []string) error {
		err := c.ctl(append([]string{"trace", "start", kind, "--"}, args...)...)
		switch {
		case err != nil && c.release == emq2:
			c.printf("trace %s %s error: %s.\n", shown, sanitize(args[0]), sanitize(err.Error()))
		case err != nil:
			why := err.Error()
			if errors.Is(err, ctl.ErrTraceLevel) {
				why = "{invalid_level," + atom(args[2]) + "}"
			}
			c.printf("[error] trace %s %s: %s\n", shown, sanitize(args[0]), sanitize(why))
		case c.release == emq2:
			c.printf("trace %s %s successfully.\n", shown, sanitize(args[0]))
		default:
			c.printf("trace %s %s successfully\n", shown, sanitize(args[0]))
		}
		return nil
	}
}

func traceStop(kind, shown string) func(*call, []string) error {
	return func(c *call, args []string) error {
		err := c.ctl("trace", "stop", kind, "--", args[0])
		switch {
		case err != nil && apiclient.Refused(err) == nil:
			return err
		case err != nil && c.release == emq2:
			c.printf("stop tracing %s %s error: not_found.\n", shown, sanitize(args[0]))
		case err != nil:
			c.printf("[error] stop tracing %s %s: not_found\n", shown, sanitize(args[0]))
		case c.release == emq2:
			c.printf("stop tracing %s %s successfully.\n", shown, sanitize(args[0]))
		default:
			c.printf("stop tracing %s %s successfully\n", shown, sanitize(args[0]))
		}
		return nil
	}
}
