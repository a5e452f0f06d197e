package ctl

import (
	"strings"
	"testing"
)

// TestSearchAndAct finds clients and acts on them as an operator does.
func TestSearchAndAct(t *testing.T) {
	n := start(t)
	for _, id := range []string{"pump/1", "pump/2", "valve"} {
		dial(t, n, id)
	}
	for _, tt := range []struct {
		args []string
		want string // part of the output, or of the error
		fail bool
	}{
		{args: []string{"clients", "search", "PUMP"}, want: "pump/2"},
		{args: []string{"clients", "search", "-n", "1", "--json"}, want: `"client_id":"pump/1"`},
		{args: []string{"clients", "about", "pump/1"}, want: "session_since"},
		{args: []string{"clients", "queue", "pump/1"}},
		{args: []string{"clients", "queue", "nobody"}, want: "client not found", fail: true},
		{args: []string{"clients", "kick"}, want: "usage: ctl clients kick <clientid>", fail: true},
		{args: []string{"clients", "kick", "--matching", "pump"}, want: "found 2 clients and changed nothing; to confirm, add --expect 2", fail: true},
		{args: []string{"clients", "kick", "--matching", "pump", "--expect", "3"}, want: "found 2 clients, but expected 3", fail: true},
		{args: []string{"clients", "kick", "--matching", "pump", "--expect", "2"}, want: "disconnected 2 clients"},
		{args: []string{"events", "pump/1"}, want: "kicked"},
		{args: []string{"clients", "ban", "valve", "--for", "7d"}, want: "banned 1 client"},
		{args: []string{"banned", "list", "--json"}, want: `"by":"ctl"`},
		{args: []string{"subscriptions", "search", "--topic", "a/b"}},
	} {
		out, err := ctl(t.Context(), n, tt.args...)
		if err != nil {
			out += err.Error()
		}
		if !strings.Contains(out, tt.want) || (err != nil) != tt.fail {
			t.Errorf("%s: %s, want %q", strings.Join(tt.args, " "), out, tt.want)
		}
	}
}
