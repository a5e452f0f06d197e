package authmongo

import (
	"cmp"
	"context"
	"fmt"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/placeholder"
)

// Screen implements [engine.Screener].
func (a *authMongo) Screen(r *engine.ConnectRequest) (d engine.Decision, known bool) {
	return a.server.Screen(r, a.anonymous)
}

// Proof implements [engine.Prover].
func (a *authMongo) Proof(string) (engine.Proof, bool) {
	proof := engine.Proof{ // all conditions of a selector must match
		Verified: engine.NamesOf(a.userSelector.uses("%u"), a.userSelector.uses("%c")),
		Advice:   "Use the username (%u) in " + prefix + "auth_query.selector.",
	}
	proof.IsSuperuser = func(ctx context.Context, r *engine.ConnectRequest) (bool, error) {
		filter, ok := a.superSelector.filter(placeholder.OfLogin(r))
		if !ok || a.supers == "" {
			return false, nil
		}
		doc, err := a.findOne(ctx, a.supers, filter)
		if doc == nil {
			return false, err
		}
		isSuperuser, _ := lookup(doc, a.superField).BooleanOK() // any other type counts as false
		return isSuperuser && cmp.Or(a.superSelector.storedUsername(doc), r.Username) == r.Username, nil
	}
	return proof, true
}

// Authenticate implements [engine.Authenticator]. The user and superuser queries run concurrently.
func (a *authMongo) Authenticate(ctx context.Context, r *engine.ConnectRequest) engine.Decision {
	values := placeholder.OfLogin(r)
	filter, ok := a.userSelector.filter(values)
	if !ok {
		return backend.Refused(prefix + "auth_query.selector uses a client certificate, and the client has none")
	}
	superDoc := make(chan bson.Raw, 1)
	if f, ok := a.superSelector.filter(values); ok && a.supers != "" {
		go func() { superDoc <- a.findSuperuser(ctx, f) }()
	} else {
		superDoc <- nil
	}
	user, err := a.findOne(ctx, a.users, filter)
	super := <-superDoc // always awaited, because canceling a query closes its connection
	right := false
	if user != nil {
		right, err = a.checkPassword(ctx, user, r.Password)
	}
	if err != nil {
		return a.policy.LoginFailed(ctx, r, fmt.Errorf("%sauth_query: %w", prefix, err))
	}
	d := backend.Decide(right, user != nil, false, nil)
	if d.Result != engine.Allow {
		return d
	}
	d.ExactUsername = a.userSelector.matchesExactly(user, "%u", values)
	d.ExactClientID = a.userSelector.matchesExactly(user, "%c", values)
	d.AnyUsername, d.Verified = !a.userSelector.uses("%u"), backend.VerifiedBy(a.userSelector.uses)
	if !d.ExactUsername {
		d.Username = a.userSelector.storedUsername(user)
	}
	// Under another collation the superuser query may have found a different user.
	username := cmp.Or(d.Username, r.Username)
	d.Superuser = super != nil && cmp.Or(a.superSelector.storedUsername(super), username) == username
	return d
}

func (a *authMongo) checkPassword(ctx context.Context, user bson.Raw, given []byte) (bool, error) {
	stored, err := stringField(user, a.passwordField)
	if err != nil {
		return false, err
	}
	if stored == nil {
		a.log.Error("login rejected: the user's document has no password", "field", a.passwordField)
		return false, nil
	}
	var salt *string
	if a.saltField != "" {
		if salt, err = stringField(user, a.saltField); err != nil {
			return false, err
		}
	}
	return a.form.Check(ctx, *stored, salt, given)
}

// stringField returns nil for a field that is missing or null. It accepts binary data, which is how drivers store the
// byte strings that hashing libraries return.
func stringField(doc bson.Raw, path string) (*string, error) {
	field := lookup(doc, path)
	if isUnset(field) {
		return nil, nil
	}
	if text, ok := field.StringValueOK(); ok {
		return &text, nil
	}
	if _, data, ok := field.BinaryOK(); ok {
		return new(string(data)), nil
	}
	return nil, fmt.Errorf("field %q has the type %s: want a string", path, field.Type)
}

// findSuperuser returns the client's document if its superuser field is the boolean true, and otherwise nil.
func (a *authMongo) findSuperuser(ctx context.Context, filter bson.D) bson.Raw {
	doc, err := a.findOne(ctx, a.supers, filter)
	if doc != nil {
		field := lookup(doc, a.superField)
		super, isBool := field.BooleanOK()
		if super {
			return doc
		}
		if !isBool && !isUnset(field) {
			err = fmt.Errorf("field %q has the type %s: want a boolean", a.superField, field.Type)
		}
	}
	if err != nil {
		a.policy.SuperuserFailed(ctx, fmt.Errorf("%ssuper_query: %w", prefix, err))
	}
	return nil
}
