package manifest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/getkin/kin-openapi/openapi3"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/internal/rulesql"
)

// Options control how a file is compared with a cluster.
type Options struct {
	Prune       bool // delete what the sections of the file do not list
	KeepSecrets bool // do not read or send the secrets for which the cluster has a value
	Force       bool // skip the node's checks of a plugin's server and credentials
	// Preview makes a plan that is only shown. It needs no secrets, and the node connects to no other server.
	Preview bool
	// Planned, if set, is called by [File.Apply] before the first change.
	Planned func(*Plan)
}

// Action is what a change does.
type Action string

// The actions.
const (
	Create Action = "create"
	Update Action = "update"
	Delete Action = "delete"
	Load   Action = "load"
	Unload Action = "unload"
	// Resend sends secrets that may or may not differ from the stored ones. It does not count as a difference.
	Resend Action = "resend"
)

// phase orders the changes. A plugin is configured before it is loaded, and an authentication plugin is loaded before
// another one is unloaded. An object is created before, and deleted after, the objects that refer to it.
type phase int

const (
	phaseAccess phase = iota
	phaseEarlySettings
	phaseSettings
	phaseLoad
	phaseListeners // after the plugins that protect them
	phaseMakeRoom
	phasePut
	phaseDelete
	phaseGrants // permissive values, after everything that may make up for them
	phaseUnload
	phaseUnset
)

// Change is one call to the API.
type Change struct {
	Action  Action   `json:"action"`
	Kind    string   `json:"kind"`
	Name    string   `json:"name,omitempty"`
	Details []string `json:"details,omitempty"` // removed and added lines, without secrets

	line  int // 0 if the file does not have the object
	phase phase
	run   func(context.Context) error
	// mayGrant marks a change of access rules that may allow more than before. undo reverses it after run, and is nil if that is unsafe.
	mayGrant bool
	undo     func(context.Context) error
}

// Subject names what is changed, such as "sink db".
func (c Change) Subject() string { return strings.TrimSpace(c.Kind + " " + c.Name) }

// Plan is the list of changes that make a cluster match a file.
type Plan struct {
	Changes []Change // in the order in which they are made

	file    *File
	planner *planner
}

// planner collects the changes and the errors of the sections.
type planner struct {
	*cluster
	problems
	Options
	schemas openapi3.Schemas
	root    *value // the whole file

	changes  []Change
	secrets  []string                   // the values of the references
	willLoad map[string]bool            // cluster.loaded after the changes
	remain   map[string]map[string]bool // the names that exist after the changes, by section

	compiled    map[string]rulesql.Schema // the schemas of the file and the stored ones; nil for an invalid one
	pluginLines map[string]int            // of the plugins that the file lists
}

// Plan validates the file and compares it with the cluster. It changes nothing.
func (f *File) Plan(ctx context.Context, n *apiclient.Node, o Options) (*Plan, error) {
	c, err := newCluster(n)
	if err != nil {
		return nil, err
	}
	p := &planner{cluster: c, file: f.name, Options: o, root: f.root, remain: map[string]map[string]bool{}, pluginLines: map[string]int{}}
	if p.schemas, err = apiSchemas(); err != nil {
		return nil, err
	}
	all := sections()
	for _, s := range all {
		if err := s.read(ctx, c); err != nil {
			return nil, fmt.Errorf("cannot read %s from the cluster: %w", s.name(), err)
		}
	}
	p.willLoad = maps.Clone(c.loaded)
	for _, s := range all {
		s.plan(ctx, p, f.root.fields[s.name()])
	}
	if err := p.err(); err != nil {
		return nil, err
	}
	slices.SortStableFunc(p.changes, func(a, b Change) int { return cmp.Compare(a.phase, b.phase) })
	return &Plan{Changes: append([]Change{}, p.changes...), file: f, planner: p}, nil
}

// prune adds the deletion of something that the file does not list, or else warns that it stays. Deletions are made in
// the reverse order of the sections.
func (p *planner) prune(c Change) {
	if !p.Prune {
		p.warn("the file does not list %s; --prune deletes it", c.Subject())
		return
	}
	c.Action = Delete
	p.changes = slices.Insert(p.changes, 0, c)
}

// Warnings returns what the operator should know about the plan, and about the result after [File.Apply].
func (p *Plan) Warnings() []string { return p.planner.warnings }

// Differences returns the changes without those that only resend secrets.
func (p *Plan) Differences() []Change {
	return slices.DeleteFunc(slices.Clone(p.Changes), func(c Change) bool { return c.Action == Resend })
}

// Apply makes the cluster match the file, and calls done after each change. No other Apply runs in the cluster meanwhile.
// It stops at the first failure, and its error then lists the changes that were not made. It succeeds only if the cluster
// matches the file afterwards. The plan is nil if there is an error before the first change.
func (f *File) Apply(ctx context.Context, n *apiclient.Node, o Options, done func(Change)) (*Plan, error) {
	l, err := takeLock(ctx, n, f.name)
	if err != nil {
		return nil, fmt.Errorf("%w\nnothing was changed", err)
	}
	p, err := f.Plan(ctx, n, o)
	if err != nil {
		return nil, fmt.Errorf("%w\nnothing was changed", errors.Join(err, l.release(ctx)))
	}
	if o.Planned != nil {
		o.Planned(p)
	}
	err = p.apply(ctx, l, done)
	if err := l.release(ctx); err != nil {
		p.planner.warn("cannot release the lock, so the next apply may have to wait for up to %v: %v", lease, err)
	}
	return p, err
}

func (p *Plan) apply(ctx context.Context, l *lock, done func(Change)) error {
	for i, c := range p.Changes {
		if err := l.check(ctx); err != nil {
			return p.failure(ctx, i, err, false)
		}
		if err := c.run(ctx); err != nil {
			r := apiclient.Refused(err)
			if r != nil && slices.Contains([]api.ErrorCode{api.CodePreconditionFailed, api.CodeStaleVersion, api.CodeAlreadyExists}, r.Reason) {
				err = errors.New("somebody else has changed it during this run; to see how it differs now, run: lacewing ctl diff")
			} else if r == nil && ctx.Err() != nil {
				err = errors.New("the run was interrupted")
			}
			return p.failure(ctx, i, err, r == nil || r.Status >= 500)
		}
		done(c)
	}
	if len(p.Differences()) == 0 {
		return nil
	}
	after, err := p.file.Plan(ctx, p.planner.Node, Options{Prune: p.planner.Prune, KeepSecrets: true, Preview: true})
	if err != nil {
		return fmt.Errorf("all changes were made, but the result cannot be checked: %w", err)
	}
	if left := after.Differences(); len(left) > 0 {
		return fmt.Errorf("all changes were made, but %s still differs from the file; somebody else may have changed it; run: lacewing ctl diff", left[0].Subject())
	}
	return nil
}

// failure restores the access rules and describes the error at change i. uncertain means that the change may have been made.
func (p *Plan) failure(ctx context.Context, i int, err error, uncertain bool) error {
	c := p.Changes[i]
	var b strings.Builder
	if c.line > 0 {
		fmt.Fprintf(&b, "%s:%d: ", p.file.name, c.line)
	}
	fmt.Fprintf(&b, "cannot %s %s: %s\n", c.Action, c.Subject(), p.planner.hideSecrets(err))
	if uncertain {
		b.WriteString("that change may have taken effect, on all nodes or on some\n")
	}
	for _, c := range p.Changes[i+1:] {
		fmt.Fprintf(&b, "not applied: %s %s\n", c.Action, c.Subject())
	}
	undone := p.undoGrants(ctx, p.Changes[:i], &b)
	return fmt.Errorf("%s%d of %d changes were applied and stay in effect; fix the cause and apply the file again", b.String(), i-undone, len(p.Changes))
}

// diffLines describes the change of a field as removed and added lines. Of a text with several lines, it omits the
// unchanged lines at the beginning and at the end.
func diffLines(field, before, after string) (out []string) {
	split := func(text string) []string {
		if text == "" {
			return nil
		}
		return strings.Split(strings.TrimSuffix(text, "\n"), "\n")
	}
	removed, added := split(before), split(after)
	for len(removed) > 0 && len(added) > 0 && removed[0] == added[0] {
		removed, added = removed[1:], added[1:]
	}
	for len(removed) > 0 && len(added) > 0 && removed[len(removed)-1] == added[len(added)-1] {
		removed, added = removed[:len(removed)-1], added[:len(added)-1]
	}
	for _, line := range removed {
		out = append(out, "- "+field+": "+line)
	}
	for _, line := range added {
		out = append(out, "+ "+field+": "+line)
	}
	if len(out) == 0 && before != after {
		out = append(out, "~ "+field+": the line break at the end")
	}
	return out
}
