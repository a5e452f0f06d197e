package api

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/openapi"
)

// The examples of v4, v5 and the Lacewing API state what they need, in the fields that openapi/README.md describes.

// receiverURL is the URL of the HTTP sink in the examples. The replay substitutes that of its own receiver.
const receiverURL = "http://backend.example/alerts"

// remoteBroker is the address of the bridge in the examples. The replay substitutes that of the server.
const remoteBroker = "hub.example:1883"

func statesItsNeeds(doc openapi.Document) bool { return !slices.Contains(openapi.DocumentsOfEMQ, doc) }

// statedNeeds returns the requirements that an example states.
func statedNeeds(doc openapi.Document, ex openapi.Example) Needs {
	n := Needs{Document: doc, Settings: map[string]string{"broker.sys_interval": "0"}}
	switch {
	case slices.Contains(ex.Given, "new_node"):
		n.Fresh = ex.ID
	case slices.Contains([]string{"get_stats", "get_metrics", "get_current", "list_alarms"}, ex.Operation):
		n.Fresh = "metrics"
	}
	return n
}

// receiver returns the URL of a server that accepts every request, except for those that t.rejections announces.
func (t *Target) receiver() string {
	if t.receiving == nil {
		t.rejections = make(chan struct{}, 1)
		t.receiving = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.ContentLength == 0 { // a connection test
				return
			}
			select {
			case <-t.rejections:
				w.WriteHeader(http.StatusUnprocessableEntity)
			default:
			}
		}))
		t.done["receiver"] = t.receiving.Close
	}
	return t.receiving.URL + "/alerts"
}

// withTarget replaces the addresses and credentials in an example, so that the server connects only to the replay and to itself.
func withTarget(t *Target, ex openapi.Example) openapi.Example {
	isLacewing := t.Document == openapi.Lacewing
	replace := func(at []string, v any) any {
		switch {
		case v == receiverURL:
			return t.receiver()
		case v == remoteBroker:
			return t.MQTT
		case isLacewing && v == "admin" && slices.Contains(at, "username"):
			return t.User
		case isLacewing && v == "public":
			return t.Password
		}
		if secret, isText := v.(string); isText && isSecretField(at) {
			return t.private(secret)
		}
		return v
	}
	ex.Path = strings.Replace(ex.Path, spareNodeName, url.PathEscape(t.Spare), 1)
	ex.Request, ex.Response = transform(nil, ex.Request, replace), transform(nil, ex.Response, replace)
	return ex
}

// arrangeGiven sets up the state that an example names, and sends the examples that must precede it.
func (r *Replay) arrangeGiven(ctx context.Context, t *Target, ex openapi.Example) (*scene, error) {
	w := &scene{t: t, ex: ex, clients: make(map[string]*mqttClient)}
	if t.Elsewhere && r.Document == openapi.Lacewing { // its examples unset all runtime values of a plugin
		if err := w.restoreSetting(ctx, ""); err != nil {
			return w, fmt.Errorf("arrange: %w", err)
		}
	}
	for _, state := range ex.Given {
		if err := w.give(ctx, state); err != nil {
			return w, fmt.Errorf("arrange %s: %w", state, err)
		}
	}
	for i, id := range slices.Concat(ex.After, ex.Before) {
		other, exists := r.byID[id]
		other = withTarget(t, r.named(other, t.Node))
		c, err := r.call(other)
		switch {
		case !exists:
			err = errors.New("no such example")
		case err != nil:
		case i < len(ex.After) && c.method == http.MethodGet:
			w.undo = append(w.undo, func(ctx context.Context) error { return r.sendStep(ctx, w, other, w.withIDs(c)) })
		case i < len(ex.After):
			w.after(c)
		default:
			err = r.sendStep(ctx, w, other, w.withIDs(c))
		}
		if err != nil {
			return w, fmt.Errorf("arrange %s: %w", id, err)
		}
	}
	return w, nil
}

// sendStep sends an example that precedes or follows another. A read waits for the state that its response shows.
func (r *Replay) sendStep(ctx context.Context, w *scene, ex openapi.Example, c call) error {
	if c.method != http.MethodGet {
		data, err := w.t.data(ctx, c)
		w.learnID(ex.Response, data)
		return err
	}
	res := &Result{ID: ex.ID, Expected: Answer{Status: ex.Status, MediaType: ex.MediaType, Body: ex.Response}, target: w.t}
	r.ask(ctx, w.t, c, res, time.Now())
	if res.Failed() {
		return errors.New(strings.Join(res.faults(), "; "))
	}
	return nil
}

func (w *scene) give(ctx context.Context, state string) error {
	const own, id = lacewingPrefix, "pump-7"
	switch state {
	case "own_node", "new_node":
		return nil
	case "spare_node":
		w.takeSpare()
		return nil
	case "drained_node":
		return w.drainSpare(ctx)
	case "auth_username":
		return w.plugin(ctx, "emqx_auth_username", true)
	case "client":
		if err := w.client(ctx, mqttSpec{ID: id, Username: "pump"}); err != nil {
			return err
		}
		w.undo = append(w.undo, func(ctx context.Context) error { return w.gone(ctx, id) })
		return w.clients[id].Subscribe("cmd/#", 1)
	case "responder":
		if err := w.client(ctx, mqttSpec{ID: "pump-9", ReplyTopic: "rpc/pump-9/reply"}); err != nil {
			return err
		}
		w.undo = append(w.undo, func(ctx context.Context) error { return w.gone(ctx, "pump-9") })
		return w.clients["pump-9"].Subscribe("rpc/pump-9/command", 0)
	case "offline_client":
		if err := w.client(ctx, mqttSpec{ID: "archiver", Version: 4, KeepAlive: 60}); err != nil {
			return err
		}
		err := w.clients["archiver"].Subscribe("sensors/#", 1)
		w.clients["archiver"].Leave()
		return errors.Join(err, w.gone(ctx, "archiver"))
	case "delayed":
		if err := w.plugin(ctx, "emqx_delayed_publish", true); err != nil {
			return err
		}
		w.after(call{method: http.MethodDelete, path: own + "delayed?filter=cmd/" + id})
		return w.do(ctx, call{method: http.MethodPost, path: own + "publish", body: object("topic", "$delayed/3600/cmd/"+id, "payload", "stop", "qos", 1)})
	case "empty_common_access":
		w.after(call{method: http.MethodPut, path: own + "acl/all_clients", body: object("rules", []any{}, "unconfine", true)})
		return nil
	case "rejection":
		w.t.receiver()
		if len(w.t.rejections) == 0 {
			w.t.rejections <- struct{}{}
		}
		return nil
	case "retained":
		w.after(call{method: http.MethodPost, path: own + "publish", body: object("topic", "state/"+id, "qos", 1, "retain", true)})
		return w.do(ctx, call{method: http.MethodPost, path: own + "publish", body: object("topic", "state/"+id, "payload", "on", "qos", 1, "retain", true)})
	case "sink":
		w.after(call{method: http.MethodDelete, path: own + "sinks/alerts"})
		return w.do(ctx, call{method: http.MethodPost, path: own + "sinks", body: object("name", "alerts", "type", "http", "settings", map[string]string{"url": w.t.receiver()})})
	}
	return errors.New("unknown state")
}

// cannotGive returns the reason why an example's state cannot be set up on an external server, or "".
func cannotGive(t *Target, ex openapi.Example) string {
	switch {
	case t.Dashboard == "":
		return "the address of the dashboard listener is unknown"
	case slices.Contains(ex.Given, "own_node") || slices.Contains(ex.Given, "new_node"):
		return "the example needs a node with the default settings, or makes a change that cannot be undone"
	}
	return ""
}
