package config

import (
	"maps"

	"github.com/lacewing-mqtt/lacewing/internal/lazyregexp"
)

// A cookie can be only the word before the # of its configured text; see the file cookie.literal of a data directory.

// CookieKeys are the keys that have a cookie.
var CookieKeys = []string{"node.cookie", "node.alternate_cookie"}

var wordBeforeComment = lazyregexp.New(`^([\w.-]+)#`)

// CutSecret returns the word before the first # of a secret, which is what EMQX 5 reads from a variable, or "" if there is no such word.
// fromEMQX reports whether such a variable sets the key.
func (c *Config) CutSecret(name string) (cut string, fromEMQX bool) {
	e := c.must(name, SecretT)
	if m := wordBeforeComment().FindStringSubmatch(e.value.raw); m != nil {
		cut = m[1]
	}
	return cut, e.fromImageVariable() && e.value.reference == ""
}

// WithCutSecret returns a snapshot of what [Load] read, in which a key has the value that [Config.CutSecret] returns.
func (c *Config) WithCutSecret(name string) *Config {
	out := *c
	out.base = maps.Clone(c.base)
	out.set = out.base
	e := out.base[name]
	cut, _ := c.CutSecret(name)
	e.value, _ = parse(e.key, cut, 0) // a word is a valid secret
	out.base[name] = e
	return &out
}
