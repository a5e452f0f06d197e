package api

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
)

// anonymousKey is the one key whose default differs from the value in the examples.
const anonymousKey = "mqtt.allow_anonymous"

// setting gives a key the value that the example shows, until the scene ends.
func (w *scene) setting(ctx context.Context, app, key, value string) error {
	if err := w.restoreSetting(ctx, key); err != nil {
		return err
	}
	return w.do(ctx, w.updateConfig(app, key, value))
}

func (w *scene) updateConfig(app, key, value string) call {
	return call{method: http.MethodPut, path: w.path("configs/%s", app), body: object("key", key, "value", value)}
}

// restoreSetting makes the end of the scene return a key to its current state. The APIs of EMQ cannot show or unset a runtime value, so
// that needs the Lacewing API.
func (w *scene) restoreSetting(ctx context.Context, key string) error {
	answer, err := w.t.send(ctx, call{on: onDashboard, method: http.MethodGet, path: lacewingPrefix + "overrides"})
	if err != nil {
		return err
	}
	overrides, isLacewing := member(answer.Body, "items").([]any)
	if !isLacewing {
		return w.restoreShownValue(ctx, key)
	}
	changes := []map[string]any{{"unset": []string{key}}}
	for _, o := range overrides {
		change := map[string]any{"set": map[string]any{key: member(o, "value")}}
		switch {
		case member(o, "key") != key, member(o, "inherited") == true:
		case member(o, "scope") == "cluster":
			changes[0] = change
		default:
			change["node"] = member(o, "node")
			changes = append(changes, change)
		}
	}
	w.undo = append(w.undo, func(ctx context.Context) error {
		for _, change := range changes {
			body, _ := json.Marshal(change) // it has come from JSON
			answer, err := w.t.send(ctx, call{on: onDashboard, method: http.MethodPatch, path: lacewingPrefix + "overrides", body: body})
			wasUnset := change["unset"] != nil && answer.Status == http.StatusConflict
			if err != nil || answer.Status >= 300 && !wasUnset {
				return errors.Join(fmt.Errorf("restore %s: %s", key, answer.line()), err)
			}
		}
		return nil
	})
	return nil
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
