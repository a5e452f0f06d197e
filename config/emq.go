package config

import (
	"cmp"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

// ReleaseKey selects the release of EMQ that a node emulates.
const ReleaseKey = "compat.release"

// Release is the series of EMQ releases that a file or variable was written for.
type Release string

// The release series. Own is for configuration that is not recognizably from EMQ.
const (
	Own      Release = ""
	Release2 Release = "2.3" // 2.0 to 2.3
	Release3 Release = "3.0" // 3.0 to 3.2
	Release4 Release = "4.4"
	Release5 Release = "5.8"
)

// ignoredEMQKeys are the EMQ keys that have no effect in Lacewing. They configure the Erlang VM, its sockets and log
// files, unsupported discovery methods, or features that Lacewing implements differently. A migrated configuration may
// keep them, and a notice lists them. In these patterns, * matches one level and a final ** matches the rest of the
// name.
var ignoredEMQKeys = patterns(`
	node.process_limit node.max_ports node.async_threads node.dist_buffer_size
	node.max_ets_tables node.global_gc_interval node.fullsweep_after node.crash_dump
	node.proto_dist node.ssl_dist_optfile node.dist_net_ticktime node.dist_listen_min
	node.dist_listen_max node.heartbeat node.kernel_poll node.smp node.max_clients
	cluster.autoheal cluster.dns.app cluster.mcast.** cluster.etcd.** cluster.k8s.** cluster.proto_dist
	cluster.multicast
	rpc.** log.to log.dir log.file log.chars_limit log.rotation.** log.max_log.** log.sasl
	log.single_line log.formatter log.*.file log.*.size log.*.count log.primary_log_level log.syslog.** log.syslog
	log.console log.crash log.error.redirect log.extra_file.**
	listener.*.*.send_timeout listener.*.*.send_timeout_close
	listener.*.*.buffer listener.*.*.tune_buffer
	listener.*.*.nodelay listener.*.*.reuseaddr listener.*.*.active_n listener.*.*.high_watermark
	listener.*.*.dhfile listener.*.*.secure_renegotiate listener.*.*.reuse_sessions
	listener.*.*.honor_cipher_order
	listener.*.*.compress listener.*.*.deflate_opts.** listener.*.*.access
	listener.*.*.max_frame_size listener.*.*.idle_timeout listener.*.*.psk_ciphers psk_file
	zone.*.force_shutdown_policy zone.*.enable_flapping_detect zone.*.sub_buffer_size
	flapping_** zone.*.flapping_threshold zone.*.flapping_banned_expiry_interval zone.*.flapping_expiry_interval
	mqtt.plugins.** plugins.etc_dir plugins.loaded_file plugins.expand_plugins_dir
	mqtt.response_topic_prefix broker.enable_session_registry
	broker.session_locking_strategy broker.shared_dispatch_ack_enabled broker.route_batch_clean
	broker.route_lock_type broker.perf.** sysmon.** bridge.** mqtt.bridge.** mqtt.pubsub.**
	mqtt.session.force_gc_count mqtt.conn.force_gc_count mqtt.conn.force_gc_policy mqtt.session.collect_interval
	zone.*.force_gc_policy acl_cache.** mqtt.module.**
	management.listener.*.backlog management.listener.*.send_timeout management.listener.*.send_timeout_close
	management.listener.*.dhfile management.listener.*.secure_renegotiate
	management.listener.*.reuse_sessions management.listener.*.honor_cipher_order
	management.listener.*.inet6 management.listener.*.ipv6_v6only management.application.default_secret
	dashboard.api.providers dashboard.listener.*.dhfile dashboard.listener.*.secure_renegotiate
	dashboard.listener.*.reuse_sessions dashboard.listener.*.honor_cipher_order
	dashboard.listener.*.inet6 dashboard.listener.*.ipv6_v6only
	listener.api.mgmt.* emqx_stats.enable
	auth.http.request.retry_times auth.http.request.retry_interval auth.http.request.retry_backoff
	prometheus.collector.* template.** web.hook.**
	coap.** lwm2m.** mqtt.sn.** stomp.** psk.**`)

// conflictingEMQKeys mean something different in EMQ, so they are ignored in EMQ files and variables. EMQ's
// procmem_high_watermark applies to a single Erlang process, and its auth.http.acl_nomatch has no effect.
var conflictingEMQKeys = patterns(`os_mon.procmem_high_watermark auth.http.acl_nomatch`)

func patterns(list string) (out [][]string) {
	for s := range strings.FieldsSeq(list) {
		out = append(out, strings.Split(s, "."))
	}
	return out
}

// matchesAny reports whether name matches one of the patterns.
func matchesAny(patterns [][]string, name string) bool {
	levels := strings.Split(name, ".")
next:
	for _, f := range patterns {
		for i, l := range f {
			if prefix, all := strings.CutSuffix(l, "**"); all && i < len(levels) && strings.HasPrefix(levels[i], prefix) {
				return true
			}
			if i >= len(levels) || l != "*" && l != levels[i] {
				continue next
			}
		}
		if len(f) == len(levels) {
			return true
		}
	}
	return false
}

// isIgnoredEMQKey reports whether name is an EMQ key that has no effect when a source for that release sets it.
func isIgnoredEMQKey(name string, release Release) bool {
	return matchesAny(ignoredEMQKeys, name) || matchesAny(ignoredEMQKeys, currentName(name)) || release != Own && matchesAny(conflictingEMQKeys, name)
}

// oldNames maps the key prefixes of EMQ 2.0, 2.1 and early 3.0 releases to their current form. Under these names, a
// duration without a unit is in seconds.
var oldNames = []struct{ old, now string }{
	{"mqtt.listener.tcp", "listener.tcp.external"},
	{"mqtt.listener.ssl", "listener.ssl.external"},
	{"mqtt.listener.https", "listener.wss.external"},
	{"mqtt.listener.http", "listener.ws.external"},
	{"mqtt.queue.qos0", "mqtt.mqueue.store_qos0"},
	{"mqtt.queue", "mqtt.mqueue"},
	{"mqtt.mqueue_type", "mqtt.mqueue.type"},
	{"mqtt.mqueue_priorities", "mqtt.mqueue.priority"},
	{"mqtt.client_idle_timeout", "mqtt.client.idle_timeout"},
	{"mqtt.session.expired_after", "mqtt.session.expiry_interval"},
	{"mqtt.module.retainer.expired_after", "retainer.expiry_interval"},
	{"mqtt.module.retainer", "retainer"},
	{"mqtt.module.presence", "module.presence"},
	{"module.retainer.expired_after", "retainer.expiry_interval"},
	{"module.retainer", "retainer"},
	{"retainer.expired_after", "retainer.expiry_interval"},
	{"cluster.id", "cluster.name"},
}

// currentName returns the current name of a key from an early EMQ release. Other names are returned unchanged.
func currentName(name string) string {
	for _, o := range oldNames {
		if rest, ok := strings.CutPrefix(name, o.old); ok && (rest == "" || rest[0] == '.') {
			return o.now + rest
		}
	}
	return name
}

// putOldCredential handles the EMQ 2.0 syntax in which the key contains a username or client ID and the value is its
// password, as in "auth.username.pump = secret". It reports whether name has that form.
func (l *loader) putOldCredential(origin Origin, source, name, text string) bool {
	for _, of := range []struct{ old, now, field string }{{"auth.username.", "auth.user.", "username"}, {"auth.client.", "auth.client.", "clientid"}} {
		who, ok := strings.CutPrefix(name, of.old)
		if !ok || l.release != Release2 || strings.Contains(who, ".") {
			continue
		}
		n := 1
		for ; ; n++ {
			if _, taken := l.set[of.now+strconv.Itoa(n)+"."+of.field]; !taken {
				break
			}
		}
		l.put(origin, source, of.now+strconv.Itoa(n)+"."+of.field, who)
		l.put(origin, source, of.now+strconv.Itoa(n)+".password", text)
		return true
	}
	return false
}

// plainDurations are the durations that EMQ's files give as a plain number under a name that is still current, with
// the unit of that number.
var plainDurations = map[Release]map[string]time.Duration{
	Release2: {
		"mqtt.session.retry_interval":    time.Second,
		"mqtt.session.await_rel_timeout": time.Second,
		"reloader.interval":              time.Second,
	},
	Release3: {
		"statsd.interval": time.Millisecond,
	},
}

// emqValue converts a value written for an EMQ release to the value that means the same in Lacewing. key must be
// canonical.
func emqValue(release Release, key, text string) (value, notice string) {
	last := key[strings.LastIndexByte(key, '.')+1:]
	switch {
	case text == "infinity" && last == "max_mqueue_len":
		return "0", ""
	case release == Release2 && last == "acl_nomatch" && text == "deny" && strings.HasPrefix(key, "auth."):
		return "deny_all", "" // EMQ 2.x also denied clients that have no rules
	case key == "cluster.discovery" && slices.Contains([]string{"mcast", "etcd", "k8s"}, text):
		return "manual", "cluster.discovery = " + text + " is not supported, so the node does not discover other nodes; use static, or dns on Kubernetes"
	case release == Release2 && last == "rate_limit":
		// EMQ 2.x gives the burst first and then the rate, both in kilobytes: 100,10.
		burst, rate, both := strings.Cut(text, ",")
		if b, err := parseBytes(burst); err == nil && both && b < 1<<20 {
			if r, err := parseBytes(rate); err == nil && r < 1<<20 {
				return strings.TrimSpace(rate) + "KB," + strings.TrimSpace(burst) + "KB", ""
			}
		}
	}
	return text, ""
}

// releaseMarkers are keys that appear in every main file that a release shipped, and never in a file written for
// Lacewing.
var releaseMarkers = map[string]Release{
	"mqtt.plugins.loaded_file": Release2, "mqtt.plugins.etc_dir": Release2,
	"plugins.loaded_file": Release3, "plugins.etc_dir": Release3,
}

// releaseOf determines from a file's name and keys which release it was written for. shipped is true if the file is a
// complete EMQ main file, in which an omitted listener is a disabled one.
func releaseOf(path string, lines []line) (r Release, shipped bool) {
	for _, l := range lines {
		if of := releaseMarkers[l.key]; of != Own {
			r, shipped = of, true
		}
	}
	name := strings.ToLower(filepath.Base(path))
	switch {
	case r != Own:
	case strings.HasPrefix(name, "emqx"):
		r = Release3
	case strings.HasPrefix(name, "emq"):
		r = Release2
	}
	return r, shipped
}

// platform expands the directory placeholders that EMQ's files contain before they are installed.
var platform = strings.NewReplacer(
	"{{ platform_etc_dir }}", "etc", "{{ platform_data_dir }}", "data", "{{ platform_log_dir }}", "log",
	"{{ platform_plugins_dir }}", "plugins", "{{ platform_lib_dir }}", "lib", "{{ platform_bin_dir }}", "bin")

// disableUnlistedListeners turns off the default listeners that a complete EMQ main file omits, as EMQ does. An
// operator who removed the plain TCP listener from the file does not want it open.
func (l *loader) disableUnlistedListeners(source string) {
	var closed, named []string
	for _, name := range []string{"tcp.external", "tcp.internal", "ssl.external", "ws.external", "wss.external"} {
		key := "listener." + name
		if _, is := l.set[key]; is {
			named = append(named, key)
		} else {
			closed = append(closed, key)
		}
	}
	if len(named) == 0 || len(closed) == 0 {
		return
	}
	for _, key := range closed {
		l.put(OriginFile, source, key, "off")
	}
	l.notices = append(l.notices, source+": these listeners are disabled because the file does not list them: "+strings.Join(closed, ", "))
}

// shippedCookies are the publicly known cookies in EMQ's default files.
var shippedCookies = []string{"emq_dist_cookie", "emqsecretcookie", "emqxsecretcookie"}

// finish derives the values and notices that depend on all layers together.
func (l *loader) finish(c *Config) {
	if e := l.set["node.cookie"]; slices.Contains(shippedCookies, e.value.raw) {
		l.notices = append(l.notices, e.source+": node.cookie is EMQ's publicly known default, so anyone who can reach the cluster port can join the cluster; set your own")
	}
	if _, set := l.set[ReleaseKey]; !set && c.Has(ReleaseKey) {
		source := l.emqSource
		c.guessed, c.guessedWithoutEMQX5 = l.emqRelease, l.emqRelease
		if l.emqx5 != "" {
			c.guessed, source = Release5, l.emqx5
		}
		if c.guessed != Own {
			l.put(OriginFile, source, ReleaseKey, string(c.guessed))
		}
	}
	if len(l.ignored) > 0 {
		slices.Sort(l.ignored)
		l.notices = append(l.notices, "ignoring EMQ settings that have no effect in Lacewing: "+strings.Join(slices.Compact(l.ignored), ", "))
	}
	c.notices = l.notices
}

// defaultUnit returns the unit of a duration that is written as a plain number, or 0 if a unit is required.
func (l *loader) defaultUnit(tg target, name string) time.Duration {
	unit := plainDurations[l.release][name]
	if currentName(name) != name {
		unit = time.Second
	}
	return cmp.Or(l.displayedUnit(tg), unit)
}

// emqPrefixes are the prefixes of the environment variables that configure EMQ's container images.
var emqPrefixes = []struct {
	prefix  string
	release Release
}{{"EMQX_", Release3}, {"EMQ_", Release2}}

// fromImageVariable reports whether a variable of EMQ's container images set the value.
func (e entry) fromImageVariable() bool {
	return e.origin == OriginEnvironment && (strings.HasPrefix(e.source, "EMQX_") || strings.HasPrefix(e.source, "EMQ_"))
}

// imageNames maps the image variables whose names do not follow from their keys.
var imageNames = map[string]string{
	"LOADED_PLUGINS": "plugins.loaded", "ADMIN_PASSWORD": "dashboard.default_user.password",
	"NODE_NAME": "node.name", "NODE_COOKIE": "node.cookie", "LOG_LEVEL": "log.level", "MAX_PACKET_SIZE": "mqtt.max_packet_size",
	"TCP_PORT": "listener.tcp.external", "SSL_PORT": "listener.ssl.external", "HTTP_PORT": "listener.ws.external",
	"HTTPS_PORT": "listener.wss.external", "DASHBOARD_HTTP_PORT": "dashboard.listener.http",
}

// emqEnviron reads the variables of EMQ's container images. An unknown variable is not an error, because the images
// ignore it and other programs use similar names, unless it restricts access. A likely misspelling causes a notice.
func (l *loader) emqEnviron(vars []string) {
	defer func() { l.release = Own }()
	for _, p := range slices.Backward(emqPrefixes) {
		l.release = p.release
		given := map[string]string{}
		for _, v := range vars {
			name, text, _ := strings.Cut(v, "=")
			if rest, ok := strings.CutPrefix(name, p.prefix); ok && !isServiceVariable(rest, text) {
				given[rest] = text
			}
		}
		if name, host := given["NAME"], given["HOST"]; name != "" && host != "" && !strings.HasPrefix(name, "/") && given["NODE__NAME"] == "" {
			given["NODE__NAME"] = name + "@" + host // as the image's entry point does
		}
		for _, rest := range sortedKeys(given) {
			key, ok := imageNames[rest]
			if !ok {
				key = l.table.variableKey(rest)
			}
			_, known := l.find(key)
			if known && key != TrustUsernamesKey { // EMQ lacks that key; the manual shows this variable, so it must stay
				l.emqRelease, l.emqSource = p.release, p.prefix+"..."
			}
			if p.release == Release3 && l.putLaterVariable(rest, key, given) {
				continue
			}
			if known {
				l.put(OriginEnvironment, p.prefix+rest, key, given[rest])
			} else if p.release == Release3 && restrictsAccess(rest, given[rest]) {
				l.fault(p.prefix+rest, "", "this variable restricts access in EMQX, but has no effect in Lacewing; "+
					"set the corresponding key instead (see lacewing config reference, or run lacewing migrate), and remove the variable; for EMQX 5, see "+EMQX5Key)
			} else if near := l.table.nearMiss(rest, sortedKeys(imageNames)...); near != "" && near != key {
				l.noteNearMiss(p.prefix+rest, variableName(p.prefix, near))
			} else if strings.Contains(rest, "__") || rest == "SECURITY_PROFILE" {
				l.ignored = append(l.ignored, p.prefix+rest)
			}
		}
	}
}

// GuessedRelease returns the value of compat.release that was inferred from EMQ's files and variables, and the one that follows if the
// variables of EMQX 5 do not count. Both are Own if the key was set explicitly.
func (c *Config) GuessedRelease() (guessed, withoutEMQX5 Release) {
	return c.guessed, c.guessedWithoutEMQX5
}
