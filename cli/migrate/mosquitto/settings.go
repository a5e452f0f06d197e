package mosquitto

import (
	"cmp"
	"strconv"
	"strings"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// put sets key from the mosquitto option name, and reports whether it did. It ignores an empty value, and adds a row
// for a value that a node would refuse.
func (r *reader) put(name, key, value string) bool {
	if value == "" {
		return false
	}
	o := config.LoadOptions{Set: []string{key + "=" + value}} // a migration writes the value in Lacewing's syntax
	if r.start != nil {
		literal := config.Setting{Key: key, Value: value, Origin: config.OriginFile, IsLiteral: true}
		o = config.LoadOptions{Translation: &config.Translation{Settings: []config.Setting{literal}, Mosquitto: &config.Mosquitto{}}}
	}
	if levels := strings.Split(key, "."); levels[0] == "listener" && len(levels) > 3 {
		o.Set = append(o.Set, strings.Join(levels[:3], ".")+"=off")
	}
	if _, err := config.Load(r.table, o); err != nil {
		// The error is not shown, because it may quote a secret.
		if place := r.placeAt(name); place != "" && place != r.placeOf(name) { // another listener or bridge has the option too
			name = place + ": " + name
		}
		r.mistake(name, "the value is not valid for "+key, "set that key by hand")
		return false
	}
	r.inv.Settings[key] = value
	r.cite(key, name)
	return true
}

// turnOn is like put, for a flag that is valid only together with other keys.
func (r *reader) turnOn(name, key string) {
	r.inv.Settings[key] = "on"
	r.cite(key, name)
}

// set is like put, and adds a row saying that the key is an exact equivalent.
func (r *reader) set(name, key, value string) {
	if r.put(name, key, value) {
		r.whole(inventory.Settings, name, 1, "becomes "+key)
	}
}

// setApproximate is like put, and adds a row that explains how the key differs from the option.
func (r *reader) setApproximate(name, key, value, difference string) {
	if r.put(name, key, value) {
		r.changed(inventory.Settings, name, 1, "becomes "+key+"; "+difference, "")
	}
}

// limit reads a numeric global option, for which 0 means no limit.
func (r *reader) limit(name string, unset int) int {
	word := r.conf.global.word(name)
	n, err := strconv.Atoi(word)
	if err == nil {
		return max(n, 0)
	}
	if word != "" {
		r.mistake(name, "the value is not a number", "check this line")
	}
	return unset
}

// limits translates the global options. It also sets mosquitto's defaults where Lacewing's differ, except for the limits of
// queues: nobody has chosen those, and they drop acknowledged messages.
func (r *reader) limits(zones []string) {
	g := r.conf.global
	r.packetSize()
	if g.word("max_queued_bytes") != "" {
		r.set("max_queued_bytes", "mqtt.session.max_queue_bytes", strconv.Itoa(r.limit("max_queued_bytes", 0)))
	}
	r.set("retain_available", "mqtt.retain_available", onOff(g, "retain_available"))
	r.set("retained messages of any size", "retainer.max_payload_size", "0")
	r.set("topics of at most 200 slashes", "mqtt.max_topic_levels", "201")
	r.set("client IDs of any length", "mqtt.max_clientid_len", "65535")
	r.set("round-robin shared subscriptions", "broker.shared_subscription_strategy", "round_robin")
	r.set("sys_interval", "broker.sys_interval", cmp.Or(seconds(g.word("sys_interval")), "10s"))
	r.setApproximate("$SYS topics", "broker.sys_mosquitto", "true", "the topics about the message store are not published")
	// The cluster of a migration may have readers of EMQ's topics, and so has a node whose operator has turned module.presence on.
	if s := r.start; s != nil && !(s.own.IsSet("module.presence") && s.own.Bool("module.presence")) {
		r.set("no other $SYS topics", "broker.sys_emq", "off")
	}

	inflight, queue := r.limit("max_inflight_messages", 20), r.limit("max_queued_messages", 1000)
	r.inv.Queues = map[string]inventory.Queue{}
	for _, s := range r.inv.Sessions {
		r.inv.Queues[s.ClientID] = inventory.Queue{Length: int64(len(s.Queue)), Limit: int64(queue)}
	}
	if queue > 0 {
		queue += inflight
		for _, s := range r.inv.Sessions {
			queue = max(queue, len(s.Queue))
		}
	}
	for _, zone := range zones {
		key := "zone." + zone + "."
		if r.grantsWideFilters() {
			r.set("acl_file", key+"acl_wide_filters", "on")
			r.set("acl_file", key+"acl_suspend_filters", "on")
		}
		r.set("texts without control characters", key+"strict_topics", "on")
		if size := min(r.limit("message_size_limit", 0), packet.MaxRemaining); size > 0 {
			r.set("message_size_limit", key+"max_payload_size", strconv.Itoa(size))
		}
		r.set("max_keepalive", key+"max_keepalive", g.word("max_keepalive"))
		r.set("max_inflight_messages", key+"max_inflight", strconv.Itoa(inflight))
		if g.word("max_queued_messages") != "" {
			r.setApproximate("max_queued_messages", key+"max_mqueue_len", strconv.Itoa(queue),
				"increased to include inflight messages; a full queue drops its oldest message instead of the newest")
		}
		r.set("persistent_client_expiration", key+"session_expiry_interval", expiration(g.word("persistent_client_expiration")))
		r.set("queue_qos0_messages", key+"mqueue_store_qos0", cmp.Or(onOff(g, "queue_qos0_messages"), "false"))
		r.set("upgrade_outgoing_qos", key+"upgrade_qos", onOff(g, "upgrade_outgoing_qos"))
		r.set("retry_interval", key+"retry_interval", cmp.Or(seconds(g.word("retry_interval")), "0s"))
	}
}

func (r *reader) packetSize() {
	const key = "mqtt.max_packet_size"
	if size := min(r.limit("max_packet_size", 0), packet.MaxPacket); size > 0 {
		r.set("max_packet_size", key, strconv.Itoa(size))
		return
	}
	r.setApproximate("max_packet_size", key, "256MB", "effectively unlimited, as in mosquitto 2.0 and earlier (2.1 defaults to 2 MB)")
}

// onOff returns a boolean option as "true" or "false", or "" if it is not set.
func onOff(s section, name string) string {
	if s.word(name) == "" {
		return ""
	}
	return strconv.FormatBool(s.flag(name, false))
}

func seconds(number string) string {
	if number == "" {
		return ""
	}
	return number + "s"
}

// expiration converts a period in weeks, months or years to days. One of more than a century never ends.
func expiration(s string) string {
	for unit, days := range map[string]int{"d": 1, "w": 7, "m": 30, "y": 365} {
		number, ok := strings.CutSuffix(s, unit)
		if n, err := strconv.Atoi(number); ok && err == nil && n > 100*365/days {
			return "0s"
		} else if ok && err == nil {
			return strconv.Itoa(n*days) + "d"
		}
	}
	return cmp.Or(s, "0s")
}
