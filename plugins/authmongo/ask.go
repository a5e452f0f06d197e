package authmongo

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/acl"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/placeholder"
)

// selector says which documents are a client's.
type selector []pair

type pair struct {
	field string
	value placeholder.Text
}

// parseSelector reads FIELD=VALUE pairs with commas or blanks between them.
func parseSelector(text string) (s selector, err error) {
	for part := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == ',' || r == ' ' || r == '\t' }) {
		field, value, ok := strings.Cut(part, "=")
		if !ok || field == "" || strings.HasPrefix(field, "$") {
			return nil, fmt.Errorf("%q is not FIELD=VALUE", part)
		}
		known := placeholder.Access
		if len(value) != 2 { // only a value that is nothing else is one
			known = nil
		}
		s = append(s, pair{field, placeholder.Parse(value, known)})
	}
	if len(s) == 0 {
		return nil, errors.New("it is empty, and would fit every document")
	}
	return s, nil
}

// filter gives the selector for one client; ok is false where the client lacks a value. A name is a text in it, whatever it
// looks like.
func (s selector) filter(of placeholder.Values) (f bson.D, ok bool) {
	for _, p := range s {
		value, ok := p.value.Fill(of, nil)
		if !ok {
			return nil, false
		}
		f = append(f, bson.E{Key: p.field, Value: bson.D{{Key: "$eq", Value: value}}})
	}
	return f, true
}

// Screen implements [engine.Screener].
func (a *authMongo) Screen(r *engine.ConnectRequest) (d engine.Decision, known bool) {
	return a.server.Screen(r, a.anonymous)
}

// Authenticate implements [engine.Authenticator]. Both questions go out together.
func (a *authMongo) Authenticate(ctx context.Context, r *engine.ConnectRequest) engine.Decision {
	of := placeholder.OfLogin(r)
	super := make(chan bool, 1)
	if f, ok := a.superSelector.filter(of); ok && a.supers != "" {
		go func() { super <- a.isSuperuser(ctx, f) }()
	} else {
		super <- false
	}
	right, found, err := a.check(ctx, of, r.Password)
	superuser := <-super // also where it does not matter: to leave a question alone ends its connection
	if err != nil && ctx.Err() == nil {
		a.seldom.Error("a login could not be checked", err, "clientid", r.ClientID)
	}
	return backend.Decide(right, found, superuser, err)
}

func (a *authMongo) check(ctx context.Context, of placeholder.Values, given []byte) (right, found bool, err error) {
	f, ok := a.userSelector.filter(of)
	if !ok {
		return false, false, nil
	}
	users, err := a.find(ctx, a.users, f, 1)
	if err != nil || len(users) == 0 {
		return false, false, err
	}
	stored, ok := users[0].Lookup(a.passwordField).StringValueOK()
	if !ok {
		return false, true, nil
	}
	var salt *string
	if a.saltField != "" {
		s, ok := users[0].Lookup(a.saltField).StringValueOK()
		if !ok {
			return false, true, nil
		}
		salt = &s
	}
	right, err = a.form.Check(ctx, stored, salt, given)
	return right, true, err
}

// isSuperuser reports whether the field is true, and nothing that looks like it.
func (a *authMongo) isSuperuser(ctx context.Context, f bson.D) bool {
	found, err := a.find(ctx, a.supers, f, 1)
	if err != nil {
		if ctx.Err() == nil {
			a.seldom.Error("super_query failed, so nobody is a superuser", err)
		}
		return false
	}
	if len(found) == 0 {
		return false
	}
	is, ok := found[0].Lookup(a.superField).BooleanOK()
	return ok && is
}

func (a *authMongo) find(ctx context.Context, collection string, f any, limit int64) (all []bson.Raw, err error) {
	ctx, cancel := context.WithTimeout(ctx, a.timeout)
	defer cancel()
	cursor, err := a.db.Collection(collection).Find(ctx, f, options.Find().SetLimit(limit))
	if err == nil {
		err = cursor.All(ctx, &all)
	}
	a.server.Heard(err)
	if err != nil {
		return nil, fmt.Errorf("asking the database: %w", err)
	}
	return all, nil
}

// maxDocuments is the most documents with rules that one client may have.
const maxDocuments = 1000

// Concerns implements [engine.Selective]: names of the system are left to others, and so is who has no name where it is asked for.
func (a *authMongo) Concerns(c *engine.ClientInfo) bool {
	return !strings.HasPrefix(c.Username, "$") && (a.nomatch.All() || len(a.filters(c)) > 0)
}

func (a *authMongo) filters(c *engine.ClientInfo) (any bson.A) {
	of := placeholder.OfClient(c)
	for _, s := range a.ruleSelectors {
		if f, ok := s.filter(of); ok {
			any = append(any, f)
		}
	}
	return any
}

// OnFailure implements [engine.RuleSource].
func (a *authMongo) OnFailure() engine.Verdict { return engine.Ignore }

// FetchRules implements [engine.RuleSource].
func (a *authMongo) FetchRules(ctx context.Context, c *engine.ClientInfo) (engine.Authorizer, error) {
	var found []bson.Raw
	if filters := a.filters(c); len(filters) > 0 {
		var err error
		if found, err = a.find(ctx, a.rules, bson.D{{Key: "$or", Value: filters}}, maxDocuments+1); err != nil {
			return nil, err
		}
	}
	if len(found) > maxDocuments {
		return nil, fmt.Errorf("more than %d documents have rules for one client", maxDocuments)
	}
	var rules acl.Rules
	for _, d := range found {
		if err := add(&rules, d); err != nil {
			a.seldom.Error("a document with access rules cannot be read, so the database decides nothing about its client", err, "clientid", c.ClientID)
			return nil, nil
		}
	}
	return a.nomatch.Close(&rules, len(found) > 0), nil
}

// add adds what a document allows.
func add(rules *acl.Rules, d bson.Raw) error {
	for _, list := range []struct {
		name               string
		publish, subscribe bool
	}{{"publish", true, false}, {"subscribe", false, true}, {"pubsub", true, true}} {
		v, err := d.LookupErr(list.name)
		if err != nil {
			continue // it has none
		}
		topics, ok := v.ArrayOK()
		if !ok {
			return fmt.Errorf("%s is no list", list.name)
		}
		values, err := topics.Values()
		if err != nil {
			return fmt.Errorf("%s: %w", list.name, err)
		}
		for _, v := range values {
			text, ok := v.StringValueOK()
			if !ok || text == "" {
				return fmt.Errorf("%s has something that is no topic", list.name)
			}
			if err := rules.Add(acl.Rule{Publish: list.publish, Subscribe: list.subscribe, Topic: text, Anywhere: true}); err != nil {
				return fmt.Errorf("%s: %w", list.name, err)
			}
		}
	}
	return nil
}
