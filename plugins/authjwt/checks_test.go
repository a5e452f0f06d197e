package authjwt

import (
	"encoding/json"
	"encoding/pem"
	"log/slog"
	"maps"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/plugintest"
)

func accepts(t *testing.T, a *authJWT, c claims) bool {
	d, _ := a.Screen(ann(hs(t, c)))
	return d.Result == engine.Allow
}

func TestNamesThatATokenVerifies(t *testing.T) {
	for name, c := range map[string]struct {
		setting string
		claims  claims
		want    engine.Names
	}{
		"no name":         {claims: claims{}},
		"another subject": {claims: claims{"sub": "bob"}},
		"the subject":     {claims: claims{"sub": "ann"}, want: engine.NameUsername},
		"the username":    {claims: claims{"username": "ann"}, want: engine.NameUsername},
		"a claim for it":  {"auth.jwt.verify_claims.owner=%u", claims{"owner": "ann"}, engine.NameUsername},
		"a claim for ID":  {"auth.jwt.verify_claims.device=%c", claims{"device": "pump 1"}, engine.NameClientID},
	} {
		r := ann(hs(t, c.claims))
		d, _ := plugin(t, strings.Fields(c.setting+" auth.jwt.secret=secret")...).Screen(r)
		if got := d.VerifiedNames(r.ClientID, r.Username, false); d.Result != engine.Allow || got != c.want {
			t.Errorf("%s: got %v with the names %v, want %v", name, d.Result, got, c.want)
		}
	}
}

func TestAudience(t *testing.T) {
	const jwks = "auth.jwt.jwks=https://login.test/certs" // not fetched, because the plugin is not started
	pubkey := "auth.jwt.pubkey=" + filepath.Join(testkit.Certificates(t), "cert.pem")
	tokens := map[string]claims{"none": {}, "mqtt": {"aud": "mqtt"}, "web": {"aud": "web"}, "list": {"aud": []string{"shop", "mqtt"}}}
	for name, tt := range map[string]struct {
		settings []string
		alert    bool
		accepted string
	}{
		"not set":                    {settings: []string{jwks}, accepted: "none"},
		"a public key":               {settings: []string{pubkey}, accepted: "none"},
		"a public key, as in EMQX 5": {settings: []string{pubkey, "auth.jwt.format=emqx5"}, accepted: "none mqtt web list"},
		"only a secret":              {accepted: "none mqtt web list"},
		"any":                        {settings: []string{jwks, "auth.jwt.audience=*"}, accepted: "none mqtt web list"},
		"one":                        {settings: []string{jwks, "auth.jwt.audience=mqtt"}, accepted: "mqtt list"},
		"two":                        {settings: []string{"auth.jwt.audience=web, shop"}, accepted: "web list"},
		"as a claim":                 {settings: []string{jwks, "auth.jwt.verify_claims.aud=mqtt"}, accepted: "mqtt list"},
		"as a claim turned off":      {settings: []string{jwks, "auth.jwt.verify_claims.aud=mqtt", "auth.jwt.verify_claims=off"}, alert: true, accepted: "none"},
	} {
		t.Run(name, func(t *testing.T) {
			var log strings.Builder
			a := plugin(t, append(tt.settings, "auth.jwt.secret=secret")...)
			a.log = backend.LimitedLogger(slog.New(slog.NewTextHandler(&log, nil)), load(t))
			for token, c := range tokens {
				if got, want := accepts(t, a, c), strings.Contains(tt.accepted, token); got != want {
					t.Errorf("audience %s: accepted is %t, want %t", token, got, want)
				}
			}
			if got := a.Health(); (len(got) > 0) != tt.alert {
				t.Errorf("got the alerts %v, want one: %t", got, tt.alert)
			}
			if strings.Contains(log.String(), "set auth.jwt.audience") != (tt.accepted == "none") {
				t.Errorf("got the log %q", log.String())
			}
		})
	}
}

func TestAnyClaimName(t *testing.T) {
	table, err := config.NewTable(config.Core(), keys())
	testkit.Must(t, err)
	b := start(t, "auth.jwt.secret=secret")
	for name, token := range map[string]string{
		"cognito:username":            `{"cognito:username":"NAME"}`,
		"clientId":                    `{"clientId":"NAME","clientid":"ann"}`,
		"UID":                         `{"UID":"NAME"}`,
		"$name":                       `{"$name":"NAME"}`,
		"Vor- und Zuname ä":           `{"Vor- und Zuname ä":"NAME"}`,
		"https://example.com/user":    `{"https://example.com/user":"NAME"}`,
		"realm_access.users":          `{"realm_access":{"users":["x","NAME"]}}`,
		"https://example.com/mqtt.id": `{"https://example.com/mqtt":{"id":"NAME"}}`,
		"a.b":                         `{"a.b":"NAME","a":{"b":"ann"}}`,
	} {
		forUser := func(user string) (c claims) {
			testkit.Must(t, json.Unmarshal([]byte(strings.ReplaceAll(token, "NAME", user)), &c))
			return c
		}
		key := "auth.jwt.verify_claims." + name
		layers := map[string]config.LoadOptions{
			"file":     {File: testkit.WriteFile(t, filepath.Join(t.TempDir(), "lacewing.conf"), []byte(key+" = %u\n"))},
			"numbered": {Environ: []string{"LACEWING_AUTH__JWT__CLAIM__1__NAME=" + name, "LACEWING_AUTH__JWT__CLAIM__1__VALUE=%u"}},
		}
		for _, prefix := range []string{"LACEWING", "EMQX"} {
			if name != "UID" {
				layers[prefix] = config.LoadOptions{Environ: []string{prefix + "_AUTH__JWT__VERIFY_CLAIMS__" + strings.ReplaceAll(name, ".", "__") + "=%u"}}
			}
		}
		for layer, o := range layers {
			o.Set = []string{"auth.jwt.secret=secret"}
			cfg, err := config.Load(table, o)
			testkit.Must(t, err)
			a := plugin(t, "auth.jwt.secret=secret")
			testkit.Must(t, a.configure(cfg))
			if !accepts(t, a, forUser("ann")) || accepts(t, a, forUser("bob")) || accepts(t, a, claims{}) {
				t.Errorf("%s from %s: the claim is not checked as configured", name, layer)
			}
		}

		// A form sends back every row that the API has shown, defaults included.
		b.Configure(map[string]string{"auth.jwt.secret": "secret"})
		form := map[string]string{key: "%u"}
		for _, row := range load(t, "auth.jwt.secret=secret").PluginRows("auth_jwt") {
			form[row.Key] = row.Value
		}
		b.Configure(form)
		for user, want := range map[string]packet.ReasonCode{"ann": packet.Success, "bob": packet.NotAuthorized} {
			if _, code := b.Login(plugintest.User("c", "ann", hs(t, forUser(user)))); code != want {
				t.Errorf("%s from the API, token of %s: got %v, want %v", name, user, code, want)
			}
		}
	}
	cfg, err := config.Load(table, config.LoadOptions{Environ: []string{"LACEWING_AUTH__JWT__VERIFY_CLAIMS__USERNAME=%u"}})
	if err != nil || cfg.String("auth.jwt.verify_claims.username") != "%u" {
		t.Errorf("a variable in capitals does not name the lower-case claim: %v", err)
	}
}

func TestIncompleteChecksAreRejected(t *testing.T) {
	for want, settings := range map[string][]string{
		"auth.jwt.verify_claims.aud is empty": {"auth.jwt.verify_claims.aud="},
		"auth.jwt.claim.1.value is empty":     {"auth.jwt.claim.1.name=sub"},
		"auth.jwt.claim.1.name is not set":    {"auth.jwt.claim.1.value=%u"},
		"either * or a list":                  {"auth.jwt.audience=mqtt,*"},
		"auth.jwt.from = username":            {"auth.jwt.verify_claims.sub=${username}", "auth.jwt.from=username"},
	} {
		if err := new(authJWT).configure(load(t, append(settings, "auth.jwt.secret=secret")...)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", settings, err, want)
		}
	}
}

func TestRoundedNumberMatchesNoName(t *testing.T) {
	a := plugin(t, "auth.jwt.secret=secret", "auth.jwt.verify_claims.id=9007199254740992")
	if accepts(t, a, claims{"id": int64(9007199254740993)}) {
		t.Error("the token of another number is accepted")
	}
	if !accepts(t, plugin(t, "auth.jwt.secret=secret", "auth.jwt.verify_claims.id=42"), claims{"id": 42}) {
		t.Error("a small number is rejected")
	}
}

func TestClaimsAndRulesOfTheManual(t *testing.T) {
	page := func(heading string) *plugintest.Samples { return plugintest.ManualPage(t, "auth-jwt.md", heading) }
	b := start(t, "auth.jwt.secret=secret", "auth.jwt.acl_claim_name=mqtt.acl")
	for i, topics := range []map[string]bool{
		{"dev/ann": true, "north/chat": true, "south/chat": false, "commands/c1/x": false},
		{"setup-c1/x": false, "setup-c2/x": true},
	} {
		rules := json.RawMessage(page("Access rules").Typed[i])
		c := b.Connect(plugintest.User("c1", "ann", hs(t, claims{"mqtt": claims{"acl": rules}, "client_attrs": claims{"site": "north"}})))
		for topic, want := range topics {
			if code := c.Publish(topic, "x", false); code.Failed() == want {
				t.Errorf("%s: got %v, want it allowed: %t", topic, code, want)
			}
		}
	}
	settings := []string{"auth.jwt.secret=secret"}
	for line := range strings.Lines(page("Claim checks").Typed[0]) {
		settings = append(settings, line)
	}
	a := plugin(t, settings...)
	good := claims{"cognito:username": "ann", "https://example.com/device": "pump 1", "realm_access": claims{"roles": []string{"mqtt"}}}
	if !accepts(t, a, good) {
		t.Error("a token with all claims is rejected")
	}
	for claim := range good {
		c := maps.Clone(good)
		delete(c, claim)
		if accepts(t, a, c) {
			t.Errorf("a token without %s is accepted", claim)
		}
	}
}

func TestPublicKeyFileAsEditorsSaveIt(t *testing.T) {
	ca := testkit.NewCA(t)
	text := string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: ca.RawSubjectPublicKeyInfo}))
	if key, err := readPEM([]byte("\ufeff" + strings.ReplaceAll(text, "\n", "\r\n"))); err != nil || !ca.Key.PublicKey.Equal(key) {
		t.Errorf("got %v, %v", key, err)
	}
	leaf := ca.Issue(t, testkit.LeafTemplate("leaf"))
	if key, err := readPEM(append(leaf.PEM(), ca.PEM()...)); err != nil || !leaf.Key.PublicKey.Equal(key) {
		t.Errorf("a certificate with its chain: got %v, %v", key, err)
	}
	for want, text := range map[string]string{"truncated": text[:80], "private key": string(ca.KeyPEM()), "PEM format": "secret",
		"more than one": text + string(testkit.NewCA(t).PEM())} {
		if _, err := readPEM([]byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func FuzzParseToken(f *testing.F) {
	f.Add(part(`{"alg":"HS256"}`)+"."+part(`{"a":{"b.c":1}}`)+".AA", "a.b.c")
	a := &authJWT{secret: []byte("a secret that the fuzzer does not find")}
	f.Fuzz(func(t *testing.T, text, claim string) {
		if token, ok := parse(text); ok {
			findClaim(token.claims, claim)
			if a.verify(token) == nil {
				t.Fatalf("%q is accepted", text)
			}
		}
	})
}

func TestTenantClaim(t *testing.T) {
	a := plugin(t, "auth.jwt.secret=secret", "auth.jwt.tenant_claim=org.name")
	if d, _ := a.Screen(ann(hs(t, claims{"org": claims{"name": "acme"}}))); d.Tenant != "acme" || !d.AnyUsername {
		t.Errorf("got %+v, want the tenant acme and an unverified username", d)
	}
	for _, bad := range []any{"", 7, []string{"acme"}, nil} {
		if accepts(t, a, claims{"org.name": bad}) {
			t.Errorf("a token with the tenant %#v is accepted", bad)
		}
	}
	a = plugin(t, "auth.jwt.secret=secret", "auth.jwt.verify_claims.sub=%u")
	if d, _ := a.Screen(ann(hs(t, claims{"sub": "ann"}))); d.Result != engine.Allow || d.AnyUsername {
		t.Errorf("got %+v, want a verified username", d)
	}
}
