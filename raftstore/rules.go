package raftstore

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/lacewing-mqtt/lacewing/raftstore/internal/tree"
)

// The limits of rules and sinks.
const (
	MaxRules      = 10000
	MaxSinks      = 1000
	maxDefinition = 256 << 10 // bytes
)

// ErrSinkInUse means that a sink was not deleted.
var ErrSinkInUse = errors.New("a rule uses the sink")

// Rule is a stored rule. The store does not interpret its definition.
type Rule struct {
	Name       string   `json:"name"`
	Definition string   `json:"definition"`
	Sinks      []string `json:"sinks,omitempty"` // the stored sinks that it uses; they cannot be deleted
}

// Sink is a stored sink. Its definition has secrets, and is encrypted with the sealing key.
type Sink struct {
	Name   string `json:"name"`
	Sealed []byte `json:"sealed"`
}

type ruleTables struct {
	used  bool // the log has had a command for rules
	rules tree.Map[Rule]
	sinks tree.Map[Sink]

	schemasUsed bool             // the log has had a command for schemas
	schemas     tree.Map[string] // by schemaEntry.key
}

// changeRules is the body of cmdChangeRules. Exactly one of the first five fields is set.
type changeRules struct {
	Rule       *Rule        `json:"rule,omitempty"`
	Sink       *Sink        `json:"sink,omitempty"`
	DeleteRule string       `json:"delete_rule,omitempty"`
	DeleteSink string       `json:"delete_sink,omitempty"`
	Schema     *schemaEntry `json:"schema,omitempty"`
	Create     bool         `json:"create,omitempty"` // the name must not exist
	Max        int          `json:"max,omitempty"`
}

// Rules returns the stored rules, sorted by name.
func (v View) Rules() []Rule { return all(v.s.rules.rules) }

// Sinks returns the stored sinks, sorted by name.
func (v View) Sinks() []Sink { return all(v.s.rules.sinks) }

// Rule returns a stored rule.
func (v View) Rule(name string) (Rule, bool) { return tree.Get(v.s.rules.rules, name) }

// Sink returns a stored sink.
func (v View) Sink(name string) (Sink, bool) { return tree.Get(v.s.rules.sinks, name) }

// SinkDefinition decrypts the definition of a sink.
func (v View) SinkDefinition(s Sink) ([]byte, error) { return v.seal.open(s.Sealed, sinkOwner(s.Name)) }

func sinkOwner(name string) string { return pairKey("sink", name) }

// PutRule stores a rule. Errors: [ErrExists] if create is set, [ErrNotFound] if one of its sinks does not exist,
// [ErrLimit], [ErrInvalid].
func (s *Store) PutRule(ctx context.Context, r Rule, create bool) error {
	if err := firstOf(checkName("name", r.Name, maxName), checkName("the rule", r.Definition, maxDefinition)); err != nil {
		return err
	}
	return s.do(ctx, cmdChangeRules, changeRules{Rule: &r, Create: create, Max: MaxRules})
}

// PutSink stores a sink. Errors: [ErrExists] if create is set, [ErrLimit], [ErrInvalid].
func (s *Store) PutSink(ctx context.Context, name string, definition []byte, create bool) error {
	if err := firstOf(checkName("name", name, maxName), checkName("the sink", string(definition), maxDefinition)); err != nil {
		return err
	}
	seal, err := s.awaitSealer(ctx)
	if err != nil {
		return err
	}
	return s.do(ctx, cmdChangeRules, changeRules{Sink: &Sink{name, seal.seal(definition, sinkOwner(name))}, Create: create, Max: MaxSinks})
}

// DeleteRule deletes a rule. Error: [ErrNotFound].
func (s *Store) DeleteRule(ctx context.Context, name string) error {
	return s.doTo(ctx, name, cmdChangeRules, changeRules{DeleteRule: name})
}

// DeleteSink deletes a sink. Errors: [ErrNotFound], [ErrSinkInUse].
func (s *Store) DeleteSink(ctx context.Context, name string) error {
	err := s.doTo(ctx, name, cmdChangeRules, changeRules{DeleteSink: name})
	if errors.Is(err, ErrExists) {
		return ErrSinkInUse
	}
	return err
}

func (t *ruleTables) apply(c *changeRules) (outcome, changes) {
	t.used = true
	switch {
	case c.Schema != nil:
		return t.applySchemaEntry(c)
	case c.Rule != nil:
		for _, name := range c.Rule.Sinks {
			if _, there := tree.Get(t.sinks, name); !there {
				return notFound, 0
			}
		}
		return putDefinition(&t.rules, c.Rule.Name, *c.Rule, c)
	case c.Sink != nil:
		return putDefinition(&t.sinks, c.Sink.Name, *c.Sink, c)
	case c.DeleteRule != "":
		return dropFrom(&t.rules, c.DeleteRule, Rules)
	case slices.ContainsFunc(all(t.rules), func(r Rule) bool { return slices.Contains(r.Sinks, c.DeleteSink) }):
		return exists, 0
	}
	return dropFrom(&t.sinks, c.DeleteSink, Rules)
}

func putDefinition[V any](t *tree.Map[V], name string, v V, c *changeRules) (outcome, changes) {
	if _, there := tree.Get(*t, name); there && c.Create {
		return exists, 0
	}
	if full(*t, name, c.Max) {
		return tooMany, 0
	}
	*t = tree.Put(*t, name, v)
	return done, changed(Rules)
}

func (t *ruleTables) write(w *streamWriter) {
	if t.used {
		w.record(recRulesUsed, true)
	}
	tree.Walk(t.rules, 0, func(_ string, r Rule) bool { return w.record(recRule, r) })
	tree.Walk(t.sinks, 0, func(_ string, s Sink) bool { return w.record(recSink, s) })
	t.writeSchemas(w)
}

func (t *ruleTables) read(kind record, j []byte) error {
	t.used = true
	switch kind {
	case recRule:
		return readInto(j, func(r Rule) { t.rules = tree.Put(t.rules, r.Name, r) })
	case recSchemasUsed:
		t.schemasUsed = true
	case recSchemaEntry:
		return readInto(j, func(e schemaEntry) { t.schemas = tree.Put(t.schemas, e.key(), e.Definition) })
	case recSink:
		return readInto(j, func(s Sink) { t.sinks = tree.Put(t.sinks, s.Name, s) })
	}
	return nil
}

// localizeRules encrypts the sinks of a backup with this node's key.
func (s *Store) localizeRules(st *state, theirs *sealer) error {
	t := &st.rules
	if t.used = tree.Len(t.rules)+tree.Len(t.sinks) > 0 || s.fsm.view().rules.used; !t.used {
		return nil
	}
	for _, sink := range all(t.sinks) {
		definition, err := theirs.open(sink.Sealed, sinkOwner(sink.Name))
		if err != nil {
			return fmt.Errorf("%w: sink %q: %w", ErrInvalid, sink.Name, err)
		}
		t.sinks = tree.Put(t.sinks, sink.Name, Sink{sink.Name, s.dir.seal.Load().seal(definition, sinkOwner(sink.Name))})
	}
	return nil
}
