package config

import (
	"errors"
	"fmt"
	"strings"
	"time"
)

// EnvPrefix begins every variable of the environment that sets a key. The
// rest is the key in capitals, with __ for a dot:
// LACEWING_LISTENER__TCP__EXTERNAL.
const EnvPrefix = "LACEWING_"

// LoadOptions name the layers above the defaults.
type LoadOptions struct {
	File    string   // path of the configuration file; "" for none
	Brought []string // without File: main files of EMQ of which the first is read that is there, or has something in its folder
	Environ []string // as os.Environ returns it
	Set     []string // key=value, as --set takes it
}

// Fault is one thing that is wrong with a configuration.
type Fault struct {
	Source string // "etc/lacewing.conf:12", "LACEWING_...", "--set", "cluster override"
	Key    string // as it was written
	Reason string
}

// Error returns source, key and reason in one line.
func (f *Fault) Error() string {
	if f.Key == "" {
		return f.Source + ": " + f.Reason
	}
	return f.Source + ": " + f.Key + ": " + f.Reason
}

// Load reads the layers over the defaults of the table. It reports all faults
// at once, joined, each a [*Fault]; an unknown key comes with the nearest
// known one. A key that EMQ has and that has no effect here is named in a notice.
//
// A file of EMQ brings its folder along: plugins/*.conf beside it, and the list
// of loaded plugins.
func Load(table *Table, o LoadOptions) (*Config, error) {
	l := loader{table: table, set: map[string]entry{}}
	if o.File != "" {
		l.file(o.File)
	} else {
		o.File = l.first(o.Brought)
	}
	l.emqEnviron(o.Environ)
	l.environ(o.Environ)
	for _, s := range o.Set {
		key, val, ok := strings.Cut(s, "=")
		if !ok {
			l.fault("--set "+s, "", "has no =")
			continue
		}
		l.put(OriginFlag, "--set", strings.TrimSpace(key), val)
	}
	c := &Config{table: table, set: l.set, base: l.set, file: o.File}
	l.whole(c)
	l.finish(c)
	if err := l.err(); err != nil {
		return nil, err
	}
	return c, nil
}

// loader gathers values and faults.
type loader struct {
	table   *Table
	set     map[string]entry
	hot     bool    // replicated layers: numbers shown by the API are read back
	release Release // of EMQ, that the layer in hand was written for
	faults  []error
	notices []string
	without []string // names without a meaning here, in the order they came

	brought Release // the release whose files or variables the node was given
	by      string  // which of them
}

func (l *loader) err() error { return errors.Join(l.faults...) }

func (l *loader) fault(source, key, format string, args ...any) {
	l.faults = append(l.faults, &Fault{Source: source, Key: key, Reason: fmt.Sprintf(format, args...)})
}

// find is that of the table, for a name of any release.
func (l *loader) find(name string) (target, bool) {
	if l.release != Own && among(besides, name) {
		return target{}, false
	}
	if tg, ok := l.table.find(name); ok {
		return tg, true
	}
	return l.table.find(present(name))
}

func (l *loader) put(origin Origin, source, name, text string) {
	tg, ok := l.find(name)
	if !ok {
		if l.credential(origin, source, name, text) {
			return
		}
		if meaningless(name, l.release) {
			l.without = append(l.without, name)
		} else if near := l.table.nearest(name); near != "" {
			l.fault(source, name, "unknown key; the nearest is %s", near)
		} else {
			l.fault(source, name, "unknown key")
		}
		return
	}
	if strings.TrimSpace(text) == "" && tg.key.Type.mayBeEmpty() {
		// "key =" takes back what a lower layer set.
		l.set[tg.name] = entry{key: tg.key, value: value{shown: emptyShown(tg.key.Type)}, origin: origin, source: source}
		return
	}
	if l.release != Own {
		var notice string
		text, notice = emqValue(l.release, tg.name, strings.TrimSpace(platform.Replace(text)))
		if notice != "" {
			l.notices = append(l.notices, source+": "+notice)
		}
	}
	v, err := parse(tg.key, text, l.bare(tg, name))
	if err != nil {
		l.fault(source, name, "%v", err)
		return
	}
	if stray := describeStrayText(tg.key, text); stray != "" {
		l.notices = append(l.notices, source+": "+name+": "+stray)
	}
	l.set[tg.name] = entry{key: tg.key, value: v, origin: origin, source: source}
}

func (l *loader) bareUnit(tg target) time.Duration {
	switch {
	case tg.v2 != nil && tg.v2.Unit > 0:
		return tg.v2.Unit
	case l.hot:
		return time.Millisecond
	}
	return 0
}

func (l *loader) layer(origin Origin, values map[string]string) {
	for _, name := range sortedKeys(values) {
		l.put(origin, origin.String()+" override", name, values[name])
	}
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
		// Other programs use the prefix too, so without __ only a key or a near miss of one counts.
		if _, known := l.table.find(key); !known && !strings.Contains(rest, "__") {
			if near := l.table.nearMiss(rest); near != "" {
				l.fault(name, "", "unknown variable; did you mean %s?", variableName(EnvPrefix, near))
			}
			continue
		}
		l.put(OriginEnvironment, name, key, text)
	}
}
