package config

import (
	"net"
	"strings"

	"github.com/lacewing-mqtt/lacewing/internal/lazyregexp"
)

// EMQX 4 and 5 use the same prefix for their variables as EMQ X 3, with other keys. Ignoring one that restricts access
// would leave the node more open than its author intended, so each of those either takes effect or prevents the start.

// laterNames maps the variables of EMQX 4 and 5 that mean the same as a key. Their values may be enclosed in quotes.
var laterNames = map[string]string{
	"AUTHORIZATION__NO_MATCH": "mqtt.acl_nomatch", "AUTHORIZATION__DENY_ACTION": "acl_deny_action",
	"DASHBOARD__DEFAULT_USERNAME": "dashboard.default_user.login", "DASHBOARD__DEFAULT_PASSWORD": "dashboard.default_user.password",
	"API_KEY__BOOTSTRAP_FILE": "management.bootstrap_file", "MANAGEMENT__BOOTSTRAP_APPS_FILE": "management.bootstrap_file",
	defaultAppID: "management.bootstrap_app.id", defaultAppSecret: "management.bootstrap_app.secret",
}

const defaultAppID, defaultAppSecret = "MANAGEMENT__DEFAULT_APPLICATION__ID", "MANAGEMENT__DEFAULT_APPLICATION__SECRET"

// emqx5Prefixes begin the variables that only EMQX 5 has.
const emqx5Prefixes = `API_KEY__ AUTHORIZATION__ DASHBOARD__DEFAULT_USERNAME DASHBOARD__DEFAULT_PASSWORD DASHBOARD__LISTENERS__ LISTENERS__ ZONES__
	CLUSTER__DISCOVERY_STRATEGY NODE__ROLE NODE__DB_ROLE LOG__CONSOLE_HANDLER__ LOG__FILE_HANDLERS__ LOG__CONSOLE__LEVEL`

// putLaterVariable applies a variable of EMQX 4 or 5, given without its prefix, and reports whether it is one. key is the
// key that its name spells, and given holds all variables.
func (l *loader) putLaterVariable(variable, key string, given map[string]string) bool {
	source, text := "EMQX_"+variable, unquote(given[variable])
	for prefix := range strings.FieldsSeq(emqx5Prefixes) {
		if strings.HasPrefix(variable, prefix) {
			l.emqx5 = source
		}
	}
	switch {
	case key == "plugins.loaded" && strings.Contains(text, "auth_mnesia"):
		text = strings.NewReplacer("emqx_auth_mnesia", "emqx_auth_username,emqx_auth_clientid").Replace(text)
	case key == "cluster.static.seeds" && strings.HasPrefix(text, "["): // a list of HOCON
		text = strings.ReplaceAll(strings.TrimSuffix(text[1:], "]"), `"`, "")
	case variable == defaultAppSecret && (text == "public" || text == ""):
		l.notices = append(l.notices, source+" is ignored, because anyone could guess this secret")
		return true
	case variable == defaultAppSecret && given[defaultAppID] == "":
		l.put(OriginEnvironment, source, laterNames[defaultAppID], "admin")
		fallthrough
	case laterNames[variable] != "":
		key = laterNames[variable]
	default:
		key, text, _ = renameFromEMQX4(key, text)
	}
	_, known := l.find(key)
	if known {
		l.put(OriginEnvironment, source, key, text)
	}
	return known
}

var (
	// authVariable matches the variables that configure authentication or access rules, whatever their value is.
	authVariable = lazyregexp.New(`(^|__)AUTHENTICATION|^AUTHORIZATION($|__SOURCES)|^PSK_AUTHENTICATION|^AUTH__|^(AUTH|ACL)_ORDER$`)
	// harmlessAuthKeys are the keys of EMQX 4 below auth that only tune a connection or a hash.
	harmlessAuthKeys = patterns(`auth.http.timeout auth.http.connect_timeout auth.http.enable_pipelining auth.mnesia.password_hash auth.jwt.signature_format`)
	// restrictingVariable matches the variables that restrict clients unless they have an empty, false or disabled value.
	restrictingVariable = lazyregexp.New(`__(MOUNTPOINT|ACCESS_RULES(__\d+)?|VERIFY|FAIL_IF_NO_PEER_CERT|ENABLE_CRL_CHECK|VERIFY_PEER_EXT_KEY_USAGE|` +
		`PEER_CERT_AS_(USERNAME|CLIENTID)|USE_USERNAME_AS_CLIENTID|CHECK_ORIGIN_ENABLE)$`)
	clientSection  = lazyregexp.New(`^(LISTENERS?|ZONES?|MQTT|GATEWAY|DASHBOARD__LISTENERS)__`)
	listenerSwitch = lazyregexp.New(`^(DASHBOARD__LISTENERS__\w+?|LISTENERS__(?:TCP|SSL|WS|WSS)__DEFAULT)__(BIND|ENABLED?|ENABLE_AUTHN)$`)
	// wholeSection matches the variables whose value is a whole listener or zone, which may contain any of the above.
	wholeSection = lazyregexp.New(`^(LISTENERS|ZONES|MQTT|GATEWAY)(__[A-Z0-9_]+)?$`)
)

// restrictsAccess reports whether an unknown variable, given without its prefix, makes EMQX 4 or 5 reject or confine
// some clients.
func restrictsAccess(variable, text string) bool {
	variable, text = strings.ToUpper(variable), strings.ToLower(unquote(text))
	key := strings.ToLower(strings.ReplaceAll(variable, "__", "."))
	if m := listenerSwitch().FindStringSubmatch(variable); m != nil {
		host, _, _ := net.SplitHostPort(text) // a bare port has no host
		switch m[2] {
		case "BIND":
			return text == "0" || host != "" && !net.ParseIP(host).IsUnspecified()
		case "ENABLE_AUTHN":
			return text == "quick_deny_anonymous"
		}
		return text == "false"
	}
	switch {
	case authVariable().MatchString(variable):
		return !isIgnoredEMQKey(key, Release3) && !matchesAny(harmlessAuthKeys, key)
	case clientSection().MatchString(variable) && restrictingVariable().MatchString(variable):
		return !isPermissive[strings.Trim(text, `[]" `)]
	}
	return wholeSection().MatchString(variable) && strings.HasPrefix(text, "{")
}

var isPermissive = map[string]bool{"": true, "false": true, "off": true, "disabled": true, "verify_none": true, "allow all": true}

// unquote removes the quotes that EMQX 5 allows around the value of a variable.
func unquote(text string) string {
	if text = strings.TrimSpace(text); len(text) >= 2 && text[0] == '"' && text[len(text)-1] == '"' {
		return text[1 : len(text)-1]
	}
	return text
}
