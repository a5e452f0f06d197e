package mosquitto

import (
	"cmp"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	"github.com/lacewing-mqtt/lacewing/internal/lazyregexp"
)

var (
	notInKey  = lazyregexp.New(`[^a-z0-9_]`)
	topicWord = lazyregexp.New(`"[^"]*"|\S+`)
	protocols = map[string]string{"mqttv31": "mqttv3", "mqttv311": "mqttv4", "mqttv50": "prefer_mqttv5"}
)

func (r *reader) bridges() {
	for _, b := range r.conf.bridges {
		if id := b.value("local_clientid"); id != "" {
			r.bridgeIDs[id] = true
			r.left(inventory.Settings, "local_clientid", 1, "a bridge does not log in to its own broker", "")
		} else if id := b.value("remote_clientid"); id != "" {
			r.bridgeIDs["local."+id] = true
		}
		r.at = b
		r.bridge(b)
	}
}

// isBridge reports whether a session is the local end of one of mosquitto's bridges. Its default client ID is
// local.HOST.NAME.
func (r *reader) isBridge(c *dbClient) bool {
	if !strings.HasPrefix(c.id, "local.") || r.bridgeIDs[c.id] {
		return r.bridgeIDs[c.id]
	}
	if r.conf.listeners == nil { // the database was given without a configuration
		return c.port == 0
	}
	return slices.ContainsFunc(r.conf.bridges, func(b section) bool { return strings.HasSuffix(c.id, "."+b.word("connection")) })
}

func (r *reader) bridge(b section) {
	label := "connection " + b.word("connection")
	name := notInKey().ReplaceAllString(strings.ToLower(b.word("connection")), "_")
	for name == "mqtt" || r.inv.Settings["bridge."+name+".address"] != "" { // bridge.mqtt. is the prefix of the key aliases
		name += "_"
	}
	key := "bridge." + name
	var addresses []string
	for word := range strings.FieldsSeq(b.value("address")) {
		if word[0] == '#' {
			break
		}
		addresses = append(addresses, bridgeAddress(word))
	}
	if !r.put(label, key+".address", strings.Join(addresses, ",")) {
		r.missing(inventory.Settings, label, 1, "it has no usable address", "configure the bridge by hand")
		return
	}
	r.cite(key+".address", "address")
	if isRoundRobin := b.flag("round_robin", false); len(addresses) > 1 {
		difference := "the bridge does not return to its first address until it has to reconnect"
		if isRoundRobin {
			difference = "round_robin is not followed: each reconnection begins with the first address"
		}
		r.left(inventory.Settings, label, 1, difference, "if the addresses are one cluster, set "+key+".shared_session = on")
	}
	if !slices.Contains(r.inv.Plugins, "bridge_mqtt") {
		r.inv.Plugins = append(r.inv.Plugins, "bridge_mqtt")
	}
	id, startType := b.value("remote_clientid"), b.word("start_type")
	if r.start == nil {
		r.inv.Settings[key+".start_type"] = "manual"
		r.changed(inventory.Settings, label, 1, "becomes "+key+", with start_type manual because mosquitto still runs the bridge",
			"after shutting down mosquitto, run lacewing ctl bridges start "+name)
	} else if startType != "" && startType != "automatic" {
		r.left(inventory.Settings, "start_type", 1, "a bridge connects at the start, and always reconnects", "")
	}
	if host, err := os.Hostname(); id == "" && err == nil && r.start != nil {
		id = host + "." + b.word("connection")
	} else if id == "" {
		r.left(inventory.Settings, label, 1, "its client ID was derived from mosquitto's host name", "set "+key+".client_id to HOST."+b.word("connection")+" to keep its session at the remote broker")
	}
	r.set("remote_clientid", key+".client_id", id)
	r.set("remote_username", key+".username", b.value("remote_username"))
	r.set("remote_password", key+".password", b.value("remote_password"))
	r.set("cleansession", key+".clean_start", onOff(b, "cleansession"))
	r.set("try_private", key+".bridge_mode", cmp.Or(onOff(b, "try_private"), "true"))
	r.set("keepalive_interval", key+".keepalive", seconds(cmp.Or(b.word("keepalive_interval"), "60")))
	r.set("bridge_outgoing_retain", key+".retain_available", onOff(b, "bridge_outgoing_retain"))
	r.set("bridge_max_packet_size", key+".max_packet_size", b.word("bridge_max_packet_size"))
	r.set("bridge_session_expiry_interval", key+".session_expiry", sessionExpiry(b.word("bridge_session_expiry_interval")))
	version := b.word("bridge_protocol_version")
	r.set("bridge_protocol_version", key+".proto_ver", cmp.Or(protocols[version], version, "mqttv4"))
	if pauses := strings.Fields(b.value("restart_timeout")); len(pauses) > 0 {
		r.setApproximate("restart_timeout", key+".reconnect_interval", seconds(pauses[min(1, len(pauses)-1)]), "this is the maximum delay between attempts")
	}
	psk := slices.ContainsFunc(b, func(o *option) bool { return o.name == "bridge_psk" })
	if b.flag("bridge_tls_use_os_certs", false) || psk || b.value("bridge_cafile")+b.value("bridge_capath") != "" {
		r.set("TLS of "+label, key+".ssl", "on")
		r.tls(b, "bridge_", key)
		r.set("bridge_alpn", key+".alpn", b.value("bridge_alpn"))
		r.bridgeVerification(b, label, key)
	}
	r.bridgeQueue(b, key, r.bridgeTopics(b, key))
	r.bridgeNotifications(b, label, key)
}

// sessionExpiry converts a number of seconds. A session of more than a century never expires.
func sessionExpiry(number string) string {
	if n, _ := strconv.ParseUint(number, 10, 32); n > 100*365*24*3600 { // the key reports a value that is not a number
		return "auto"
	}
	return seconds(number)
}

// bridgeQueue makes a bridge queue what its local session in mosquitto would. As for clients, only stated limits apply.
func (r *reader) bridgeQueue(b section, key string, sendsOnlyQoS0 bool) {
	g := r.conf.global
	switch {
	case b.flag("local_cleansession", b.flag("cleansession", false)):
		r.set("a clean local session", key+".drop_offline", "all")
		if b.word("local_cleansession") != "" {
			r.cite(key+".drop_offline", "local_cleansession")
		} else {
			r.cite(key+".drop_offline", "cleansession")
		}
	case g.flag("queue_qos0_messages", false):
	case g.flag("upgrade_outgoing_qos", false) && !sendsOnlyQoS0:
		r.changed(inventory.Settings, "upgrade_outgoing_qos", 1, "a bridge does not raise the QoS of a message, and queues QoS 0 messages too", "")
	default:
		r.set("unqueued QoS 0 messages", key+".drop_offline", "qos0")
	}
	if n, _ := strconv.Atoi(g.word("max_queued_messages")); n > 0 { // limits reports a value that is not a number
		inflight, err := strconv.Atoi(g.word("max_inflight_messages"))
		if err != nil {
			inflight = 20
		}
		r.set("max_queued_messages", key+".queue.max_len", strconv.Itoa(n+max(inflight, 0)))
	}
	if n, _ := strconv.Atoi(g.word("max_queued_bytes")); n > 0 {
		r.set("max_queued_bytes", key+".queue.max_total_size", strconv.Itoa(max(n, minQueueBytes)))
	}
}

// minQueueBytes is the lowest value of a bridge's queue.max_total_size.
const minQueueBytes = 1024

// bridgeNotifications keeps the topic on which a bridge publishes its state.
func (r *reader) bridgeNotifications(b section, label, key string) {
	name, localOnly := b.value("notification_topic"), onOff(b, "notifications_local_only")
	if name == "" && r.start != nil {
		name = strings.Replace(bridgeState, "+", r.inv.Settings[key+".client_id"], 1)
	}
	switch {
	case !b.flag("notifications", true):
	case name == "":
		r.changed(inventory.Settings, "state of "+label, 1, "it is not published under $SYS/broker/connection", "to publish it, set "+key+".notification_topic")
	default:
		r.set("notification_topic", key+".notification_topic", name)
		r.set("notifications_local_only", key+".notification_local_only", localOnly)
	}
}

// bridgeVerification sets how a bridge checks the certificate of its remote broker.
func (r *reader) bridgeVerification(b section, label, key string) {
	if b.flag("bridge_insecure", false) && r.inv.Files[key+".cacertfile"] != nil {
		r.set("bridge_insecure", key+".verify", "verify_ca")
		return
	}
	r.set("TLS of "+label, key+".verify", "verify_common_name")
}

// bridgeAddress parses HOST or HOST:PORT. mosquitto writes an IPv6 host without brackets.
func bridgeAddress(s string) string {
	if host, port, found := strings.CutLast(s, ":"); found {
		return net.JoinHostPort(strings.Trim(host, "[]"), port)
	}
	return s + ":1883"
}

// bridgeDirection holds the topic lines for one direction of a bridge.
type bridgeDirection struct {
	filters      []string
	lines        section           // the line of each filter
	mappingLines section           // likewise for mappings
	strip, mount string            // the change of prefix of the first line
	differs      bool              // a later line needs another change
	mappings     []string          // of the lines that have a prefix, because mosquitto applies the first of those that matches
	maxQoS       string            // the highest QoS of the topic lines
	qos          map[string]string // by filter; the last line decides
}

// add adds a mapping of from+pattern to to+pattern, and reports whether the bridge can express it.
func (l *bridgeDirection) add(line *option, pattern, from, to, qos string) bool {
	filter := from + pattern
	if !topic.ValidFilter(filter) || strings.ContainsAny(from+to, "+#{") || from+to != "" && strings.Contains(filter+to, ",") {
		return false
	}
	if len(l.filters) == 0 {
		l.qos = map[string]string{}
		l.strip, l.mount = from, to
		if mount, ok := strings.CutSuffix(to, from); ok {
			l.strip, l.mount = "", mount
		}
	}
	rest, ok := strings.CutPrefix(from, l.strip)
	l.differs = l.differs || !ok || l.mount+rest != to
	if from+to != "" {
		l.mappings, l.mappingLines = append(l.mappings, filter+","+from+","+to), append(l.mappingLines, line)
	}
	l.qos[filter], l.lines = qos, append(l.lines, line)
	l.filters, l.maxQoS = append(l.filters, filter), max(l.maxQoS, qos)
	return true
}

// setFrom sets a key that comes from topic lines, and cites the first of them.
func (r *reader) setFrom(lines section, key, value string) {
	bridge := r.at
	r.at = lines[:min(1, len(lines))]
	r.set("topic", key, value)
	r.at = bridge
}

// bridgePrefixes sets the keys that rename the topics of one direction. Their names begin with key.
func (r *reader) bridgePrefixes(key string, l bridgeDirection) {
	if !l.differs {
		r.setFrom(l.lines, key+"strip_prefix", l.strip)
		r.setFrom(l.lines, key+"mountpoint", l.mount)
		return
	}
	for i, mapping := range l.mappings {
		r.setFrom(l.mappingLines[i:], key+"mapping."+strconv.Itoa(i+1), mapping)
	}
}

// bridgeTopics translates the topic lines, and reports whether the bridge forwards messages and all lines have QoS 0.
func (r *reader) bridgeTopics(b section, key string) (sendsOnlyQoS0 bool) {
	var in, out bridgeDirection
	for _, o := range b.all("topic") {
		r.at = section{o}
		words := [5]string{1: "out", 2: "0"}
		for i, word := range topicWord().FindAllString(o.value, len(words)) {
			if i > 0 && word[0] == '#' {
				break
			}
			words[i] = strings.Trim(word, `"`)
		}
		pattern, direction, qos, local, remote := words[0], strings.ToLower(words[1]), words[2], words[3], words[4]
		if qos = qos[:len(qos)-len(strings.TrimLeft(qos, "0123456789"))]; qos == "" { // mosquitto reads only the leading digits
			qos = "0"
			r.changed(inventory.Settings, "topic at "+o.place, 1, "its third word is read as QoS 0, and not as a prefix", "put a QoS before the prefixes")
		}
		directions := []string{direction}
		if direction == "both" {
			directions = []string{"in", "out"}
		}
		for _, dir := range directions {
			switch {
			case dir == "out" && !strings.Contains(local+pattern, ",") && out.add(o, pattern, local, remote, qos):
			case dir == "in" && in.add(o, pattern, remote, local, qos):
				sub := key + ".subscription." + strconv.Itoa(len(in.filters))
				r.set("topic", sub+".topic", remote+pattern)
				r.put("topic", sub+".qos", qos)
			default:
				r.missing(inventory.Settings, "topic at "+o.place+", "+dir, 1, "a bridge supports only plain filters and prefixes", "configure this line by hand")
			}
		}
	}
	r.at = b
	r.setFrom(out.lines, key+".forwards", strings.Join(out.filters, ","))
	r.bridgePrefixes(key+".", out)
	r.bridgePrefixes(key+".receive_", in)
	if len(out.filters) > 0 {
		r.set("retained messages at each connection", key+".resend_retained", "on")
		maxQoS := max(out.maxQoS, in.maxQoS, "1") // it also limits the subscriptions, the state and the will
		r.set("QoS of the topic lines", key+".max_qos", maxQoS)
		if slices.ContainsFunc(out.filters, func(f string) bool { return out.qos[f] != maxQoS }) {
			for i, filter := range out.filters {
				r.setFrom(out.lines[i:], key+".forward_qos."+strconv.Itoa(i+1), filter+","+out.qos[filter])
			}
		}
	}
	return len(out.filters) > 0 && max(out.maxQoS, in.maxQoS) == "0"
}
