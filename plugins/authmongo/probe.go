package authmongo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/event"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/placeholder"
)

// Error codes of the server.
const (
	unauthorized         = 13
	authenticationFailed = 18
)

// Probe implements [plugins.Prober].
func (a *authMongo) Probe(ctx context.Context, env plugins.Env, depth plugins.ProbeDepth) ([]plugins.Check, error) {
	if err := a.readQueries(env.Config); err != nil {
		return nil, err
	}
	o, err := a.clientOptions(env.Config)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	if a.client, err = mongo.Connect(o.SetServerMonitor(onAllFailed(o.Hosts, cancel))); err != nil {
		return nil, fmt.Errorf("settings of the MongoDB driver: %w", err)
	}
	defer a.client.Disconnect(ctx)
	a.db = a.client.Database(env.Config.String(prefix + "database"))
	a.server = new(backend.Server) // without health checks
	return backend.Probe(a.tryLogin(ctx), depth, func(values placeholder.Values) (checks []plugins.Check) {
		if a.users == "" && a.rules == "" {
			checks = append(checks, backend.IdleCheck(prefix+"auth_query.collection"))
		}
		try := func(query, collection string, selectors ...selector) {
			if collection != "" {
				checks = append(checks, backend.NewCheck(prefix+query, a.tryQuery(ctx, collection, selectors, values)))
			}
		}
		try("auth_query", a.users, a.userSelector)
		try("super_query", a.supers, a.superSelector)
		try("acl_query", a.rules, a.ruleSelectors...)
		return checks
	}), nil
}

// tryLogin also reads from a collection, because the server answers a ping without any login.
func (a *authMongo) tryLogin(ctx context.Context) error {
	err := a.ping(ctx)
	if err != nil {
		return cmp.Or(a.advice.AddTo(context.Cause(ctx)), err)
	}
	if collection := cmp.Or(a.users, a.rules); collection != "" {
		_, err = a.findOne(ctx, collection, bson.D{{Key: "_id", Value: nil}})
	}
	if e, ok := errors.AsType[mongo.CommandError](err); ok && e.Code == unauthorized {
		return backend.LoginRejected(e)
	}
	return nil // any other error belongs to the check of that query
}

func (a *authMongo) tryQuery(ctx context.Context, collection string, selectors []selector, values placeholder.Values) error {
	for _, s := range selectors {
		filter, _ := s.filter(values) // the made-up client has all values
		if _, err := a.findOne(ctx, collection, filter); err != nil {
			return err
		}
	}
	doc, err := a.findOne(ctx, collection, bson.D{})
	if err == nil && doc == nil { // a misspelled name is no error for the server
		return backend.Inconclusive(fmt.Errorf("the collection %s.%s is empty or does not exist", a.db.Name(), collection))
	}
	return err
}

// onAllFailed returns a monitor that calls fail when each of the hosts has failed. The driver would keep trying until its timeout.
func onAllFailed(hosts []string, fail func(error)) *event.ServerMonitor {
	var mu sync.Mutex
	remaining := slices.Clone(hosts)
	return &event.ServerMonitor{ServerHeartbeatFailed: func(e *event.ServerHeartbeatFailedEvent) {
		if isInterrupted(e) {
			return
		}
		mu.Lock()
		defer mu.Unlock()
		remaining = slices.DeleteFunc(remaining, func(host string) bool { return strings.HasPrefix(e.ConnectionID, host+"[") })
		if len(remaining) == 0 {
			fail(e.Failure)
		}
	}}
}
