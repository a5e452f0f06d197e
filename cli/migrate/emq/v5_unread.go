package emq

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
)

// This file reports the keys of EMQX 5 that the translation has not read. A key that is in none of its lists counts as one that
// affects access, messages or the cluster, so a key of a later release is never dropped silently.
//
// In the lists, * stands for a part of one level, and ** for any text. A pattern also covers the keys below it. Keys of a zone are
// looked up without "zones.NAME.".

// defaults5 are EMQX's defaults for keys that have no translation. "", [] and the words in isOff need no entry.
const defaults5 = `
	mqtt.shared_subscription_initial_sticky_pick=random mqtt.message_expiry_interval=infinity mqtt.mqueue_default_priority=lowest
	mqtt.keepalive_check_interval=30s
	listeners.*.*.websocket.mqtt_piggyback=multiple listeners.*.*.websocket.allow_origin_absence=true
	auto_subscribe.topics.*.rh=0 auto_subscribe.topics.*.rap=0 auto_subscribe.topics.*.nl=0
	listeners.*.*.websocket.validate_utf8=true listeners.*.*.websocket.idle_timeout=7200s
	listeners.*.*.websocket.supported_subprotocols=mqtt,mqtt-v3,mqtt-v3.1.1,mqtt-v5 **.ssl_options.depth=10
	**.ssl_options.enable=true **.partial_chain=true **.partial_chain=false **.verify=verify_none
	listeners.**rate=infinity limiter.**rate=infinity listeners.**burst=0 limiter.**burst=0 mqtt.limiter.*rate=infinity
	retainer.backend.type=built_in_database retainer.backend.enable=true retainer.allow_never_expire=true
	retainer.delivery_rate=1000/s retainer.deliver_rate=1000/s retainer.max_publish_rate=1000/s
	cluster.proto_dist=inet_tcp
	broker.enable_session_registry=true broker.shared_subscription_group.*.initial_sticky_pick=random
	**.partition_strategy=random **.required_acks=all_isr **.message.timestamp=${.timestamp} **.kafka_header_value_encode_mode=none
	dashboard.token_expired_time=60m dashboard.swagger_support=true rule_engine.jq_function_default_timeout=10s`

// isOff has the values with which a key without a translation asks for nothing.
var isOff = []string{"", "false", "disabled", "none", "infinity", "undefined"}

// tuning5 are the keys that tune Erlang, sockets, pools or logs, or that Lacewing has no need for.
const tuning5 = `
	node rpc log sysmon force_gc force_shutdown overload_protection conn_congestion stats alarm trace license telemetry crl_cache
	durable_sessions durable_storage session_persistence broker.perf broker.routing broker.session_* broker.route_batch_clean
	cluster.autoheal cluster.autoclean cluster.prevent_overlapping_partitions cluster.quic_lb_mode cluster.core_nodes cluster.description
	cluster.static cluster.dns cluster.etcd cluster.k8s cluster.mcast cluster.driver cluster.durable_timers
	listeners.*.*.acceptors listeners.*.*.tcp_options listeners.*.*.tcp_backend listeners.*.*.parse_unit listeners.*.*.running listeners.*.*.type
	listeners.*.*.websocket.compress listeners.*.*.websocket.deflate_opts
	**.reuse_sessions **.secure_renegotiate **.hibernate_after **.log_level **.honor_cipher_order **.client_renegotiation
	**.gc_after_handshake **.user_lookup_fun **.dhfile **.middlebox_comp_mode **.ssl.depth **.ssl.versions **.ssl.ciphers **.ocsp.refresh_*
	**.pool_size **.pool_type **.connect_timeout **.request_timeout **.query_timeout **.enable_pipelining **.max_retries **.retry_interval
	**.max_inactive **.auto_reconnect **.disable_prepared_statements **.resource_opts **.socket_opts **.created_at **.last_modified_at
	**.metadata **.tags connectors.*.*.description
	**.buffer **.max_batch_bytes **.max_inflight **.max_linger_* **.query_mode **.sync_query_timeout **_refresh_interval **.metadata_request_timeout
	retainer.flow_control retainer.msg_clear_* retainer.backend.index_specs retainer.backend.storage_type
	rule_engine.jq_implementation_module plugins.install_dir plugins.check_interval authorization.node_cache
	authorization.sources.*.max_rules authorization.sources.*.request authentication.request authentication.*.request authentication.*.id
	dashboard.listeners.*.num_acceptors dashboard.listeners.*.backlog dashboard.listeners.*.send_timeout dashboard.listeners.*.max_connections
	dashboard.listeners.*.inet6 dashboard.listeners.*.ipv6_v6only dashboard.sample_interval dashboard.i18n_lang
	prometheus.collectors prometheus.*_collector prometheus.latency_buckets`

// minor5 are the keys whose loss decides neither who gets in nor which messages arrive.
const minor5 = `
	dashboard.token_expired_time dashboard.swagger_support dashboard.cors dashboard.password_expired_time
	prometheus statsd opentelemetry slow_subs topic_metrics mqtt.strict_mode mqtt.keepalive_check_interval
	mqtt.shared_subscription_initial_sticky_pick mqtt.mqueue_default_priority broker rule_engine.jq_function_default_timeout
	retainer.delivery_rate retainer.deliver_rate retainer.max_publish_rate **.ssl_options.depth **.ssl_options.ocsp
	listeners.*.*.websocket.mqtt_piggyback listeners.*.*.websocket.idle_timeout listeners.*.*.websocket.max_frame_size
	listeners.*.*.websocket.validate_utf8 actions connectors bridges`

// major5 are the exceptions to minor5.
const major5 = `actions.*.*.fallback_actions actions.*.*.parameters.kafka_*headers connectors.*.*.static_clientids`

// earlierKeys5 are the keys of earlier releases that people leave in their files. EMQX 5 ignores them.
const earlierKeys5 = `
	allow_anonymous acl_* enable_acl_cache listener zone auth acl management module modules web bridge os_mon vm_mon flapping_detect_policy
	mqtt.allow_anonymous mqtt.acl_* cluster.discovery dashboard.default_user dashboard.listener retainer.storage_type
	retainer.max_retained_messages retainer.expiry_interval limiter.client broker.sys_* plugins.loaded* plugins.etc_dir`

// keyPatterns compiles a list of patterns. suffix is an expression for what may follow one.
func keyPatterns(list, suffix string) func() *regexp.Regexp {
	return sync.OnceValue(func() *regexp.Regexp {
		wildcards := replace(`\*\*`, `.*`, `\*`, `[^.=]*`)
		return regexp.MustCompile(`^(` + wildcards(strings.Join(strings.Fields(regexp.QuoteMeta(list)), "|")) + `)` + suffix)
	})
}

const orBelow = `(\.|$)`

var (
	isDefault5, isTuning5 = keyPatterns(defaults5, `$`), keyPatterns(tuning5, orBelow)
	isMinor5, isMajor5    = keyPatterns(minor5, orBelow), keyPatterns(major5, orBelow)
	isEarlierKey5         = keyPatterns(earlierKeys5, orBelow)

	erlangTuning    = left("they tune Erlang, or parts of EMQX that Lacewing does not have", "")
	ignoredByEMQX   = left("keys of earlier releases, which EMQX 5 ignores too", "")
	unknownSection  = left("EMQX 5 and 6 have no such section, so they ignore it too", "check its spelling")
	unknownVariable = left("EMQX 5.8 has no such key, so it ignores the variable too", "check its spelling")
	unknownKey      = missing("Lacewing does not know this key in this place, and it may restrict clients", "correct the key, or remove it")
	misplacedGuard  = missing("this looks like a misspelled or misplaced restriction, which would have no effect", "correct its name or the braces around it")
	noEquivalent    = left("keys that have no equivalent", "")
	noFlappingBans  = left("clients that reconnect frequently are not banned", "find them with lacewing ctl alerts, and ban them with lacewing ctl banned add")
	lostSetting     = missing("Lacewing has no equivalent, and the setting affects access, messages or the cluster", "remove the setting")
)

// reportUnread adds a row for each key that nothing has read, unless it has EMQX's default.
func (v *reader5) reportUnread() {
	for name, section := range v.config {
		skipDisabled(name, section)
	}
	walkLeaves("", map[string]any(v.config), func(path string, l *leaf) {
		key, text := path, strings.ReplaceAll(l.text(), " ", "")
		levels := strings.SplitN(path, ".", 3)
		if len(levels) == 3 && levels[0] == "zones" {
			key = levels[2]
		}
		if l.read {
			return
		}
		switch stray := findStraySection(key); {
		case stray != "":
			v.list(inventory.Settings, strings.TrimSuffix(path, key)+stray, misplacedGuard)
		case inListenerOrBackend().MatchString(key) && isMisspelledGuard(lastLevel(key)):
			v.list(inventory.Settings, path, misplacedGuard)
		case isEarlierKey5().MatchString(key), lastLevel(key) == "allow_anonymous":
			v.list(inventory.Settings, path, ignoredByEMQX)
		case !slices.Contains(roots5, levels[0]):
			v.list(inventory.Settings, levels[0], unknownSection)
		case slices.Contains(isOff, text) && !isDefault5().MatchString(key+"=true"), isDefault5().MatchString(key + "=" + text):
		case strings.HasPrefix(key, "flapping_detect."):
			v.list(inventory.Settings, strings.TrimSuffix(path, key)+"flapping_detect", noFlappingBans)
		case isTuning5().MatchString(key):
			v.list(inventory.Settings, isTuning5().FindStringSubmatch(key)[1], erlangTuning)
		case isMinor5().MatchString(key) && !isMajor5().MatchString(key):
			v.list(inventory.Settings, path, noEquivalent)
		case v.isHarmlessVariable(path):
			v.list(inventory.Settings, v.sourceOf(path), unknownVariable)
		case inListenerOrBackend().MatchString(key) && !untranslated5().MatchString(key):
			v.list(inventory.Settings, path, unknownKey)
		default:
			v.list(inventory.Settings, path, lostSetting)
		}
	})
}

// offByDefault matches the objects that have no effect unless their key enable is true.
var offByDefault = keyPatterns(`authentication**.ssl authorization.**.ssl connectors.**.ssl bridges.**.ssl flapping_detect zones.*.flapping_detect
	psk_authentication file_transfer slow_subs prometheus.push_gateway statsd`, `$`)

// skipDisabled marks everything in the disabled objects at and below path as read.
func skipDisabled(path string, v any) {
	if list, isList := v.([]any); isList {
		for i, e := range list {
			skipDisabled(path+"."+strconv.Itoa(i+1), e)
		}
	}
	o := asObject(v)
	flags := object{"enable": peek(o["enable"]), "enabled": peek(o["enabled"])}
	switch {
	case !flags.isEnabled():
		o.skip()
	case offByDefault().MatchString(path) && !flags.is("enable"):
		o.skipUnused()
	default:
		for name, e := range o {
			skipDisabled(path+"."+name, e)
		}
	}
}

// skipUnused marks the fields of an object that has no effect as read, except those that may have been meant to give it one.
func (o object) skipUnused() {
	for name := range o {
		if !isMisspelledGuard(name) {
			o.skip(name)
		}
	}
}
