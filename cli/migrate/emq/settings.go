package emq

import (
	"errors"
	"strconv"
	"strings"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/lazyregexp"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// setting records where a key of the inventory came from.
type setting struct {
	source, name string // the file or API call, and EMQ's name for the key
	outcome      outcome
}

var (
	ownKey     = lazyregexp.New(`^(node|cluster|log|rpc|store)\.`)
	loginKey   = lazyregexp.New(`^auth\.(user\.\d+\.(username|password)|client\.\d+\.(clientid|password))$|^management\.default_application\.(id|secret)$`)
	loginKey20 = lazyregexp.New(`^auth\.(username|client)\.([^.]+)$`) // EMQ 2.0: the key contains the name, and the value is the password
	loginKey41 = lazyregexp.New(`^auth\.mnesia\.\d+\.(login|password|is_superuser)$`)
	instance   = lazyregexp.New(`^(listener)\.\w+\.[^.]+\.|^(zone)\.[^.]+\.`)

	notApplicable = left("not applicable: they tune Erlang, or features that work differently in Lacewing", "")
)

// strictest holds the replacement for an invalid value of a security key, by the last segment of the key.
var strictest = map[string]string{
	"allow_anonymous": "false", "acl_nomatch": "deny", "enable_acl": "on", "enable_ban": "on",
	"verify": "verify_peer", "fail_if_no_peer_cert": "true", "verify_claims": "on",
}

func lastLevel(key string) string { return key[strings.LastIndexByte(key, '.')+1:] }

// family returns a pattern, such as zone.*.x, under which a row groups similar keys.
func family(name string) string {
	if strings.HasPrefix(name, "sysmon.") || ownKey().MatchString(name) {
		return name[:strings.IndexByte(name, '.')] + ".*"
	}
	return instance().ReplaceAllString(name, "$1$2.*.")
}

// set translates one EMQ setting. hot is true if the value comes from the API's hot configuration.
func (r *reader) set(source, name, text string, hot bool) {
	if name == "node.name" || strings.HasPrefix(name, "auth.mnesia.") {
		r.hints[name] = text
	}
	if r.collectLoginKey(name, text) {
		return
	}
	if ownKey().MatchString(name) {
		r.list(inventory.Settings, family(name), left("each node has its own name, cookie, data directory, cluster and log settings", ""))
		return
	}
	s, ours := setting{source, name, whole}, name
	if k, renamed, ok := lookup4(name); ok {
		if k.Ours == "" {
			r.unsupportedKey(k, name, text)
			return
		}
		was := text
		if k.Value != nil {
			text = k.Value(text)
		}
		if ours = renamed; ours != name || text != was {
			s.outcome = changed("these keys have different names or values in Lacewing (see docs/reference/migration-keys.md)", "")
		}
	}
	// API v2 reports this interval in milliseconds, although the file and the documentation use seconds.
	if n, err := strconv.Atoi(text); err == nil && hot && name == "mqtt.broker.sys_interval" && n%1000 == 0 {
		text = strconv.Itoa(n / 1000)
	}
	key, value, err := r.table.Translate(r.release(), ours, text, hot)
	switch {
	case errors.Is(err, config.ErrNoMeaning):
		r.list(inventory.Settings, family(name), notApplicable)
	case errors.Is(err, config.ErrUnknownKey):
		r.list(inventory.Settings, name, left("unknown keys", "look for equivalent keys in docs/reference/config.md"))
	case err != nil:
		r.replaceInvalid(s, key, err)
	case key == "retainer.storage_type" && value == "ram":
		r.persistRetained()
	case key == "mqtt.acl_file":
		r.hints[key] = value
	case key == "plugins.loaded":
		r.markLoaded(config.Listed(value)...)
	case key == "lua_hook.dir", key == "lwm2m.xml_dir":
		r.list(inventory.Settings, name, left("directories are not migrated", "copy the directory to each node and set the key"))
	default:
		r.Settings[key], r.origins[key] = value, s
	}
	if err != nil && strings.HasPrefix(name, "auth.") && !errors.Is(err, config.ErrNoMeaning) {
		r.noteLostAuth(name)
	}
}

// persistRetained stores retained messages on disk although the old broker keeps them in memory.
func (r *reader) persistRetained() {
	r.forceSetting("retainer.storage_type", "disc", changed("ram becomes disc, because a restart would delete the imported retained messages", ""))
}

// replaceInvalid handles a value that a node would refuse. A security key gets its strictest value instead.
func (r *reader) replaceInvalid(s setting, key string, err error) {
	instead := strictest[lastLevel(key)]
	switch k, _, _ := r.table.Lookup(key); k.Type {
	case config.Access:
		instead = "deny all"
	case config.Address:
		instead = "off"
	}
	if level := lastLevel(key); level == "peer_cert_as_username" || level == "mountpoint" {
		r.lostChecks = append(r.lostChecks, key)
	}
	f := changed("set to "+instead+", because the value is invalid: "+err.Error(), "set the intended value")
	if instead == "" {
		f = left("invalid value: "+err.Error(), "set the key as described in docs/reference/config.md")
	}
	if f.missing = r.major == 5; instead == "" {
		r.list(inventory.Settings, s.name, f)
	} else {
		r.forceSetting(key, instead, f)
	}
}

// forceSetting sets a key to a value that does not come from the source.
func (r *reader) forceSetting(key, value string, f outcome) {
	r.Settings[key], r.origins[key] = value, setting{name: key, outcome: f}
}

var likeOldBroker = changed("set so that the node behaves like the old broker", "")

// setDefault sets a key unless it already has a value.
func (r *reader) setDefault(key, value string) {
	if _, set := r.Settings[key]; !set {
		r.forceSetting(key, value, likeOldBroker)
	}
}

func (r *reader) compat() { r.setDefault("compat.release", string(r.release())) }

// setFormats selects the events of EMQX 4 and 5. It follows finishPlugins, which must not take these keys for the source's.
func (r *reader) setFormats() {
	if r.major >= 4 {
		r.setDefault("module.presence.format", "4")
		r.setDefault("web.hook.format", "4")
	}
}

// collectLoginKey reports whether a key defines a user or an API key, and if so saves it for finishLogins.
func (r *reader) collectLoginKey(name, text string) bool {
	if m := loginKey20().FindStringSubmatch(name); m != nil && r.major == 2 {
		if _, _, ours := r.table.Lookup(name); ours {
			return false
		}
		field := map[string]string{"username": ".username", "client": ".clientid"}[m[1]]
		r.logins[name+field], r.logins[name+".password"] = m[2], text
		return true
	}
	if !loginKey().MatchString(name) && !loginKey41().MatchString(name) {
		return false
	}
	r.logins[name] = text
	return true
}

// finishLogins adds the users and the API key that the configuration defines. Entries from the database take
// precedence.
func (r *reader) finishLogins() {
	const source = "configuration"
	result := whole
	if !r.anySource(hasDatabase) {
		result.why = "with the passwords from the configuration file; to migrate passwords that were changed later, list the data directory or export as the first source"
	}
	all := map[string]map[string]string{}
	for key, text := range r.logins {
		owner := strings.TrimSuffix(key, lastLevel(key))
		if all[owner] == nil {
			all[owner] = map[string]string{}
		}
		all[owner][lastLevel(key)] = text
	}
	for _, owner := range sorted(all) {
		f := all[owner]
		password := clearPassword(f["password"])
		switch {
		case strings.HasPrefix(owner, "management."):
			r.addApplication(source, raftstore.Application{ID: f["id"], Name: "Default", Status: true}, f["secret"])
		case f["login"] != "":
			r.addUser41(source, f["login"], password, f["is_superuser"] == "true")
		case f["clientid"] != "":
			r.addUser(source, "clientid", f["clientid"], password, result)
		default:
			r.addUser(source, "username", f["username"], password, result)
		}
	}
}

// finishSettings removes inconsistent settings, sets bridges to manual start, and imports the files that keys refer to.
func (r *reader) finishSettings() {
	for r.dropInconsistent() {
	}
	r.finishBridges()
	for _, key := range sorted(r.Settings) {
		if name := r.Settings[key]; isFileKey(key) && name != "" {
			delete(r.Settings, key)
			r.importKeyFile(key, name)
		}
	}
}

// finishBridges keeps every bridge from starting, and removes the example that EMQ ships.
func (r *reader) finishBridges() {
	keys := map[string][]string{}
	for _, key := range sorted(r.Settings) {
		if levels := strings.Split(key, "."); levels[0] == "bridge" {
			keys["bridge."+levels[1]] = append(keys["bridge."+levels[1]], key)
		}
	}
	for _, bridge := range sorted(keys) {
		switch manual := r.Settings[bridge+".start_type"] == "manual"; {
		case manual && r.Settings[bridge+".address"] == "127.0.0.1:1883":
			for _, key := range keys[bridge] {
				delete(r.Settings, key)
			}
			r.list(inventory.Settings, bridge, left("EMQ's example bridge, which is stopped and points to the broker itself", ""))
			continue
		case !manual:
			r.forceSetting(bridge+".start_type", "manual", changed("set to manual, because the old broker still runs the bridge", "set it to auto after shutting down the old broker"))
		}
		r.setDefault(bridge+".bridge_mode", "off")
		r.setDefault(bridge+".proto_ver", "mqttv4")
	}
}

// dropInconsistent removes the settings that are invalid in combination with others, and reports whether it removed
// any.
func (r *reader) dropInconsistent() (dropped bool) {
	var set []string
	for _, key := range sorted(r.Settings) {
		set = append(set, key+"="+r.Settings[key])
	}
	_, err := config.Load(r.table, config.LoadOptions{Set: set})
	faults, ok := err.(interface{ Unwrap() []error })
	if !ok {
		return false
	}
	for _, err := range faults.Unwrap() {
		f, ok := errors.AsType[*config.Fault](err)
		if !ok {
			continue
		}
		// An invalid pair of watermarks is reported under the name of the low one.
		for _, key := range []string{f.Key, strings.Replace(f.Key, "low_watermark", "high_watermark", 1)} {
			if _, set := r.Settings[key]; set {
				delete(r.Settings, key)
				r.list(inventory.Settings, r.origins[key].name, left("a listener without an address, or watermarks in the wrong order", "fix the problem and run the plan again"))
				dropped = true
			}
		}
	}
	return dropped
}
