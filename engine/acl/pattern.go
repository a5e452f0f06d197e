package acl

import (
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	"github.com/lacewing-mqtt/lacewing/internal/fold"
)

// pattern is one entry in the topic list of a rule.
type pattern struct {
	text     string // the filter, if it has no placeholders
	parts    []part // nil without placeholders
	head     string // the prefix before the first wildcard or placeholder, which rules out most topics
	spelling spelling
	deny     bool
	equal    bool // compare literally ({eq, ...})
	overlap  bool // match every filter that has a topic in common with this one ({overlap, ...})
	slashes  bool // a placeholder value may span several levels
	noSys    bool // never match $SYS topics
	noDollar bool // never match topics that begin with $
}

// setParts sets the topic of p. It reports whether the topic begins with a wildcard or a placeholder.
func (p *pattern) setParts(parts []part) (open bool) {
	if len(parts) > 0 && parts[0].kind == literal {
		p.text = parts[0].text
	}
	p.head = p.text
	if i := strings.IndexAny(p.text, "+#"); i >= 0 {
		p.head = strings.TrimSuffix(p.text[:i], "/")
	}
	if len(parts) > 1 || len(parts) == 1 && parts[0].kind != literal {
		p.parts = parts
	}
	open = p.text == "" || p.text[0] == '+' || p.text[0] == '#'
	p.noSys = open && !p.deny
	p.overlap = p.overlap || p.deny && !p.equal && p.namesReplay() // a wider filter must not get around the rule
	return open
}

// matches reports whether p applies to wanted, a topic that c publishes to or a filter that it subscribes to.
func (p *pattern) matches(c *engine.ClientInfo, wanted string) bool {
	if p.noSys && topic.IsSys(wanted) || p.noDollar && strings.HasPrefix(wanted, "$") {
		return false
	}
	if p.parts == nil {
		return matches(p, p.text, wanted)
	}
	if !strings.HasPrefix(wanted, p.head) && !p.overlap {
		return false
	}
	var room [128]byte
	filter, complete, folded := room[:0], true, false
	for i := range p.parts {
		u := &p.parts[i]
		text, login := u.value(c)
		if u.kind != literal {
			if text == "" && u.optional || u.kind == username && c.UnverifiedUsername && !p.deny {
				return false
			}
			complete = complete && text != "" && !strings.ContainsAny(text, "+#\x00") && (p.slashes || !strings.Contains(text, "/"))
			folded = folded || (u.kind == username || u.kind == clientID) && p.spelling.folds(login)
		}
		filter = append(filter, text...)
	}
	if complete && matches(p, filter, wanted) {
		return true
	}
	return p.deny && (!complete || folded) && p.matchesLoosely(c, wanted, folded)
}

// matches compares wanted with filter, which is the topic of p with its placeholders replaced.
func matches[F string | []byte](p *pattern, filter F, wanted string) bool {
	switch {
	case p.overlap:
		return overlaps(string(filter), wanted)
	case p.equal:
		return string(filter) == wanted
	case p.deny:
		return topic.MatchDollar(filter, wanted)
	}
	return topic.Covers(filter, wanted)
}

// Markers in the filter that matchesLoosely builds. They are invalid UTF-8, so no topic contains them.
const (
	filledMark  = "\xfe" // the level has a placeholder
	unknownMark = "\xff" // matches any text
)

var markValue = strings.NewReplacer("+", unknownMark, "#", unknownMark, "\x00", unknownMark, "/", "/"+filledMark)

// matchesLoosely matches a deny rule whose placeholder values are missing, contain wildcards, or have other
// spellings. It compares the levels with placeholders itself and leaves the other levels to matches.
func (p *pattern) matchesLoosely(c *engine.ClientInfo, wanted string, folded bool) bool {
	var filter strings.Builder
	for i := range p.parts {
		switch text, _ := p.parts[i].value(c); {
		case p.parts[i].kind == literal:
			filter.WriteString(text)
		case text == "":
			filter.WriteString(filledMark + unknownMark)
		default:
			filter.WriteString(filledMark + markValue.Replace(text))
		}
	}
	levels := strings.Split(filter.String(), "/")
	wantedLevels := strings.SplitN(wanted, "/", len(levels)+1)
	for i, level := range levels[:min(len(levels), len(wantedLevels))] {
		if w := wantedLevels[i]; strings.Contains(level, filledMark) && levelMatches(level, w, folded) {
			levels[i] = w
		}
	}
	return matches(p, strings.Join(levels, "/"), wanted)
}

// levelMatches compares a marked level with a level of the client's topic.
func levelMatches(level, wanted string, folded bool) bool {
	pieces := strings.Split(strings.ReplaceAll(level, filledMark, ""), unknownMark)
	prefix, suffix := pieces[0], pieces[len(pieces)-1]
	if folded {
		prefix, suffix, wanted = fold.Name(prefix), fold.Name(suffix), fold.Name(wanted)
	}
	if len(pieces) == 1 {
		return wanted == prefix
	}
	return strings.HasPrefix(wanted, prefix) && strings.HasSuffix(wanted, suffix)
}

// overlaps reports whether some topic matches both filters. As in every deny rule, a leading wildcard in denied also
// matches topics that begin with $.
func overlaps(denied, wanted string) bool {
	if strings.HasPrefix(denied, "$") && !strings.HasPrefix(wanted, "$") {
		return false
	}
	return topic.Overlap(denied, wanted)
}
