package authmongo

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/placeholder"
)

// Concerns implements [engine.Selective]: a client that lacks a value of every selector has no rules in MongoDB.
func (a *authMongo) Concerns(c *engine.ClientInfo) bool {
	return a.nomatch.All() || len(a.ruleFilters(c)) > 0
}

// Sends implements [backend.Query].
func (a *authMongo) Sends(name string) bool {
	return slices.ContainsFunc(a.ruleSelectors, func(s selector) bool { return s.uses(name) })
}

func (a *authMongo) ruleFilters(c *engine.ClientInfo) (filters bson.A) {
	values := placeholder.OfClient(c)
	for _, s := range a.ruleSelectors {
		if f, ok := s.filter(values); ok {
			filters = append(filters, f)
		}
	}
	return filters
}

// FetchRules implements [backend.RuleFetcher].
func (a *authMongo) FetchRules(ctx context.Context, c *engine.ClientInfo) (engine.Authorizer, error) {
	rules, documents := a.policy.NewRules(c), 0
	if filters := a.ruleFilters(c); len(filters) > 0 {
		err := a.find(ctx, a.rules, bson.D{{Key: "$or", Value: filters}}, backend.MaxRules+1, func(doc bson.Raw) {
			documents++
			addRules(rules, doc)
		})
		if err != nil {
			return nil, fmt.Errorf("%sacl_query: %w", prefix, err)
		}
	}
	if documents > backend.MaxRules {
		return nil, backend.InvalidRules(fmt.Errorf("the client has more than %d documents with access rules", backend.MaxRules))
	}
	return rules.Finish(a.nomatch, documents > 0)
}

// addRules adds the topics that a document allows.
func addRules(rules *backend.RuleList, doc bson.Raw) {
	if permission := doc.Lookup("permission"); !isUnset(permission) {
		err := errors.New(`the field "permission" of EMQX 5 is not supported: list the allowed topics in publish, subscribe and pubsub`)
		if text, _ := permission.StringValueOK(); text == "allow" {
			rules.SkipAllow(err)
		} else {
			rules.Unreadable(err)
		}
	}
	for _, name := range []string{"publish", "subscribe", "pubsub"} {
		field := doc.Lookup(name)
		if isUnset(field) {
			continue
		}
		array, ok := field.ArrayOK()
		if !ok {
			rules.SkipAllow(fmt.Errorf("field %q has the type %s: want an array", name, field.Type))
			continue
		}
		elements, err := array.Values()
		if err != nil {
			rules.SkipAllow(fmt.Errorf("field %q: %w", name, err))
			continue
		}
		for _, element := range elements {
			if filter, ok := element.StringValueOK(); ok {
				rules.Allow(filter, name != "subscribe", name != "publish")
			} else {
				rules.SkipAllow(fmt.Errorf("an element of %q has the type %s: want a string", name, element.Type))
			}
		}
	}
}
