package authjwt

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/grant"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/placeholder"
)

// leeway is how far the clock of who makes tokens may be ahead.
const leeway = 30 * time.Second

// admit decides by the claims of a token whose signature is good.
func (a *authJWT) admit(t token, r *engine.ConnectRequest) engine.Decision {
	until, err := a.period(t.claims)
	if err == nil {
		err = a.check(t.claims, r)
	}
	d := engine.Decision{Result: engine.Allow, Until: until, Superuser: t.claims["is_superuser"] == true}
	if err == nil && a.aclClaim != "" {
		if d.Rules, err = grant.Rules(t.claims[a.aclClaim]); err != nil {
			err = fmt.Errorf("access rules of the token: %w", err)
		}
	}
	if err != nil {
		return refused(err)
	}
	d.Attributes = grant.Attributes(t.claims["client_attrs"])
	if a.fromUsername && strings.HasPrefix(r.Username, t.signed) { // lists and logs show user names
		d.Username = r.ClientID
		for _, claim := range []string{"sub", "username"} {
			if s, ok := t.claims[claim].(string); ok && s != "" {
				d.Username = s
			}
		}
	}
	return d
}

// period checks when a token holds, and gives its end; zero is none.
func (a *authJWT) period(claims map[string]any) (end time.Time, err error) {
	now := a.now()
	for _, claim := range []string{"exp", "nbf", "iat"} {
		v, there := claims[claim]
		if !there {
			continue
		}
		seconds, ok := v.(float64)
		if !ok {
			return end, fmt.Errorf("%s of the token is no number", claim)
		}
		at := grant.Moment(seconds)
		switch {
		case claim == "exp" && !at.After(now):
			return end, errors.New("the token has expired")
		case claim == "exp":
			end = at
		case at.After(now.Add(leeway)):
			return end, fmt.Errorf("the token holds from %s on: see %s, and the clocks", at.UTC().Format(time.RFC3339), claim)
		}
	}
	return end, nil
}

// check holds claims against those that are expected.
func (a *authJWT) check(claims map[string]any, r *engine.ConnectRequest) error {
	for claim, text := range a.expected {
		want, ok := text.Fill(placeholder.OfLogin(r), nil)
		if !ok {
			return fmt.Errorf("the client has no user name, which the claim %s has to be", claim)
		}
		given, isList := claims[claim].([]any)
		if !isList {
			given = []any{claims[claim]}
		}
		if !slices.ContainsFunc(given, func(v any) bool { s, ok := grant.Text(v); return ok && s == want }) {
			return fmt.Errorf("the claim %s of the token is not as expected", claim)
		}
	}
	return nil
}
