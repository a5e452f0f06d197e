package emq

import (
	"strconv"
	"strings"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
	"github.com/lacewing-mqtt/lacewing/config"
)

// key4 is an EMQX 4 key that has another name in Lacewing, or no equivalent. Keys that are not listed have the same
// name as in EMQ X 3.
type key4 struct {
	config.KeyOfEMQX4 // Ours is empty if there is no equivalent
	// matters marks a key without an equivalent that the plan must point out, unless its value is off.
	matters bool
	// restricts marks such a key if it makes EMQX reject something that a node would allow.
	restricts bool
}

// keys4 is also the source of the tables in docs/reference/migration-keys.md. The first matching entry applies.
var keys4 = func() (all []key4) {
	for _, k := range config.RenamedInEMQX4() {
		all = append(all, key4{KeyOfEMQX4: k})
	}
	for _, k := range unsupported4 {
		all = append(all, key4{config.KeyOfEMQX4{Theirs: k.theirs, Note: k.note}, k.matters, k.restricts})
	}
	return all
}()

var unsupported4 = []struct {
	theirs, note       string
	matters, restricts bool
}{
	{theirs: "zone.*.rate_limit.conn_bytes_in", note: "byte rates are limited per listener, with rate_limit", matters: true},
	{theirs: "acl_order", note: "access rules are checked in the authentication order, with acl.conf last", matters: true, restricts: true},
	{theirs: "mqtt.exclusive_subscription", note: "exclusive subscriptions are not supported", matters: true},
	{theirs: "auth.mongo.srv_record", note: "list the servers, or use a mongodb+srv:// URL instead", matters: true},
	{theirs: "zone.*.quota.**", note: "delivery quotas are not supported", matters: true},
	{theirs: "zone.*.bypass_auth_plugins", note: "set the zone's enable_authn and allow_anonymous instead", matters: true},
	{theirs: "zone.*.enable_flapping_detect", note: "clients that reconnect frequently are not banned", matters: true},
	{theirs: "listener.*.*.peer_cert_as_clientid", note: "use peer_cert_as_username with use_username_as_clientid instead", matters: true},
	{theirs: "listener.*.*.key_password", note: "encrypted private keys are not supported", matters: true},
	{theirs: "listener.*.*.enable_crl_check", note: "lists of revoked certificates are not downloaded; set the listener's crlfile instead", matters: true},
	{theirs: "listener.*.*.verify_peer_ext_key_usage", note: "additional extended key usages cannot be required", matters: true},
	{theirs: "listener.*.*.enable_ocsp_stapling", note: "OCSP stapling is not supported", matters: true},
	{theirs: "listener.*.*.check_origin_enable", note: "the WebSocket Origin header is not checked", matters: true, restricts: true},
	{theirs: "module.rewrite.pub.**", note: "a rewrite rule applies to both publishing and subscribing", matters: true},
	{theirs: "module.rewrite.sub.**", note: "a rewrite rule applies to both publishing and subscribing", matters: true},
	{theirs: "web.hook.rule.client.connect.*", note: "the web hook has no such event", matters: true},
	{theirs: "web.hook.rule.client.connack.*", note: "the web hook has no such event", matters: true},
	{theirs: "auth.http.*.headers.*", note: "the headers of auth_req are sent with all requests", matters: true},

	{theirs: "auth.mnesia.as", note: "used only to tell usernames from client IDs during the migration"},
	{theirs: "modules.loaded_file", note: "used only to find the enabled modules during the migration"},
	{theirs: "mqtt.strict_mode", note: "packets are always validated"},
	{theirs: "zone.*.strict_mode", note: "packets are always validated"},
	{theirs: "listener.*.*.check_origins"},
	{theirs: "listener.*.*.allow_origin_absence"},
	{theirs: "listener.*.*.fail_if_no_subprotocol"},
	{theirs: "listener.*.*.supported_subprotocols"},
	{theirs: "listener.*.*.mqtt_piggyback"},
	{theirs: "listener.*.*.depth"},
	{theirs: "zone.*.conn_congestion.**"},
	{theirs: "auth.http.enable_pipelining"},
	{theirs: "auth.jwt.signature_format"},
	{theirs: "crl_cache_http_timeout"},
	{theirs: "crl_cache_refresh_interval"},
	{theirs: "alarm.**"},
}

func replace(pairs ...string) func(string) string { return strings.NewReplacer(pairs...).Replace }

func milliseconds(text string) string {
	if _, err := strconv.Atoi(text); err == nil {
		return text + "ms"
	}
	return text
}

// lookup4 returns the entry that matches an EMQX 4 key, and the key's name in Lacewing.
func lookup4(name string) (k key4, ours string, ok bool) {
	for _, k := range keys4 {
		if ours, ok := k.Rename(name); ok {
			return k, ours, true
		}
	}
	return key4{}, "", false
}

// unsupportedKey reports a key that has no equivalent in Lacewing.
func (r *reader) unsupportedKey(k key4, name, text string) {
	if !k.matters || text == "off" || text == "false" || text == "none" {
		r.list(inventory.Settings, family(name), notApplicable)
		return
	}
	f := left(k.Note, "check whether your clients depend on it")
	f.open = k.restricts
	r.list(inventory.Settings, name, f)
	if level := lastLevel(name); level == "enable_crl_check" || level == "verify_peer_ext_key_usage" || level == "peer_cert_as_clientid" {
		r.lostChecks = append(r.lostChecks, name)
	}
}
