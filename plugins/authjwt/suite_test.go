package authjwt

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/authtest"
)

func TestSuite(t *testing.T) {
	t.Parallel()
	key, row := newKey(t, "1")
	wrongKey, _ := newKey(t, "1")
	var i *issuer
	var override claims
	withClaims := func(c authtest.Case, name string, more claims) authtest.Fault {
		return authtest.Fault{Case: c, Name: name, Apply: func(*testing.T) { override = more }}
	}
	serving := func(c authtest.Case, name string, set []byte) authtest.Fault {
		return authtest.Fault{Case: c, Name: name, Apply: func(*testing.T) { i.set.Store(set) }}
	}
	denyThenAllow := func(rule claims) claims { return claims{"acl": []claims{rule, {"permission": "allow", "topic": "#"}}} }
	d := Descriptor()
	d.New = func() plugins.Plugin { return &authJWT{now: time.Now, fetchGap: testGap} }
	const inToken = "rules and the superuser flag are part of the token"
	authtest.Run(t, authtest.Plugin{
		Descriptor: d,
		Setup: func(t *testing.T, users []authtest.User) authtest.Backend {
			i, override = newIssuer(t), nil
			i.publish(row)
			return authtest.Backend{
				Settings: []string{"auth.jwt.jwks=" + i.URL, "auth.jwt.audience=mqtt", "auth.jwt.verify_claims.sub=${username}"},
				Stop:     func() { i.resets.Store(true) },
				Password: func(u authtest.User) string {
					c := claims{"sub": u.Name, "aud": "mqtt", "is_superuser": u.Superuser, "acl": claims{"all": u.Topics}}
					if slices.Equal(u.Topics, authtest.Ann.Topics) { // a token's allow rule would take precedence over the suite's ACL file
						c["acl"] = []claims{{"permission": "deny", "topic": "foreign/#"}}
					}
					maps.Copy(c, override)
					token, signer := jwt.NewWithClaims(jwt.SigningMethodES256, c), key
					token.Header["kid"] = "1"
					if u.Password == "wrong" {
						signer = wrongKey
					}
					text, err := token.SignedString(signer)
					testkit.Must(t, err)
					return text
				},
			}
		},
		Faults: []authtest.Fault{
			serving(authtest.LoginError, "503", nil),
			serving(authtest.LoginError, "sign-in page", []byte("<html>")),
			serving(authtest.MalformedLogin, "invalid key", []byte(`{"keys":[{"kty":"EC","crv":"P-256","kid":"1","x":5}]}`)),
			withClaims(authtest.MalformedRule, "unsupported field", denyThenAllow(claims{"permission": "deny", "topic": "foreign/#", "qos": 1})),
			withClaims(authtest.MalformedRule, "unknown placeholder", denyThenAllow(claims{"permission": "deny", "topic": "${nonsense}/#"})),
			withClaims(authtest.MalformedRule, "missing attribute", denyThenAllow(claims{"permission": "deny", "topic": "${client_attrs.site}/#"})),
			withClaims(authtest.MalformedRule, "text", claims{"acl": "own/#"}),
			withClaims(authtest.MalformedSuperuser, "text", claims{"is_superuser": "false"}),
			{Case: authtest.UnknownPlaceholder, Name: "claim", Settings: []string{"auth.jwt.verify_claims.sub=${nonsense}"}},
			{Case: authtest.UnknownPlaceholder, Name: "audience", Settings: []string{"auth.jwt.audience=${nonsense}"}},
		},
		NotApplicable: map[authtest.Case]string{
			authtest.RulesError: inToken, authtest.SuperuserError: inToken, authtest.RulesServerDown: inToken, authtest.FailOpen: inToken,
			authtest.TooManyRules: "MQTT limits a token to 64 KiB, and all of its rules are read",
		},
	})
}
