package emq

import (
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/internal/spelling"
)

// This file recognizes the mistakes in a configuration of EMQX 5 that would leave a node more open than its author meant.

var (
	// guardSections5 are the sections that restrict clients, and guardKeys5 the keys in a listener or backend that do.
	guardSections5 = strings.Fields(`authentication authorization listeners exhook flapping_detect psk_authentication`)
	guardKeys5     = strings.Fields(`enable bind zone verify cacertfile fail_if_no_peer_cert enable_crl_check verify_peer_ext_key_usage verify_claims
		precondition user_id_type access_rules mountpoint enable_authn authentication peer_cert_as_username peer_cert_as_clientid`)
)

// resembles reports whether a name is one of names, or a slip of the pen away from one.
func resembles(name string, names ...string) bool {
	return len(name) < 50 && slices.ContainsFunc(names, func(other string) bool {
		return spelling.Distance(strings.ToLower(name), other) <= min(1+len(other)/10, 2)
	})
}

func isMisspelledGuard(name string) bool {
	return resembles(name, guardKeys5...) && !slices.Contains(guardKeys5, name)
}

// isStraySection reports whether a section that restricts clients has a wrong name, or lies inside another section.
func isStraySection(name string, depth int) bool {
	return name != "listener" && resembles(name, guardSections5...) && (depth > 0 || !slices.Contains(guardSections5, name))
}

// hasOwnLogins matches the sections in which the name authentication is in its place.
var hasOwnLogins = keyPatterns(`actions connectors bridges`, orBelow)

// findStraySection returns the beginning of a key up to such a section, or "".
func findStraySection(key string) string {
	levels := strings.Split(key, ".")
	for depth, name := range levels[:len(levels)-1] {
		isOfAPI := resembles(name, "listeners") && defaultPorts5[levels[depth+1]] == "" // such as dashboard.listeners.http
		if isStraySection(name, depth) && !isOfAPI && !hasOwnLogins().MatchString(key) {
			return strings.Join(levels[:depth+1], ".")
		}
	}
	return ""
}

var (
	// inListenerOrBackend matches the keys of the objects of which the translation knows all keys: it reads them, or they are in
	// untranslated5 or a list of v5_unread.go.
	inListenerOrBackend = keyPatterns(`listeners.*.*.* authentication.* authorization.sources.*.*`, orBelow)
	untranslated5       = keyPatterns(`**rate **burst **.limiter **.websocket **.partial_chain **.managed_certs`, orBelow)
)

// isHarmlessVariable reports whether a variable of its own sets a key that EMQX does not have, and that does not look like a
// restriction. EMQX ignores such a variable, whereas the same key in a file prevents its start.
func (v *reader5) isHarmlessVariable(path string) bool {
	return inListenerOrBackend().MatchString(path) && !untranslated5().MatchString(path) &&
		slices.ContainsFunc(v.variables, func(e variable5) bool { return strings.Join(e.path, ".") == path }) &&
		!slices.ContainsFunc(strings.Split(path, ".")[1:], func(name string) bool { return resembles(name, guardKeys5...) })
}

var (
	// hasAnyValue matches the keys whose names are the user's own, and those whose values decide nothing about clients.
	hasAnyValue = keyPatterns(`**.body **.headers **.args **.verify_claims.* **.mqueue_priorities node log gateway sources rewrite exhook
		plugins listeners.quic`, orBelow)
	mayBeEmpty = keyPatterns(`actions connectors bridges rule_engine api_key cluster.name cluster.dns dashboard.bootstrap_users_file dashboard.default_*
		**.mountpoint **.username **.password **.sentinel **.precondition **.bootstrap_file **.rules **.response_information **.cacertfile
		**.certfile **.keyfile **.ciphers **.server_name_indication **.verify_peer_ext_key_usage **.ocsp **.check_origins **.proxy_*_header`, orBelow)

	booleans5 = []string{"true", "false"}
	// choices5 has the values of the keys that the translation compares with one word, so that any other would count as its opposite.
	choices5 = map[string][]string{
		"enable": booleans5, "enabled": booleans5, "enable_crl_check": booleans5, "check_origin_enable": booleans5, "use_jwks": booleans5,
		"enable_authn": {"true", "false", "quick_deny_anonymous"}, "verify": {"verify_peer", "verify_none"},
		"user_id_type": {"username", "clientid"}, "bootstrap_type": {"plain", "hash"},
	}
)

const emptyValue = "the value is empty; give it a value, or remove the setting"

// rejectInvalidValues prevents the start if the translation has taken an empty or unknown value for a key's default, which is
// usually the most permissive value. Compose makes an empty variable of an undefined one.
func (v *reader5) rejectInvalidValues() {
	walkLeaves("", map[string]any(v.config), func(path string, l *leaf) {
		switch choices := choices5[lastLevel(path)]; {
		case !l.read, hasAnyValue().MatchString(path):
		case choices != nil && !slices.Contains(choices, l.text()):
			v.start.fault(v.sourceOf(path), printable(path), "the value is not one of "+strings.Join(choices, ", "))
		case l.value == "" && !mayBeEmpty().MatchString(path) && !isTuning5().MatchString(path):
			v.start.fault(v.sourceOf(path), printable(path), emptyValue)
		}
	})
}
