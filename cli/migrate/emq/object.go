package emq

import (
	"strconv"
	"strings"

	"github.com/lacewing-mqtt/lacewing/internal/emqxsink"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// object is a JSON object. EMQ writes "undefined" for a missing value of any type, so the fields cannot be decoded into
// a struct.
type object map[string]any

func asObject(v any) object {
	o, _ := v.(map[string]any)
	return o
}

// objects returns the elements of a JSON array. An element that is not an object becomes an empty one.
func objects(v any) []object {
	list, _ := v.([]any)
	all := make([]object, len(list))
	for i, e := range list {
		all[i] = asObject(e)
	}
	return all
}

// text returns the first of the named fields that is a string, a number or a boolean.
func (o object) text(names ...string) string {
	for _, name := range names {
		if _, isList := peek(o[name]).([]any); isList { // it stays unread
			continue
		}
		switch v := use(o[name]).(type) {
		case string:
			return v
		case bool:
			return strconv.FormatBool(v)
		case float64:
			return strconv.FormatFloat(v, 'f', -1, 64)
		}
	}
	return ""
}

// textOr is like text for a field that has a default. An empty text does not select the default.
func (o object) textOr(name, unset string) string {
	if o[name] == nil {
		return unset
	}
	return o.text(name)
}

// optional is like text, but returns "" for "undefined".
func (o object) optional(name string) string {
	if s := o.text(name); s != "undefined" {
		return s
	}
	return ""
}

func (o object) number(names ...string) int64 {
	n, _ := strconv.ParseInt(o.text(names...), 10, 64) // undefined is 0
	return n
}

func (o object) is(names ...string) bool { return o.text(names...) == "true" }

func (o object) application() raftstore.Application {
	return raftstore.Application{
		ID: o.text("app_id", "id"), Name: o.optional("name"), Desc: o.optional("desc"), Status: o.is("status"), Expired: o.number("expired"),
	}
}

func (o object) ban() raftstore.Ban {
	b := raftstore.Ban{
		As: o.text("as"), Who: o.text("who"), Reason: o.optional("reason"), By: o.optional("by"), Desc: o.optional("desc"), Until: o.number("until"),
	}
	if who := asObject(o["who"]); len(who) == 1 { // the format of an export file
		b.As = sorted(who)[0]
		b.Who = who.text(b.As)
		characters, _ := who[b.As].([]any) // EMQX 4.4 writes an address as an Erlang string, which is a list of numbers
		for _, c := range characters {
			code, _ := c.(float64)
			b.Who += string(rune(code))
		}
	}
	return b
}

// at returns the object at a dotted path, or nil if there is none.
func (o object) at(path string) object {
	for name := range strings.SplitSeq(path, ".") {
		o = asObject(o[name])
	}
	return o
}

// list returns the elements of a field in a configuration of EMQX 5. A list may also be written as an object with the
// keys 1, 2 and so on, and a list of one element as that element.
func (o object) list(name string) []any {
	switch v := use(o[name]).(type) {
	case nil:
		return nil
	case []any:
		return v
	case map[string]any:
		var all []any
		for i := 1; v[strconv.Itoa(i)] != nil; i++ {
			all = append(all, use(v[strconv.Itoa(i)]))
		}
		if len(all) == len(v) {
			return all
		}
	}
	return []any{use(o[name])}
}

// isEnabled reports whether a part of an EMQX 5 configuration is enabled, which is the default.
func (o object) isEnabled() bool { return o.text("enable", "enabled") != "false" }

// Text implements [emqxsink.Fields].
func (o object) Text(name string) string { return o.text(name) }

// At implements [emqxsink.Fields].
func (o object) At(path string) emqxsink.Fields { return o.at(path) }

// Names implements [emqxsink.Fields].
func (o object) Names() []string { return sorted(o) }
