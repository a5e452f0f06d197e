package connectors

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/internal/audit"
	"github.com/lacewing-mqtt/lacewing/plugins/rules"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// Integrations manages the connectors and actions of EMQX 5. A connector has the server and the account, and does nothing by itself.
// An action has the templates, and is stored as the sink TYPE:NAME with the settings of both.
type Integrations struct{ rules *Rules }

// NewIntegrations returns the service.
func NewIntegrations(rules *Rules) Integrations { return Integrations{rules} }

func decodeConnector(v raftstore.View, stored *raftstore.Sink) (connector Document, err error) {
	text, err := v.SinkDefinition(*stored)
	if err == nil {
		err = json.Unmarshal(text, &connector)
	}
	return connector, err
}

func findConnector(v raftstore.View, id string) (Document, error) {
	stored, exists := v.Sink(rules.ConnectorPrefix + id)
	if !exists {
		return nil, notFound("connector " + id)
	}
	return decodeConnector(v, &stored)
}

func connectorOf(action Document) string { return action.Text("type") + ":" + action.Text("connector") }

func actionsOf(e *rules.Engine, connectorID string) (actions []Document) {
	for _, sink := range e.Sinks() {
		if sink.EMQXAction != nil && connectorOf(sink.EMQXAction) == connectorID {
			actions = append(actions, sink.EMQXAction)
		}
	}
	return actions
}

// Connectors returns the connector with an ID, or all of them for "". Their secrets are masked.
func (s Integrations) Connectors(ctx context.Context, id string) ([]Document, error) {
	actions, err := s.Actions(ctx, "")
	if err != nil {
		return nil, err
	}
	view, all := s.rules.cluster.Store.View(), []Document{}
	var probes sync.WaitGroup
	defer probes.Wait()
	for _, stored := range view.Sinks() {
		found, isConnector := strings.CutPrefix(stored.Name, rules.ConnectorPrefix)
		if !isConnector || id != "" && id != found {
			continue
		}
		connector, err := decodeConnector(view, &stored)
		if err != nil {
			return nil, fmt.Errorf("read connector %s: %w", found, err)
		}
		shown, names, failing := masked(connector), []string{}, []Document{}
		for _, action := range actions {
			if connectorOf(action) != found {
				continue
			}
			if names = append(names, action.Text("name")); action.Text("status") != statusText(true) {
				failing = append(failing, action)
			}
		}
		shown["actions"], all = names, append(all, shown)
		if len(failing) > 0 && len(failing) == len(names) { // only an action logs in, so only it reveals a wrong password
			shown["status"], shown["status_reason"] = statusText(false), failing[0].Text("status_reason")
			continue
		}
		probes.Go(func() { shown["status"] = statusText(acceptsConnections(ctx, connector)) })
	}
	if id != "" && len(all) == 0 {
		return nil, notFound("connector " + id)
	}
	return all, nil
}

func statusText(isConnected bool) string {
	if isConnected {
		return "connected"
	}
	return "disconnected"
}

const dialTimeout = 2 * time.Second

var defaultPorts = map[string]string{"http": "80", "https": "443", "mqtt": "1883", "mqtts": "8883", "postgres": "5432", "mysql": "3306", "kafka": "9092", "kafkas": "9092"}

// acceptsConnections reports whether the first server of a connector is reachable. Scripts wait for that before they add an action.
func acceptsConnections(ctx context.Context, connector Document) bool {
	sink, _ := exampleSink(connector) // it was valid when it was stored
	first, _, _ := strings.Cut(sink.Redacted().Settings["url"], ",")
	u, err := url.Parse(first)
	if err != nil {
		return false
	}
	conn, err := (&net.Dialer{Timeout: dialTimeout}).DialContext(ctx, "tcp", net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), defaultPorts[u.Scheme])))
	return err == nil && conn.Close() == nil
}

// PutConnector creates a connector, or replaces one and updates the sinks of its actions.
func (s Integrations) PutConnector(ctx context.Context, id string, given Document, create bool) error {
	what, store := "connector "+id, s.rules.cluster.Store
	defer audit.Target(ctx, what) // PutSink names its sink
	e, err := s.rules.current(ctx)
	if err != nil {
		return err
	}
	var old, connector Document
	var sinks []rules.Sink
	err = raftstore.Update(ctx, store, raftstore.Row(raftstore.View.Sink, rules.ConnectorPrefix+id), func(write context.Context, stored *raftstore.Sink) (err error) {
		switch {
		case create && stored != nil:
			return raftstore.ErrExists
		case !create && stored == nil:
			return raftstore.ErrNotFound
		case stored != nil:
			old, _ = decodeConnector(store.View(), stored) // an unreadable connector can still be replaced
		}
		if connector, sinks, err = prepareConnector(identified(given, id), old, actionsOf(e, id)); err != nil {
			return invalid(err)
		}
		definition, _ := json.Marshal(connector) // it was decoded from JSON
		return store.PutSink(write, rules.ConnectorPrefix+id, definition, create)
	})
	if err := s.rules.finish(ctx, what, err); err != nil {
		return err
	}
	defer audit.Change(ctx, masked(old), masked(connector))
	for _, sink := range sinks {
		if err := s.rules.PutSink(ctx, sink, false); err != nil { // repeating the request completes it
			return err
		}
	}
	return nil
}

// prepareConnector checks a connector and restores its masked secrets. It also returns the new sinks of its actions.
func prepareConnector(given, old Document, actions []Document) (connector Document, sinks []rules.Sink, err error) {
	isMoved := !isSameServer(given, old)
	if isMoved {
		old = nil
	}
	if connector, err = withSecretsOf(given, old); err != nil {
		return nil, nil, err
	}
	_, err = exampleSink(connector)
	if err := cmp.Or(checkDocument(connector), err); err != nil {
		return nil, nil, err
	}
	for _, action := range actions {
		sink, err := sinkOf(connector, action)
		if err == nil && isMoved && hasSecrets(action) {
			err = errors.New("its secrets were given for another server; remove them, change the connector, and then enter them again")
		}
		if err != nil {
			return nil, nil, fmt.Errorf("action %s: %w", DocumentID(action), err)
		}
		sinks = append(sinks, sink)
	}
	return connector, sinks, nil
}

// DeleteConnector deletes a connector that no action uses.
func (s Integrations) DeleteConnector(ctx context.Context, id string) error {
	what := "connector " + id
	audit.Target(ctx, what)
	e, err := s.rules.current(ctx)
	if err != nil {
		return err
	}
	if actions := actionsOf(e, id); len(actions) > 0 {
		return admin.Refuse(admin.InUse, "%s is used by action %s: delete the action first", what, DocumentID(actions[0]))
	}
	return s.rules.finish(ctx, what, s.rules.cluster.Store.DeleteSink(ctx, rules.ConnectorPrefix+id))
}

// Actions returns the action with an ID, or all of them for "". Their secrets are masked.
func (s Integrations) Actions(ctx context.Context, id string) ([]Document, error) {
	definitions, err := s.rules.SinkDefinitions(ctx)
	states, statesErr := s.rules.Sinks(ctx)
	all := []Document{}
	for _, sink := range definitions {
		i := slices.IndexFunc(states.Items, func(state api.Sink) bool { return state.Name == sink.Name })
		if sink.EMQXAction != nil && i >= 0 && (id == "" || id == sink.Name) {
			shown := masked(sink.EMQXAction)
			shown["status"], shown["rules"] = statusText(IsAlive(states.Items[i])), states.Items[i].Rules
			for _, atNode := range states.Items[i].Nodes {
				if isFailing(atNode) {
					shown["status_reason"] = *cmp.Or(atNode.Error, new(string(atNode.State)))
				}
			}
			all = append(all, shown)
		}
	}
	if err = cmp.Or(err, statesErr); err == nil && id != "" && len(all) == 0 {
		err = notFound("action " + id)
	}
	return all, err
}

// PutAction creates or replaces an action.
func (s Integrations) PutAction(ctx context.Context, id string, given Document, create bool) error {
	audit.Target(ctx, "sink "+id)
	e, err := s.rules.current(ctx)
	if err != nil {
		return err
	}
	stored, exists := e.Sink(id)
	if create && exists {
		return s.rules.finish(ctx, "action "+id, raftstore.ErrExists)
	} else if !create && stored.EMQXAction == nil {
		return notFound("action " + id)
	}
	action, view := identified(given, id), s.rules.cluster.Store.View()
	connector, err := findConnector(view, connectorOf(action))
	if err != nil {
		return invalid(fmt.Errorf("connector %.140s does not exist or cannot be read: create it first", connectorOf(action)))
	}
	old := Document(stored.EMQXAction)
	if earlier, err := findConnector(view, connectorOf(old)); err != nil || !isSameServer(connector, earlier) {
		old = nil
	}
	action, maskErr := withSecretsOf(action, old)
	sink, err := sinkOf(connector, action)
	if err := cmp.Or(checkDocument(action), maskErr, err); err != nil {
		return invalid(err)
	}
	return s.rules.PutSink(ctx, sink, create)
}

// DeleteAction deletes an action. With fromRules, the rules that use it lose it first. Otherwise no rule may use it.
func (s Integrations) DeleteAction(ctx context.Context, id string, fromRules bool) error {
	if _, err := s.Actions(ctx, id); err != nil {
		return err
	}
	if fromRules {
		if err := s.removeFromRules(ctx, id); err != nil {
			return err
		}
	}
	return s.rules.DeleteSink(ctx, id)
}

// removeFromRules takes a sink out of the actions of all stored rules.
func (s Integrations) removeFromRules(ctx context.Context, sink string) error {
	for _, stored := range s.rules.cluster.Store.View().Rules() {
		if !slices.Contains(stored.Sinks, sink) {
			continue
		}
		err := s.rules.PutRule(ctx, stored.Name, Update, func(r *rules.Rule) error {
			r.Actions = slices.DeleteFunc(r.Actions, func(a rules.Action) bool { return a.Sink == sink })
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}
