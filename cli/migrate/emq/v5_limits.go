package emq

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
)

// atMost returns a conversion for a limit whose range is smaller in Lacewing, where 0 means no limit.
func atMost(limit int) func(string) string {
	return func(text string) string {
		if n, err := strconv.Atoi(text); text == "infinity" || err == nil && n > limit {
			return "0"
		}
		return text
	}
}

// rate5 converts a rate such as 100/s or 5MB/10s. It returns "" if there is no limit.
func rate5(text string) string {
	amount, period, _ := strings.Cut(strings.ReplaceAll(text, " ", ""), "/")
	switch {
	case amount == "infinity":
		return ""
	case period == "" || period == "s" || period == "1s":
		return amount
	case period[0] < '0' || period[0] > '9':
		period = "1" + period
	}
	return amount + "," + period
}

// connectionRate5 converts a rate to whole connections per second.
func connectionRate5(text string) string {
	amount, period, hasPeriod := strings.Cut(rate5(text), ",")
	n, errAmount := strconv.ParseFloat(amount, 64)
	d, errPeriod := time.ParseDuration(period)
	if !hasPeriod || errAmount != nil || errPeriod != nil || d <= 0 {
		return rate5(text)
	}
	return strconv.Itoa(max(1, int(n/d.Seconds())))
}

// translateQueueAndKeepalive translates the keys of a zone that need more than a new name.
func (v *reader5) translateQueueAndKeepalive(theirs, ours string) {
	prefix := "zone." + ours + "."
	backoff := v.zoneValue(theirs, "keepalive_backoff")
	// EMQX prefers the older key only if the multiplier has its default.
	if m, err := strconv.ParseFloat(v.zoneValue(theirs, "keepalive_multiplier"), 64); err == nil && m != 1.5 {
		backoff = fmt.Sprint(m / 2)
	}
	v.put("mqtt.keepalive_multiplier", prefix+"keepalive_backoff", backoff)
	if v.Settings[prefix+"session_expiry_interval"] != "" { // it applies only to MQTT 3 in EMQX
		v.put("mqtt.session_expiry_interval", prefix+"max_session_expiry_interval", "0s")
	}
	priorities := v.config.at("zones").at(theirs).at("mqtt.mqueue_priorities")
	if priorities == nil {
		priorities = v.config.at("mqtt.mqueue_priorities")
	}
	var pairs []string
	for _, topic := range sorted(priorities) {
		pairs = append(pairs, topic+"="+priorities.text(topic))
	}
	if len(pairs) > 0 {
		v.put("mqtt.mqueue_priorities", prefix+"mqueue_priorities", strings.Join(pairs, ","))
		v.put("mqtt.mqueue_priorities", prefix+"mqueue_default_priority", cmp.Or(v.zoneValue(theirs, "mqueue_default_priority"), "lowest"))
	}
}

// plainKeys5 are the keys that need only a new name, and perhaps a new unit.
var plainKeys5 = []struct {
	theirs, ours string
	value        func(string) string
}{
	{"mqtt.max_packet_size", "mqtt.max_packet_size", nil},
	{"authorization.include_mountpoint", "mqtt.acl_include_mountpoint", nil},
	{"authorization.cache.enable", "mqtt.cache_acl", nil},
	{"authorization.cache.max_size", "acl_cache_max_size", nil},
	{"authorization.cache.ttl", "acl_cache_ttl", duration5},
	{"sys_topics.sys_msg_interval", "broker.sys_interval", interval5},
	{"sys_topics.sys_heartbeat_interval", "broker.sys_heartbeat", interval5},
	{"retainer.max_payload_size", "retainer.max_payload_size", nil},
	{"retainer.backend.max_retained_messages", "retainer.max_retained_messages", nil},
	{"retainer.msg_expiry_interval", "retainer.expiry_interval", duration5},
	{"rule_engine.ignore_sys_message", "rule_engine.ignore_sys_message", nil},
	{"prometheus.enable_basic_auth", "management.public_metrics", replace("true", "off", "false", "on")},
}

func interval5(text string) string { return duration5(replace("disabled", "infinity")(text)) }

var strategy5 = replace("hash_clientid", "hash", "round_robin_per_group", "round_robin")

// translateBroker translates the settings that belong to no listener or zone.
func (v *reader5) translateBroker() {
	for _, k := range plainKeys5 {
		value := v.config.at(strings.TrimSuffix(k.theirs, "."+lastLevel(k.theirs))).text(lastLevel(k.theirs))
		if k.value != nil && value != "" {
			value = k.value(value)
		}
		v.put(k.theirs, k.ours, value)
	}
	if len(v.config.at("authorization.cache").list("excludes")) > 0 { // without the cache, no decision is out of date
		v.put("authorization.cache.excludes", "mqtt.cache_acl", "false")
	}
	broker := v.config.at("broker")
	strategy := cmp.Or(v.config.at("mqtt").text("shared_subscription_strategy"), broker.text("shared_subscription_strategy"), "round_robin")
	v.put("mqtt.shared_subscription_strategy", "broker.shared_subscription_strategy", strategy5(strategy))
	var groups []string
	for _, name := range sorted(broker.at("shared_subscription_group")) {
		groups = append(groups, name+"="+strategy5(cmp.Or(asObject(broker.at("shared_subscription_group")[name]).text("strategy"), "random")))
	}
	v.put("broker.shared_subscription_group", "broker.shared_subscription_groups", strings.Join(groups, ","))
	events := v.config.at("sys_topics.sys_event_messages")
	switch connected, disconnected := events.text("client_connected") != "false", events.text("client_disconnected") != "false"; {
	case !connected && !disconnected:
		v.put("sys_topics.sys_event_messages", "module.presence", "off")
	case connected != disconnected:
		v.list(inventory.Settings, "sys_topics.sys_event_messages", changed("the node publishes both the connected and the disconnected messages", ""))
	}
}
