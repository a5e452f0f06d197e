package connectors

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/internal/audit"
	"github.com/lacewing-mqtt/lacewing/internal/featurelevel"
	"github.com/lacewing-mqtt/lacewing/plugins/rules"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

const defaultDialect = 5

// nodeStats holds the counters of each node, by rule.
type nodeStats = []admin.Of[map[string]rules.Stats]

// PutMode says whether the object of a write may or must exist.
type PutMode int

// The modes of a write.
const (
	CreateOrUpdate PutMode = iota
	Create
	Update
)

// PutRule lets edit change a rule, and stores the result. A new rule has only its name at first. edit is called again if another
// request has changed the rule meanwhile.
func (s *Rules) PutRule(ctx context.Context, name string, mode PutMode, edit func(*rules.Rule) error) error {
	what := "rule " + name
	audit.Target(ctx, what)
	e, err := s.engine()
	if err != nil {
		return err
	}
	if err := s.checkNotInFile(ctx, what); err != nil {
		return err
	}
	store := s.cluster.Store
	var added rules.Rule // set if the rule is new
	err = raftstore.Update(ctx, store, raftstore.Row(raftstore.View.Rule, name), func(write context.Context, old *raftstore.Rule) error {
		if old == nil && mode == Update {
			return raftstore.ErrNotFound
		}
		var r rules.Rule
		if old != nil && mode != Create {
			_ = json.Unmarshal([]byte(old.Definition), &r) // an unreadable rule can still be replaced
		}
		r.Name = name
		created := r.Created
		if err := edit(&r); err != nil {
			return err
		}
		r.Created, added = created, rules.Rule{}
		if old == nil {
			r.Created = time.Now().UTC()
			added = r
		}
		e.Refresh()
		return s.storeRule(write, e, r, mode == Create)
	})
	if err = s.finish(ctx, what, err); err == nil && len(added.Sinks()) > 0 {
		s.correctCreation(ctx, added)
	}
	return err
}

// correctCreation moves the creation of a new rule to the present, now that the nodes run it. A backfill would otherwise miss the messages
// that a stream has recorded while the rule was being stored.
func (s *Rules) correctCreation(ctx context.Context, r rules.Rule) {
	if _, _, err := s.streamOf(r); err != nil {
		return
	}
	store, first, running := s.cluster.Store, r.Created, time.Now().UTC()
	err := raftstore.Update(ctx, store, raftstore.Row(raftstore.View.Rule, r.Name), func(write context.Context, old *raftstore.Rule) error {
		var now rules.Rule
		if old == nil || json.Unmarshal([]byte(old.Definition), &now) != nil || !now.Created.Equal(first) {
			return raftstore.ErrNotFound
		}
		now.Created = running
		definition, _ := json.Marshal(now) // it was decoded from JSON
		return store.PutRule(write, raftstore.Rule{Name: old.Name, Definition: string(definition), Sinks: old.Sinks}, false)
	})
	_ = s.finish(ctx, "rule "+r.Name, err) // the rule is in effect either way, and its first time is only moments too early
}

// storeRule checks and writes the result of an edit.
func (s *Rules) storeRule(ctx context.Context, e *rules.Engine, r rules.Rule, create bool) error {
	if err := rules.CheckRule(r); err != nil {
		return invalid(err)
	}
	if !r.Disabled && r.ReadsOrigin() { // an older member would store rows without it, and could not repair them
		if err := s.cluster.Store.RequireLevel(ctx, featurelevel.Origins); err != nil {
			return err
		}
	}
	definition, _ := json.Marshal(r) // strings and booleans always encode
	stored := raftstore.Rule{Name: r.Name, Definition: string(definition)}
	for _, name := range r.Sinks() {
		if sink, exists := e.Sink(name); !exists {
			return invalid(fmt.Errorf("sink %s does not exist: create it first", name))
		} else if !sink.FromFile {
			stored.Sinks = append(stored.Sinks, name)
		}
	}
	for _, a := range r.Actions {
		if sink, _ := e.Sink(a.Sink); a.Body != "" && sink.Settings["type"] != "http" {
			return invalid(fmt.Errorf("only an action with an HTTP sink can have a body, and sink %s is not one", a.Sink))
		}
	}
	audit.Change(ctx, storedRule(e, r.Name), r)
	if err := admin.PreconditionOf(ctx).Check("rule "+r.Name, currentRuleETag(s.cluster.Store.View(), e, r.Name)); err != nil {
		return err
	}
	err := s.cluster.Store.PutRule(ctx, stored, create)
	if errors.Is(err, raftstore.ErrNotFound) {
		return refuse("a sink of the rule has just been deleted")
	}
	return err
}

// storedRule returns a rule for the audit log, or nil.
func storedRule(e *rules.Engine, name string) any {
	if r, exists := e.Rule(name); exists && !r.FromFile {
		return r.Rule
	}
	return nil
}

// DeleteRule deletes a stored rule, even one that a file hides.
func (s *Rules) DeleteRule(ctx context.Context, name string) error {
	what := "rule " + name
	audit.Target(ctx, what)
	e, err := s.current(ctx)
	if err != nil {
		return err
	}
	audit.Change(ctx, storedRule(e, name), nil)
	if _, isStored := s.cluster.Store.View().Rule(name); !isStored && !admin.PreconditionOf(ctx).IsZero() {
		return s.finishDeletion(ctx, what, raftstore.ErrNotFound)
	}
	return s.finishDeletion(ctx, what, s.cluster.Store.DeleteRule(ifRuleMatches(ctx, e, name), name))
}

func (s *Rules) finishDeletion(ctx context.Context, what string, err error) error {
	if errors.Is(err, raftstore.ErrNotFound) {
		if err := s.checkNotInFile(ctx, what); err != nil {
			return err
		}
	}
	return s.finish(ctx, what, err)
}

// SaveRule is PutRule for the Lacewing API. name is the name in the path, or "" to create a rule.
func (s *Rules) SaveRule(ctx context.Context, name string, spec api.RuleSpec) (api.Rule, error) {
	r := rules.Rule{
		SQL: spec.Sql, Dialect: cmp.Or(conv.Deref(spec.Dialect), defaultDialect), Description: conv.Deref(spec.Description),
		Disabled: spec.Enabled != nil && !*spec.Enabled, UndefinedAsText: conv.Deref(spec.UndefinedAsText), Actions: actionsFromAPI(spec.Actions),
	}
	var err error
	if r.Name, err = pickName(name, spec.Name); err != nil {
		return api.Rule{}, err
	}
	mode := CreateOrUpdate
	if name == "" {
		mode = Create
	}
	err = s.PutRule(ctx, r.Name, mode, func(old *rules.Rule) error {
		// A client that does not know these options must not change them.
		exists := old.SQL != ""
		r.KeepStrings = !conv.Or(spec.StringsAsJson, exists && !old.KeepStrings)
		if !exists && spec.DeadLetters == nil && r.HasDeadLettersByDefault() {
			old.DeadLetters, old.DeadLetterLimit = true, rules.DefaultDeadLetterLimit
		}
		r.DeadLetters, r.DeadLetterLimit = conv.Or(spec.DeadLetters, old.DeadLetters), conv.Or(spec.DeadLetterLimit, old.DeadLetterLimit)
		*old = r
		return nil
	})
	if err != nil {
		return api.Rule{}, err
	}
	return s.Rule(ctx, r.Name)
}

func pickName(inPath string, inBody *string) (string, error) {
	if inPath != "" && cmp.Or(conv.Deref(inBody), inPath) != inPath {
		return "", invalid(errors.New("the name in the body differs from the name in the path; names cannot be changed"))
	}
	return cmp.Or(inPath, conv.Deref(inBody)), nil
}

// readRules returns the named rule, or all rules if name is "", with the counters of all nodes.
func (s *Rules) readRules(ctx context.Context, name string) (*rules.Engine, []rules.RuleInfo, nodeStats, error) {
	e, err := s.current(ctx)
	if err != nil {
		return nil, nil, nil, err
	}
	var list []rules.RuleInfo
	if name == "" {
		list = e.Rules()
	} else if r, exists := e.Rule(name); exists {
		list = append(list, r)
	} else {
		return nil, nil, nil, notFound("rule " + name)
	}
	stats, err := askStats.Ask(ctx, s.cluster, "", name)
	return e, list, stats, err
}

// Rules lists the stored rules and those of this node's file.
func (s *Rules) Rules(ctx context.Context) (api.RuleList, error) {
	_, list, stats, err := s.readRules(ctx, "")
	out := api.RuleList{Items: []api.Rule{}}
	for _, r := range list {
		out.Items = append(out.Items, ruleToAPI(s.cluster.Store.View(), r, stats))
	}
	return out, err
}

// Rule returns a rule with its latest errors.
func (s *Rules) Rule(ctx context.Context, name string) (api.Rule, error) {
	_, list, stats, err := s.readRules(ctx, name)
	if err != nil {
		return api.Rule{}, err
	}
	failures := []api.RuleError{}
	for _, node := range stats {
		for _, f := range node.Value[name].Errors {
			failures = append(failures, api.RuleError{At: f.At.UTC(), Node: node.Node, Error: f.Error, Input: f.Input})
		}
	}
	slices.SortFunc(failures, func(a, b api.RuleError) int { return b.At.Compare(a.At) })
	out := ruleToAPI(s.cluster.Store.View(), list[0], stats)
	out.Errors = &failures
	return out, nil
}

func ruleToAPI(v raftstore.View, r rules.RuleInfo, stats nodeStats) api.Rule {
	out := api.Rule{
		Name: r.Name, Sql: r.SQL, Dialect: r.Dialect, Enabled: !r.Disabled, Description: r.Description, UndefinedAsText: r.UndefinedAsText,
		Actions: []api.RuleAction{}, Source: origin(r.FromFile), Sources: r.Sources,
		StringsAsJson: new(!r.KeepStrings), DeadLetters: &r.DeadLetters, DeadLetterLimit: &r.DeadLetterLimit,
		CreatedAt: conv.NonZero(r.Created), Warnings: r.Warnings, Etag: ruleETag(v, r.Rule),
	}
	for _, a := range r.Actions {
		action := api.RuleAction{
			Type: api.RuleActionType(a.Type), Sink: conv.NonZero(a.Sink), Body: conv.NonZero(a.Body),
			Topic: conv.NonZero(a.Topic), Qos: conv.NonZero(a.QoS), Retain: conv.NonZero(a.Retain),
			Payload: conv.NonZero(a.Payload), UserProperties: conv.NonZero(a.UserProperties), DirectDispatch: conv.NonZero(a.DirectDispatch),
		}
		if len(a.Properties) > 0 {
			action.Properties = &a.Properties
		}
		out.Actions = append(out.Actions, action)
	}
	c, problem := &out.Counters, r.Problem
	var nodes []rules.Stats
	for _, node := range stats {
		n := node.Value[r.Name]
		nodes = append(nodes, n)
		c.Matched, c.Passed, c.Failed, c.Rows, c.Refused = c.Matched+n.Matched, c.Passed+n.Passed, c.Failed+n.Failed, c.Rows+n.Rows, c.Refused+n.Refused
		c.DeadLetters += n.DeadLetters
		for _, a := range n.Actions {
			c.ActionsSucceeded, c.ActionsFailed = c.ActionsSucceeded+a.Succeeded, c.ActionsFailed+a.Failed
		}
		out.Rate, problem = out.Rate+n.Rate, cmp.Or(problem, n.Problem)
	}
	out.Problem, out.MissingFields = conv.NonZero(problem), rules.MissingFields(nodes)
	return out
}

func origin(fromFile bool) api.RuleOrigin {
	if fromFile {
		return api.RuleFromFile
	}
	return api.RuleFromAPI
}

func actionsFromAPI(list *[]api.RuleAction) (out []rules.Action) {
	for _, a := range conv.Deref(list) {
		out = append(out, rules.Action{
			Type: string(a.Type), Sink: conv.Deref(a.Sink), Body: conv.Deref(a.Body),
			Topic: conv.Deref(a.Topic), QoS: conv.Deref(a.Qos), Retain: conv.Deref(a.Retain), Payload: conv.Deref(a.Payload),
			UserProperties: conv.Deref(a.UserProperties), Properties: conv.Deref(a.Properties), DirectDispatch: conv.Deref(a.DirectDispatch),
		})
	}
	return out
}
