package config

import (
	"errors"
	"strings"
)

// ErrNoMeaning is returned for an EMQ key that has no effect in Lacewing.
var ErrNoMeaning = errors.New("has no effect in Lacewing")

// Translate converts one setting of an EMQ release to a key and value for a Lacewing configuration file. Set shown if
// text is in the form that EMQ's hot configuration API displays. The returned key is canonical, and is set even if the
// value is invalid. Errors never include a text value, which may be a secret.
func (t *Table) Translate(release Release, name, text string, shown bool) (key, value string, err error) {
	l := loader{table: t, release: release, hot: shown}
	tg, ok := l.find(name)
	switch {
	case !ok && isIgnoredEMQKey(name, release):
		return "", "", ErrNoMeaning
	case !ok:
		return "", "", ErrUnknownKey
	}
	text, _ = emqValue(release, tg.name, strings.TrimSpace(platform.Replace(text)))
	if text == "" && tg.key.Type.mayBeEmpty() {
		return tg.name, "", nil
	}
	v, err := parse(tg.key, text, l.defaultUnit(tg, name))
	if err != nil {
		if err = errors.Unwrap(err); err == nil || tg.key.Type == String || tg.key.Type == SecretT {
			err = errors.New("is not a valid value for this key")
		}
		return tg.name, "", err
	}
	if tg.key.Type == Duration {
		if own, err := parse(tg.key, v.raw, 0); err != nil || own.num != v.num {
			return tg.name, v.shown + "ms", nil
		}
	}
	return tg.name, v.raw, nil
}

// Listed returns the enabled names in the text of EMQ's loaded_plugins or loaded_modules file.
func Listed(text string) []string { return splitList(parseLoadedPlugins(text)) }
