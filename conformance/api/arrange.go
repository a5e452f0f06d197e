package api

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/openapi"
)

// Names and credentials that the examples use.
const (
	exampleUser     = "test_user"
	examplePassword = "password"
	absentName      = "nobody"   // of a client or user that must not exist
	idlePlugin      = "reloader" // built in, but not loaded by default
)

// scene is the server state that one example needs. Its undo functions run after the response has arrived.
type scene struct {
	t       *Target
	ex      openapi.Example // with its times shifted
	clients map[string]*mqttClient
	ids     []string // pairs of an ID in the examples and the one that the server has chosen
	undo    []func(context.Context) error
}

// arrange sets up the state that an example shows.
func (t *Target) arrange(ctx context.Context, ex openapi.Example) (*scene, error) {
	w := &scene{t: t, ex: ex, clients: make(map[string]*mqttClient)}
	err := w.action(ctx)
	if err == nil {
		err = w.shown(ctx)
	}
	if err != nil {
		return w, fmt.Errorf("arrange: %w", err)
	}
	return w, nil
}

// close undoes the setup.
func (w *scene) close(ctx context.Context) error {
	var errs []error
	for _, c := range w.clients {
		errs = append(errs, c.leave(ctx, w.t))
	}
	for _, undo := range slices.Backward(w.undo) {
		errs = append(errs, undo(ctx))
	}
	errs = append(errs, w.t.endConfinement(ctx))
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("could not undo %s: %w", w.ex.ID, err)
	}
	return nil
}

// after schedules a cleanup request. A rejection is ignored, because the example may have done the same already, unless its status
// says that the server has not tried.
func (w *scene) after(c call) {
	w.undo = append(w.undo, func(ctx context.Context) error {
		c := w.withIDs(c)
		answer, err := w.t.send(ctx, c)
		isRefused := slices.Contains([]int{http.StatusUnauthorized, http.StatusForbidden, http.StatusTooManyRequests}, answer.Status)
		if isRefused || answer.Status >= http.StatusBadGateway {
			err = errors.New(answer.line())
		}
		if err != nil {
			return fmt.Errorf("%s: %w", c, err)
		}
		return nil
	})
}

func (w *scene) do(ctx context.Context, c call) error {
	_, err := w.t.data(ctx, c)
	return err
}

func (w *scene) path(format string, args ...any) string { return w.t.path(format, args...) }

// refused reports whether the example shows an error.
func (w *scene) refused() bool {
	if w.ex.Status >= 300 {
		return true
	}
	m, _ := w.ex.Response.(map[string]any)
	code, _ := m["code"].(float64)
	return code != 0
}

// request returns a field of the request body.
func (w *scene) request(name string) string {
	m, _ := w.ex.Request.(map[string]any)
	s, _ := m[name].(string)
	return s
}

// last returns the decoded last segment of the path.
func (w *scene) last() string { return w.level(0) }

// level returns a decoded segment of the path, counting from the end.
func (w *scene) level(fromEnd int) string {
	levels := strings.Split(strings.Trim(w.ex.Path, "/"), "/")
	if fromEnd >= len(levels) {
		return ""
	}
	s, err := url.PathUnescape(levels[len(levels)-1-fromEnd])
	if err != nil {
		return ""
	}
	return s
}

// action sets up the target of the request.
func (w *scene) action(ctx context.Context) error {
	op, refused := w.ex.Operation, w.refused()
	switch op {
	case "kick_client", "kickout_connection":
		if !refused {
			return w.client(ctx, mqttSpec{ID: w.last()})
		}
	case "clean_acl_cache":
		id := w.level(1) // clients/{id}/clean_acl_cache
		if w.t.v3() {
			id = w.level(2) // connections/{id}/acl/{topic}
		}
		return w.client(ctx, mqttSpec{ID: id})
	case "mqtt_subscribe", "mqtt_unsubscribe":
		if refused {
			return nil
		}
		if err := w.client(ctx, mqttSpec{ID: w.request("client_id")}); err != nil || op == "mqtt_subscribe" {
			return err
		}
		return w.clients[w.request("client_id")].Subscribe(w.request("topic"), 0)
	case "lookup_user", "update_user", "delete_user", "change_pwd", "auth_user", "create_user":
		return w.user(ctx)
	case "list_apps", "lookup_app", "update_app", "del_app", "add_app":
		return w.app(ctx)
	case "list_banned", "create_banned", "delete_banned":
		return w.banned(ctx)
	case "switch_plugin", "switch_node_plugin", "load_plugin", "unload_plugin":
		return w.switched(ctx)
	case "update_config", "update_node_config", "update_plugin_configs":
		if refused {
			return nil
		}
		if err := w.t.permitUpdate(cmp.Or(w.request("key"), w.last())); err != nil {
			return err
		}
		return w.restoreSetting(ctx, w.request("key"))
	case "list_node_alarms":
		return w.alarms(ctx)
	case "list_metrics", "list_node_metrics", "list_all_metrics":
		return w.traffic(ctx)
	case "list_stats", "lookup_node_stats", "list_node_stats":
		return w.highs(ctx)
	case "list_listeners", "list_node_listeners":
		return w.connections(ctx)
	}
	return nil
}

// client connects a client, unless one with that ID is connected already.
func (w *scene) client(ctx context.Context, s mqttSpec) error {
	if w.clients[s.ID] != nil {
		return nil
	}
	if s.Version == 0 {
		s.Version, s.KeepAlive, s.Clean = 4, 60, true
	}
	if err := w.t.reserveSession(ctx, s.ID); err != nil {
		return err
	}
	c, err := w.t.connect(ctx, s)
	if err != nil {
		return err
	}
	w.clients[s.ID] = c
	return nil
}

// shown sets up the rows that the example's response shows.
func (w *scene) shown(ctx context.Context) (err error) {
	rows(w.ex.Response, func(row map[string]any) {
		if err == nil {
			err = w.row(ctx, row)
		}
	})
	return err
}

// row sets up what one object of the response shows.
func (w *scene) row(ctx context.Context, row map[string]any) error {
	text := func(key string) string { s, _ := row[key].(string); return s }
	number := func(key string) (int, bool) { f, ok := row[key].(float64); return int(f), ok }
	_, hasName := row["name"]
	id, topic := text("client_id"), text("topic")
	qos, hasQoS := number("qos")
	switch {
	case text("key") == anonymousKey && text("app") != "":
		return w.setting(ctx, text("app"), anonymousKey, text("value"))
	case id != "" && topic != "" && hasQoS: // subscription
		if err := w.client(ctx, mqttSpec{ID: id}); err != nil {
			return err
		}
		return w.clients[id].Subscribe(topic, packet.QoS(qos))
	case id != "": // connection or session
		s := mqttSpec{ID: id, Username: text("username"), KeepAlive: 60, Version: 4, Clean: true}
		if s.Username == "undefined" {
			s.Username = ""
		}
		if n, ok := number("keepalive"); ok {
			s.KeepAlive = n
		}
		if n, ok := number("proto_ver"); ok {
			s.Version = uint(n)
		}
		for _, key := range []string{"clean_sess", "clean_start"} {
			if clean, ok := row[key].(bool); ok {
				s.Clean = clean
			}
		}
		return w.client(ctx, s)
	case topic != "" && text("node") != "": // route
		const id = "route"
		if err := w.client(ctx, mqttSpec{ID: id}); err != nil {
			return err
		}
		return w.clients[id].Subscribe(topic, 0)
	case text("load1") != "" && hasName: // resource usage of a node
		for _, key := range []string{"clients", "connections"} {
			n, _ := number(key)
			for i := range n {
				if err := w.client(ctx, mqttSpec{ID: fmt.Sprintf("figure-%d", i)}); err != nil {
					return err
				}
			}
		}
	}
	if _, is := row["active"].(bool); is && hasName {
		return w.plugin(ctx, text("name"), row["active"].(bool))
	}
	return nil
}

// rows calls f for every object in a response, outermost first.
func rows(v any, f func(map[string]any)) {
	switch v := v.(type) {
	case map[string]any:
		f(v)
		for _, key := range sortedKeys(v) {
			rows(v[key], f)
		}
	case []any:
		for _, e := range v {
			rows(e, f)
		}
	}
}

// user creates or deletes the admin user that the examples use.
func (w *scene) user(ctx context.Context) error {
	name := w.last()
	if w.ex.Operation == "auth_user" || w.ex.Operation == "create_user" {
		name = w.request("username")
	}
	if name != exampleUser {
		return nil // the built-in user, or one that must not exist
	}
	remove := call{on: onDashboard, method: http.MethodDelete, path: w.path("users/%s", name)}
	w.after(remove)
	if w.ex.Operation == "create_user" {
		return nil
	}
	return w.do(ctx, call{on: onDashboard, method: http.MethodPost, path: w.path("users/"),
		body: object("username", name, "password", w.t.private(examplePassword), "tags", "user")})
}

// app creates the API key that the examples use.
func (w *scene) app(ctx context.Context) error {
	if w.ex.Operation == "list_apps" { // the list must show no other key
		if err := w.t.dropApp(ctx); err != nil {
			return err
		}
		w.undo = append(w.undo, w.t.ensureApp)
	}
	id, shown := w.last(), map[string]any{}
	rows(w.ex.Response, func(row map[string]any) {
		if row["app_id"] != nil {
			id, shown = row["app_id"].(string), row
		}
	})
	if w.ex.Operation == "add_app" {
		id = w.request("app_id")
	}
	w.after(call{on: onDashboard, method: http.MethodDelete, path: w.path("apps/%s", id)})
	if w.ex.Operation == "add_app" {
		return nil
	}
	body := []any{"app_id", id, "name", "test", "desc", "Application user", "status", true}
	if secret, ok := shown["secret"]; ok {
		body = append(body, "secret", secret)
	}
	return w.do(ctx, call{on: onDashboard, method: http.MethodPost, path: w.path("apps/"), body: object(body...)})
}

// exampleBan is the ban that the examples use.
var exampleBan = struct{ as, who string }{"client_id", "clientId/username/ipAddress"}

// banned creates the ban that the example lists or lifts.
func (w *scene) banned(ctx context.Context) error {
	w.after(call{method: http.MethodDelete, path: w.path("banned/%s?as=%s", url.PathEscape(exampleBan.who), exampleBan.as)})
	body := []any{"who", exampleBan.who, "as", exampleBan.as}
	switch w.ex.Operation {
	case "create_banned":
		return nil
	case "list_banned":
		rows(w.ex.Response, func(row map[string]any) {
			if row["who"] != nil {
				body = append(body, "reason", row["reason"], "desc", row["desc"], "until", row["until"])
			}
		})
	}
	return w.do(ctx, call{method: http.MethodPost, path: w.path("banned/"), body: object(body...)})
}

// switched puts a plugin in the state in which the request produces the example's response.
func (w *scene) switched(ctx context.Context) error {
	name, on := w.level(1), w.ex.Operation == "load_plugin"
	if !w.t.v3() {
		m, _ := w.ex.Request.(map[string]any)
		name = w.last()
		on, _ = m["active"].(bool)
	}
	code, message := 0.0, ""
	if m, ok := w.ex.Response.(map[string]any); ok {
		code, _ = m["code"].(float64)
		message, _ = m["message"].(string)
	}
	switch {
	case message == "already_started" || message == "not_started":
		return w.plugin(ctx, name, on)
	case w.ex.Status >= 300 || code != 0:
		return nil // a plugin that does not exist
	}
	if err := w.t.permitSwitch(name); err != nil {
		return err
	}
	return w.plugin(ctx, name, !on)
}

// plugin starts or stops a plugin on every node that has it, and schedules the return to its previous state.
func (w *scene) plugin(ctx context.Context, name string, active bool) error {
	for _, m := range w.t.members {
		if err := w.pluginOfNode(ctx, m.name, name, active); err != nil {
			return err
		}
	}
	return nil
}

func (w *scene) pluginOfNode(ctx context.Context, node, name string, active bool) error {
	now, there, err := w.t.pluginState(ctx, node, name)
	if err != nil || !there {
		return err
	}
	if now != active {
		if err := w.t.permitSwitch(name); err != nil {
			return err
		}
	}
	w.undo = append(w.undo, func(ctx context.Context) error {
		left, _, err := w.t.pluginState(ctx, node, name)
		if err != nil || left == now {
			return err
		}
		return w.t.switchPlugin(ctx, node, name, now)
	})
	if now == active {
		return nil
	}
	return w.t.switchPlugin(ctx, node, name, active)
}

// pluginState reports whether a plugin is active and whether it exists.
func (t *Target) pluginState(ctx context.Context, node, name string) (active, there bool, err error) {
	data, err := t.data(ctx, call{method: http.MethodGet, path: t.path("nodes/%s/plugins/", node)})
	if err != nil {
		return false, false, err
	}
	rows(data, func(row map[string]any) {
		if row["name"] == name {
			active, _ = row["active"].(bool)
			there = true
		}
	})
	return active, there, nil
}

func (t *Target) switchPlugin(ctx context.Context, node, name string, active bool) error {
	c := call{method: http.MethodPut, path: "api/v2/nodes/" + node + "/plugins/" + name, body: object("active", active)}
	if t.v3() {
		verb := map[bool]string{true: "load", false: "unload"}[active]
		// A plugin that owns a listener can only be switched through the other listener.
		c = call{method: http.MethodPut, path: "api/v3/nodes/" + node + "/plugins/" + name + "/" + verb}
		if strings.HasSuffix(name, "_management") {
			c.on = onDashboard
		}
	}
	_, err := t.data(ctx, c)
	return err
}

// alarms fills a session's queue until the server raises an alarm.
func (w *scene) alarms(ctx context.Context) error {
	var id, summary string
	rows(w.ex.Response, func(row map[string]any) {
		name, _ := row["id"].(string)
		id, _ = strings.CutPrefix(name, "queue_high_watermark.")
		summary, _ = row["summary"].(string)
	})
	if id == "" {
		return nil // a list without alarms
	}
	var length int
	if _, err := fmt.Sscanf(summary, "queue len %d", &length); err != nil {
		return fmt.Errorf("alarm %q: %w", summary, err)
	}
	if err := w.client(ctx, mqttSpec{ID: id, Version: 4, KeepAlive: 60}); err != nil {
		return err
	}
	const topic = "alarm"
	if err := w.clients[id].Subscribe(topic, 1); err != nil {
		return err
	}
	w.clients[id].Leave()
	if err := w.gone(ctx, id); err != nil {
		return err
	}
	if err := w.client(ctx, mqttSpec{ID: "sender"}); err != nil {
		return err
	}
	for range length {
		if err := w.clients["sender"].Publish(topic, 1, false, "x"); err != nil {
			return err
		}
	}
	return nil
}

// gone waits until the client is disconnected.
func (w *scene) gone(ctx context.Context, id string) error {
	path := w.path("clients/%s", url.PathEscape(id))
	if w.t.v3() {
		path = w.path("connections/%s", url.PathEscape(id))
	}
	return poll(func() (bool, error) {
		data, err := w.t.data(ctx, call{method: http.MethodGet, path: path})
		found := false
		rows(data, func(row map[string]any) { found = found || row["client_id"] == id })
		return !found, err
	})
}

var errNotReached = errors.New("the server did not reach the state that the example shows")

// poll waits up to settle for a condition.
func poll(so func() (bool, error)) error { return pollFor(settle, so) }

func pollFor(timeout time.Duration, so func() (bool, error)) error {
	deadline := time.Now().Add(timeout)
	for {
		ok, err := so()
		if ok || err != nil {
			return err
		}
		if time.Now().After(deadline) {
			return errNotReached
		}
		time.Sleep(20 * time.Millisecond)
	}
}

// settle is how long metrics may lag behind. Stats are computed once a second.
const settle = 4 * time.Second
