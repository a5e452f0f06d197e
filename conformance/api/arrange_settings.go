package api

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
)

// anonymousKey is the one key whose default differs from the value in the examples.
const anonymousKey = "mqtt.allow_anonymous"

// errHiddenOverrides means that a Lacewing server has refused to show its runtime values to the admin user. An example that changes
// anonymousKey is then skipped, because the APIs of EMQ show its default, auto, as false.
var errHiddenOverrides = errors.New("restoring " + anonymousKey + " needs the address of the dashboard listener")

// setting gives a key the value that the example shows, until the scene ends.
func (w *scene) setting(ctx context.Context, app, key, value string) error {
	if err := w.t.permitUpdate(key); err != nil {
		return err
	}
	if err := w.restoreSetting(ctx, key); err != nil {
		return err
	}
	return w.do(ctx, w.updateConfig(app, key, value))
}

func (w *scene) updateConfig(app, key, value string) call {
	return call{method: http.MethodPut, path: w.path("configs/%s", app), body: object("key", key, "value", value)}
}

// restoreSetting makes the end of the scene return all runtime values to their current state. The APIs of EMQ cannot show or unset
// such a value, so that needs the Lacewing API. Without it, only the given key is restored.
func (w *scene) restoreSetting(ctx context.Context, key string) error {
	before, err := w.readOverrides(ctx)
	if isShownExactly := errors.Is(err, errHiddenOverrides) && key != anonymousKey; err != nil && !isShownExactly {
		return err
	}
	if before == nil {
		return w.restoreShownValue(ctx, key)
	}
	w.undo = append(w.undo, func(ctx context.Context) error {
		after, err := w.readOverrides(ctx)
		if err != nil {
			return err
		}
		for _, change := range planRestoration(before, after) {
			body, _ := json.Marshal(change) // it has come from JSON
			answer, err := w.t.send(ctx, call{on: onDashboard, method: http.MethodPatch, path: lacewingPrefix + "overrides", body: body})
			if err != nil || answer.Status >= 300 {
				return errors.Join(fmt.Errorf("restore the settings with %s: %s", body, answer.line()), err)
			}
		}
		return nil
	})
	return nil
}

// overrides has the runtime values by key, and then by node. The node "" stands for the cluster.
type overrides map[string]map[string]any

// readOverrides returns nil for a server that has only the APIs of EMQ.
func (w *scene) readOverrides(ctx context.Context) (overrides, error) {
	answer, err := w.t.send(ctx, call{on: onDashboard, method: http.MethodGet, path: lacewingPrefix + "overrides"})
	if member(answer.Body, "code") == "unauthorized" {
		return nil, errHiddenOverrides
	}
	items, isLacewing := member(answer.Body, "items").([]any)
	if err != nil || !isLacewing {
		return nil, err
	}
	all := overrides{}
	for _, o := range items {
		key, _ := member(o, "key").(string)
		node, _ := member(o, "node").(string)
		if member(o, "inherited") == true {
			continue
		}
		if member(o, "scope") == "cluster" {
			node = ""
		}
		if all[key] == nil {
			all[key] = map[string]any{}
		}
		all[key][node] = member(o, "value")
	}
	return all, nil
}

// planRestoration returns the requests that undo the difference between two states. The keys of a plugin change together, because
// each step must be a valid configuration.
func planRestoration(before, after overrides) []map[string]any {
	set, unset, ofNodes := map[string]any{}, []string{}, map[string]map[string]any{}
	keys := maps.Clone(after)
	maps.Copy(keys, before)
	for key := range keys {
		if maps.Equal(before[key], after[key]) {
			continue
		}
		if _, wasClusterWide := before[key][""]; !wasClusterWide && after[key] != nil {
			unset = append(unset, key)
		}
		for node, value := range before[key] {
			if node == "" {
				set[key] = value
			} else if ofNodes[node] == nil {
				ofNodes[node] = map[string]any{key: value}
			} else {
				ofNodes[node][key] = value
			}
		}
	}
	var changes []map[string]any
	if len(set)+len(unset) > 0 {
		changes = append(changes, map[string]any{"set": set, "unset": unset, "force": true})
	}
	for node, values := range ofNodes {
		changes = append(changes, map[string]any{"set": values, "node": node, "force": true})
	}
	return changes
}

// restoreShownValue is restoreSetting for a server that has only the APIs of EMQ.
func (w *scene) restoreShownValue(ctx context.Context, key string) error {
	all, err := w.t.data(ctx, call{method: http.MethodGet, path: w.path("configs")})
	rows(all, func(row map[string]any) {
		app, _ := row["app"].(string)
		if value, isText := row["value"].(string); isText && row["key"] == key {
			w.after(w.updateConfig(app, key, value))
		}
	})
	return err
}
