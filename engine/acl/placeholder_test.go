package acl

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

func mustParse(t testing.TB, text string) *Rules {
	t.Helper()
	r, err := Parse("acl.conf", strings.NewReader(text))
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func TestPlaceholders(t *testing.T) {
	ann := who1("c1", "ann", "10.0.0.1")
	ann.Zone, ann.PeerCert = "plant", &engine.PeerCert{CommonName: "pump"}
	ann.Attributes = engine.NewAttributes(map[string]string{"site": "north", "any": "+", "path": "a/b"})
	nameless, folded := who1("#", "", "10.0.0.1"), who1("C1", " ÁNN", "10.0.0.1")
	folded.FoldUsername = true
	for _, c := range []struct {
		filter        string
		client        *engine.ClientInfo
		topic         string
		allow, denies bool
	}{
		{"s-%u/#", ann, "s-ann/x", true, true},
		{"s-%u/#", ann, "s-%u/x", false, false},
		{"setup-${clientid}/#", ann, "setup-c1/x", true, true},
		{"${username}@${clientid}", ann, "ann@c1", true, true},
		{"${client_attrs.site}/admin/#", ann, "north/admin/x", true, true},
		{"${client_attrs.site}/admin/#", ann, "south/admin/x", false, false},
		{"${zone}/${cert_common_name}", ann, "plant/pump", true, true},
		{"${$}{username}/${%}u/50%/%20", ann, "${username}/%u/50%/%20", true, true},
		{"+/%u/#", ann, "a/ann", true, true},
		// A value that is missing or no plain level allows nothing, and does not lift a deny.
		{"${client_attrs.floor}/admin/#", ann, "north/admin/x", false, true},
		{"${client_attrs.floor}/admin/#", ann, "north/public", false, false},
		{"a/${client_attrs.any}", ann, "a/+", false, true},
		{"a/${client_attrs.any}", ann, "a/b", false, true},
		{"${client_attrs.path}/x", ann, "a/b/x", false, true},
		{"s-%u-x/#", nameless, "s-bob-x/1", false, true},
		{"s-%u-x/#", nameless, "s--x/1", false, true},
		{"s-%u-x/#", nameless, "s-bob/1", false, false},
		{"dev/%c", nameless, "dev/#", false, true},
		{"dev/%c", nameless, "dev/a/b", false, false},
		// Other spellings count for a deny only.
		{"dev/s-%u/config", folded, "dev/s-ann/config", false, true},
		{"dev/s-%u/config", folded, "dev/s-ann/CONFIG", false, false},
		{"dev/%u", folded, "dev/bob", false, false},
		{"dev/%c", folded, "dev/c1", false, false},
	} {
		for deny, want := range map[bool]bool{false: c.allow, true: c.denies} {
			var r Rules
			if err := r.Add(Rule{Deny: deny, Subscribe: true, Topic: c.filter}); err != nil {
				t.Fatal(err)
			}
			if got := r.Authorize(c.client, engine.ActionSubscribe, c.topic) != engine.Ignore; got != want {
				t.Errorf("%s, deny %t, client %q, %s: matched %t, want %t", c.filter, deny, c.client.Username, c.topic, got, want)
			}
		}
	}
}

func TestUnknownPlaceholderIsRejected(t *testing.T) {
	for filter, want := range map[string]string{
		"a/${user}": "unknown placeholder ${user}", "a/${client_attrs.}": "unknown", "a/${Username}": "unknown", "a/${username": "closing brace",
		"a/%a/b": "%a is not available", "a/%C": "%C is not available", "100%cotton": "ambiguous", "caf%c3%a9": "ambiguous",
	} {
		var r Rules
		if err := r.Add(Rule{Deny: true, Topic: filter}); err == nil || !strings.Contains(err.Error(), want) || r.Len() != 0 {
			t.Errorf("%s: got %v and %d rules, want an error with %q", filter, err, r.Len(), want)
		}
	}
	_, err := Parse("acl.conf", strings.NewReader("\n"+`{deny, all, publish, ["a/${user}"]}.`))
	if err == nil || !strings.Contains(err.Error(), "acl.conf:2: ") || !strings.Contains(err.Error(), "${user}") {
		t.Errorf("file: got %v", err)
	}
}

func TestEqualDenyAlsoMeetsFilledTopic(t *testing.T) {
	var r Rules
	if err := r.Add(Rule{Deny: true, Subscribe: true, Equal: true, Topic: "dev/%u/#"}); err != nil {
		t.Fatal(err)
	}
	for filter, want := range map[string]engine.Verdict{"dev/%u/#": engine.Deny, "dev/ann/#": engine.Deny, "dev/ann/x": engine.Ignore} {
		if got := r.Authorize(who1("c", "ann", "::1"), engine.ActionSubscribe, filter); got != want {
			t.Errorf("%s: got %v, want %v", filter, got, want)
		}
	}
}

func TestFileKeepsItsDocumentedMeaning(t *testing.T) {
	r := mustParse(t, `{deny, all, publish, ["dev-%c", "100%cotton/%a", "own/%u", "s-${username}", {eq, "e/${username}"}]}.`)
	ann, nameless := who1("c", "ann", "::1"), who1("c", "", "::1")
	for _, c := range []struct {
		client *engine.ClientInfo
		topic  string
		denied bool
	}{
		{ann, "dev-%c", true}, {ann, "dev-c", false}, {ann, "100%cotton/%a", true}, {ann, "s-ann", true}, {ann, "e/${username}", true},
		{ann, "e/ann", false}, {nameless, "own/x", false}, {nameless, "s-x", true},
	} {
		if got := r.Authorize(c.client, engine.ActionPublish, c.topic) == engine.Deny; got != c.denied {
			t.Errorf("%q, %s: denied %t, want %t", c.client.Username, c.topic, got, c.denied)
		}
	}
	if w := r.Warnings(); len(w) != 3 || !strings.HasPrefix(w[0], `acl.conf:1: %c in "dev-%c" is literal text`) {
		t.Errorf("warnings: got %q", w)
	}
}

func TestFoldingWidensOnlyDenyRules(t *testing.T) {
	for _, who := range []string{`{user, "ann"}`, `{client, "ann"}`, `{'and', [all, {'or', [{user, "Ann"}]}]}`} {
		deny, allow := mustParse(t, fmt.Sprintf(`{deny, %s, publish, ["a"]}.`, who)), mustParse(t, fmt.Sprintf(`{allow, %s, publish, ["a"]}.`, who))
		for _, name := range []string{"ANN", "ánn", " ann", "a\u200bnn", "ａｎｎ"} {
			c := who1(name, name, "::1")
			if got := deny.Authorize(c, engine.ActionPublish, "a"); got != engine.Ignore {
				t.Errorf("%s, %q after an exact login: got %v", who, name, got)
			}
			c.FoldUsername, c.FoldClientID = true, true
			if d, a := deny.Authorize(c, engine.ActionPublish, "a"), allow.Authorize(c, engine.ActionPublish, "a"); d != engine.Deny || a != engine.Ignore {
				t.Errorf("%s, %q: got %v and %v, want deny and ignore", who, name, d, a)
			}
		}
	}
	var r Rules
	if err := r.Add(Rule{Publish: true, Username: "ann", Fold: true}); err != nil || r.Authorize(who1("c", "ANN", "::1"), engine.ActionPublish, "a") != engine.Ignore {
		t.Errorf("Fold has widened an allow rule (%v)", err)
	}
}

func TestFileAsEditorsSaveIt(t *testing.T) {
	const text = "% comment\n{deny, {ipaddr, \"::ffff:10.0.0.0/104\"}, publish, [\"a\"]}.\n"
	for _, saved := range []string{text, "\ufeff" + text, strings.ReplaceAll(text, "\n", "\r\n"), strings.ReplaceAll(text, "\n", "\r")} {
		if got := mustParse(t, saved).Authorize(who1("c", "", "10.0.0.1"), engine.ActionPublish, "a"); got != engine.Deny {
			t.Errorf("%q: got %v, want deny", saved, got)
		}
	}
	for _, saved := range []string{"\xff\xfe%\x00", "\xfe\xff\x00%", "%\x00 \x00"} {
		if _, err := Parse("f", strings.NewReader(saved)); err == nil || !strings.Contains(err.Error(), "UTF-16") {
			t.Errorf("%q: got %v, want an error that names UTF-16", saved, err)
		}
	}
}

// FuzzRuleTopic checks that a deny rule matches whatever the same allow rule matches, and that no value adds a level.
func FuzzRuleTopic(f *testing.F) {
	f.Add("s-%u/${client_attrs.x}/#", "ann", "s-ann/ann/1")
	f.Add("+/${$}{%c}%", "a/#", "a/${a/b}%")
	f.Fuzz(func(t *testing.T, filter, value, name string) {
		var allow, deny Rules
		if filter == "" || !topic.ValidName(name) || allow.Add(Rule{Publish: true, Topic: filter}) != nil {
			return
		}
		if err := deny.Add(Rule{Deny: true, Publish: true, Topic: filter}); err != nil {
			t.Fatal(err)
		}
		c := who1(value, value, "::1")
		c.FoldUsername, c.Attributes = true, engine.NewAttributes(map[string]string{"x": value})
		denied := deny.Authorize(c, engine.ActionPublish, name) == engine.Deny
		if allow.Authorize(c, engine.ActionPublish, name) == engine.Allow &&
			(!denied || !strings.HasSuffix(filter, "#") && topic.Levels(name) != topic.Levels(filter)) {
			t.Errorf("%q with %q allows %q; denied: %t", filter, value, name, denied)
		}
	})
}
