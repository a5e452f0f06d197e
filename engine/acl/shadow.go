package acl

import (
	"fmt"
	"iter"
	"strings"
)

// maxShadowWarnings limits the warnings about rules that never match. One misplaced rule can hide thousands.
const maxShadowWarnings = 5

// A scope is a set of requests that one rule decides completely.
type scope struct {
	clients selector // see comparableSelector
	publish bool     // otherwise subscribe
	kind    scopeKind
	text    string
}

type scopeKind byte

const (
	everyTopic   scopeKind = iota
	allButSys              // # in an allow rule
	topicsBelow            // text ends with a slash, and has no wildcard
	sameText               // exactly the topic or filter in text
	coveredTopic           // what an allow rule with the filter in text matches
)

// shadows yields the index of each rule that never matches, and that of the last earlier rule that is needed to decide all its requests. It
// takes linear time, and therefore finds only the common cases.
func (r *Rules) shadows() iter.Seq2[int, int] {
	return func(yield func(int, int) bool) {
		decided := map[scope]int{}
		for i := range r.rules {
			if earlier, isShadowed := r.rules[i].findShadow(decided); !isShadowed {
				r.rules[i].addScopes(decided, i)
			} else if !yield(i, earlier) {
				return
			}
		}
	}
}

// ShadowedLines returns the first lines of the rules of a file that never match, in ascending order.
func (r *Rules) ShadowedLines() (lines []int) {
	for i := range r.shadows() {
		if i < len(r.sources) {
			lines = append(lines, r.sources[i].Line)
		}
	}
	return lines
}

// shadowWarnings describes the rules that never match.
func (r *Rules) shadowWarnings() (warnings []string) {
	count := 0
	for i, earlier := range r.shadows() {
		count++
		if count <= maxShadowWarnings {
			warnings = append(warnings, r.describeShadow(i, earlier))
		}
	}
	if count > maxShadowWarnings {
		warnings[maxShadowWarnings-1] += fmt.Sprintf(" (%d rules never match in total)", count)
	}
	return warnings
}

func (r *Rules) describeShadow(later, earlier int) string {
	const advice = "decides first; reorder the rules or remove one"
	if later >= len(r.sources) {
		return fmt.Sprintf("rule %d never matches, because rule %d %s", later+1, earlier+1, advice)
	}
	first := r.sources[earlier]
	reason := fmt.Sprintf("the rule never matches, because %s in line %d %s", clipText(first.Text), first.Line, advice)
	return (&Error{r.name, r.sources[later].Line, reason}).Error()
}

// comparableSelector returns w as a map key, or nil if w is too complex. It ignores the other spellings of a name.
func comparableSelector(w selector) selector {
	switch w := w.(type) {
	case anyClient, network:
		return w
	case named:
		w.spelling = exactly
		return w
	}
	return nil
}

// actions returns the values of scope.publish to which u applies.
func (u *rule) actions() []bool {
	switch {
	case u.publish && u.subscr:
		return []bool{true, false}
	case u.publish || u.subscr:
		return []bool{u.publish}
	}
	return nil
}

// addScopes records what u, the rule with the given index, decides.
func (u *rule) addScopes(decided map[scope]int, index int) {
	if u.except != (exceptions{}) { // it leaves some requests to later rules
		return
	}
	clients := comparableSelector(u.selector)
	add := func(kind scopeKind, text string) {
		for _, publish := range u.actions() {
			decided[scope{clients, publish, kind, text}] = index
		}
	}
	if clients == nil {
		return
	}
	if u.topics == nil {
		add(everyTopic, "")
	}
	for _, p := range u.topics {
		switch {
		case p.parts != nil, p.noDollar:
		case p.equal || !strings.ContainsAny(p.text, "+#"):
			add(sameText, p.text)
		case p.text == "#" && p.deny:
			add(everyTopic, "")
		case p.text == "#":
			add(allButSys, "")
		case p.text == p.head+"/#":
			add(topicsBelow, p.head+"/")
		default:
			add(coveredTopic, p.text)
		}
	}
}

// findShadow reports whether all requests that u matches are decided already, and returns the last rule that is needed for that.
func (u *rule) findShadow(decided map[scope]int) (last int, found bool) {
	var needed [][]scope // for each topic, the scopes that contain it
	if u.topics == nil {
		needed = append(needed, []scope{{kind: everyTopic}})
	}
	for i := range u.topics {
		needed = append(needed, u.topics[i].enclosingScopes())
	}
	for _, scopes := range needed {
		for _, publish := range u.actions() {
			index, ok := findScope(decided, scopes, comparableSelector(u.selector), publish)
			if !ok {
				return 0, false
			}
			last, found = max(last, index), true
		}
	}
	return last, found
}

func findScope(decided map[scope]int, scopes []scope, clients selector, publish bool) (index int, ok bool) {
	for _, s := range scopes {
		for _, w := range []selector{anyClient{}, clients} {
			if index, ok = decided[scope{w, publish, s.kind, s.text}]; ok {
				return index, true
			}
		}
	}
	return 0, false
}

// maxScopePrefix is the length of the longest prefix that is looked up, which keeps the cost of a very deep topic linear.
const maxScopePrefix = 256

// enclosingScopes returns scopes, without clients and action, that each contain every topic that p matches.
func (p *pattern) enclosingScopes() []scope {
	if p.namesReplay() { // even {deny, all} does not decide about replays
		return nil
	}
	scopes := []scope{{kind: everyTopic}}
	if p.overlap {
		return scopes
	}
	if p.noSys || p.head != "" && p.head[0] != '$' {
		scopes = append(scopes, scope{kind: allButSys})
	}
	for i := range min(len(p.text), maxScopePrefix) {
		if p.text[i] == '/' {
			scopes = append(scopes, scope{kind: topicsBelow, text: p.text[:i+1]})
		}
	}
	switch {
	case p.parts != nil:
	case p.equal || !strings.ContainsAny(p.text, "+#"):
		scopes = append(scopes, scope{kind: sameText, text: p.text})
	case !p.deny:
		scopes = append(scopes, scope{kind: coveredTopic, text: p.text})
	}
	return scopes
}
