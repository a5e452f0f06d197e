package config

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"
)

// EnvPrefix is the prefix of the environment variables that set keys. It is followed by the key in upper case, with __
// for each dot: LACEWING_LISTENER__TCP__EXTERNAL.
const EnvPrefix = "LACEWING_"

// LoadOptions are the sources that [Load] reads.
type LoadOptions struct {
	File    string   // path of the configuration file; "" for none
	Brought []string // EMQ main files to look for if File is ""; the first that exists, or whose directory has files, is read
	Environ []string // as os.Environ returns it
	Set     []string // key=value pairs, as given to --set
	// Translation has the settings of EMQX 5, or is nil. Those of its files rank directly below File, and those of its variables
	// directly below Environ.
	Translation *Translation

	texts textCache // see ReadingOnce
}

// ReadingOnce returns options whose loads share one read of each configuration file. File may be a pipe, which a second load would
// find empty. Those loads must not run concurrently.
func (o LoadOptions) ReadingOnce() LoadOptions {
	o.texts = textCache{}
	return o
}

// Fault is one error in a configuration.
type Fault struct {
	Source string // "etc/lacewing.conf:12", "LACEWING_...", "--set", "cluster override", or empty for the value of a request
	Key    string // as it was written
	Reason string
}

// Error returns source, key and reason in one line.
func (f *Fault) Error() string {
	text := f.Reason
	if f.Key != "" {
		text = f.Key + ": " + text
	}
	if f.Source != "" {
		text = f.Source + ": " + text
	}
	return text
}

// Load applies the file, the environment and the flags to the table's defaults. It returns all errors at once, joined,
// each a [*Fault]. The error for an unknown key suggests the most similar known key. An EMQ key that has no effect in
// Lacewing causes only a notice.
//
// If the file is an EMQ main file (emqx.conf or emq.conf), Load also reads the plugins/*.conf files beside it and
// EMQ's list of loaded plugins.
func Load(table *Table, o LoadOptions) (*Config, error) {
	c, faults := LoadValid(table, o)
	if len(faults) > 0 {
		return nil, errors.Join(faults...)
	}
	return c, nil
}

// LoadValid is like [Load], but it also returns a configuration if there are faults. That configuration lacks the
// invalid values, so it is only good for finding further errors.
func LoadValid(table *Table, o LoadOptions) (*Config, []error) {
	t := cmp.Or(o.Translation, &Translation{})
	l := loader{table: table, set: map[string]entry{}, texts: o.texts, faults: slices.Clone(t.Faults), notices: slices.Clone(t.Notices)}
	l.putTranslated(t, OriginFile)
	if o.File != "" {
		l.readFile(o.File)
	} else {
		o.File = l.readFirstEMQFile(o.Brought)
	}
	l.putTranslated(t, OriginEnvironment)
	l.readEnviron(o.Environ)
	for _, s := range o.Set {
		key, val, ok := strings.Cut(s, "=")
		if !ok {
			l.fault("--set "+keyPart(s), "", "expected key=value")
			continue
		}
		l.put(OriginFlag, "--set", strings.TrimSpace(key), val)
	}
	l.loadTranslatedPlugins(t)
	c := &Config{table: table, set: l.set, base: l.set, file: cmp.Or(o.File, t.Main), translation: o.Translation, hasEMQFile: l.hasEMQFile}
	l.validate(c)
	l.finish(c)
	return c, l.faults
}

// loader collects values, errors and notices.
type loader struct {
	table   *Table
	set     map[string]entry
	hot     bool    // reading runtime changes, where a plain number is in the unit that the API displays
	release Release // the EMQ release that the current source was written for
	texts   textCache
	faults  []error
	notices []string
	ignored []string // EMQ keys and variables that have no effect

	emqRelease Release // the EMQ release whose files or variables were read, if any
	emqSource  string  // the file or variables that determined emqRelease
	hasEMQFile bool    // a main file of EMQ was read
	emqx5      string  // a variable that only EMQX 5 has, or ""
}

func (l *loader) err() error { return errors.Join(l.faults...) }

func (l *loader) fault(source, key, format string, args ...any) {
	l.faults = append(l.faults, &Fault{Source: source, Key: key, Reason: fmt.Sprintf(format, args...)})
}

// find looks up a key by the name that it has in Lacewing or had in any EMQ release.
func (l *loader) find(name string) (target, bool) {
	if l.release != Own && matchesAny(conflictingEMQKeys, name) {
		return target{}, false
	}
	if tg, ok := l.table.find(name); ok {
		return tg, true
	}
	return l.table.find(currentName(name))
}

// keyPart returns the part of an unknown key that may be shown. In "key: value", the rest is a value and may be a secret.
func keyPart(name string) string {
	if i := strings.IndexFunc(name, func(r rune) bool { return r == ':' || unicode.IsSpace(r) }); i >= 0 {
		return name[:i]
	}
	return name
}

// hasSameEnd reports whether name ends with the last level of key, and so not with a value.
func hasSameEnd(name, key string) bool {
	_, last, found := strings.CutLast(key, ".")
	return found && strings.HasSuffix(name, "."+last)
}

// put parses and records one value, or records why it cannot be used.
func (l *loader) put(origin Origin, source, name, text string) {
	tg, ok := l.find(name)
	if !ok {
		if l.putOldCredential(origin, source, name, text) {
			return
		}
		if isIgnoredEMQKey(name, l.release) {
			l.ignored = append(l.ignored, keyPart(name))
		} else if near := l.table.nearest(name); keyPart(name) != name && !hasSameEnd(name, near) {
			l.fault(source, keyPart(name), "expected = after the key")
		} else if text == "=" { // a line of base64
			l.fault(source, "", "expected key = value")
		} else if near != "" {
			l.fault(source, name, "unknown key; did you mean %s?", near)
		} else {
			l.fault(source, name, "unknown key")
		}
		return
	}
	if strings.TrimSpace(text) == "" && tg.key.Type.mayBeEmpty() {
		// "key =" clears a value that a lower layer set.
		l.record(tg.name, entry{key: tg.key, value: value{shown: emptyShown(tg.key.Type)}, origin: origin, source: source})
		return
	}
	if l.release != Own {
		var notice string
		text, notice = emqValue(l.release, tg.name, strings.TrimSpace(platform.Replace(text)))
		if notice != "" {
			l.notices = append(l.notices, source+": "+notice)
		}
	}
	k := tg.key
	if !l.hot && isFileReference(k, text) { // the key's own checks apply to the content of the file
		k = &Key{Type: SecretT}
	}
	v, err := parse(k, text, l.defaultUnit(tg, name))
	if err != nil {
		l.fault(source, name, "%v", err)
		return
	}
	if stray := describeStrayText(tg.key, text); stray != "" {
		l.notices = append(l.notices, source+": "+name+": "+stray)
	}
	l.record(tg.name, entry{key: tg.key, value: v, origin: origin, source: source})
}

// record stores a value. It adds a notice if a flag or a variable replaces a different value from a lower layer. EMQ's
// files are exempt, because they set every key and EMQ's images edit them with variables. The node itself reports
// runtime changes that override the file.
func (l *loader) record(name string, e entry) {
	old, isSet := l.set[name]
	hidesFile := l.emqRelease == Own && old.origin < e.origin && !strings.HasPrefix(old.source, "default of ")
	hidesEMQVariable := old.origin == OriginEnvironment && strings.HasPrefix(old.source, "EMQ") && strings.HasPrefix(e.source, EnvPrefix)
	if isSet && !l.hot && (hidesFile || hidesEMQVariable) && old.value.text() != e.value.text() {
		by := "the variable " + e.source
		if e.origin == OriginFlag {
			by = "a command-line flag"
		}
		l.notices = append(l.notices, old.source+": "+name+" has no effect here, because "+by+" overrides it")
	}
	l.set[name] = e
}

// displayedUnit returns the unit in which an API displays this duration as a plain number, or 0 if the value does
// not come from an API.
func (l *loader) displayedUnit(tg target) time.Duration {
	switch {
	case tg.v2 != nil && tg.v2.Unit > 0:
		return tg.v2.Unit
	case l.hot:
		return time.Millisecond
	}
	return 0
}

func (l *loader) environ(vars []string) {
	for _, v := range vars {
		name, text, _ := strings.Cut(v, "=")
		rest, ok := strings.CutPrefix(name, EnvPrefix)
		if !ok {
			l.noteMistypedPrefix(name)
			continue
		}
		if isServiceVariable(rest, text) {
			continue
		}
		key := l.table.variableKey(rest)
		// Other programs use the prefix too, so a variable without __ is ignored unless it spells a key or nearly
		// does.
		if _, known := l.table.find(key); !known && !strings.Contains(rest, "__") {
			if near := l.table.nearMiss(rest); near != "" {
				l.fault(name, "", "unknown variable; did you mean %s?", variableName(EnvPrefix, near))
			}
			continue
		}
		l.put(OriginEnvironment, name, key, text)
	}
}
