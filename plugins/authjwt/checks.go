package authjwt

import (
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/grant"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/placeholder"
)

const (
	audienceKey = "auth.jwt.audience"
	anyAudience = "*"
)

// check is a claim with the values that are accepted for it.
type check struct {
	claim    string
	accepted []placeholder.Text
}

// readChecks reads the configured claims and audiences.
func (a *authJWT) readChecks(cfg *config.Config) error {
	var named []check
	add := func(claim, valueKey string) error {
		c, err := a.newCheck(claim, valueKey, cfg.String(valueKey))
		named = append(named, c)
		return err
	}
	for _, claim := range cfg.Instances("auth.jwt.verify_claims.$claim") {
		key := "auth.jwt.verify_claims." + claim
		if origin, _ := cfg.Origin(key); cfg.String(key) == "" && origin >= config.OriginCluster {
			continue // removed at run time
		}
		if err := add(claim, key); err != nil {
			return err
		}
	}
	for _, n := range cfg.Instances("auth.jwt.claim.$N.name") {
		key := "auth.jwt.claim." + n
		if cfg.String(key+".name") == "" {
			return fmt.Errorf("%s.name is not set: a claim check needs a name and a value", key)
		}
		if err := add(cfg.String(key+".name"), key+".value"); err != nil {
			return err
		}
	}
	if cfg.Bool("auth.jwt.verify_claims") {
		a.checks = named
	} else {
		a.checksAreOff = len(named) > 0
	}

	audiences := cfg.List(audienceKey)
	switch {
	case len(audiences) > 1 && slices.Contains(audiences, anyAudience):
		return errors.New(audienceKey + " has * and other audiences: set either * or a list")
	case len(audiences) > 0 && audiences[0] != anyAudience:
		c, err := a.newCheck("aud", audienceKey, audiences...)
		if err != nil {
			return err
		}
		a.checks = append(a.checks, c)
	}
	checksAudience := slices.ContainsFunc(a.checks, func(c check) bool { return c.claim == "aud" })
	// Whoever has a public key also gets the tokens that its issuer has made for other services. EMQ and EMQX accept those.
	isOfIssuer := cfg.String("auth.jwt.jwks") != "" || cfg.String("auth.jwt.pubkey") != "" && !cfg.HasOriginalDefaults() && !a.emqx5
	a.lacksAudience = isOfIssuer && len(audiences) == 0 && !checksAudience
	return nil
}

// newCheck compiles the accepted values of a claim. key is their setting, for errors.
func (a *authJWT) newCheck(claim, key string, values ...string) (check, error) {
	c := check{claim: claim}
	for _, value := range values {
		text, err := placeholder.Compile(value, placeholder.Login)
		switch {
		case err != nil:
			return c, fmt.Errorf("%s: %w", key, err)
		case value == "": // typically an undefined variable, which must not turn the check off
			return c, fmt.Errorf("%s is empty: set the value that the claim must have, or remove the key", key)
		case a.fromUsername && text.Uses("%u"):
			return c, fmt.Errorf("%s uses the username, which holds the token because auth.jwt.from = username", key)
		}
		c.accepted = append(c.accepted, text)
	}
	return c, nil
}

// bindsToClient reports whether some claim depends on the client, such as on its username.
func (a *authJWT) bindsToClient() bool {
	return slices.ContainsFunc(a.checks, func(c check) bool {
		return slices.ContainsFunc(c.accepted, func(t placeholder.Text) bool { return !t.IsLiteral() })
	})
}

// bindsTo reports whether a token is valid only for one value of a placeholder.
func (a *authJWT) bindsTo(name string) bool {
	return slices.ContainsFunc(a.checks, func(c check) bool {
		return !slices.ContainsFunc(c.accepted, func(t placeholder.Text) bool { return !t.Uses(name) })
	})
}

func (a *authJWT) checkClaims(claims map[string]any, r *engine.ConnectRequest) error {
	for _, c := range a.checks {
		claim, ok := a.findClaim(claims, c.claim)
		if !ok {
			return fmt.Errorf("the token has no claim %s", c.claim)
		}
		if _, isText := claim.(string); a.emqx5 && !isText && c.claim != "aud" {
			return fmt.Errorf("claim %s of the token is not a string", c.claim)
		}
		if !slices.ContainsFunc(c.accepted, func(t placeholder.Text) bool {
			want, ok := t.Fill(placeholder.OfLogin(r), nil)
			return ok && hasValue(claim, want)
		}) {
			return fmt.Errorf("claim %s of the token does not have the required value", c.claim)
		}
	}
	return nil
}

// hasValue reports whether a claim is want, or is a list that contains it.
func hasValue(claim any, want string) bool {
	values, isList := claim.([]any)
	if !isList {
		values = []any{claim}
	}
	return slices.ContainsFunc(values, func(v any) bool {
		if n, ok := v.(float64); ok && math.Abs(n) >= 1<<53 {
			return false // it may have been rounded to another client's number
		}
		text, ok := grant.Text(v)
		return ok && text == want
	})
}

// checkAudience rejects a token that names an audience when none is configured (RFC 7519, 4.1.3).
// An identity provider signs the tokens of all its applications with the keys of one set.
func (a *authJWT) checkAudience(claims map[string]any, r *engine.ConnectRequest) error {
	if !a.lacksAudience || claims["aud"] == nil {
		return nil
	}
	err := errors.New("the token has an audience and none is configured: set " + audienceKey)
	a.log.Error("token rejected: no audience is configured", "clientid", r.ClientID, "aud", fmt.Sprintf("%.200s", fmt.Sprint(claims["aud"])), "err", err)
	return err
}

// checkAlerts returns the alerts about tokens that are accepted without a check.
func (a *authJWT) checkAlerts() (alerts []plugins.Outage) {
	if a.checksAreOff {
		alerts = append(alerts, plugins.Outage{
			What: "auth.jwt.verify_claims = on", Message: "the claims of tokens are not checked", Missing: true,
			Why: errors.New("claims are configured but not checked, because auth.jwt.verify_claims is off: turn it on, or remove the claims"),
		})
	}
	return alerts
}
