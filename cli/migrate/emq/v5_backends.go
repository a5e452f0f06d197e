package emq

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/lazyregexp"
)

// An external authenticator or source of rules becomes settings of a plugin. It is translated completely or not at all, because a
// plugin with a part of the settings could allow what EMQX denies.

// backend5 is the translation of one authenticator, of one source of rules, or of both if they share a plugin.
type backend5 struct {
	v        *reader5
	isLogin  bool // it is an authenticator
	plugin   string
	prefix   string            // of the plugin's keys, with the final dot
	origins  map[string]string // EMQX's name for each key
	values   map[string]string // keys on which an authenticator and a source of one plugin must agree
	files    map[string]string // likewise, for certificates and keys
	tuning   map[string]string // keys that get the first nonempty value
	off      []string          // requests that are off, unless values has them
	literals []string          // placeholders that EMQX does not know in this place, and sends as they are written
	err      error             // the first reason why there is no translation
}

// backends5 is what has been translated so far.
type backends5 struct {
	byPlugin map[string]*backend5
	logins   []string // the plugins in the order of the authenticators
	sources  []string // the same for the sources of rules, with localRules

	builtIn   object // the built-in authenticator, or nil
	userGroup string // of its users
	// chains has the plugins of the global chain, and of each listener that has its own. It lacks a listener whose chain is not translated.
	chains map[string][]string
	// isSplit means that some plugins belong to a listener.
	isSplit bool
}

// localRules is the name of the ACL file and the access lists in auth.order.
const localRules = "internal"

var backendKinds5 = map[string]struct {
	name      string
	translate func(*backend5, object)
}{
	"http":       {"http", (*backend5).translateHTTP},
	"jwt":        {"jwt", (*backend5).translateJWT},
	"postgresql": {"pgsql", (*backend5).translateSQL},
	"mysql":      {"mysql", (*backend5).translateSQL},
	"redis":      {"redis", (*backend5).translateRedis},
}

// failsClosed describes how a translated backend differs from EMQX's.
func (b *backend5) failsClosed() outcome {
	switch {
	case b.plugin == "auth_jwt" && b.values["jwks"] == "":
		return whole
	case b.plugin == "auth_jwt":
		return changed("if a key set cannot be fetched, the login is rejected as server unavailable; EMQX tries the next authenticator", "")
	case b.isLogin:
		return changed("after an error or an invalid response, the login is rejected as server unavailable; EMQX tries the next authenticator", "")
	case b.plugin == "auth_http":
		return changed("an error, an invalid response or a status such as 403 or 404 denies access; EMQX tries the next source", "have the service answer ignore where the next source should decide")
	}
	return changed("an error or an unreadable deny rule denies access; EMQX tries the next rule or source", "")
}

// globalChain is the name of the authenticators that apply to the listeners without their own.
const globalChain = "authentication"

// translateChains translates the global chain of authenticators, and those of the listeners.
func (v *reader5) translateChains() {
	all := &v.backends
	all.chains = map[string][]string{}
	all.chains[globalChain], _ = v.translateChain(globalChain, "mqtt:global", v.config.list("authentication"))
	for _, kind := range sorted(defaultPorts5) {
		named := asObject(v.config.at("listeners")[kind])
		for _, name := range sorted(named) {
			l, theirs := asObject(named[name]), "listeners."+kind+"."+name
			if l == nil || !l.isEnabled() || len(enabled(l.list("authentication"))) == 0 {
				continue
			}
			if plugins, isWhole := v.translateChain(theirs+".authentication", kind+":"+name, l.list("authentication")); isWhole {
				all.chains[theirs] = plugins
			}
		}
	}
	all.isSplit = len(all.logins) > len(all.chains[globalChain])
}

// translateChain translates one list of authenticators, and returns their plugins. userGroup is the group of its built-in users.
func (v *reader5) translateChain(chain, userGroup string, authenticators []any) (plugins []string, isWhole bool) {
	all, isWhole := &v.backends, true
	first := len(all.logins)
	type failure struct {
		name string
		err  error
	}
	var failures []failure
	report := func(isFollowed bool) {
		for _, x := range failures {
			f := missing("this authenticator is not migrated, so its clients are rejected: "+x.err.Error(), setUpPlugin)
			if f.open = isFollowed; f.open {
				f.why += "; it may reject some clients that a later authenticator accepts"
			}
			v.list(inventory.Plugins, x.name, f)
		}
		failures = nil
	}
	for i, a := range objects(authenticators) {
		if !a.isEnabled() {
			continue
		}
		name, kind := chain+"."+strconv.Itoa(i+1), a.text("mechanism")
		if backend := a.text("backend"); kind == "password_based" {
			kind = backend
		} else if backend != "" && kind != "jwt" {
			kind += ":" + backend
		}
		var err error
		switch {
		case a.text("precondition") != "":
			err = errors.New("it has a precondition, without which it would apply to all clients")
		case kind == "built_in_database" && all.builtIn != nil && all.userGroup != userGroup:
			err = errors.New("a node can have only one built-in database")
		case kind == "built_in_database":
			all.builtIn, all.userGroup = a, userGroup
			all.logins = append(all.logins, "auth_"+cmp.Or(a.text("user_id_type"), "username"))
		default:
			err = v.addBackend(name, kind, true, a)
		}
		if err != nil {
			a.skip()
			failures, isWhole = append(failures, failure{name, err}), false
			continue
		}
		report(true)
	}
	report(false)
	return slices.Clone(all.logins[first:]), isWhole
}

const setUpPlugin = "set up the equivalent plugin (see docs/guides/databases.md)"

// placeLocalRules records that the next source of rules is in the ACL file. It returns false if the file already has an earlier place.
func (all *backends5) placeLocalRules() bool {
	if !slices.Contains(all.sources, localRules) {
		all.sources = append(all.sources, localRules)
	}
	return all.sources[len(all.sources)-1] == localRules
}

// addBackend translates an authenticator or a source of rules. name is its key in EMQX's configuration.
func (v *reader5) addBackend(name, kind string, isLogin bool, o object) error {
	k, isKnown := backendKinds5[kind]
	if kind == "" {
		return errors.New("it has no mechanism, backend or type (in variables, the index must begin at 1 and have no gaps)")
	} else if !isKnown || kind == "jwt" && !isLogin {
		return fmt.Errorf("its kind, %.40s, is not translated", kind)
	}
	b := &backend5{
		v: v, isLogin: isLogin, plugin: "auth_" + k.name, prefix: "auth." + k.name + ".",
		values: map[string]string{"format": "emqx5"}, files: map[string]string{}, tuning: map[string]string{},
	}
	all, chain, category := &v.backends, &v.backends.sources, inventory.Rules
	if isLogin {
		chain, category = &all.logins, inventory.Plugins
	}
	k.translate(b, o)
	b.noteOrigins(name)
	b.validate()
	switch earlier := all.byPlugin[b.plugin]; {
	case slices.Contains(*chain, b.plugin):
		b.fail("a node can have only one of this kind")
	case earlier != nil:
		b.merge(earlier)
	}
	if _, ok := mergeOrders(all.logins, append(slices.Clone(all.sources), b.plugin)); !ok && !isLogin {
		b.fail("the authenticators have these backends in another order, and a node has one order for both")
	}
	if b.err != nil {
		return fmt.Errorf("%s: %w", kind, b.err)
	}
	if all.byPlugin == nil {
		all.byPlugin = map[string]*backend5{}
	}
	all.byPlugin[b.plugin], *chain = b, append(*chain, b.plugin)
	v.list(category, name, b.failsClosed())
	for _, written := range b.literals {
		v.list(inventory.Settings, name+" "+written, left("EMQX does not fill in this placeholder here, so the request contains it as it is written", ""))
	}
	return nil
}

func (b *backend5) fail(format string, args ...any) {
	if b.err == nil {
		b.err = fmt.Errorf(format, args...)
	}
}

// noteOrigins credits each key to the field of the same name, or else to the whole backend.
func (b *backend5) noteOrigins(name string) {
	b.origins = map[string]string{}
	for _, key := range slices.Concat(sorted(b.values), sorted(b.tuning), b.off) {
		b.origins[key] = name
		if _, hasField := b.v.sources[name+"."+key]; hasField {
			b.origins[key] += "." + key
		}
	}
}

func (b *backend5) validate() {
	for _, values := range []map[string]string{b.values, b.tuning} {
		for _, key := range sorted(values) {
			if _, _, err := b.v.table.Translate(config.Own, b.prefix+key, values[key], false); err != nil && values[key] != "" {
				b.fail("the result for %s %w", b.prefix+key, err)
			}
		}
	}
}

// merge adds the settings of the authenticator that has the same plugin.
func (b *backend5) merge(earlier *backend5) {
	for _, pair := range [][2]map[string]string{{b.values, earlier.values}, {b.files, earlier.files}} {
		for _, key := range sorted(pair[1]) {
			if value, isSet := pair[0][key]; isSet && value != pair[1][key] {
				b.fail("it needs another value for %s than the authenticator, with which it shares a plugin", b.prefix+key)
			}
		}
		maps.Copy(pair[0], pair[1])
	}
	for key, name := range earlier.origins {
		if b.origins[key] == "" || earlier.values[key]+earlier.tuning[key] != "" {
			b.origins[key] = name
		}
	}
	for key, value := range earlier.tuning {
		b.tuning[key] = cmp.Or(value, b.tuning[key])
	}
}

// finishBackends applies the settings of the translated backends, and loads their plugins in EMQX's order.
func (v *reader5) finishBackends() {
	all := &v.backends
	for _, plugin := range sorted(all.byPlugin) {
		b := all.byPlugin[plugin]
		for _, key := range b.off {
			b.values[key] = cmp.Or(b.values[key], "")
		}
		for key, value := range b.values {
			// An empty value must replace a default, such as a sample query or URL.
			if k, _, _ := v.table.Lookup(b.prefix + key); value == "" && k.Default != "" {
				v.Settings[b.prefix+key], v.origins[b.prefix+key] = "", setting{source: "configuration", name: b.origins[key], outcome: whole}
			}
			v.put(b.origins[key], b.prefix+key, value)
		}
		for key, value := range b.tuning {
			v.put(b.origins[key], b.prefix+key, value)
		}
		for _, key := range sorted(b.files) {
			if b.files[key] != "" {
				v.importFile5(b.prefix+key, b.files[key])
			}
		}
		v.loadPlugin(plugin)
	}
	if len(all.byPlugin) == 0 {
		return
	}
	order, _ := mergeOrders(all.logins, all.sources) // addBackend has checked that there is one
	if last := len(order) - 1; order[last] == localRules {
		order = order[:last] // that is its place anyway
	}
	v.put("authentication", "auth.order", strings.Join(order, ","))
}

// mergeOrders returns one order that agrees with both lists, if there is one. The rest of sources comes last.
func mergeOrders(logins, sources []string) (order []string, ok bool) {
	for _, plugin := range logins {
		if slices.Contains(order, plugin) {
			return nil, false
		}
		i := slices.Index(sources, plugin)
		order, sources = append(append(order, sources[:max(i, 0)]...), plugin), sources[i+1:]
	}
	return append(order, sources...), true
}

var placeholder5 = lazyregexp.New(`\$\{[^}]*\}`)

// unfilled5 are the placeholders that some release of EMQX fills in for every request, and that a node may be unable to.
var unfilled5 = []string{"cert_pem", "listener", "zone"}

// template translates text with placeholders. more names those that are available besides the facts of a client.
func (b *backend5) template(text string, more ...string) string {
	return b.placeholders(strings.ReplaceAll(text, "%", "${%}"), more...)
}

// placeholders is template for text in which a percent sign needs no escape.
func (b *backend5) placeholders(text string, more ...string) string {
	known := append([]string{"$", "%", "username", "clientid", "peerhost", "peerport", "cert_common_name", "cert_subject"}, more...)
	return placeholder5().ReplaceAllStringFunc(text, func(written string) string {
		switch name := strings.TrimPrefix(written[2:len(written)-1], "."); {
		case slices.Contains(known, name), strings.HasPrefix(name, "client_attrs."):
			return "${" + name + "}"
		case name == "proto_name":
			return "mqtt"
		case name == "zone" && b.v.hasOneZone():
			return "default"
		case name == "listener" && b.v.keepsListenerNames():
			return "${listener_id}"
		case b.plugin == "auth_http" && !slices.Contains(unfilled5, name):
			b.literals = append(b.literals, written)
			return "${$}" + written[1:]
		}
		b.fail("the placeholder %.40s cannot be filled in", written)
		return ""
	})
}

// hasOneZone reports whether EMQX fills in ${zone} with "default" for every client.
func (v *reader5) hasOneZone() bool {
	return !slices.ContainsFunc(sorted(v.config.at("zones")), func(zone string) bool { return zone != "default" })
}

// keepsListenerNames reports whether a node can tell EMQX's name of each listener from its own name for it.
func (v *reader5) keepsListenerNames() bool {
	for kind := range defaultPorts5 {
		for name := range v.config.at("listeners").at(kind) {
			if name5(name) != name && !slices.Contains([]string{"default", "external", "internal"}, name) {
				return false
			}
		}
	}
	return true
}

// required returns a field that EMQX does not start without.
func (b *backend5) required(o object, name string) string {
	text := o.text(name)
	if strings.TrimSpace(text) == "" {
		b.fail("it has no %s", name)
	}
	return text
}

// secret returns a password, which may be in a file.
func (b *backend5) secret(text string) string {
	name, isFile := strings.CutPrefix(text, "file://")
	if !isFile {
		return text
	}
	text, err := readText(b.v.locate5(name), maxFile)
	if err != nil {
		b.fail("the password file %s cannot be read", name)
	}
	return strings.TrimRight(text, " \t\r\n")
}

// translateTLS translates the options for connections to the server into the keys below prefix.
func (b *backend5) translateTLS(prefix string, ssl object) {
	verify := cmp.Or(ssl.text("verify"), "verify_none")
	b.values[prefix+".verify"] = verify
	b.values[prefix+".server_name_indication"] = strings.TrimPrefix(ssl.text("server_name_indication"), "disable")
	b.files[prefix+".certfile"], b.files[prefix+".keyfile"] = ssl.text("certfile"), ssl.text("keyfile")
	if authorities := ssl.text("cacertfile"); verify == "verify_peer" {
		b.files[prefix+".cacertfile"] = authorities
	}
	ssl.skip("enable", "ciphers", "versions", "depth", "log_level", "reuse_sessions", "secure_renegotiate", "hibernate_after",
		"middlebox_comp_mode", "partial_chain", "cacerts", "user_lookup_fun")
}
