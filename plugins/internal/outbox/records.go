package outbox

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// scope holds the records among the replicated configuration. It is no node's, so a release that knows no connectors
// keeps them and reads none.
const scope = "connectors"

// Records are what all nodes know about connectors, as JSON by key.
type Records map[string]string

// Read gives the records as this node has them.
func Read(s *raftstore.Store) Records { return s.View().Config(scope) }

// Get fills v with a record, and reports whether there is one that it can hold.
func (r Records) Get(key string, v any) bool {
	text, ok := r[key]
	return ok && json.Unmarshal([]byte(text), v) == nil
}

// Write keeps a record; one without members is deleted. Of two writers the last holds.
func Write(ctx context.Context, s *raftstore.Store, key string, v any) error {
	text, err := json.Marshal(v)
	switch {
	case err != nil:
	case string(text) == "{}":
		err = s.DeleteConfig(ctx, scope, key)
	default:
		err = s.SetConfig(ctx, scope, key, string(text))
	}
	if err != nil && !errors.Is(err, raftstore.ErrNotFound) {
		return fmt.Errorf("tell the cluster: %w", err)
	}
	return nil
}
