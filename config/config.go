package config

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Origin is the layer that a value came from. A higher layer takes precedence over a lower one.
type Origin uint8

// The layers, lowest first.
const (
	OriginDefault     Origin = iota
	OriginFile               // the configuration file
	OriginEnvironment        // LACEWING_... variables
	OriginFlag               // --set key=value
	OriginCluster            // runtime change for all nodes
	OriginPlugin             // the whole configuration of a plugin on one node; see Overrides.Replaced
	OriginNode               // runtime change for this node
)

// String returns default, file, environment, flag, cluster, plugin or node.
func (o Origin) String() string {
	return [...]string{"default", "file", "environment", "flag", "cluster", "plugin", "node"}[o]
}

// Config is an immutable snapshot of all values. Its getters accept canonical names and aliases. They panic if the key
// does not exist or has a different type, because that is a programming error.
type Config struct {
	table       *Table
	set         map[string]entry // explicitly set values, by canonical name with placeholders filled in
	base        map[string]entry // like set, but without the runtime changes
	file        string           // path of the configuration file, or ""
	translation *Translation
	notices     []string
	hasEMQFile  bool // the configuration file is a main file of EMQ 2 or 3

	guessed, guessedWithoutEMQX5 Release // see GuessedRelease
}

// entry is a value together with where it was set.
type entry struct {
	key      *Key
	value    value
	origin   Origin
	source   string // "etc/lacewing.conf:12", "LACEWING_NODE__NAME", ...
	withheld string // the stored address in place of which the value is off; see StoredAddress
	content  []byte // of the file that the value names, if that is translated; see Setting

	isTranslated bool // from the configuration of EMQX 5
	isKept       bool // see Config.WithFallbacks
}

// Overrides are the runtime changes, which the cluster replicates. Each map goes from a key's name or alias to its
// value.
type Overrides struct {
	Cluster map[string]string
	Plugin  map[string]string
	Node    map[string]string
	// Replaced lists the plugins whose entire configuration is in Plugin. The file, the environment and the flags are
	// ignored for their keys.
	Replaced []string
	// FromFile lists the canonical names of keys that are exempt from Replaced.
	FromFile []string
	// Imported has those keys of Cluster whose values come from another broker, and not from a command.
	Imported map[string]bool
}

// Table returns the table of keys that this snapshot uses.
func (c *Config) Table() *Table { return c.table }

// Notices returns warnings about the loaded configuration that do not prevent a start, such as EMQ keys that have no
// effect in Lacewing.
func (c *Config) Notices() []string { return slices.Clone(c.notices) }

// With returns a snapshot with the overrides applied to what [Load] read. Overrides from an earlier call are
// discarded. An invalid override, for example one written by a newer release, is skipped and reported in the error.
// The returned snapshot is usable even then.
func (c *Config) With(o Overrides) (*Config, error) {
	l := loader{table: c.table, set: map[string]entry{}, hot: true}
	for k, e := range c.base {
		if e.key.Plugin == "" || !slices.Contains(o.Replaced, e.key.Plugin) || slices.Contains(o.FromFile, k) {
			l.set[k] = e
		}
	}
	l.layer(OriginCluster, o.Cluster, o.Imported)
	l.layer(OriginPlugin, c.WithoutDefaultSecrets(o.Plugin), nil)
	inherited, commanded := o.SplitInherited()
	l.layer(OriginNode, commanded.Node, nil)
	l.inherit(inherited)
	l.withholdAddresses(c.base, o)
	return c.derive(l.set, c.base), l.err()
}

// WithFallbacks returns a snapshot of what [Load] read, with the values whose keys the operator has left unset or on auto. An invalid
// value causes a notice.
func (c *Config) WithFallbacks(values map[string]string, source string) *Config {
	l := loader{table: c.table, set: maps.Clone(c.base)}
	for _, name := range sortedKeys(values) {
		e, isSet := c.base[name]
		if isGuess := name == ReleaseKey && c.guessed != Own; !isSet || isGuess || e.value.raw == auto {
			l.put(OriginFile, source, name, values[name])
			if e, isValid := l.set[name]; isValid && e.source == source {
				e.isKept = true
				l.set[name] = e
			}
		}
	}
	out := *c
	out.set, out.base = l.set, l.set
	if err := l.err(); err != nil {
		out.notices = append(c.Notices(), err.Error())
	}
	return &out
}

// KeptValues returns the values in effect that are from [Config.WithFallbacks].
func (c *Config) KeptValues() []Value {
	return c.valuesWhere(func(e entry) bool { return e.isKept })
}

// StatedKeys returns the keys of a plugin that the operator has set in the file, a variable or a flag. It omits those that the node
// reads at its start, even without the plugin.
func (c *Config) StatedKeys(plugin string) (names []string) {
	isStated := func(e entry) bool {
		return e.key.Plugin == plugin && e.origin < OriginCluster && !e.isKept && !e.isTranslated && !e.key.AtStart
	}
	for _, v := range c.valuesWhere(isStated) {
		names = append(names, v.Key)
	}
	return names
}

// valuesWhere returns the values that are set and selected, sorted by key.
func (c *Config) valuesWhere(isSelected func(entry) bool) (out []Value) {
	for name, e := range c.set {
		if isSelected(e) {
			out = append(out, Value{Key: name, Text: e.shown(), Origin: e.origin, Source: e.source, Hot: e.key.Hot, Row: e.key})
		}
	}
	slices.SortFunc(out, func(a, b Value) int { return strings.Compare(a.Key, b.Key) })
	return out
}

// derive returns a snapshot with other values from the same sources.
func (c *Config) derive(set, base map[string]entry) *Config {
	return &Config{table: c.table, set: set, base: base, file: c.file, translation: c.translation, notices: c.notices, hasEMQFile: c.hasEMQFile}
}

// lookup returns the effective value of a key, and whether the key exists.
func (c *Config) lookup(name string) (entry, bool) {
	tg, ok := c.table.find(name)
	if !ok {
		return entry{}, false
	}
	return c.resolve(tg), true
}

func (c *Config) resolve(tg target) entry {
	if e, ok := c.set[tg.name]; ok {
		return e
	}
	k := tg.key
	if k.Follows != "" {
		if e, ok := c.set[instanceName(k.Follows, tg.instance)]; ok {
			e.key = k
			return e
		}
	}
	text, named := k.Named[tg.instance]
	if as, ok := k.Compat[c.release()]; ok {
		text, named = as, true
	}
	if as, ok := k.OriginalFor[tg.instance]; ok && c.HasOriginalDefaults() {
		text, named = as, true
	}
	if !named && k.Inherit != "" {
		in, _ := c.lookup(k.Inherit)
		return entry{key: k, value: in.value, origin: in.origin, source: in.source, isTranslated: in.isTranslated}
	}
	if !named {
		text = c.defaultOf(k)
	}
	if k.Name == "zone.$name.mqueue_type" && len(c.queuePriorities(tg.instance)) > 0 {
		text = "priority"
	}
	if k.Sole && c.pluginConfigured(k) {
		text = ""
	}
	e := entry{key: k, origin: OriginDefault}
	if text != "" {
		e.value, _ = parse(k, text, 0) // NewTable has validated every default
	} else {
		e.value = value{shown: emptyShown(k.Type)}
	}
	return e
}

// pluginConfigured reports whether any key of k's plugin is set, which disables a Sole default: an operator who
// configures a plugin and omits such a key wants it off. The variables of EMQ's container images do not count, because
// they only edit single lines of the file in the image.
func (c *Config) pluginConfigured(k *Key) bool {
	for _, e := range c.set {
		if e.configures(k.Plugin) && !e.key.KeepsSamples {
			return true
		}
	}
	return false
}

func (e entry) configures(plugin string) bool {
	return e.key.Plugin == plugin && !e.isKept && !e.fromImageVariable()
}

// SampleKeepers returns the values that would turn off the samples of a plugin, were it not for [Key.KeepsSamples].
func (c *Config) SampleKeepers(plugin string) []Value {
	return c.valuesWhere(func(e entry) bool { return e.configures(plugin) && e.key.KeepsSamples })
}

// release returns the EMQ release whose defaults apply, or Own.
func (c *Config) release() Release {
	if r := c.set["compat.release"].value.raw; r != "documented" {
		return Release(r)
	}
	return Own
}

func (c *Config) must(name string, types ...Type) entry {
	e, ok := c.lookup(name)
	if !ok {
		panic("config: no key " + name)
	}
	if len(types) > 0 && !slices.Contains(types, e.key.Type) {
		panic(fmt.Sprintf("config: key %s is a %s, asked as %s", name, e.key.Type, types[0]))
	}
	return e
}

// IsAuto reports whether a key with Key.Auto has the value auto. The getters of numbers and flags then return Key.Auto.
func (c *Config) IsAuto(name string) bool { return c.must(name).value.raw == auto }

// IsSet reports whether a key has a value of its own, and not a default or the value of another key.
func (c *Config) IsSet(name string) bool { _, ok := c.set[name]; return ok }

// FollowedKey returns the key whose value applies because name is not set, or "" if there is none.
func (c *Config) FollowedKey(name string) string {
	tg, ok := c.table.find(name)
	if !ok || c.IsSet(tg.name) {
		return ""
	}
	if tg.key.Follows != "" && c.IsSet(instanceName(tg.key.Follows, tg.instance)) {
		return instanceName(tg.key.Follows, tg.instance)
	}
	_, isNamed := tg.key.Named[tg.instance]
	if _, isCompat := tg.key.Compat[c.release()]; isNamed || isCompat {
		return ""
	}
	return tg.key.Inherit
}

// Has reports whether name is a key or an alias of the table.
func (c *Config) Has(name string) bool { _, ok := c.table.find(name); return ok }

// String returns a String, Enum, Address or Access value as it was written.
func (c *Config) String(name string) string {
	return c.must(name, String, Enum, Address, Access).value.raw
}

// Bool returns a Flag.
func (c *Config) Bool(name string) bool { return c.must(name, Flag).value.num == 1 }

// Int returns an Integer.
func (c *Config) Int(name string) int { return clampToInt(c.must(name, Integer).value.num) }

// clampToInt keeps a large limit from wrapping around on a 32-bit system.
func clampToInt(n int64) int { return int(max(min(n, math.MaxInt), math.MinInt)) }

// Float returns a Float, or a Percent as a fraction of 1.
func (c *Config) Float(name string) float64 { return c.must(name, Float, Percent).value.frac }

// Duration returns a Duration.
func (c *Config) Duration(name string) time.Duration {
	return time.Duration(c.must(name, Duration).value.num) * time.Millisecond
}

// Bytes returns a Bytesize in bytes.
func (c *Config) Bytes(name string) int64 { return c.must(name, Bytesize).value.num }

// Size returns a Bytesize that limits something in memory, which cannot exceed an int.
func (c *Config) Size(name string) int { return clampToInt(c.Bytes(name)) }

// List returns the words of a List; nil when it is empty.
func (c *Config) List(name string) []string { return slices.Clone(c.must(name, List).value.list) }

// Secret returns a secret.
func (c *Config) Secret(name string) Secret { return Secret(c.must(name, SecretT).value.raw) }

// Rate returns a Rate as an amount per second and a burst size. The burst size defaults to the amount.
func (c *Config) Rate(name string) (perSecond float64, burst int64) {
	v := c.must(name, Rate).value
	return v.frac, v.num2
}

// Text returns a value of any type as the APIs display it: sizes in bytes, durations in milliseconds, flags as true or
// false, and fractions with four decimals. Secrets are masked.
func (c *Config) Text(name string) string { return c.must(name).shown() }

// Raw returns a value of any type as it was written. Secrets are masked.
func (c *Config) Raw(name string) string {
	e := c.must(name)
	return e.masked(e.value.raw)
}

// Origin returns the layer that a value came from and its exact source, such as "etc/lacewing.conf:12" or
// "LACEWING_NODE__NAME". The source of a default is "".
func (c *Config) Origin(name string) (Origin, string) {
	e := c.must(name)
	return e.origin, e.source
}

// Instances returns the existing instances of a pattern: names in byte order for "zone.$name.max_inflight", or numbers
// in numeric order for "auth.client.$N.clientid". An instance exists if the table names it (Key.Named, Key.For) or any
// of its keys is set.
func (c *Config) Instances(pattern string) []string {
	levels := strings.Split(pattern, ".")
	wild := wildLevel(pattern)
	if wild < 0 {
		panic("config: no pattern in " + pattern)
	}
	same := func(k *Key) bool {
		return k.wild == wild && slices.Equal(k.levels[:wild+1], levels[:wild+1])
	}
	found := map[string]bool{}
	for _, k := range c.table.keys {
		if same(k) {
			for n := range k.Named {
				found[n] = true
			}
			if k.For != "" {
				found[k.For] = true
			}
		}
	}
	for name, e := range c.set {
		if same(e.key) {
			found[e.key.instanceOf(name)] = true
		}
	}
	out := sortedKeys(found)
	if levels[wild] == "$N" {
		slices.SortFunc(out, func(a, b string) int {
			return cmp.Compare(atoi(a), atoi(b))
		})
	}
	return out
}

// Value is one effective value of a snapshot.
type Value struct {
	Key    string // canonical name, with placeholders filled in
	Text   string // as displayed, with secrets masked
	Origin Origin
	Source string
	Hot    bool
	Row    *Key // the key's definition
}

// Values returns every value of the snapshot in table order. The instances of a pattern are in the order of
// [Config.Instances].
func (c *Config) Values() []Value {
	var out []Value
	instances := instanceCache{}
	for _, k := range c.table.keys {
		for _, name := range c.concrete(k, instances) {
			e, _ := c.lookup(name)
			out = append(out, Value{Key: name, Text: e.shown(), Origin: e.origin, Source: e.source, Hot: k.Hot, Row: k})
		}
	}
	return out
}

// instanceCache holds the instances of one Config by their pattern up to its placeholder. Finding them visits all keys,
// so a loop over the keys would otherwise take quadratic time.
type instanceCache map[string][]string

// concrete returns the name of k, or for a pattern, the name of each existing instance.
func (c *Config) concrete(k *Key, cache instanceCache) []string {
	if k.wild < 0 {
		return []string{k.Name}
	}
	var out []string
	if strings.Count(k.Name, "$") > 1 {
		for name, e := range c.set {
			if e.key.Name == k.Name { // a reloaded file has its own copy of the table
				out = append(out, name)
			}
		}
		slices.Sort(out)
		return out
	}
	prefix := strings.Join(k.levels[:k.wild+1], ".")
	instances, found := cache[prefix]
	if !found {
		instances = c.Instances(k.Name)
		cache[prefix] = instances
	}
	for _, inst := range instances {
		out = append(out, instanceName(k.Name, inst))
	}
	return out
}

// Change is one key whose effective value differs between two snapshots.
type Change struct {
	Key      string // canonical name, with placeholders filled in
	Old, New string // as displayed, with secrets masked
	Hot      bool   // if false, the change takes effect at the next start
}

// Diff returns the keys whose values differ between two snapshots of the same table, in table order. A key that
// inherits its value is listed when the inherited value has changed.
func Diff(from, to *Config) []Change {
	if maps.EqualFunc(from.set, to.set, entry.equal) { // as after most changes of the metadata
		return nil
	}
	var out []Change
	inFrom, inTo := instanceCache{}, instanceCache{}
	for _, k := range from.table.keys {
		names := from.concrete(k, inFrom)
		for _, n := range to.concrete(k, inTo) {
			if !slices.Contains(names, n) {
				names = append(names, n)
			}
		}
		for _, name := range names {
			a, _ := from.lookup(name)
			b, _ := to.lookup(name)
			if a.value.differsFrom(b.value) {
				change := Change{Key: name, Old: a.shown(), New: b.shown(), Hot: k.Hot}
				if k.Auto != "" && b.value.raw == auto {
					change.New = auto
				}
				out = append(out, change)
			}
		}
	}
	return out
}

func (e entry) equal(x entry) bool {
	return e.value.raw == x.value.raw && e.value.shown == x.value.shown && e.origin == x.origin && e.source == x.source
}

func (e entry) shown() string { return e.masked(e.value.text()) }

// masked hides any secret in text, which is some representation of the entry's value.
func (e entry) masked(text string) string {
	if e.key.Type == SecretT && e.value.raw != "" {
		return Stars
	}
	return maskURL(text)
}

func sortedKeys[V any](m map[string]V) []string {
	out := make([]string, 0, len(m))
	for k := range m {
		out = append(out, k)
	}
	slices.Sort(out)
	return out
}

// atoi parses a number that a $N placeholder has matched.
func atoi(s string) int {
	n, _ := strconv.Atoi(s) // the pattern matches numbers only
	return n
}
