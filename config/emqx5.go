package config

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/internal/atomicfile"
	"github.com/lacewing-mqtt/lacewing/internal/lazyregexp"
	"github.com/lacewing-mqtt/lacewing/internal/password"
)

// The keys that control a start from the configuration of EMQX 5.
const (
	EMQX5Key        = "compat.emqx5_config"
	AcceptLossesKey = "compat.accept_losses"
)

// DefaultOfEMQX5 is the source of a translated value that is one of EMQX's defaults.
const DefaultOfEMQX5 = "default of EMQX 5"

// EMQX5Keys are the definitions of those keys.
var EMQX5Keys = []Key{
	{Name: EMQX5Key, Type: Enum, Enum: []string{"auto", "on", "off", "5", "6"}, Default: "auto",
		Doc: "Whether the node applies the HOCON files, the variables and the defaults of EMQX 5. With auto, the data directory and the node's other settings decide. 5 and 6 are like on, and also select the release of EMQX, whose defaults then always apply."},
	{Name: AcceptLossesKey, Type: List,
		Doc: "Settings of EMQX 5 or mosquitto without which the node may start, although it cannot apply them. The error of the start gives their names."},
}

// A Translation is the configuration of EMQX 5 or mosquitto in Lacewing's keys. This package knows nothing of their syntax; see cli/migrate.
type Translation struct {
	Main     string   // the path of emqx.conf, which need not exist; "" if the translation has read only variables
	Files    []string // the configuration files that it has read
	Inputs   []string // the other files that it has read, such as those with passwords and certificates
	Settings []Setting
	Plugins  []string // the authentication plugins, which are loaded whatever plugins.loaded says
	Faults   []error
	Notices  []string
	Ignored  string // one line about the settings that need no translation
	// StartupData has a type of a higher layer. Only package imports uses the field, and gives it that type.
	StartupData any
	Lists       DatabasePlace
	HasFiles    bool // it is based on files that only EMQX 5 has, and not on variables alone

	Mosquitto *Mosquitto // nil unless Main is a mosquitto.conf

	// UserHashes is how the built-in authenticator hashes passwords, or nil if there is none.
	UserHashes *password.Scheme

	// Unchosen has the files and variables that could weaken a restriction, if the operator has not chosen the translation.
	Unchosen []string

	// HasUndecidedInput means that files or variables of EMQX 5 exist, and that the operator has not said whether they apply.
	HasUndecidedInput bool
	// Unapplied has the restricting variables and files of EMQ 2 and 3 that a stated release ignores. They raise an alert.
	Unapplied []string
}

// DatabasePlace is the place of EMQX's built-in database, and so of the users' access lists, among its sources of rules.
type DatabasePlace uint8

// The values of [Translation.Lists].
const (
	DatabaseFirst     DatabasePlace = iota // as on a node without a translation
	DatabaseAfterFile                      // a denial of the file takes precedence
	DatabaseOmitted                        // authorization.sources is set, and does not have it
)

// Applies reports whether the node runs with a translation of EMQX 5.
func (t *Translation) Applies() bool { return len(t.Settings) > 0 && t.Mosquitto == nil }

var notInLossName = lazyregexp.New(`[^\w.:@/-]+`)

// LossName returns how [AcceptLossesKey] names a setting.
func LossName(name string) string {
	return strings.Trim(notInLossName().ReplaceAllString(name, "_"), "_")
}

// DescribeConflict says that the settings in t.Unchosen could weaken the given restrictions, and how to decide between them.
func (t *Translation) DescribeConflict(restrictions []string) string {
	price := ""
	if len(t.Plugins) > 0 {
		price = ", which also ends the authentication that they configure"
	}
	return "the settings of EMQX 5 in " + strings.Join(t.Unchosen, ", ") + " could weaken the access restrictions in " + strings.Join(restrictions, ", ") +
		"; if those settings are meant for this node, set LACEWING_COMPAT__EMQX5_CONFIG=on; if they are left over, set LACEWING_COMPAT__EMQX5_CONFIG=off" + price
}

// A Setting is one translated value.
type Setting struct {
	Key, Value string
	Origin     Origin // OriginFile or OriginEnvironment
	Source     string
	IsLiteral  bool   // a text is taken as it is, even if it looks like a mistake in Lacewing's syntax or like a file reference
	Content    []byte // if it is not nil, the key names a file with this content; see [Config.WriteTranslatedFiles]
}

// Translation returns what [LoadOptions.Translation] was, or an empty one. The caller must not change it.
func (c *Config) Translation() *Translation {
	if c.translation == nil {
		return &Translation{}
	}
	return c.translation
}

// StatesEMQXRelease reports whether the operator or the image has said that the node replaces EMQX 5 or EMQX 6.
func (c *Config) StatesEMQXRelease() bool { return IsEMQXRelease(c.String(EMQX5Key)) }

// IsEMQXRelease reports whether a value of [EMQX5Key] names a release.
func IsEMQXRelease(mode string) bool { return mode == "5" || mode == "6" }

// putTranslated records the translated values of one layer.
func (l *loader) putTranslated(t *Translation, origin Origin) {
	for _, s := range t.Settings {
		if s.Origin != origin {
			continue
		}
		if s.Content != nil { // a reload notices other content by its name
			s.Value = fmt.Sprintf("%s-%.8x", s.Key[strings.LastIndexByte(s.Key, '.')+1:], sha256.Sum256(s.Content))
		}
		tg, known := l.table.find(s.Key)
		if !known {
			l.fault(s.Source, s.Key, "unknown key")
			continue
		}
		v, err := parse(tg.key, s.Value, 0)
		if s.IsLiteral {
			v, err = parseLiteral(tg.key, s.Value)
		}
		if s.Value == "" && tg.key.Type.mayBeEmpty() { // it turns a default off
			v, err = value{shown: emptyShown(tg.key.Type)}, nil
		}
		if err != nil {
			l.fault(s.Source, s.Key, "%v", err)
			continue
		}
		l.record(tg.name, entry{key: tg.key, value: v, origin: origin, source: s.Source, content: s.Content, isTranslated: true})
	}
}

// loadTranslatedPlugins adds the authentication plugins of a translation to a list that has replaced its own. Without them, their
// restrictions would vanish.
func (l *loader) loadTranslatedPlugins(t *Translation) {
	e := l.set["plugins.loaded"]
	for _, name := range t.Plugins {
		if !e.listsPlugin(name) {
			e.value.raw += "," + name
			e.value.shown = e.value.raw
			l.set["plugins.loaded"] = e
		}
	}
}

// IsTranslatedFile reports whether a key names a file whose content comes from the translation.
func (c *Config) IsTranslatedFile(key string) bool { return c.must(key).content != nil }

// WriteTranslatedFiles writes the files that exist only as content, such as the translated access rules, into dir. It returns a
// snapshot of what [Load] read, with their paths.
func (c *Config) WriteTranslatedFiles(dir string) (*Config, error) {
	out := *c
	out.base = maps.Clone(c.base)
	out.set = out.base
	for name, e := range c.base {
		if e.content == nil {
			continue
		}
		path, err := filepath.Abs(filepath.Join(dir, filepath.Base(e.value.raw)))
		if old, _ := os.ReadFile(path); err == nil && !slices.Equal(old, e.content) { // a file that cannot be read is written again
			err = errors.Join(os.MkdirAll(dir, 0o700), atomicfile.WriteFile(path, e.content, 0o600))
		}
		if err != nil {
			return c, err
		}
		e.value.raw, e.value.shown = path, path
		out.base[name] = e
	}
	return &out, nil
}

// IsVariable reports whether a variable of EMQ's images has an effect without a translation.
func (t *Table) IsVariable(name string) bool {
	l := loader{table: t, set: map[string]entry{}}
	l.emqEnviron([]string{name + "="})
	return len(l.set)+len(l.faults) > 0
}

// CheckVariable says what becomes of a variable, given as NAME=TEXT, without a translation: whether it sets a key, and whether it
// prevents the start because it restricts access and has no key.
func (t *Table) CheckVariable(variable string) (hasKey, isRefused bool) {
	l := loader{table: t, set: map[string]entry{}}
	l.readEnviron([]string{variable})
	isOfKey := func(err error) bool {
		f, ok := errors.AsType[*Fault](err)
		return ok && f.Key != ""
	}
	hasKey = len(l.set) > 0 || slices.ContainsFunc(l.faults, isOfKey)
	return hasKey, !hasKey && len(l.faults) > 0
}
