package acl

import (
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
)

func TestForAnyLogin(t *testing.T) {
	for _, c := range []struct {
		rules string
		want  engine.Verdict
	}{
		{`{allow, {user, "bob"}, pubsub, ["#"]}. {deny, all}.`, engine.Deny},
		{`{allow, {ipaddr, "10.0.0.1"}, pubsub, ["a/#"]}. {deny, all}.`, engine.Allow},
		{`{allow, {ipaddr, "10.0.0.1"}, pubsub, ["b/#"]}. {deny, all}.`, engine.Deny},
		{`{allow, {'and', [{user, "bob"}, {ipaddr, "10.0.0.1"}]}, pubsub, ["#"]}. {deny, all}.`, engine.Deny},
		{`{deny, {ipaddr, "0.0.0.0/0"}, pubsub, ["#"]}.`, engine.Ignore},
		{`{deny, {'or', [{ipaddr, "10.0.0.1"}, {user, "ann"}]}, pubsub, ["#"]}.`, engine.Deny},
		{`{allow, all, pubsub, ["a/${cert_common_name}"]}. {deny, all}.`, engine.Allow},
		{`{deny, {client_attr, "site", {re, ""}}, pubsub, ["a/b"]}.`, engine.Ignore},
		{`{allow, {client_attr, "site", "north"}, pubsub, ["a/b"]}.`, engine.Allow},
		{`{deny, all, pubsub, ["a/${client_attrs.site}"]}.`, engine.Ignore},
		{`{deny, all, pubsub, ["a/${client_attrs.site}", "a/b"]}.`, engine.Deny},
	} {
		for _, padding := range []int{0, 2 * fewRules} { // with and without the index
			text := strings.Repeat(`{allow, {user, "nobody"}, pubsub, ["#"]}.`+"\n", padding) + c.rules
			ann := &engine.ClientInfo{ClientID: "id", Username: "ann", HasUsername: true}
			if got := mustParse(t, text).ForAnyLogin().Authorize(ann, engine.ActionSubscribe, "a/b"); got != c.want {
				t.Errorf("%s: got %v, want %v", c.rules, got, c.want)
			}
		}
	}
}

func TestRegularExpressions(t *testing.T) {
	rules := mustParse(t, `{deny, {user, {re, "^guest"}}, pubsub, ["#"]}.
		{allow, {user, {re, "^dev-\\d*$|^$"}}, pubsub, ["#"]}.
		{allow, {client, {re, "pump"}}, pubsub, ["#"]}.`)
	for _, c := range []struct {
		client engine.ClientInfo
		want   engine.Verdict
	}{
		{engine.ClientInfo{Username: "dev-7", HasUsername: true}, engine.Allow},
		{engine.ClientInfo{Username: "DEV-7", HasUsername: true, FoldUsername: true}, engine.Ignore},
		{engine.ClientInfo{}, engine.Ignore},
		{engine.ClientInfo{ClientID: "a-pump-1"}, engine.Allow},
		{engine.ClientInfo{Username: "Guest1", HasUsername: true}, engine.Ignore},
		{engine.ClientInfo{Username: " Guest1", HasUsername: true, FoldUsername: true}, engine.Deny},
	} {
		if got := rules.Authorize(&c.client, engine.ActionPublish, "a"); got != c.want {
			t.Errorf("%q, %q: got %v, want %v", c.client.ClientID, c.client.Username, got, c.want)
		}
	}
	_, err := Parse("", strings.NewReader("\n"+`{allow, {user, {re, "("}}, pubsub, ["#"]}.`))
	if err == nil || !strings.HasPrefix(err.Error(), `line 2: "(" is not a valid regular expression`) {
		t.Errorf("invalid expression: got %v", err)
	}
}

func TestDigestIgnoresOnlyLayout(t *testing.T) {
	long := strings.Repeat("x", 100)
	digest := func(text string) string { return mustParse(t, strings.ReplaceAll(text, "LONG", long)).Digest() }
	first := digest(`{allow, all, pubsub, ["LONG/a"]}. {deny, all}.`)
	if got := digest("% comment\r\n{allow,all,\n pubsub,[\"LONG/a\"]}.\n\n{deny,all}."); got != first {
		t.Error("the layout changes the digest")
	}
	if digest(`{allow, all, pubsub, ["LONG/b"]}. {deny, all}.`) == first || digest(`{deny, all}. {allow, all, pubsub, ["LONG/a"]}.`) == first {
		t.Error("different rules have the same digest")
	}
}
