package emq

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

// sections lists the parts of an export file that are migrated.
var sections = map[string]struct {
	kind inventory.Kind
	take func(r *reader, section string, o object)
}{
	"auth_username": {inventory.Users, (*reader).exportedLogin},
	"auth_clientid": {inventory.Users, (*reader).exportedLogin},
	"auth_mnesia":   {inventory.Users, (*reader).exportedUser},
	"acl_mnesia":    {inventory.Rules, (*reader).exportedRule},
	"modules":       {inventory.Plugins, (*reader).exportedModule},
	"users":         {inventory.Admins, (*reader).exportedAdmin},
	"apps":          {inventory.Applications, func(r *reader, s string, o object) { r.addApplication(s, o.application(), o.text("secret")) }},
	"blacklist":     {inventory.Bans, func(r *reader, s string, o object) { r.addBan(s, o.ban()) }},
}

// readExport reads a file written by emqx_ctl data export in EMQX 4.1 to 4.4.
func (r *reader) readExport(text string) error {
	var file object
	if err := json.Unmarshal([]byte(text), &file); err != nil {
		if at, ok := errors.AsType[*json.SyntaxError](err); ok { // err is not wrapped: it could quote secrets
			return fmt.Errorf("invalid EMQX 4 export: the JSON is corrupt or truncated at byte %d", at.Offset)
		}
		return errNoEMQ
	}
	version := file.text("version")
	if version == "" || !slices.ContainsFunc(sorted(sections), func(name string) bool { return file[name] != nil }) {
		return errNoEMQ
	}
	r.major, r.Broker, r.hints["auth.mnesia.as"] = 4, "EMQX "+version, file.text("auth.mnesia.as")
	r.stored = true
	r.count(inventory.Other, "export", 1, copyOf(file.text("date")))
	for _, name := range sorted(file) {
		list, isList := file[name].([]any)
		switch s, known := sections[name]; {
		case name == "version", name == "date", name == "auth.mnesia.as":
		case known && isList:
			if s.kind != inventory.Rules && s.kind != inventory.Plugins { // an export lacks some rules and plugins
				r.markComplete(s.kind, name)
			}
			for _, o := range objects(list) {
				s.take(r, name, o)
			}
		case known:
			r.count(s.kind, name, 1, malformed)
			if s.kind == inventory.Rules {
				r.noteLostACL(name)
			}
		case isList && len(list) == 0:
			r.list(inventory.Other, name, left("empty lists", ""))
		case name == "rules" && isList:
			r.sqlRules = objects(list)
		case name == "resources" && isList:
			r.resources = objects(list)
		default:
			r.count(inventory.Other, name, max(1, len(list)), left("a section of the export that the migration does not use", "check whether you need it"))
		}
	}
	return nil
}

func unbase64(text string) string {
	b, err := base64.StdEncoding.DecodeString(text)
	if err != nil {
		return ""
	}
	return string(b)
}

// exportedPassword parses an exported password. It is in base64, except in 4.1, where it is raw and JSON encoding may
// have corrupted its salt.
func exportedPassword(o object) inventory.Password {
	text := o.text("password")
	p := hexPassword(unbase64(text))
	if (len(p.Hash) == 0 || isDigest(text)) && !strings.ContainsRune(text, utf8.RuneError) {
		return hexPassword(text)
	}
	return p
}

func (r *reader) exportedLogin(section string, o object) {
	as := strings.TrimPrefix(section, "auth_")
	r.addUser(section, as, o.text(as), exportedPassword(o), whole)
}

func (r *reader) exportedUser(section string, o object) {
	if o["type"] == nil {
		r.addUser41(section, o.text("login"), exportedPassword(o), o.is("is_superuser"))
		return
	}
	r.addUser(section, o.text("type"), o.text("login"), exportedPassword(o), whole)
}

func (r *reader) exportedAdmin(section string, o object) {
	r.addAdmin(section, inventory.Admin{Name: o.text("username"), Password: md5Password(unbase64(o.text("password"))), Tags: o.optional("tags")})
}

func (r *reader) exportedRule(section string, o object) {
	if o["login"] != nil {
		r.addRule41(section, o.text("login"), o.text("topic"), o.text("action"), o.text("allow"))
		return
	}
	r.dbRules = append(r.dbRules, dbRule{
		source: section, as: o.text("type"), who: o.text("type_value"),
		topic: o.text("topic"), action: o.text("action"), access: o.text("access"), created: o.number("created_at"),
	})
}

// modules maps an EMQX Enterprise module to the plugin that has the same settings, and to the prefix of that plugin's
// keys.
var modules = map[string]struct{ plugin, keys string }{
	"mnesia_authentication": {"auth_mnesia", "auth.mnesia."},
	"retainer":              {"retainer", "retainer."},
	"presence":              {"mod_presence", "module.presence."},
	"delayed":               {"mod_delayed", "delayed_publish."},
	"recon":                 {"recon", "recon."},
}

func (r *reader) exportedModule(section string, o object) {
	name, settings := cmp.Or(o.text("type"), section), asObject(o["config"])
	switch m, known := modules[name]; {
	case !o.is("enabled"):
		r.list(inventory.Plugins, name, left("disabled modules", ""))
	case known:
		r.loaded = append(r.loaded, m.plugin)
		for _, key := range sorted(settings) {
			r.set(section, m.keys+key, settings.text(key), false)
		}
	case name == "internal_acl":
		r.list(inventory.Plugins, name, left("Lacewing needs no module for acl.conf", ""))
		if text := asObject(settings["acl_rule_file"]).text("file"); text != "" {
			r.addACLFile(name, text)
		}
	default:
		r.list(inventory.Plugins, name, missing("the settings of these modules are not read", "set up equivalent plugins (see docs/guides/plugins.md)"))
		if plugins.Protects(name) || name == "exhook" {
			r.noteLostAuth(name)
		}
	}
}
