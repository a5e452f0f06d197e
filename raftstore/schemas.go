package raftstore

import (
	"context"

	"github.com/lacewing-mqtt/lacewing/raftstore/internal/tree"
)

// The limits of schemas and validations.
const (
	MaxSchemaEntries = 2000    // of both kinds together
	maxSchemaEntry   = 8 << 20 // bytes; the text of a schema can grow sixfold in JSON
)

// SchemaKind tells schemas from validations, which share a table.
type SchemaKind string

// The kinds of entries.
const (
	KindSchema     SchemaKind = "schema"
	KindValidation SchemaKind = "validation"
)

// schemaEntry is a snapshot record, and a part of changeRules. There, an empty definition deletes the entry.
type schemaEntry struct {
	Kind       SchemaKind `json:"kind"`
	Name       string     `json:"name"`
	Definition string     `json:"definition,omitempty"`
}

func (e schemaEntry) key() string { return pairKey(string(e.Kind), e.Name) }

// SchemaEntries returns the definitions of one kind by their names. Watchers of [Rules] are notified of changes.
func (v View) SchemaEntries(kind SchemaKind) map[string]string {
	return scoped(v.s.rules.schemas, string(kind))
}

// PutSchemaEntry stores a schema or a validation. The store does not interpret the definition, so the caller checks references
// with [WithCondition]. Errors: [ErrLimit], [ErrInvalid].
func (s *Store) PutSchemaEntry(ctx context.Context, kind SchemaKind, name, definition string) error {
	if err := checkName("the "+string(kind), definition, maxSchemaEntry); err != nil {
		return err
	}
	return s.changeSchemaEntry(ctx, schemaEntry{kind, name, definition})
}

// DeleteSchemaEntry deletes a schema or a validation. Errors: [ErrNotFound], [ErrInvalid].
func (s *Store) DeleteSchemaEntry(ctx context.Context, kind SchemaKind, name string) error {
	return s.changeSchemaEntry(ctx, schemaEntry{Kind: kind, Name: name})
}

func (s *Store) changeSchemaEntry(ctx context.Context, e schemaEntry) error {
	if err := checkName("name", e.Name, maxName); err != nil {
		return err
	}
	return s.do(ctx, cmdChangeRules, changeRules{Schema: &e, Max: MaxSchemaEntries})
}

func (t *ruleTables) applySchemaEntry(c *changeRules) (outcome, changes) {
	t.schemasUsed = true
	if c.Schema.Definition == "" {
		return dropFrom(&t.schemas, c.Schema.key(), Rules)
	}
	return putDefinition(&t.schemas, c.Schema.key(), c.Schema.Definition, c)
}

func (t *ruleTables) writeSchemas(w *streamWriter) {
	if t.schemasUsed {
		w.record(recSchemasUsed, true)
	}
	tree.Walk(t.schemas, 0, func(key, definition string) bool {
		kind, name := splitKey(key)
		return w.record(recSchemaEntry, schemaEntry{SchemaKind(kind), name, definition})
	})
}

// localizeSchemas keeps the mark that the log has had schemas, which a backup may lack.
func (s *Store) localizeSchemas(st *state) {
	st.rules.schemasUsed = tree.Len(st.rules.schemas) > 0 || s.fsm.view().rules.schemasUsed
}
