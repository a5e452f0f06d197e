package api

import (
	_ "embed"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/lacewing-mqtt/lacewing/openapi"
)

//go:embed volatile.yaml
var volatileYAML []byte

// Rules list the parts of a response that are not compared literally.
type Rules struct {
	Fields    []Field    `yaml:"fields"`
	Lists     []List     `yaml:"lists"`
	Members   []Members  `yaml:"members"`
	Shifted   []Place    `yaml:"shifted"` // Unix times to which the replay's offset is added, in both request and response
	Overruled []Overrule `yaml:"overruled"`
	Absent    []Absent   `yaml:"absent"`

	// These rules apply only to a cluster.
	Nodes     []Nodes `yaml:"nodes"`
	AnyServer []Place `yaml:"any_server"` // names of nodes that the cluster chooses
	Local     []Scope `yaml:"local"`      // examples whose request goes to the node that has set them up
	Immediate []Scope `yaml:"immediate"`  // reads that another node must answer correctly at the first attempt
}

// Scope selects the examples that a rule applies to. An example is named by its ID, or by document and ID
// ("v3-code/v3.pagination"), and * matches any text.
type Scope struct {
	In []string `yaml:"in"`
	// Elsewhere restricts the rule to external servers, whose counters and listeners the suite cannot control.
	Elsewhere bool   `yaml:"elsewhere"`
	Reason    string `yaml:"reason"`
}

// Field is a value that is compared by format only.
type Field struct {
	Scope   `yaml:",inline"`
	At      Pointer `yaml:"at"`
	Must    Form    `yaml:"must"`
	Pattern string  `yaml:"pattern"` // for Must: pattern

	pattern *regexp.Regexp
}

// List loosens the comparison of an array of rows.
type List struct {
	Scope `yaml:",inline"`
	At    Pointer `yaml:"at"`
	// AnyOrder compares the rows as a set.
	AnyOrder bool `yaml:"any_order"`
	// More allows extra rows between or after the example's rows. They must have the same shape, unless the rule is for external servers,
	// whose rows need only match the schema.
	More bool `yaml:"more"`
	// Lack lists example rows that the response may omit, identified by the value of the field Key.
	Key  string   `yaml:"key"`
	Lack []string `yaml:"lack"`
}

// Members allows objects to have fields that the example does not show. The name * stands for any field.
type Members struct {
	Scope `yaml:",inline"`
	At    Pointer         `yaml:"at"`
	May   map[string]Form `yaml:"may"`
}

// Place selects values of some examples.
type Place struct {
	Scope `yaml:",inline"`
	At    Pointer `yaml:"at"`
}

// Nodes selects a list that has a row for each node, or an object that has a key for each.
type Nodes struct {
	Scope `yaml:",inline"`
	At    Pointer `yaml:"at"`
	Of    NodeSet `yaml:"of"`
	// Several allows more than one row for a node.
	Several bool `yaml:"several"`
	// Differ names the fields in which the nodes differ, so that only their type is compared.
	Differ []string `yaml:"differ"`
	// SetUp names the fields that show what was set up on the first node. In the other rows, only their type is compared.
	SetUp []string `yaml:"set_up"`
}

// NodeSet says which members of a cluster have a row.
type NodeSet string

// The sets of nodes.
const (
	All     NodeSet = "all"
	Servers NodeSet = "servers" // all but a tiebreaker
	Others  NodeSet = "others"  // all but the node of the enclosing row
)

// Overrule replaces the response of an example that contradicts the contract. The request is still sent.
type Overrule struct {
	Scope   `yaml:",inline"`
	Example string         `yaml:"example"` // document/id
	As      string         `yaml:"as"`      // expect the response of this example instead
	Set     map[string]any `yaml:"set"`     // or expect these values, by JSON pointer
}

// Absent describes an example about a plugin that the server may lack. A server without the plugin must return the
// given error, and a server with it must match the example.
type Absent struct {
	Scope  `yaml:",inline"`
	Plugin string `yaml:"plugin"`
	Status int    `yaml:"status"`
	Answer any    `yaml:"answer"`
}

// Form is the required format of a value that is not compared literally.
type Form string

// The forms.
const (
	Integer Form = "integer" // not negative
	Number  Form = "number"  // not negative
	Boolean Form = "boolean"
	Text    Form = "text" // a string that is not empty
	Time    Form = "time" // YYYY-MM-DD HH:MM:SS, or RFC 3339 in v5; within the time of the replay
	Uptime  Form = "uptime"
	Memory  Form = "memory" // 69.19M
	Load    Form = "load"   // 1.93
	Port    Form = "port"   // a port number, or the text of the example with another port
	Match   Form = "pattern"
	Figure  Form = "figure" // an integer or "undefined"
	Rows    Form = "rows"   // rows with the same fields as the example's first row
)

var forms = []Form{Integer, Number, Boolean, Text, Time, Uptime, Memory, Load, Port, Match, Figure, Rows}

// Pointer is a JSON pointer in which * matches any field or index, and a leading ** matches any number of them.
type Pointer string

func (p Pointer) matches(at []string) bool {
	text := string(p)
	if i := strings.LastIndexByte(text, '/'); i >= 0 && text[i+1:] != "*" && (len(at) == 0 || text[i+1:] != at[len(at)-1]) {
		return false // the common case
	}
	want := strings.Split(text, "/")
	if want[0] == "**" {
		want = want[1:]
		if len(at) < len(want) {
			return false
		}
		at = at[len(at)-len(want):]
	} else {
		want = want[1:] // skip the empty segment before the first slash
	}
	return slices.EqualFunc(want, at, func(w, a string) bool { return w == "*" || w == a })
}

// scoped reports whether a rule applies to an example.
func (s Scope) scoped(doc openapi.Document, id string, elsewhere bool) bool {
	if s.Elsewhere && !elsewhere {
		return false
	}
	return slices.ContainsFunc(s.In, func(pattern string) bool {
		name := id
		if strings.Contains(pattern, "/") {
			name = string(doc) + "/" + id
		}
		return glob(pattern, name)
	})
}

// glob reports whether name matches a pattern in which * matches any text.
func glob(pattern, name string) bool {
	parts := strings.Split(pattern, "*")
	name, ok := strings.CutPrefix(name, parts[0])
	if len(parts) == 1 {
		return ok && name == ""
	}
	for _, part := range parts[1 : len(parts)-1] {
		_, rest, found := strings.Cut(name, part)
		ok, name = ok && found, rest
	}
	return ok && strings.HasSuffix(name, parts[len(parts)-1])
}

// Volatile returns the rules of volatile.yaml.
func Volatile() (*Rules, error) { return parseRules(volatileYAML) }

func parseRules(text []byte) (*Rules, error) {
	var r Rules
	dec := yaml.NewDecoder(strings.NewReader(string(text)))
	dec.KnownFields(true)
	if err := dec.Decode(&r); err != nil {
		return nil, fmt.Errorf("volatile.yaml: %w", err)
	}
	var faults []error
	scope := func(kind string, at Pointer, s Scope) {
		if strings.TrimSpace(s.Reason) == "" {
			faults = append(faults, fmt.Errorf("volatile.yaml: %s %s: no reason", kind, at))
		}
		if len(s.In) == 0 {
			faults = append(faults, fmt.Errorf("volatile.yaml: %s %s: applies to nothing", kind, at))
		}
	}
	for i := range r.Fields {
		f := &r.Fields[i]
		scope("field", f.At, f.Scope)
		if !slices.Contains(forms, f.Must) {
			faults = append(faults, fmt.Errorf("volatile.yaml: field %s: no form %q", f.At, f.Must))
		}
		if (f.Must == Match) != (f.Pattern != "") {
			faults = append(faults, fmt.Errorf("volatile.yaml: field %s: form and pattern do not agree", f.At))
		}
		if f.Pattern != "" {
			var err error
			if f.pattern, err = regexp.Compile(f.Pattern); err != nil {
				faults = append(faults, fmt.Errorf("volatile.yaml: field %s: %w", f.At, err))
			}
		}
	}
	for _, l := range r.Lists {
		scope("list", l.At, l.Scope)
	}
	for _, m := range r.Members {
		scope("members", m.At, m.Scope)
	}
	for _, s := range r.Shifted {
		scope("shifted", s.At, s.Scope)
	}
	for i := range r.Overruled {
		o := &r.Overruled[i]
		o.In = []string{o.Example}
		scope("overruled", Pointer(o.Example), o.Scope)
		if (o.As == "") == (len(o.Set) == 0) {
			faults = append(faults, fmt.Errorf("volatile.yaml: overruled %s: as or set is needed", o.Example))
		}
	}
	for _, a := range r.Absent {
		scope("absent", Pointer(a.Plugin), a.Scope)
	}
	for _, n := range r.Nodes {
		scope("nodes", n.At, n.Scope)
		if !slices.Contains([]NodeSet{All, Servers, Others}, n.Of) {
			faults = append(faults, fmt.Errorf("volatile.yaml: nodes %s: no set of nodes %q", n.At, n.Of))
		}
	}
	for _, p := range r.AnyServer {
		scope("any_server", p.At, p.Scope)
	}
	for _, s := range slices.Concat(r.Local, r.Immediate) {
		scope("local or immediate", "", s)
	}
	return &r, errors.Join(faults...)
}
