package outbox

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// Records holds the cluster-wide state of connectors, as JSON by key.
type Records map[string]string

// Read returns this node's copy of the records.
func Read(s *raftstore.Store) Records { return ReadView(s.View()) }

// ReadView returns the records in a version of the metadata.
func ReadView(v raftstore.View) Records { return v.Config(raftstore.ConnectorScope) }

// Get decodes a record into v. It reports whether the record exists and could be decoded.
func (r Records) Get(key string, v any) bool {
	text, ok := r[key]
	return ok && json.Unmarshal([]byte(text), v) == nil
}

// Write stores a record, or deletes it if v encodes as an empty object. The last write wins.
func Write(ctx context.Context, s *raftstore.Store, key string, v any) error {
	text, err := json.Marshal(v)
	switch {
	case err != nil:
	case string(text) == "{}":
		err = s.DeleteConfig(ctx, raftstore.ConnectorScope, key)
	default:
		err = s.SetConfig(ctx, raftstore.ConnectorScope, key, string(text))
	}
	if err != nil && !errors.Is(err, raftstore.ErrNotFound) {
		return fmt.Errorf("store the change in the cluster: %w", err)
	}
	return nil
}
