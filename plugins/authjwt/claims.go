package authjwt

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/tenantname"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/grant"
)

// leeway is how far the issuer's clock may be ahead.
const leeway = 30 * time.Second

// checkVerified decides by the claims of a token whose signature is valid.
func (a *authJWT) checkVerified(t token, r *engine.ConnectRequest) engine.Decision {
	until, err := a.checkPeriod(t.claims)
	if err == nil {
		err = a.checkAudience(t.claims, r)
	}
	if err == nil {
		err = a.checkClaims(t.claims, r)
	}
	if err != nil {
		return refused(err)
	}
	// Claims are compared byte for byte, so a token is not valid for another spelling of the name.
	d := engine.Decision{Result: engine.Allow, Until: until, Superuser: t.claims["is_superuser"] == true, ExactUsername: true, ExactClientID: true}
	parseRules := grant.Rules
	if a.emqx5 {
		parseRules, d.Superuser = grant.Rules5, grant.IsSuperuser5(t.claims["is_superuser"])
	}
	if rules, found := a.findClaim(t.claims, a.aclClaim); found && a.aclClaim != "" {
		if d.Rules, err = parseRules(rules); err != nil {
			a.log.Error("token rejected: its access rules are invalid", "clientid", r.ClientID, "err", err)
			return refused(fmt.Errorf("access rules of the token: %w", err))
		}
	}
	if a.outlivesToken && d.Rules == nil {
		d.Until = time.Time{}
	}
	d.Attributes = grant.Attributes(t.claims["client_attrs"])
	if a.tenantClaim != "" {
		claim, found := findClaim(t.claims, a.tenantClaim)
		if d.Tenant, _ = claim.(string); found && d.Tenant == "" {
			return refused(fmt.Errorf("claim %s of the token is not the name of a tenant", a.tenantClaim))
		}
	}
	d.AnyUsername = !a.bindsTo("%u")
	if a.fromUsername && !a.emqx5 { // the client has sent the token as its username, or any name that it likes with the authentication method
		d.Username = r.ClientID
		for _, claim := range []string{"sub", "username"} {
			if s, ok := t.claims[claim].(string); ok && s != "" {
				d.Username, d.AnyUsername = s, false
			}
		}
	}
	// With a token as the username, r.Username is not the name that the client gets.
	isNamed := func(claim string) bool { return t.claims[claim] == tenantname.Trim(r.Tenant, r.Username) }
	d.Verified = engine.NamesOf(d.Username == "" && (isNamed("sub") || isNamed("username")), a.bindsTo("%c"))
	return d
}

// checkPeriod checks that a token is valid now by the wall clock. It returns the expiry time, or zero if there is none.
func (a *authJWT) checkPeriod(claims map[string]any) (end time.Time, err error) {
	now := a.now()
	for _, claim := range []string{"exp", "nbf", "iat"} {
		v, there := claims[claim]
		if !there || a.emqx5 && claim == "iat" {
			continue
		}
		if text, isText := v.(string); isText && a.emqx5 {
			_ = json.Unmarshal([]byte(text), &v) // anything but a number is rejected below
		}
		seconds, ok := v.(float64)
		if !ok {
			return end, fmt.Errorf("claim %s of the token is not a number", claim)
		}
		at := grant.Moment(seconds)
		switch {
		case claim == "exp" && !at.After(now):
			return end, errors.New("the token has expired")
		case claim == "exp":
			end = at
		case at.After(now.Add(leeway)), a.emqx5 && at.After(now):
			return end, fmt.Errorf("the token is not valid before %s: check its claim %s and the clocks", at.UTC().Format(time.RFC3339), claim)
		}
	}
	return end, nil
}

// findClaim looks for a claim that grants access. In EMQX 5, a name never refers to a nested object.
func (a *authJWT) findClaim(claims map[string]any, name string) (any, bool) {
	if v, found := claims[name]; a.emqx5 {
		return v, found
	}
	return findClaim(claims, name)
}

// findClaim returns the claim with that name. If there is none, dots in the name separate the
// names of nested objects, which may contain dots themselves.
func findClaim(claims map[string]any, name string) (any, bool) {
	if v, ok := claims[name]; ok {
		return v, true
	}
	for i := strings.LastIndexByte(name, '.'); i >= 0; i = strings.LastIndexByte(name[:i], '.') {
		if inner, ok := claims[name[:i]].(map[string]any); ok {
			if v, ok := findClaim(inner, name[i+1:]); ok {
				return v, true
			}
		}
	}
	return nil, false
}
