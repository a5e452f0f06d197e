package emq

import (
	"errors"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
	"github.com/lacewing-mqtt/lacewing/internal/clientattr"
	"github.com/lacewing-mqtt/lacewing/internal/lazyregexp"
)

const attributesKey5 = "client_attrs_init"

// attributesOf returns the definitions of a zone's client attributes, which replace those in the section mqtt.
func (v *reader5) attributesOf(zone string) []object {
	own, shared := asObject(v.config.at("zones")[zone]).at("mqtt"), v.config.at("mqtt")
	if own[attributesKey5] != nil {
		shared.skip(attributesKey5)
		return objects(own.list(attributesKey5))
	}
	return objects(shared.list(attributesKey5))
}

// translateAttributes gives Lacewing's zone ours the client attributes of EMQX's zone theirs.
func (v *reader5) translateAttributes(theirs, ours string) {
	var definitions []string
	for _, a := range v.attributesOf(theirs) {
		name := a.text("set_as_attr")
		definition := name + " = " + strings.NewReplacer("\n", " ", "\r", " ").Replace(a.text("expression"))
		parsed, err := clientattr.Parse(definition)
		if err == nil && len(parsed) != 1 {
			err = errors.New("the expression has a semicolon")
		}
		if err != nil {
			f := missing("clients do not get this attribute, so rules that depend on it do not apply: "+err.Error(),
				"rewrite the expression with the functions in docs/reference/access-rules.md")
			f.open = true
			v.list(inventory.Settings, "mqtt."+attributesKey5+"."+name, f)
			continue
		}
		definitions = append(definitions, definition)
	}
	v.put("mqtt."+attributesKey5, "zone."+ours+".client_attrs", strings.Join(definitions, "; "))
}

var attributeUse = lazyregexp.New(`\$\{client_attrs\.([^}]+)\}|\{client_attr, "([^"]*)"`)

// undefinedAttribute returns an attribute that a translated rule or mountpoint uses and that no client can have, or "".
func (v *reader5) undefinedAttribute(text string) string {
	if !v.known || slices.Contains(v.backends.logins, "auth_http") || slices.Contains(v.backends.logins, "auth_jwt") {
		return "" // a response or a token can have any attribute
	}
	for _, match := range attributeUse().FindAllStringSubmatch(text, -1) {
		name := match[1] + match[2]
		defines := func(zone string) bool {
			return slices.ContainsFunc(v.attributesOf(zone), func(a object) bool { return a.text("set_as_attr") == name })
		}
		if !slices.ContainsFunc(append(sorted(v.config.at("zones")), "default"), defines) {
			return name
		}
	}
	return ""
}

// mountpoint5 is placeholders5 for a mountpoint, which may also have client attributes.
func (v *reader5) mountpoint5(text string) (string, bool) {
	ours, _ := placeholders5(text)
	_, ok := placeholders5(attributeUse().ReplaceAllString(text, ""))
	return ours, ok && v.undefinedAttribute(text) == ""
}
