package emq

import (
	"fmt"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/emq/internal/hocon"
	"github.com/lacewing-mqtt/lacewing/internal/lazyregexp"
)

const variablePrefix, nameVariable = "EMQX_", "EMQX_NODE__NAME"

// roots5 are the sections of EMQX 5 and 6. EMQX ignores any other section, in a file and in a variable.
var roots5 = strings.Fields(`a2a_registry actions ai alarm api_key authentication authorization auto_subscribe banned bridges broker cluster
	conn_congestion connectors crl_cache dashboard delayed durable_sessions durable_storage exhook file_transfer flapping_detect force_gc
	force_shutdown gateway license limiter listeners log message_transformation mq mqtt multi_tenancy node opentelemetry
	overload_protection plugins prometheus psk_authentication retainer rewrite rpc rule_engine schema_registry schema_validation
	session_persistence slow_subs sources stats statsd streams sys_topics sysmon telemetry topic_metrics trace zones`)

// onlyIn5 matches the variables, without their prefix, that no earlier release has.
var onlyIn5 = lazyregexp.New(`^((AUTHENTICATION|AUTHORIZATION|LISTENERS|ZONES|ACTIONS|CONNECTORS|BRIDGES|SOURCES|GATEWAY|PSK_AUTHENTICATION|AUTO_SUBSCRIBE)(__|$)|` +
	`(API_KEY|DURABLE_SESSIONS|SYS_TOPICS|FLAPPING_DETECT|LIMITER|RULE_ENGINE__RULES|RETAINER__BACKEND|DASHBOARD__LISTENERS)__|` +
	`DASHBOARD__DEFAULT_(USERNAME|PASSWORD)|CLUSTER__DISCOVERY_STRATEGY|NODE__(DB_)?ROLE|LOG__(CONSOLE|CONSOLE_HANDLER|FILE_HANDLERS)__|LOG__FILE__(LEVEL|ENABLE)|` +
	`MQTT__(CLIENT_ATTRS_INIT|PEER_CERT_AS_|USE_USERNAME_AS_CLIENTID|EXCLUSIVE_SUBSCRIPTION))`)

// variable5 is an environment variable that sets a key of EMQX 5.
type variable5 struct {
	name string // as it was given
	path []string
	text string
}

// variables5 returns the variables that EMQX 5 would apply, in its order. The start script of EMQX gives two of them precedence under
// their older names.
func variables5(environ map[string]string) (all []variable5) {
	for _, name := range sorted(environ) {
		path := slices.DeleteFunc(strings.Split(strings.ToLower(strings.TrimPrefix(name, variablePrefix)), "__"), func(level string) bool { return level == "" })
		isOfOtherProgram := len(path) == 1 && !strings.ContainsAny(environ[name], "[{") // such as EMQX_API_KEY
		if name == nameVariable && environ[name] == "" {                                // EMQX's scripts take it for unset
			continue
		}
		if strings.HasPrefix(name, variablePrefix) && len(path) > 0 && (slices.Contains(roots5, path[0]) || isStraySection(path[0], 0)) && !isOfOtherProgram {
			all = append(all, variable5{name, path, environ[name]})
		}
	}
	for _, key := range []string{"name", "cookie"} {
		if name := "EMQX_NODE_" + strings.ToUpper(key); environ[name] != "" {
			all = append(all, variable5{name, []string{"node", key}, environ[name]})
		}
	}
	return all
}

// secretKey5 matches the keys whose values may be secrets. EMQX cuts them at a #, which leaves a password that anybody can guess.
var secretKey5 = lazyregexp.New(`\..*(password|secret|cookie|token|key)$|\.headers\.[^.]+$`)

// applyVariables merges the variables into the configuration.
func (v *reader5) applyVariables() error {
	for _, e := range v.variables {
		key, set := strings.Join(e.path, "."), hocon.Set
		if secretKey5().MatchString(key) {
			set = hocon.SetSecret
		}
		if err := set(v.config, e.path, e.text); err != nil {
			return fmt.Errorf("%s: %w", e.name, err)
		}
		v.noteSource(e.name, key)
	}
	return nil
}

// checkVariables reports the variables whose values may not be what their author meant.
func (s *start) checkVariables(v *reader5) {
	for _, section := range guardSections5 {
		name := variablePrefix + strings.ToUpper(section)
		switch text, isSet := s.environ[name]; {
		case !isSet, strings.ContainsAny(text, "[{"):
		case strings.TrimSpace(text) == "":
			s.fault(name, "", emptyValue)
		case len(s.files) == 0: // beside a file, it may belong to another program
			s.fault(name, "", "the value is not a list or an object; correct it, or remove the variable")
		}
	}
	for _, e := range v.variables {
		key := strings.Join(e.path, ".")
		switch _, isCut := hocon.CutComment(e.text); {
		case !isCut, key == "node.cookie", key == "dashboard.default_password": // the node compares these two with what it has stored
		case secretKey5().MatchString(key):
			s.Notices = append(s.Notices, e.name+": the secret is the whole text, whereas EMQX uses only the part before the #; "+
				"remove the rest if that part is the secret, or put the text in double quotes to end this warning")
		default:
			s.Notices = append(s.Notices, e.name+": the value ends before its #, as in EMQX; to use the whole text, put it in double quotes")
		}
	}
}

// checkVariableNames reports the first variable of an environment file that was saved with a byte order mark.
func (s *start) checkVariableNames() {
	const reason = "the variable has no effect, because a byte order mark (BOM) precedes its name; save the environment file without one"
	for _, given := range sorted(s.environ) {
		name, hasMark := strings.CutPrefix(given, "\ufeff")
		section, _, _ := strings.Cut(strings.TrimPrefix(name, variablePrefix), "__")
		switch {
		case !hasMark:
		case strings.HasPrefix(name, variablePrefix) && resembles(section, guardSections5...) && s.mode != "off":
			s.fault(name, "", reason)
		case strings.HasPrefix(name, "EMQ"), strings.HasPrefix(name, "LACEWING_"):
			s.Notices = append(s.Notices, name+": "+reason)
		}
	}
}

// provenance says which file or variable has set a key of EMQX 5.
type provenance struct {
	source string
	rank   int    // a later source has a higher one
	text   string // the value
}

// noteSource credits a source with the values that it has changed, and with the one at the path own.
func (v *reader5) noteSource(source, own string) {
	v.rank++
	walkLeaves("", track(plain(map[string]any(v.config))), func(path string, l *leaf) {
		if old, isSet := v.sources[path]; !isSet || old.text != l.text() || path == own {
			v.sources[path] = provenance{source, v.rank, l.text()}
		}
	})
}

// sourceOf returns the last source that has set a key or anything below it, or "" if EMQX's default applies.
func (v *reader5) sourceOf(name string) string {
	var last provenance
	for path, p := range v.sources {
		if (path == name || strings.HasPrefix(path, name+".")) && p.rank > last.rank {
			last = p
		}
	}
	// A single authenticator has no number, and a row names a source of rules by its type.
	if section, rest, _ := strings.Cut(name, "."); last.source == "" && rest != "" && (section == "authentication" || strings.HasPrefix(rest, "sources.")) {
		return v.sourceOf(strings.TrimSuffix(name, "."+lastLevel(name)))
	}
	return last.source
}

// nameWithValue returns a key that has the given value, or "".
func (v *reader5) nameWithValue(text string) string {
	for _, path := range sorted(v.sources) {
		if v.sources[path].text == text {
			return path
		}
	}
	return ""
}
