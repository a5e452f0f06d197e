package acl

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

func who1(id, username, ip string) *engine.ClientInfo {
	return &engine.ClientInfo{ClientID: id, Username: username, HasUsername: username != "", Peer: netip.AddrPortFrom(netip.MustParseAddr(ip), 1)}
}

func TestAuthorize(t *testing.T) {
	const pub, sub = engine.ActionPublish, engine.ActionSubscribe
	const no, yes, dunno = engine.Deny, engine.Allow, engine.Ignore
	tests := []struct {
		name   string
		rules  string
		client *engine.ClientInfo
		action engine.Action
		topic  string
		want   engine.Verdict
	}{
		{"default: dashboard sees $SYS", DefaultTextOfEMQ, who1("c", "dashboard", "10.0.0.1"), sub, "$SYS/brokers", yes},
		{"default: local sees all", DefaultTextOfEMQ, who1("c", "", "127.0.0.1"), sub, "#", yes},
		{"default: local over IPv6", DefaultTextOfEMQ, who1("c", "", "::1"), sub, "$SYS/#", yes},
		{"default: mapped local address", DefaultTextOfEMQ, who1("c", "", "::ffff:127.0.0.1"), sub, "#", yes},
		{"default: others do not see $SYS", DefaultTextOfEMQ, who1("c", "", "10.0.0.1"), sub, "$SYS/#", no},
		{"default: others do not see everything", DefaultTextOfEMQ, who1("c", "", "10.0.0.1"), sub, "#", no},
		{"default: eq is no filter", DefaultTextOfEMQ, who1("c", "", "10.0.0.1"), sub, "a/#", yes},
		{"default: publish", DefaultTextOfEMQ, who1("c", "", "10.0.0.1"), pub, "a", yes},
		{"empty", "", who1("c", "", "10.0.0.1"), pub, "a", dunno},
		{"deny all", "{deny, all}.", who1("c", "", "10.0.0.1"), pub, "a", no},
		{"first wins", "{deny, all, publish, [\"a\"]}. {allow, all}.", who1("c", "", "10.0.0.1"), pub, "a", no},
		{"user", `{allow, {user, "u"}, publish, ["a"]}.`, who1("c", "u", "10.0.0.1"), pub, "a", yes},
		{"other user", `{allow, {user, "u"}, publish, ["a"]}.`, who1("c", "v", "10.0.0.1"), pub, "a", dunno},
		{"{user, all} is everybody", `{deny, {user, all}, subscribe, ["wages/#"]}.`, who1("c", "", "10.0.0.1"), sub, "wages/may", no},
		{"{client, all} is everybody", `{deny, {client, all}, subscribe, ["wages/#"]}.`, who1("c", "", "10.0.0.1"), sub, "wages/may", no},
		{"client", `{allow, {client, "c"}, publish, "a/+"}.`, who1("c", "", "10.0.0.1"), pub, "a/b", yes},
		{"network", `{allow, {ipaddr, "10.0.0.0/8"}, publish, ["a"]}.`, who1("c", "", "10.9.9.9"), pub, "a", yes},
		{"other network", `{allow, {ipaddr, "10.0.0.0/8"}, publish, ["a"]}.`, who1("c", "", "11.9.9.9"), pub, "a", dunno},
		{"IPv6", `{allow, {ipaddr, "fe80::/10"}, publish, ["a"]}.`, who1("c", "", "fe80::1"), pub, "a", yes},
		{"and", `{allow, {'and', [{user, "u"}, {client, "c"}]}, publish, ["a"]}.`, who1("d", "u", "10.0.0.1"), pub, "a", dunno},
		{"or", `{allow, {'or', [{user, "u"}, {client, "c"}]}, publish, ["a"]}.`, who1("d", "u", "10.0.0.1"), pub, "a", yes},
		{"wrong action", `{allow, all, subscribe, ["a"]}.`, who1("c", "", "10.0.0.1"), pub, "a", dunno},
		{"%c", `{allow, all, publish, ["dev/%c/#"]}.`, who1("c", "", "10.0.0.1"), pub, "dev/c/x/y", yes},
		{"%c and the parent", `{allow, all, publish, ["dev/%c/#"]}.`, who1("c", "", "10.0.0.1"), pub, "dev/c", yes},
		{"%c of another", `{allow, all, publish, ["dev/%c/#"]}.`, who1("c", "", "10.0.0.1"), pub, "dev/d/x", dunno},
		{"%c that is a wildcard", `{allow, all, subscribe, ["dev/%c"]}.`, who1("+", "", "10.0.0.1"), sub, "dev/x", dunno},
		{"%c that is a wildcard itself", `{allow, all, subscribe, ["%c"]}.`, who1("#", "", "10.0.0.1"), sub, "a/b", dunno},
		{"%c that is #", `{allow, all, subscribe, ["dev/%c"]}.`, who1("#", "", "10.0.0.1"), sub, "dev/#", dunno},
		{"%c that is +", `{allow, all, subscribe, ["dev/%c/#"]}.`, who1("+", "", "10.0.0.1"), sub, "dev/+/#", dunno},
		{"%u that is #", `{allow, all, subscribe, ["dev/%u"]}.`, who1("c", "#", "10.0.0.1"), sub, "dev/#", dunno},
		{"eq with %c that is #", `{allow, all, subscribe, [{eq, "dev/%c"}]}.`, who1("#", "", "10.0.0.1"), sub, "dev/#", dunno},
		{"%c that is %u", `{allow, all, subscribe, ["dev/%c/%u"]}.`, who1("%u", "%c", "10.0.0.1"), sub, "dev/%u/%c", yes},
		{"%c that is %u is not filled again", `{allow, all, subscribe, ["dev/%c"]}.`, who1("%u", "boss", "10.0.0.1"), sub, "dev/boss", dunno},
		{"%c that is $SYS", `{allow, all, subscribe, ["%c/#"]}.`, who1("$SYS", "", "10.0.0.1"), sub, "$SYS/#", dunno},
		{"%c with a slash allows nothing", `{allow, all, subscribe, ["dev/%c"]}.`, who1("a/b", "", "10.0.0.1"), sub, "dev/a/b", dunno},
		{"%c with a slash leads out of no deny", `{deny, all, publish, ["cmd/%c"]}.`, who1("a/b", "", "10.0.0.1"), pub, "cmd/a/b", no},
		{"%u without user name is no text either", `{allow, all, publish, ["u/%u"]}.`, who1("c", "", "10.0.0.1"), pub, "u/%u", dunno},
		{"%u of an empty user name", `{allow, all, subscribe, ["%u/#"]}.`, &engine.ClientInfo{ClientID: "c", HasUsername: true}, sub, "/#", dunno},

		{"deny # and $SYS", `{deny, all, subscribe, ["#"]}.`, who1("c", "", "10.0.0.1"), sub, "$SYS/#", no},
		{"deny +/# and $SYS", `{deny, all, subscribe, ["+/brokers"]}.`, who1("c", "", "10.0.0.1"), sub, "$SYS/brokers", no},
		{"deny # and others with $", `{deny, all, publish, ["#"]}.`, who1("c", "", "10.0.0.1"), pub, "$delayed/5/a", no},
		{"allow # and $SYS", `{allow, all, subscribe, ["#"]}.`, who1("c", "", "10.0.0.1"), sub, "$SYS/#", dunno},
		{"allow + and $SYS", `{allow, all, subscribe, ["+"]}.`, who1("c", "", "10.0.0.1"), sub, "$SYS", dunno},
		{"allow +/# and $SYS", `{allow, all, subscribe, ["+/#"]}.`, who1("c", "", "10.0.0.1"), sub, "$SYS/a/b", dunno},
		{"allow # and others with $", `{allow, all, publish, ["#"]}.`, who1("c", "", "10.0.0.1"), pub, "$delayed/5/a", yes},
		{"allow $SYS by name", `{allow, all, subscribe, ["$SYS/#"]}.`, who1("c", "", "10.0.0.1"), sub, "$SYS/+/x", yes},
		{"allow all is all", `{allow, all}.`, who1("c", "", "10.0.0.1"), sub, "$SYS/#", yes},

		{"a/+ does not allow a/#", `{allow, all, subscribe, ["a/+"]}.`, who1("c", "", "10.0.0.1"), sub, "a/#", dunno},
		{"a/+ allows a/+", `{allow, all, subscribe, ["a/+"]}.`, who1("c", "", "10.0.0.1"), sub, "a/+", yes},
		{"a/# allows a/+/b", `{allow, all, subscribe, ["a/#"]}.`, who1("c", "", "10.0.0.1"), sub, "a/+/b", yes},
		{"a/+ denies a/#", `{deny, all, subscribe, ["a/+"]}.`, who1("c", "", "10.0.0.1"), sub, "a/#", no},
		{"a/secret does not deny a/#", `{deny, all, subscribe, ["a/secret"]}.`, who1("c", "", "10.0.0.1"), sub, "a/#", dunno},
		{"eq # does not deny +/#", `{deny, all, subscribe, [{eq, "#"}]}.`, who1("c", "", "10.0.0.1"), sub, "+/#", dunno},
		{"%u without user name", `{allow, all, publish, ["u/%u"]}.`, who1("c", "", "10.0.0.1"), pub, "u/x", dunno},
		{"%u", `{allow, all, publish, ["u/%u/+"]}.`, who1("c", "joe", "10.0.0.1"), pub, "u/joe/x", yes},
		{"%u within a level is literal", `{allow, all, publish, ["u-%u"]}.`, who1("c", "joe", "10.0.0.1"), pub, "u-joe", dunno},
		{"eq with placeholder", `{allow, all, subscribe, [{eq, "%c/#"}]}.`, who1("c", "", "10.0.0.1"), sub, "c/#", yes},
		{"no topics", `{allow, all, publish, []}.`, who1("c", "", "10.0.0.1"), pub, "a", dunno},
		{"binary", `{allow, all, publish, [<<"a">>]}.`, who1("c", "", "10.0.0.1"), pub, "a", yes},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			r, err := Parse("f", strings.NewReader(tt.rules))
			if err != nil {
				t.Fatal(err)
			}
			if got := r.Authorize(tt.client, tt.action, tt.topic); got != tt.want {
				t.Errorf("%s %q: got %v, want %v", tt.action, tt.topic, got, tt.want)
			}
		})
	}
}

// TestAllowedIsAllOfIt: what a rule lets a client subscribe to brings nothing that it does not allow by name, whatever
// the client calls itself.
func TestAllowedIsAllOfIt(t *testing.T) {
	rnd := rand.New(rand.NewPCG(5, 6))
	pick := func(of ...string) string { return of[rnd.IntN(len(of))] }
	text := func(levels ...string) string {
		n := make([]string, 1+rnd.IntN(3))
		for i := range n {
			n[i] = pick(levels...)
		}
		if rnd.IntN(3) == 0 {
			n[len(n)-1] = "#"
		}
		return strings.Join(n, "/")
	}
	var names []string
	for _, a := range []string{"a", "b", "$SYS", "x", "%u"} {
		names = append(names, a)
		for _, b := range []string{"a", "b", "x"} {
			names = append(names, a+"/"+b, a+"/"+b+"/a", a+"/"+b+"/b", a+"/"+b+"/x/x")
		}
	}
	allowed := 0
	for range 20_000 {
		filter, wanted := text("a", "b", "+", "%c", "%u", "$SYS"), text("a", "b", "+", "$SYS")
		c := who1(pick("a", "+", "#", "a/b", "%u", "$SYS"), pick("", "b", "#", "+/a", "%c"), "10.0.0.1")
		r, err := Parse("f", strings.NewReader(fmt.Sprintf("{allow, all, pubsub, [%q]}.", filter)))
		if err != nil {
			t.Fatal(err)
		}
		if r.Authorize(c, engine.ActionSubscribe, wanted) != engine.Allow {
			continue
		}
		allowed++
		for _, n := range names {
			if topic.Match(wanted, n) && r.Authorize(c, engine.ActionPublish, n) != engine.Allow {
				t.Fatalf("%q lets %q, %q subscribe to %q, which brings %q", filter, c.ClientID, c.Username, wanted, n)
			}
		}
	}
	if allowed < 500 {
		t.Errorf("%d were allowed: the test proves little", allowed)
	}
}

func TestParseErrors(t *testing.T) {
	tests := []struct {
		text string
		line int
		want string
	}{
		{"{allow, all}", 1, "expected a period"},
		{"user ha\ntopic readwrite home/#", 1, "lacewing migrate"},
		{"\n% x\n{allow}.", 3, "a rule is"},
		{"{permit, all}.", 1, "allow or deny"},
		{"{allow, nobody}.", 1, "instead of all"},
		{"{allow, all,\n read, []}.", 2, "subscribe, publish or pubsub"},
		{`{allow, all, {publish, [{qos, 3}]}, ["a"]}.`, 1, "a QoS is 0, 1 or 2"},
		{`{allow, all, {publish, [{qos, []}]}, ["a"]}.`, 1, "a QoS is 0, 1 or 2"},
		{`{allow, all, {publish, [{retain, no}]}, ["a"]}.`, 1, "expected {qos, Levels}"},
		{`{allow, all, {publish, {qos, 1}}, ["a"]}.`, 1, "a list of conditions"},
		{"{allow, all, publish, topic}.", 1, "list of topics"},
		{`{allow, all, publish, ["a/#/b"]}.`, 1, "not a valid topic filter"},
		{`{allow, all, publish, [{like, "a"}]}.`, 1, "expected a quoted topic"},
		{`{allow, {ipaddr, "300.1.1.1"}, publish, ["a"]}.`, 1, "not an IP address"},
		{`{allow, {'and', []}, publish, ["a"]}.`, 1, "not a valid argument"},
		{`{allow, {group, "g"}, publish, ["a"]}.`, 1, "unknown client selector"},
		{`{allow, {username, {re, "^dashboard$"}}, subscribe, ["$SYS/#"]}.`, 1, "lacewing migrate"},
		{`{allow, {ipaddrs, ["127.0.0.1"]}, all, ["#"]}.`, 1, "lacewing migrate"},
		{`{allow, {user, 7}, publish, ["a"]}.`, 1, "7 is not a valid argument"},
		{`{allow, {user, "x}, publish, ["a"]}.` + "\n", 1, "comma"},
		{"{allow, \"x\n", 1, "not closed"},
		{"{allow, all", 1, "end of file"},
		{strings.Repeat("{", 100), 1, "too deep"},
		{"{allow, \xff}.", 1, "unexpected"},
	}
	for _, tt := range tests {
		_, err := Parse("acl.conf", strings.NewReader(tt.text))
		var e *Error
		if !errors.As(err, &e) || e.Line != tt.line && tt.want != "unexpected" || !strings.Contains(e.Reason, tt.want) {
			t.Errorf("%q: got %v, want line %d, %q", tt.text, err, tt.line, tt.want)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add(DefaultTextOfEMQ)
	f.Add(`{allow, {'and', [{user, "u"}, {ipaddr, "10.0.0.0/8"}]}, pubsub, ["a/%c/#", {eq, "#"}]}.`)
	f.Add("{deny,\n<<\"x\\\"\">>}.%")
	c := who1("c/+", "#", "::1")
	f.Fuzz(func(t *testing.T, text string) {
		r, err := Parse("f", strings.NewReader(text))
		if err != nil {
			var e *Error
			if !errors.As(err, &e) || e.Line < 1 || e.Line > strings.Count(text, "\n")+1 {
				t.Fatalf("got %v, want an *Error with a line of the file", err)
			}
			return
		}
		for _, name := range []string{"a", "#", "$SYS/x", "a/b/c", "/"} {
			r.Authorize(c, engine.ActionPublish, name)
			r.Authorize(c, engine.ActionSubscribe, name)
		}
	})
}
