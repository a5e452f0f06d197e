package accounts

import (
	"context"
	"encoding/base64"
	"fmt"
	"slices"
	"strings"

	"github.com/coreos/go-oidc/v3/oidc"
	"github.com/golang-jwt/jwt/v5"
	"golang.org/x/oauth2"
)

// claims is what the provider says about a user.
type claims struct {
	values     map[string]any
	unverified []string // the claims that were left out because the provider has not verified them
}

// add takes over the claims of one source that no earlier source had. An email address or a phone number counts only if
// the same source says that it is verified, because users can often enter any (OpenID Connect Core, 5.1 and 5.7).
func (c *claims) add(source map[string]any, groupsClaim string) {
	for name, value := range source {
		verified, stated := source[name+"_verified"]
		switch _, known := c.values[name]; {
		case known:
		case (name == "email" || name == "phone_number") && verified != true && verified != "true" && (stated || name == groupsClaim):
			c.unverified = append(c.unverified, name)
		default:
			c.values[name] = value
		}
	}
}

// whyMissing explains why the claim with the user's groups is absent.
func (c *claims) whyMissing(name string) string {
	elsewhere, _ := c.values["_claim_names"].(map[string]any)
	switch {
	case slices.Contains(c.unverified, name):
		return fmt.Sprintf("the provider has not verified your %s (%s_verified is not true)", strings.ReplaceAll(name, "_", " "), name)
	case c.values[name] != nil:
		return fmt.Sprintf("the claim %q names no groups; check %sgroups_claim", name, oidcKey)
	case elsewhere[name] != nil || name == "groups" && c.values["hasgroups"] != nil:
		return "the provider left out your groups because you are in too many (group overage); an administrator must use app roles, or send only the groups that are assigned to the application"
	}
	return fmt.Sprintf("the provider sent no claim %q; check %sgroups_claim and %[2]sscopes", name, oidcKey)
}

// fetchClaims redeems an authorization code. It returns the claims of the verified ID token, completed from the
// UserInfo endpoint, where many providers put everything but the subject, and from the access token.
func (o *OIDC) fetchClaims(ctx context.Context, p *oidcProvider, f oidcFlow, code string) (subject string, c claims, err error) {
	tokens, err := o.redeem(ctx, p, f, code)
	if err != nil {
		return "", c, err
	}
	raw, _ := tokens.Extra("id_token").(string)
	id, signed, err := p.verify(ctx, raw, oidc.Config{ClientID: p.settings.clientID, Now: o.s.cluster.Now})
	if err != nil {
		return "", c, o.providerFailed("verify the ID token", err)
	}
	if party, named := signed["azp"]; id.Nonce != f.Nonce || named && party != any(p.settings.clientID) || id.Subject == "" || len(id.Subject) > maxClaim {
		return "", c, rejected("the ID token was not issued for this login")
	}
	groups, username := o.s.cluster.Config().String(oidcKey+"groups_claim"), o.s.cluster.Config().String(oidcKey+"username_claim")
	c.values = map[string]any{}
	c.add(signed, groups)
	var infoErr error
	if p.UserInfoEndpoint() != "" && (claim(c.values, groups) == nil || claim(c.values, username) == nil) {
		var info *oidc.UserInfo
		var more map[string]any
		if info, infoErr = p.UserInfo(ctx, oauth2.StaticTokenSource(tokens)); infoErr == nil && (info.Subject != id.Subject || info.Claims(&more) != nil) {
			return "", c, rejected("the provider described another user")
		}
		c.add(more, groups)
	}
	if claim(c.values, groups) == nil {
		// Keycloak puts roles only into the access token by default. The tokens of other providers may be opaque.
		access, more, err := p.verify(ctx, tokens.AccessToken, oidc.Config{SkipClientIDCheck: true, Now: o.s.cluster.Now})
		if err == nil && access.Subject == id.Subject && (more["azp"] == any(p.settings.clientID) || slices.Contains(access.Audience, p.settings.clientID)) {
			c.add(more, groups)
		}
	}
	if infoErr != nil && claim(c.values, groups) == nil { // without a name, the subject can serve as one
		return "", c, o.providerFailed("fetch the user's groups", infoErr)
	}
	return id.Subject, c, nil
}

// verify checks a token that the provider has signed, and returns its claims.
func (p *oidcProvider) verify(ctx context.Context, raw string, c oidc.Config) (token *oidc.IDToken, values map[string]any, err error) {
	verifier := p.Verifier(&c)
	if p.sharedKey != nil {
		c.SupportedSigningAlgs = p.sharedKey.algorithms
		verifier = oidc.NewVerifier(p.settings.issuer, p.sharedKey, &c)
	}
	if token, err = verifier.Verify(ctx, raw); err == nil {
		err = token.Claims(&values)
	}
	return token, values, err
}

// sharedKey verifies the tokens of a provider that signs with the client secret (OpenID Connect Core, 3.1.3.7).
type sharedKey struct {
	secret     []byte
	algorithms []string
}

// findSharedKey sets p.sharedKey if the provider offers no public key algorithm.
func (p *oidcProvider) findSharedKey() error {
	var metadata struct {
		Algorithms []string `json:"id_token_signing_alg_values_supported"`
	}
	if err := p.Claims(&metadata); err != nil {
		return err
	}
	offered := slices.DeleteFunc(metadata.Algorithms, func(name string) bool { return name == "none" })
	if len(offered) == 0 || slices.ContainsFunc(offered, func(name string) bool { return !strings.HasPrefix(name, "HS") }) {
		return nil
	}
	if p.settings.clientSecret.Reveal() == "" {
		return fmt.Errorf("the provider signs only with %s, which needs %sclient_secret; set that key, or select a signing key at the provider", offered[0], oidcKey)
	}
	p.sharedKey = &sharedKey{[]byte(p.settings.clientSecret.Reveal()), offered}
	return nil
}

// VerifySignature implements [oidc.KeySet].
func (k *sharedKey) VerifySignature(_ context.Context, token string) ([]byte, error) {
	parser := jwt.NewParser(jwt.WithValidMethods(k.algorithms), jwt.WithoutClaimsValidation()) // the caller checks the claims
	if _, err := parser.Parse(token, func(*jwt.Token) (any, error) { return k.secret, nil }); err != nil {
		return nil, err
	}
	return base64.RawURLEncoding.DecodeString(strings.Split(token, ".")[1])
}

// claim returns the strings in a claim, or nil if it is absent. A name with dots is first looked up as it is, because
// custom claims are often named by URLs, and then as a path, whose parts may contain dots too.
func claim(values map[string]any, name string) []string {
	switch v := values[name].(type) {
	case string:
		return []string{v}
	case []any:
		out := []string{}
		for _, item := range v {
			if text, ok := item.(string); ok {
				out = append(out, text)
			}
		}
		return out
	case map[string]any: // Zitadel maps each role to the organizations that have granted it
		var out []string
		for role, value := range v {
			if grants, _ := value.(map[string]any); len(grants) > 0 {
				out = append(out, role)
			}
		}
		slices.Sort(out)
		return out
	}
	for i := range len(name) {
		if nested, ok := values[name[:i]].(map[string]any); ok && name[i] == '.' {
			if found := claim(nested, name[i+1:]); found != nil {
				return found
			}
		}
	}
	return nil
}
