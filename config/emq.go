package config

import (
	"cmp"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Release is the line of EMQ releases that a file or a variable was written for.
type Release string

// The releases that are told apart. Own is what was written for Lacewing, or could
// have been.
const (
	Own      Release = ""
	Release2 Release = "2.3" // 2.0 to 2.3
	Release3 Release = "3.0" // 3.0 to 3.2
)

// foreign are keys of EMQ's files that have no meaning here: they set the Erlang
// machine, its sockets and files, ways to find a cluster, or features that Lacewing
// does in another way. A configuration that is brought along may keep them; they are
// named in a notice. * stands for one level, a last ** for all that follow.
var foreign = patterns(`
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
	auth.http.acl_nomatch prometheus.collector.* template.** web.hook.**
	coap.** lwm2m.** mqtt.sn.** stomp.** psk.**`)

// besides are keys that mean something else here than in EMQ: they have no effect where
// a file or variable of EMQ sets them. Its procmem_high_watermark is about one process of
// the Erlang machine.
var besides = patterns(`os_mon.procmem_high_watermark`)

func patterns(list string) (out [][]string) {
	for s := range strings.FieldsSeq(list) {
		out = append(out, strings.Split(s, "."))
	}
	return out
}

// among reports whether name fits one of the patterns.
func among(patterns [][]string, name string) bool {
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

// meaningless reports whether name is a key of EMQ that has no effect here, when a layer
// for that release sets it.
func meaningless(name string, release Release) bool {
	return among(foreign, name) || among(foreign, present(name)) || release != Own && among(besides, name)
}

// oldNames are the names that keys had in EMQ 2.0 and 2.1, and in early releases of 3.0:
// the beginning of a name to what stands in its place. Their durations are seconds where
// they have no unit.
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

// present returns the name that a key of an early release has today, and name itself for
// all others.
func present(name string) string {
	for _, o := range oldNames {
		if rest, ok := strings.CutPrefix(name, o.old); ok && (rest == "" || rest[0] == '.') {
			return o.now + rest
		}
	}
	return name
}

// credential takes the lines of EMQ 2.0 that are a name and its password:
// auth.username.pump = secret, auth.client.pump = secret.
func (l *loader) credential(origin Origin, source, name, text string) bool {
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

// inSeconds are the durations that 2.0 and 2.1 wrote as a number of seconds under a name
// that the key still has.
var inSeconds = []string{"mqtt.session.retry_interval", "mqtt.session.await_rel_timeout", "reloader.interval"}

// emqValue says in today's terms what a value means that was written for a release of
// EMQ. key is canonical.
func emqValue(release Release, key, text string) (value, notice string) {
	last := key[strings.LastIndexByte(key, '.')+1:]
	switch {
	case text == "infinity" && last == "max_mqueue_len":
		return "0", ""
	case release == Release2 && last == "acl_nomatch" && text == "deny" && strings.HasPrefix(key, "auth."):
		return "deny_all", "" // to clients without rules as well
	case key == "cluster.discovery" && slices.Contains([]string{"mcast", "etcd", "k8s"}, text):
		return "manual", "cluster.discovery = " + text + " does not exist here, so the node looks for no others: static and dns do, and dns suits Kubernetes"
	case release == Release2 && last == "rate_limit":
		// Burst and rate, in kilobytes: 100,10.
		burst, rate, both := strings.Cut(text, ",")
		if b, err := parseBytes(burst); err == nil && both && b < 1<<20 {
			if r, err := parseBytes(rate); err == nil && r < 1<<20 {
				return strings.TrimSpace(rate) + "KB," + strings.TrimSpace(burst) + "KB", ""
			}
		}
	}
	return text, ""
}

// wordsOf are keys that stand in every file of a release as it was shipped, and that
// nobody writes for Lacewing.
var wordsOf = map[string]Release{
	"mqtt.plugins.loaded_file": Release2, "mqtt.plugins.etc_dir": Release2,
	"plugins.loaded_file": Release3, "plugins.etc_dir": Release3,
}

// releaseOf tells by its name and its keys which release a file was written for. shipped
// is true for a whole file of EMQ: what it does not name does not exist there.
func releaseOf(path string, lines []line) (r Release, shipped bool) {
	for _, l := range lines {
		if of := wordsOf[l.key]; of != Own {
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

// platform are the places that EMQ's files name as {{ platform_etc_dir }} before they are
// installed.
var platform = strings.NewReplacer(
	"{{ platform_etc_dir }}", "etc", "{{ platform_data_dir }}", "data", "{{ platform_log_dir }}", "log",
	"{{ platform_plugins_dir }}", "plugins", "{{ platform_lib_dir }}", "lib", "{{ platform_bin_dir }}", "bin")

// unnamed closes the listeners that a whole file of EMQ does not name, as they are closed
// there: who took the line of plain TCP out meant it.
func (l *loader) unnamed(source string) {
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
	l.notices = append(l.notices, source+": listeners that it does not name are closed: "+strings.Join(closed, ", "))
}

// shippedCookies are those of EMQ's files, which everybody knows.
var shippedCookies = []string{"emq_dist_cookie", "emqsecretcookie", "emqxsecretcookie"}

// finish says what follows from all layers together.
func (l *loader) finish(c *Config) {
	if e := l.set["node.cookie"]; slices.Contains(shippedCookies, e.value.raw) {
		l.notices = append(l.notices, e.source+": node.cookie is the one that EMQ ships, which everybody knows: who reaches the cluster port is let in")
	}
	if _, set := l.set["compat.release"]; !set && l.brought != Own && c.Has("compat.release") {
		l.put(OriginFile, l.by, "compat.release", string(l.brought))
		c.guessed = l.brought
	}
	if len(l.without) > 0 {
		slices.Sort(l.without)
		l.notices = append(l.notices, "settings of EMQ without a meaning here: "+strings.Join(slices.Compact(l.without), ", "))
	}
	c.notices = l.notices
}

// bare is the unit of a duration without one, 0 where a unit is needed.
func (l *loader) bare(tg target, name string) time.Duration {
	var seconds time.Duration
	if present(name) != name || l.release == Release2 && slices.Contains(inSeconds, name) {
		seconds = time.Second
	}
	return cmp.Or(l.bareUnit(tg), seconds)
}

// emqPrefixes begin the variables by which EMQ's images are configured.
var emqPrefixes = []struct {
	prefix  string
	release Release
}{{"EMQX_", Release3}, {"EMQ_", Release2}}

// ofImage reports whether such a variable has set the value.
func (e entry) ofImage() bool {
	return e.origin == OriginEnvironment && (strings.HasPrefix(e.source, "EMQX_") || strings.HasPrefix(e.source, "EMQ_"))
}

// imageNames are variables of the images that are named otherwise than their key.
var imageNames = map[string]string{
	"LOADED_PLUGINS": "plugins.loaded", "ADMIN_PASSWORD": "dashboard.default_user.password",
	"NODE_NAME": "node.name", "NODE_COOKIE": "node.cookie", "LOG_LEVEL": "log.level", "MAX_PACKET_SIZE": "mqtt.max_packet_size",
	"TCP_PORT": "listener.tcp.external", "SSL_PORT": "listener.ssl.external", "HTTP_PORT": "listener.ws.external",
	"HTTPS_PORT": "listener.wss.external", "DASHBOARD_HTTP_PORT": "dashboard.listener.http",
}

// emqEnviron reads the variables that EMQ's images take. An unknown one is no fault, because
// the images ignore it and other programs use such names. A near miss gets a notice.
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
			given["NODE__NAME"] = name + "@" + host // as the image puts it together
		}
		for _, rest := range sortedKeys(given) {
			key, ok := imageNames[rest]
			if !ok {
				key = l.table.variableKey(rest)
			}
			if _, known := l.find(key); known {
				l.put(OriginEnvironment, p.prefix+rest, key, given[rest])
				l.brought, l.by = p.release, p.prefix+"..."
			} else if near := l.table.nearMiss(rest, sortedKeys(imageNames)...); near != "" && near != key {
				l.noteNearMiss(p.prefix+rest, variableName(p.prefix, near))
			} else if strings.Contains(rest, "__") {
				l.without = append(l.without, p.prefix+rest)
			}
		}
	}
}

// GuessedRelease returns the release that compat.release has because of EMQ's files or
// variables; guessed is false where nothing or somebody has set it.
func (c *Config) GuessedRelease() (r Release, guessed bool) { return c.guessed, c.guessed != Own }

// WithoutGuess returns a snapshot of the layers that Load read in which such files and
// variables do not decide about compat.release.
func (c *Config) WithoutGuess() *Config {
	if c.guessed == Own {
		return c
	}
	set := maps.Clone(c.base)
	delete(set, "compat.release")
	return &Config{table: c.table, set: set, base: set, file: c.file, notices: c.notices}
}
