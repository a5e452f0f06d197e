package config

import (
	"strings"

	"github.com/lacewing-mqtt/lacewing/internal/lazyregexp"
)

// serviceVariable matches the variables that Kubernetes and Docker links derive from a service name. NAME_PORT is not
// included, because only its value identifies it.
var serviceVariable = lazyregexp.New(`(^|_)(SERVICE_HOST|SERVICE_PORT(_.+)?|PORT_\d+_(TCP|UDP|SCTP)(_PROTO|_PORT|_ADDR)?)$`)

var serviceAddress = lazyregexp.New(`^(tcp|udp|sctp)://`)

// isServiceVariable reports whether an orchestrator set a variable. A service called
// lacewing-coap gets LACEWING_COAP_PORT, which is not meant as coap.port.
func isServiceVariable(name, value string) bool {
	return !strings.Contains(name, "__") && (serviceVariable().MatchString(name) || strings.HasSuffix(name, "PORT") && serviceAddress().MatchString(value))
}

// Bounds of the search for a near miss.
const (
	minTypoLength    = 6 // letters; shorter names are one typo away from too many words
	maxInstanceWords = 3 // in the name of a listener or zone
	maxVariableWords = 16
)

var separators = strings.NewReplacer("_", "", ".", "", "-", "")

// nearMiss returns the key, or the name among others, that variable matches except for its underscores or one typo. It
// returns "" if there is none. variable must not include its prefix.
func (t *Table) nearMiss(variable string, others ...string) string {
	written := separators.Replace(strings.ToLower(variable))
	best := ""
	for _, name := range append(others, t.namesFor(variable)...) {
		switch bare := separators.Replace(strings.ToLower(name)); {
		case bare == written:
			return name
		case best == "" && len(bare) >= minTypoLength && isOneTypoApart(bare, written):
			best = name
		}
	}
	return best
}

// namesFor returns the candidates for nearMiss: all fixed names, then the patterns filled with words from the
// variable, shorter instances first.
func (t *Table) namesFor(variable string) []string {
	names := sortedKeys(t.exact)
	words := strings.FieldsFunc(strings.ToLower(variable), func(r rune) bool { return r == '_' || r == '.' })
	if len(words) == 0 || len(words) > maxVariableWords {
		return names
	}
	for length := 1; length <= maxInstanceWords; length++ {
		for _, p := range t.patterns {
			if p.levels[0][0] != words[0][0] && !isOneTypoApart(p.levels[0], words[0]) {
				continue
			}
			for i := 1; i+length <= len(words); i++ {
				name := instanceName(strings.Join(p.levels, "."), strings.Join(words[i:i+length], "_"))
				name = strings.Replace(name, "$N", words[len(words)-1], 1)
				if _, ok := p.match(strings.Split(name, ".")); ok {
					names = append(names, name)
				}
			}
		}
	}
	return names
}

// isOneTypoApart reports whether one letter is missing, added, wrong or swapped with its neighbor.
func isOneTypoApart(a, b string) bool {
	for a != "" && b != "" && a[0] == b[0] {
		a, b = a[1:], b[1:]
	}
	if len(a) >= 2 && len(a) == len(b) && a[0] == b[1] && a[1] == b[0] && a[2:] == b[2:] {
		return true
	}
	return a != "" && a[1:] == b || b != "" && a == b[1:] || a != "" && b != "" && a[1:] == b[1:]
}

// variableName returns the variable that sets a key.
func variableName(prefix, key string) string {
	return prefix + strings.ToUpper(strings.ReplaceAll(key, ".", "__"))
}

// noteMistypedPrefix adds a notice for a variable that would set a key if its prefix were spelled correctly.
func (l *loader) noteMistypedPrefix(name string) {
	prefix, rest, _ := strings.Cut(strings.ToUpper(name), "_")
	if prefix += "_"; prefix != EnvPrefix && !isOneTypoApart(prefix, EnvPrefix) {
		return
	}
	if _, known := l.table.find(l.table.variableKey(rest)); known {
		l.noteNearMiss(name, EnvPrefix+rest)
	}
}

func (l *loader) noteNearMiss(name, meant string) {
	l.notices = append(l.notices, name+": unknown variable, ignored; did you mean "+meant+"?")
}
