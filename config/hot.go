package config

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Errors returned by [Config.Update] and [Config.CheckPlugin]. An invalid value is reported as a [*Fault].
var (
	ErrUnknownKey = errors.New("unknown key")
	ErrWrongApp   = errors.New("key belongs to a different application")
	ErrNotHot     = errors.New("key cannot be changed while the node runs")
)

// Row is a row of the hot configuration as the APIs show it.
type Row struct {
	Key      string
	Value    string
	Datatype string
	App      string
}

// HotV3 returns the rows that the v3 API lists, sorted by key. It omits the keys of plugins for which active returns
// false. active receives the plugin's name without the EMQ prefix.
func (c *Config) HotV3(active func(plugin string) bool) []Row {
	var out []Row
	instances := instanceCache{}
	for _, k := range c.table.keys {
		if !k.Hot || k.App == "" || k.Unlisted || !appActive(k.App, active) {
			continue
		}
		for _, name := range c.concrete(k, instances) {
			e, _ := c.lookup(name)
			out = append(out, Row{Key: name, Value: e.shownToEMQ(), Datatype: cmp.Or(k.Datatype, string(k.Type)), App: k.App})
		}
	}
	sortRows(out)
	return out
}

// pluginRowsV2 has the keys of plugins that the v2 API lists, by key. A row without a Key has the key's own name.
var pluginRowsV2 = map[string]V2{
	"auth.ldap.servers":              {App: "emq_auth_ldap", Datatype: "string"},
	"auth.ldap.port":                 {App: "emq_auth_ldap", Datatype: "integer"},
	"auth.ldap.bind_dn":              {App: "emq_auth_ldap", Datatype: "string"},
	"auth.ldap.bind_password":        {App: "emq_auth_ldap", Datatype: "string"},
	"auth.ldap.timeout":              {App: "emq_auth_ldap", Datatype: "integer", Unit: time.Second},
	"auth.ldap.auth_dn":              {App: "emq_auth_ldap", Datatype: "string"},
	"auth.ldap.password_hash":        {App: "emq_auth_ldap", Datatype: "string"},
	"auth.redis.server":              {App: "emq_auth_redis", Datatype: "string"},
	"auth.redis.pool":                {App: "emq_auth_redis", Datatype: "integer"},
	"auth.redis.database":            {App: "emq_auth_redis", Datatype: "integer"},
	"auth.redis.password":            {App: "emq_auth_redis", Datatype: "string"},
	"auth.redis.password_hash":       {App: "emq_auth_redis", Datatype: "string"},
	"recon.gc_interval":              {App: "emq_recon", Datatype: "integer", Unit: time.Second},
	"retainer.max_retained_messages": {App: "emq_retainer", Key: "retainer.max_message_num", Datatype: "integer"},
	"retainer.max_payload_size":      {App: "emq_retainer", Datatype: "bytesize"},
	"retainer.expiry_interval":       {App: "emq_retainer", Datatype: "integer, duration"},
}

// HotV2 is like [Config.HotV3], for the v2 API.
func (c *Config) HotV2(active func(plugin string) bool) []Row {
	var out []Row
	for _, k := range c.table.keys {
		for _, v2 := range k.V2 {
			if !k.Hot || !appActive(v2.App, active) {
				continue
			}
			e, _ := c.lookup(v2.Key)
			out = append(out, Row{Key: v2.Key, Value: e.shownV2(v2), Datatype: v2.Datatype, App: v2.App})
		}
	}
	sortRows(out)
	return out
}

func sortRows(rows []Row) {
	slices.SortFunc(rows, func(a, b Row) int { return cmp.Compare(a.Key, b.Key) })
}

func (e entry) shownV2(v2 V2) string {
	switch {
	case e.key.Type == Duration && v2.Unit > 0:
		return strconv.FormatInt(e.value.num*int64(time.Millisecond)/int64(v2.Unit), 10)
	case e.key.Type == Rate && v2.Datatype == "integer":
		return strconv.FormatInt(e.value.num, 10)
	}
	return e.shownToEMQ()
}

// shownToEMQ is shown for the APIs of EMQ, whose documents lack the value auto.
func (e entry) shownToEMQ() string {
	if e.key.Auto != "" && e.value.text() == auto {
		return e.key.Auto
	}
	return e.shown()
}

// plainApp returns an Erlang application name without its EMQ prefix, such as "retainer". It returns "" for the broker
// itself.
func plainApp(app string) string {
	switch app {
	case "emqttd", "emqx", "emq":
		return ""
	}
	if p, ok := strings.CutPrefix(app, "emqx_"); ok {
		return p
	}
	p, _ := strings.CutPrefix(app, "emq_")
	return p
}

func appActive(app string, active func(string) bool) bool {
	p := plainApp(app)
	return p == "" || active(p)
}

// Update validates a change to the hot configuration. app may have the prefix of either EMQ release, key may be an
// alias, and text may be in file syntax or in the form that the API displays. It returns the canonical key and the
// text to store. The error is [ErrUnknownKey], [ErrWrongApp], [ErrNotHot] or a [*Fault].
func (c *Config) Update(app, key, text string) (canonical, stored string, err error) {
	tg, ok := c.table.find(key)
	if !ok {
		return "", "", fmt.Errorf("%w %s", ErrUnknownKey, key)
	}
	k := tg.key
	apps := []string{k.App}
	for _, v2 := range k.V2 {
		apps = append(apps, v2.App)
	}
	listed, mine := false, false
	for _, a := range apps {
		if a != "" {
			listed = true
			mine = mine || plainApp(a) == plainApp(app)
		}
	}
	switch {
	case !listed:
		return "", "", fmt.Errorf("%w: %s", ErrUnknownKey, key)
	case !mine:
		return "", "", fmt.Errorf("%w: %s", ErrWrongApp, key)
	case !k.Hot:
		return "", "", fmt.Errorf("%w: %s", ErrNotHot, key)
	}
	return c.CheckHot(key, text)
}

// CheckHot is like [Config.Update] for any key that can change while the node runs, whether or not the APIs of EMQ list it.
func (c *Config) CheckHot(key, text string) (canonical, stored string, err error) {
	tg, known := c.table.find(key)
	switch {
	case known && !tg.key.Hot:
		return "", "", fmt.Errorf("%w: %s", ErrNotHot, key)
	case !known, tg.instance != "" && !slices.Contains(c.Instances(tg.key.Name), tg.instance): // a misspelled name must create no instance
		return "", "", fmt.Errorf("%w %s", ErrUnknownKey, key)
	}
	stored, err = c.textToStore(tg, key, text)
	return tg.name, stored, err
}

// textToStore validates a value from an API and returns the text to persist for it.
func (c *Config) textToStore(tg target, key, text string) (string, error) {
	text = strings.TrimSpace(text)
	if tg.key.Type == SecretT && text == Stars { // the masked value was sent back unchanged
		text = c.resolve(tg).value.raw
	}
	if strings.Contains(text, Stars) && strings.Contains(text, "://") && tg.key.Type != SecretT {
		current := c.resolve(tg).value.raw
		if text != maskURL(current) { // the stored password must not be sent to another server
			return "", &Fault{Key: key, Reason: "the URL has changed, so enter its token or password again in place of " + Stars}
		}
		text = current
	}
	l := loader{table: c.table, hot: true}
	unit := l.displayedUnit(tg)
	if text == "" && tg.key.Type.mayBeEmpty() {
		return "", nil
	}
	v, err := parse(tg.key, text, unit)
	if err != nil {
		return "", &Fault{Key: key, Reason: err.Error()}
	}
	// The v2 API shows only the first number of a rate. If that number is unchanged, keep the second one too.
	if _, notNumber := strconv.ParseInt(text, 10, 64); notNumber == nil && tg.v2 != nil && tg.key.Type == Rate {
		if is := c.resolve(tg).value; is.num == v.num && is.raw != "" {
			return is.raw, nil
		}
	}
	return v.explicit(tg.key), nil // an explicit unit means the same under every alias
}

// PluginRow is a row of plugin_configs. Value is the text as it was written.
type PluginRow struct {
	Key      string
	Value    string
	Desc     string
	Required bool
}

// PluginRows returns the configuration of a plugin, named without the EMQ prefix. Keys that have a value come first,
// in table order, followed by the other keys with the value "". It returns nil if the plugin has no keys.
func (c *Config) PluginRows(plugin string) []PluginRow {
	var with, without []PluginRow
	instances := instanceCache{}
	for _, k := range c.table.keys {
		if k.Plugin != plugin || plugin == "" {
			continue
		}
		names := c.concrete(k, instances)
		if len(names) == 0 {
			names = []string{k.Name}
		}
		for _, name := range names {
			raw := ""
			if e, ok := c.lookup(name); ok {
				raw = e.masked(e.value.raw)
			}
			if raw != "" {
				with = append(with, PluginRow{Key: name, Value: raw, Required: true})
			} else {
				without = append(without, PluginRow{Key: name})
			}
		}
	}
	return append(with, without...)
}

// CheckPlugin validates the complete configuration of a plugin, named without the EMQ prefix. It returns the canonical
// keys with the texts to store in [Overrides.Plugin]. An empty number, flag or similar value is omitted, so that its
// default applies again. A secret given as [Stars] keeps its current value. All errors are returned, joined.
func (c *Config) CheckPlugin(plugin string, set map[string]string) (map[string]string, error) {
	out := map[string]string{}
	var faults []error
	for _, name := range sortedKeys(set) {
		tg, ok := c.table.find(name)
		if !ok || tg.key.Plugin != plugin || plugin == "" {
			if strings.Contains(name, "$") && set[name] == "" {
				continue // the placeholder row from PluginRows, sent back unchanged
			}
			faults = append(faults, fmt.Errorf("%w %s", ErrUnknownKey, name))
			continue
		}
		text := set[name]
		if current := c.resolve(tg).value; tg.key.Type == Duration && text == current.raw { // sent back unchanged, perhaps in seconds
			text = current.explicit(tg.key)
		}
		text, err := c.textToStore(tg, name, text)
		if err != nil && strings.TrimSpace(set[name]) != "" {
			faults = append(faults, err)
			continue
		}
		// A cleared text value stays empty. Other empty values revert to their defaults.
		clear := tg.instance == "" && tg.key.Type.mayBeEmpty()
		if text != "" || clear {
			out[tg.name] = text
		}
	}
	if err := errors.Join(faults...); err != nil {
		return nil, err
	}
	return out, nil
}
