package placeholder

import (
	"fmt"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
)

var ann = &engine.ClientInfo{
	ClientID: "%u' or '1", Username: "ann %c", HasUsername: true, Peer: netip.MustParseAddrPort("[::ffff:10.0.0.1]:5"),
	PeerCert: &engine.PeerCert{CommonName: "pump", Subject: "CN=pump"}, Attributes: engine.NewAttributes(map[string]string{"site": "north"}),
}

func TestFill(t *testing.T) {
	for text, want := range map[string]string{
		"mqtt_user:%u":   "mqtt_user:ann %c",
		"%c":             "%u' or '1",
		"%a %C %d %x %":  "10.0.0.1 pump CN=pump %x %",
		"%cn/%dn":        "pump/CN=pump",
		"nothing":        "nothing",
		"%{site}/%{} %{": "north/%{} %{",
		"":               "",
		"100%%u of 100%": "100%ann %c of 100%",
	} {
		if got, ok := Parse(text, Access).Fill(OfClient(ann), nil); got != want || !ok {
			t.Errorf("%q: got %q, %t, want %q", text, got, ok, want)
		}
	}
	if got, _ := Parse("?u=%u", Access).Fill(OfClient(ann), url.QueryEscape); got != "?u=ann+%25c" {
		t.Errorf("escaped: got %q", got)
	}
	if got, ok := Parse("%{who}", Access).Fill(OfClient(ann), nil); ok {
		t.Errorf("an attribute that it has not: got %q", got)
	}
	if got, ok := Parse("%u", Access).Fill(OfClient(&engine.ClientInfo{}), nil); ok {
		t.Errorf("without a user name: got %q", got)
	}
	r := &engine.ConnectRequest{ClientID: "c", Password: []byte("%c")}
	if got, ok := Parse("%c:%P", Login).Fill(OfLogin(r), nil); got != "c:%c" || !ok {
		t.Errorf("password: got %q, %t", got, ok)
	}
}

func TestSQL(t *testing.T) {
	dollar := func(n int) string { return fmt.Sprint("$", n) }
	for _, tt := range []struct {
		text, want string
		args       []any
	}{
		{"select p from u where n = '%u' limit 1", "select p from u where n = $1 limit 1", []any{"ann %c"}},
		{"where a='%a' or u='%u' or c='%c' or u='%u'", "where a=$1 or u=$2 or c=$3 or u=$4", []any{"10.0.0.1", "ann %c", "%u' or '1", "ann %c"}},
		{"concat('dev/', '%u', '/%') like %u", "concat('dev/', $1, '/%') like %u", []any{"ann %c"}},
		{"like '%u/%'", "like '%u/%'", []any{}},
		{"'%cn' '%c", "$1 '%c", []any{"pump"}},
		{"site = '%{site}'", "site = $1", []any{"north"}},
	} {
		q := SQL(tt.text, Access, dollar)
		if args := q.Args(OfClient(ann)); q.Text != tt.want || !slices.Equal(args, tt.args) {
			t.Errorf("%q: got %q %q, want %q %q", tt.text, q.Text, args, tt.want, tt.args)
		}
	}
	if args := SQL("'%u'", Access, dollar).Args(OfClient(&engine.ClientInfo{})); args[0] != nil {
		t.Errorf("without a user name: got %v, want NULL", args[0])
	}
}

// A text without names comes out as it went in, and a name never brings another value in.
func FuzzText(f *testing.F) {
	f.Add("a%u b%c", "%c", "%u")
	f.Add("'%u'%", "'", "")
	f.Fuzz(func(t *testing.T, text, user, id string) {
		c := &engine.ClientInfo{Username: user, HasUsername: true, ClientID: id}
		known := []string{"%u", "%c"}
		got, ok := Parse(text, known).Fill(OfClient(c), nil)
		if want := strings.NewReplacer("%u", user, "%c", id).Replace(text); !ok || got != want {
			t.Fatalf("%q: got %q, want %q", text, got, want)
		}
		q := SQL(text, known, func(int) string { return "?" })
		if n := strings.Count(q.Text, "?") - strings.Count(text, "?"); n != len(q.Args(OfClient(c))) {
			t.Fatalf("%q: %d parameters, %d values", text, n, len(q.Args(OfClient(c))))
		}
	})
}
