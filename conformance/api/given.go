package api

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/openapi"
)

// The examples of v4 and v5 state what they need, in the fields that openapi/README.md describes.

// receiverURL is the URL of the HTTP sink in the examples. The replay substitutes that of its own receiver.
const receiverURL = "http://backend.example/alerts"

func isEMQX(doc openapi.Document) bool { return doc == openapi.V4 || doc == openapi.V5 }

// needsOfEMQX returns the requirements of an example of v4 or v5.
func needsOfEMQX(doc openapi.Document, ex openapi.Example) Needs {
	n := Needs{Document: doc, Settings: map[string]string{"broker.sys_interval": "0"}}
	switch {
	case slices.Contains(ex.Given, "new_node"):
		n.Fresh = ex.ID
	case slices.Contains([]string{"get_stats", "get_metrics", "get_current", "list_alarms"}, ex.Operation):
		n.Fresh = "metrics"
	}
	return n
}

// receiver returns the URL of a server that accepts every request.
func (t *Target) receiver() string {
	if t.receiving == nil {
		t.receiving = httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
		t.done["receiver"] = t.receiving.Close
	}
	return t.receiving.URL + "/alerts"
}

// withReceiver replaces receiverURL in an example.
func withReceiver(t *Target, ex openapi.Example) openapi.Example {
	replace := func(_ []string, v any) any {
		if v == receiverURL {
			return t.receiver()
		}
		return v
	}
	ex.Request, ex.Response = transform(nil, ex.Request, replace), transform(nil, ex.Response, replace)
	return ex
}

// arrangeGiven sets up the state that an example names, and sends the examples that must precede it.
func (r *Replay) arrangeGiven(ctx context.Context, t *Target, ex openapi.Example) (*scene, error) {
	w := &scene{t: t, ex: ex, clients: make(map[string]*mqttClient)}
	for _, state := range ex.Given {
		if err := w.give(ctx, state); err != nil {
			return w, fmt.Errorf("arrange %s: %w", state, err)
		}
	}
	for i, id := range slices.Concat(ex.After, ex.Before) {
		other, exists := r.byID[id]
		c, err := r.call(withReceiver(t, r.named(other, t.Node)))
		switch {
		case !exists:
			err = errors.New("no such example")
		case err != nil:
		case i < len(ex.After):
			w.after(c)
		default:
			err = w.do(ctx, c)
		}
		if err != nil {
			return w, fmt.Errorf("arrange %s: %w", id, err)
		}
	}
	return w, nil
}

func (w *scene) give(ctx context.Context, state string) error {
	const own, id = "api/lacewing/v1/", "pump-7"
	switch state {
	case "own_node", "new_node":
		return nil
	case "auth_username":
		return w.plugin(ctx, "emqx_auth_username", true)
	case "client":
		w.undo = append(w.undo, func(ctx context.Context) error { return w.gone(ctx, id) })
		if err := w.client(ctx, mqttSpec{ID: id, Username: "pump"}); err != nil {
			return err
		}
		return w.clients[id].Subscribe("cmd/#", 1)
	case "retained":
		w.after(call{method: http.MethodPost, path: own + "publish", body: object("topic", "state/"+id, "qos", 1, "retain", true)})
		return w.do(ctx, call{method: http.MethodPost, path: own + "publish", body: object("topic", "state/"+id, "payload", "on", "qos", 1, "retain", true)})
	case "sink":
		w.after(call{method: http.MethodDelete, path: own + "sinks/alerts"})
		return w.do(ctx, call{method: http.MethodPost, path: own + "sinks", body: object("name", "alerts", "type", "http", "settings", map[string]string{"url": w.t.receiver()})})
	}
	return errors.New("unknown state")
}

// cannotGive returns the reason why an example of v4 or v5 cannot be replayed on an external server, or "".
func cannotGive(t *Target, ex openapi.Example) string {
	switch {
	case t.Dashboard == "":
		return "the address of the dashboard listener is unknown"
	case slices.ContainsFunc(ex.Given, func(state string) bool { return strings.HasSuffix(state, "_node") }):
		return "the example needs a node with the default settings, or makes a change that cannot be undone"
	}
	return ""
}
