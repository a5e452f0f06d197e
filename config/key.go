// Package config defines every configuration key of a node and loads their values. One table of keys drives the
// configuration file, environment variables, flags, runtime changes through the REST APIs, plugin configuration and
// the printed reference.
//
// A [Table] is built once from the keys of this package ([Core]) and the keys of the plugins. [Load] reads the file,
// the environment and the flags into a [Config], which is an immutable snapshot with typed getters. A runtime change
// creates a new snapshot ([Config.With]), and [Diff] lists the differences between two snapshots.
//
// "Hot" is EMQ's term for a key that can be changed while the node runs. The "hot configuration" is the set of such
// keys that the EMQ APIs list.
package config

import "time"

// Type determines how a value is parsed, validated and displayed.
type Type string

// The value types. Brackets give the form in which the APIs display a value.
const (
	String   Type = "string"   // any text
	Flag     Type = "flag"     // on, off, true, false, yes, no [true, false]
	Integer  Type = "integer"  // decimal, between Min and Max
	Float    Type = "float"    // decimal fraction [four decimals]
	Duration Type = "duration" // ms, s, m, h, d and sums such as 1h30m [milliseconds]
	Bytesize Type = "bytesize" // B, KB, MB, GB, powers of 1024 [bytes]
	Percent  Type = "percent"  // 20% or 0.2 [four decimals of the fraction]
	Enum     Type = "enum"     // one word of Key.Enum, in any letter case
	Address  Type = "address"  // off, port, host:port, [v6]:port, v6:port [with brackets]
	List     Type = "list"     // comma-separated words, restricted to Key.Enum if that is set
	SecretT  Type = "secret"   // text that is never displayed
	Rate     Type = "rate"     // amount per second with optional burst (10,100), or amount per period (10,1m); 0 is unlimited
	Access   Type = "access"   // allow or deny, followed by all, an IP address or a CIDR range
)

// Key defines one configuration key.
type Key struct {
	// Name is the canonical name. One of its dot-separated levels may be a placeholder, which makes the key a pattern:
	// $name matches any name and $N any number from 1 (zone.$name.max_inflight, auth.client.$N.clientid). The text
	// that fills the placeholder is called an instance. A key without a default may have a second placeholder, which
	// must be $N (listener.tcp.$name.access.$N).
	Name string
	// Aliases are other names for the key, accepted in every layer. An alias of a pattern either has the same
	// placeholder or refers to the instance named by For.
	Aliases []string
	// For is the instance that aliases and V2 rows without a placeholder refer to, such as "external" for
	// zone.$name.max_inflight. This instance always exists.
	For string

	Type    Type
	Default string             // in the syntax of the configuration file; "" means unset
	Auto    string             // if set, the key also accepts "auto", which the APIs of EMQ show as this value; see Config.IsAuto
	Named   map[string]string  // defaults for particular instances of a pattern; these instances always exist
	Sole    bool               // the default applies only while no key of Plugin is set; see Config.pluginConfigured
	Retired []string           // defaults that a secret had in earlier releases; see Config.WithoutDefaultSecrets
	Public  []string           // publicly known values of a secret that grants access; see Config.PublicSecrets
	Compat  map[Release]string // defaults that replace Default when compat.release selects that release
	Inherit string             // the key whose value applies while this one is not set
	Follows string             // a pattern with the same placeholder; if that key is set, its value replaces the default
	Enum    []string           // the allowed values of an Enum, or the allowed items of a List
	Min     float64            // lower bound of a number, in the displayed unit
	Max     float64            // upper bound; 0 means none
	Bare    time.Duration      // unit of a Duration written as a plain number; 0 makes the unit mandatory
	Lines   bool               // a String may contain line breaks, as a query does
	Check   func(string) error
	// Spellings maps values of a String, in lower case, to those that [Table.Canonical] returns for them.
	Spellings map[string]string

	// Guards says what the key protects. Each key of mqtt, of a zone and of a listener must declare it.
	Guards Guard
	// Permissive is the value of a guard that restricts least, as the APIs display it, or WhenEmpty or WhenSet. It is empty if the values
	// have no order. The types Address and Access have an order of their own.
	Permissive string
	// Order lists the values of a guard that has more than two, from the strictest to the most permissive. Its auto is a value of its own.
	Order []string
	// KeepsSamples means that setting the key leaves the Sole defaults of its plugin on, because an upgrade may ask for it.
	KeepsSamples bool
	// Original replaces Default if [Config.HasOriginalDefaults].
	Original string
	// OriginalFor is like Original for particular instances of a pattern.
	OriginalFor map[string]string
	// PerNode marks a guard whose value, such as a path or an address, may differ between nodes. It is neither compared nor inherited.
	PerNode bool

	// Hot keys take effect immediately. So do the other keys of a plugin, which may restart for that. All others need a restart of the node.
	Hot bool
	// AtStart marks a key of a plugin that the node itself reads when it starts. It can be set at runtime, but has no effect until then.
	AtStart bool
	// App is the Erlang application name under which the v3 API lists the key ("emqx", "emqx_retainer"). It is empty
	// for keys that the API does not list.
	App string
	// Unlisted keeps a key that has an App out of that list, which shows only the keys of EMQ. The API still sets it.
	Unlisted bool
	// Datatype is the type name that the v3 API shows, if it differs from Type.
	Datatype string
	// V2 are the rows of the v2 API that show this key.
	V2 []V2

	// Plugin names the plugin that owns the key, without the EMQ prefix ("retainer"). The key appears in that plugin's
	// plugin_configs. It is empty for keys of the broker itself.
	Plugin string

	Doc string // description for the reference, in full sentences

	levels []string // Name split at dots; set by NewTable
	wild   int      // index of the placeholder in levels, or -1
}

// V2 describes how the v2 API lists a key in its hot configuration. Key is also accepted as an alias in every layer.
type V2 struct {
	App      string // "emqttd", "emq_retainer"
	Key      string // "mqtt.session.max_inflight"
	Datatype string // the type name in EMQ's documentation
	// Unit is set for a duration that the v2 API shows as a plain number of a unit other than milliseconds. A plain
	// number given under this name is read in the same unit.
	Unit time.Duration
}
