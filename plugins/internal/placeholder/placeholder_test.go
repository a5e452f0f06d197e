package placeholder

import (
	"net/netip"
	"net/url"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
)

var ann = &engine.ClientInfo{
	ClientID: "%u' or '1", Username: "ann %c", HasUsername: true, Peer: netip.MustParseAddrPort("[::ffff:10.0.0.1]:5"),
	PeerCert: &engine.PeerCert{CommonName: "pump", Subject: "CN=pump"}, Attributes: engine.NewAttributes(map[string]string{"site": "north"}),
	Local: netip.MustParseAddrPort("10.0.0.2:1883"), ProtoName: "MQIsdp", ProtoVer: 3, Zone: "plant", Listener: "external", Mountpoint: "m/",
}

func mustCompile(t *testing.T, text string, known []string) Text {
	t.Helper()
	template, err := Compile(text, known)
	if err != nil {
		t.Fatalf("%q: %v", text, err)
	}
	return template
}

func TestFill(t *testing.T) {
	for text, want := range map[string]string{
		"":                                   "",
		"nothing":                            "nothing",
		"mqtt_user:%u":                       "mqtt_user:ann %c",
		"%c":                                 "%u' or '1",
		"a${username}b":                      "aann %cb",
		"${clientid}":                        "%u' or '1",
		"%a ${peerhost} ${peerport}":         "10.0.0.1 10.0.0.1 5",
		"%C %cn ${cert_common_name}":         "pump pump pump",
		"%d %dn ${cert_subject}":             "CN=pump CN=pump CN=pump",
		"%r ${proto_name} ${proto_ver}":      "mqtt MQIsdp 3",
		"%p %l ${sockport}":                  "1883 1883 1883",
		"${zone} ${listener}":                "plant external",
		"%{site}/${client_attrs.site}":       "north/north",
		"%A ${access} ${action} %t %m":       "1 1 subscribe a/b m/",
		"100%%u of 100%":                     "100%ann %c of 100%",
		"${%}u ${$}{username} $5 %2F%E2 {x}": "%u ${username} $5 %2F%E2 {x}",
	} {
		if got, ok := mustCompile(t, text, Topic).Fill(OfTopic(ann, engine.ActionSubscribe, "a/b"), nil); got != want || !ok {
			t.Errorf("%q: got %q, %t, want %q", text, got, ok, want)
		}
	}
	if got, _ := mustCompile(t, "?u=%u", Access).Fill(OfClient(ann), url.QueryEscape); got != "?u=ann+%25c" {
		t.Errorf("escaped: got %q", got)
	}
	r := &engine.ConnectRequest{ClientID: "c", Password: []byte("%c")}
	if got, ok := mustCompile(t, "%c:%P:${password}", Login).Fill(OfLogin(r), nil); got != "c:%c:%c" || !ok {
		t.Errorf("password: got %q, %t", got, ok)
	}
}

func TestMissingValue(t *testing.T) {
	nobody := OfClient(&engine.ClientInfo{})
	for _, name := range []string{"%u", "%C", "%d", "%{site}"} {
		template := mustCompile(t, "a/"+name, Access)
		if got, ok := template.Fill(nobody, nil); ok {
			t.Errorf("%s: got %q, want no value", name, got)
		}
		if got := template.FillMissing(nobody, nil, Undefined); got != "a/undefined" {
			t.Errorf("%s: got %q, want a/undefined", name, got)
		}
	}
}

func TestCompileNamesWhatItRejects(t *testing.T) {
	for text, want := range map[string]string{
		"${nonsense}":       "unknown placeholder ${nonsense}",
		"${Username}":       "unknown placeholder ${Username}",
		"${ username }":     "unknown placeholder ${ username }",
		"${}":               "unknown placeholder ${}",
		"%{}":               "unknown placeholder %{}",
		"${client_attrs.}":  "unknown placeholder",
		"%U":                "unknown placeholder %U",
		"${username":        "not closed",
		"%{site":            "not closed",
		"%t":                "%t is not available",
		"${client_attrs.x}": "${client_attrs.x} is not available",
		"%username":         "write ${username}",
		"%C3%A9":            "%C3 is ambiguous",
	} {
		_, err := Compile("hush "+text, Login)
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hush") {
			t.Errorf("%q: got %v, want an error with %q and without the other text", text, err, want)
		}
	}
}

// FuzzText checks that escaped text stays as it is, and that a value never brings in another value.
func FuzzText(f *testing.F) {
	f.Add("a%u b${clientid}", "%c")
	f.Add("'%u'%${%", "${clientid}")
	f.Fuzz(func(t *testing.T, text, user string) {
		values := OfClient(&engine.ClientInfo{Username: user, HasUsername: true, ClientID: "id"})
		if template, err := Compile(text, Topic); err == nil {
			template.FillMissing(values, nil, "")
		}
		escaped := strings.NewReplacer("%", "${%}", "$", "${$}").Replace(text)
		if got, _ := mustCompile(t, escaped+"${username}"+escaped, Access).Fill(values, nil); got != text+user+text {
			t.Fatalf("%q: got %q, want %q", text, got, text+user+text)
		}
	})
}

func TestDescriptionsDifferOnlyInUsedValues(t *testing.T) {
	moved, renamed, southern := *ann, *ann, *ann
	moved.Peer, renamed.Username = netip.MustParseAddrPort("10.0.0.2:6"), "bob"
	southern.Attributes = engine.NewAttributes(map[string]string{"site": "south"})
	others := map[string]*engine.ClientInfo{"%a": &moved, "%u": &renamed, "%{site}": &southern}
	for used := range others {
		isUsed := func(name string) bool { return name == used }
		for changed, other := range others {
			if differs := DescribeClient(ann, isUsed) != DescribeClient(other, isUsed); differs != (used == changed) {
				t.Errorf("a query with %s and a change of %s: the descriptions differ: %t", used, changed, differs)
			}
		}
	}
}
