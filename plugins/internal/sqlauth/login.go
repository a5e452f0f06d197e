package sqlauth

import (
	"context"
	"fmt"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/placeholder"
)

// Screen implements [engine.Screener].
func (p *Plugin) Screen(r *engine.ConnectRequest) (d engine.Decision, known bool) {
	return p.server.Screen(r, p.anonymous)
}

// Strict implements [plugins.Strict].
func (p *Plugin) Strict() bool { return p.login.Uses("%P") && p.anonymous.Refuses() }

// Proof implements [engine.Prover].
func (p *Plugin) Proof(string) (engine.Proof, bool) {
	proof := backend.LookupProof(p.login.key, p.login.Uses)
	if !p.emqx5 && !p.login.Uses("%u") && strings.Contains(strings.ToLower(p.login.Text), "username") {
		proof.Uncertain |= engine.NameUsername // the row may supply it
	}
	if p.super.Text != "" {
		proof.IsSuperuser = func(ctx context.Context, r *engine.ConnectRequest) (bool, error) {
			is, err := p.isSuperuser(ctx, placeholder.OfLogin(r))
			if p.Database.BadValue(err) { // no row can have such a name
				return false, nil
			}
			return is, err
		}
	}
	return proof, true
}

// Authenticate implements [engine.Authenticator]. The two queries run concurrently.
func (p *Plugin) Authenticate(ctx context.Context, r *engine.ConnectRequest) engine.Decision {
	values := placeholder.OfLogin(r)
	var superuser bool
	var superErr error
	done := make(chan struct{})
	if p.super.Text == "" {
		close(done)
	} else {
		go func() {
			defer close(done)
			superuser, superErr = p.isSuperuser(ctx, values)
		}()
	}
	d, err := p.checkLogin(ctx, values, r.Password)
	<-done // also after a refusal, because abandoning a query closes its connection
	switch {
	case err != nil:
		return p.policy.LoginFailed(ctx, r, err)
	case d.Result != engine.Allow:
	case superErr == nil, p.Database.BadValue(superErr): // no row can have such a value
		d.Superuser = d.Superuser || superuser
	case backend.IsUnreachable(superErr) || p.Database.ConnectionLost(superErr): // the next attempt may get the answer
		return p.policy.LoginFailed(ctx, r, superErr)
	default:
		p.policy.SuperuserFailed(ctx, superErr)
	}
	return d
}

func (p *Plugin) checkLogin(ctx context.Context, values placeholder.Values, given []byte) (d engine.Decision, err error) {
	r, err := p.run(ctx, p.login, values, 2)
	switch {
	case p.Database.BadValue(err) && !p.login.IsSingleLookup():
		// Another condition might have selected a row, so the client must not pass as unknown.
		return backend.Refused("a value of the client does not fit the type of its column: " + err.Error()), nil
	case err != nil && !p.Database.BadValue(err):
		return d, err
	case len(r.rows) == 0 && p.login.Uses("%P"):
		return backend.Refused("the database has no row for the client and its password"), nil
	case len(r.rows) == 0:
		return engine.Decision{Result: engine.Ignore, Why: "the database has no row for the client"}, nil
	case p.emqx5:
		if d, err = r.record(0).Check(ctx, p.form, given); err != nil {
			return d, fmt.Errorf("%s: %w", p.login.key, err)
		}
		d.ExactClientID, d.ExactUsername, d.AnyUsername = !p.login.Uses("%c"), !p.login.Uses("%u"), !p.login.Uses("%u")
		d.Verified = backend.VerifiedBy(p.login.Uses)
		return d, nil
	case len(r.rows) > 1:
		return d, fmt.Errorf("%s returns more than one row", p.login.key)
	}
	stored, ok := text(r.rows[0][0])
	if !ok {
		return backend.Refused("the stored password is NULL"), nil
	}
	salt, username := p.saltAndUsername(r)
	if right, err := p.form.Check(ctx, stored, salt, given); err != nil {
		return d, fmt.Errorf("%s: %w", p.login.key, err)
	} else if !right {
		return backend.Refused("the password is wrong"), nil
	}
	// Whether the query compares names exactly depends on collations and column types, so only a name that the
	// database returns counts as exact.
	return engine.Decision{
		Result: engine.Allow, Username: username, ExactClientID: !p.login.Uses("%c"),
		ExactUsername: !p.login.Uses("%u") || username != "" && !p.Database.Folds,
		AnyUsername:   !p.login.Uses("%u") && username == "",
		Verified:      backend.VerifiedBy(p.login.Uses),
	}, nil
}

// saltAndUsername reads the optional columns of a login: the salt is the second one, and the one named username has
// the database's spelling of the name. Some schemas use the username as the salt.
func (p *Plugin) saltAndUsername(r result) (salt *string, username string) {
	for i, column := range r.columns[1:] {
		value, ok := text(r.rows[0][i+1])
		isName := strings.EqualFold(column, "username")
		if isName {
			username = value
		}
		if i == 0 && ok && (!isName || p.form.Salted()) {
			salt = &value
		}
	}
	return salt, username
}

func (p *Plugin) isSuperuser(ctx context.Context, values placeholder.Values) (bool, error) {
	r, err := p.run(ctx, p.super, values, 1)
	switch {
	case err != nil || len(r.rows) == 0:
		return false, err
	case len(r.columns) > 1:
		return false, fmt.Errorf("%s returns more than one column", p.super.key)
	}
	return p.Database.IsSuperuser(r.rows[0][0]), nil
}
