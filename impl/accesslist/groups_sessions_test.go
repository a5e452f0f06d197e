package accesslist

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/acl"
	"github.com/lacewing-mqtt/lacewing/engine/inproc"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/store"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// groupNode is an engine that follows the groups of a store, as that of a node does.
type groupNode struct {
	t        *testing.T
	chain    *Chain
	meta     *raftstore.Store
	journal  *store.Memory
	e        *engine.Engine
	listener *engine.Listener
	login    engine.Decision // for the next client
}

func (n *groupNode) Authenticate(context.Context, *engine.ConnectRequest) engine.Decision {
	return n.login
}

func startGroupNode(t *testing.T, meta *raftstore.Store, now Clock) *groupNode {
	n := &groupNode{t: t, chain: &Chain{Now: now}, meta: meta, journal: store.NewMemory(false)}
	n.start()
	t.Cleanup(n.stop)
	return n
}

func (n *groupNode) start() {
	s, z := engine.DefaultSettings(), engine.DefaultZone()
	s.ACLNoMatch, s.VerifyUsernames, z.ACLWideFilters = engine.Deny, true, true
	var err error
	n.e, err = engine.New(engine.Options{Store: n.journal, Settings: &s, Logger: slog.New(slog.DiscardHandler), Zones: map[string]engine.Zone{engine.DefaultZoneName: z}})
	testkit.Must(n.t, err)
	n.listener, err = n.e.AddListener(engine.ListenerOptions{Name: "test", Protocol: "mqtt:test"})
	testkit.Must(n.t, err)
	n.chain.View = n.meta.View()
	n.e.AddAuthenticator("login", 0, n)
	n.e.AddAuthorizer("rules", 0, n.chain)
	n.e.ReviseAccess(n.chain, time.Now())
	n.e.FollowGroups()
}

// stop ends the engine as a crash does after a commit.
func (n *groupNode) stop() {
	testkit.Must(n.t, n.journal.CommitAll())
	next := n.journal.Crash(0)
	n.e.Halt()
	_ = n.e.Close(context.Background()) // a halted engine reports that
	n.journal = next
}

func (n *groupNode) revise() {
	n.chain.View = n.meta.View()
	n.e.CleanACLAll()
	testkit.Must(n.t, n.e.ReviseUsers(n.t.Context(), n.chain, nil, func(string) bool { return true }))
}

// visit lets a client subscribe with a persistent session and leave. It reports whether the filter was granted.
func (n *groupNode) visit(id, username, filter string, login engine.Decision) (isGranted bool) {
	n.login, n.login.Result = login, engine.Allow
	c, err := inproc.Dial(n.listener, engine.ConnInfo{}, nil)
	testkit.Must(n.t, err)
	defer c.Close()
	hello := &packet.Connect{Version: packet.V311, ClientID: id, Username: username, HasUsername: true}
	testkit.Must(n.t, c.Send(hello, &packet.Subscribe{PacketID: 1, Filters: []packet.Subscription{{Filter: filter, QoS: 1}}}))
	testkit.Eventually(n.t, "the SUBACK arrives", func() bool {
		testkit.Must(n.t, n.journal.CommitAll())
		n.e.Advance(time.Now())
		for p := c.Next(); p != nil; p = c.Next() {
			if ack, isSuback := p.(*packet.Suback); isSuback {
				isGranted = !ack.Codes[0].Failed()
				return true
			}
		}
		return false
	})
	return isGranted
}

// publish returns those of the sessions that have queued a new message.
func (n *groupNode) publish(name string, sessions ...string) (queued []string) {
	count := func(id string) int64 {
		s, _ := n.e.Session(id)
		return s.Enqueued
	}
	before := map[string]int64{}
	for _, id := range sessions {
		before[id] = count(id)
	}
	_, err := n.e.Publish(&engine.Message{Topic: name, QoS: 1})
	testkit.Must(n.t, err)
	return slices.DeleteFunc(slices.Clone(sessions), func(id string) bool { return count(id) == before[id] })
}

// replays returns what a new login may replay of a filter, or the reason for the refusal.
func (n *groupNode) replays(username, filter string, loginRules engine.Authorizer) (parts []string, refusal string) {
	testkit.Must(n.t, n.e.Streams().Define([]engine.StreamDefinition{{Name: "all", Filters: []string{"#"}}}))
	client := engine.ClientInfo{ClientID: "reader", Username: username, HasUsername: true, Zone: engine.DefaultZoneName}
	p := n.e.PredictLogin(n.t.Context(), client, loginRules).Subscribe("$replay/all/" + filter)
	if p.Verdict != engine.Allow {
		return nil, p.Steps[len(p.Steps)-1].Rule
	}
	return p.Parts.AppendOr(nil, filter), ""
}

// modelSession is an offline session of the model, which has one subscription.
type modelSession struct {
	user, filter string
	hadAtLogin   map[string]bool // the topics that it has had since its last login
	isExposed    map[string]bool // the topics that a group may have allowed since its last login
}

func TestOfflineSessionsAndReplaysAgainstAModel(t *testing.T) {
	random, s, m := rand.New(rand.NewPCG(uint64(testkit.RandomSeed(t)), 0)), openStore(t), newGroupModel()
	n := startGroupNode(t, s, func() time.Time { return m.now })
	// Only a login knows that eve has a token for c.
	tokens := map[string]engine.Authorizer{"eve": parse(t, `{allow, all, subscribe, ["c"]}.`)}
	hasToken := func(user, name string) bool { return tokens[user] != nil && name == "c" }
	byGroup := func(user, name string) bool {
		return m.verdictOfGroups(user, engine.ActionSubscribe, name, false) == engine.Allow
	}
	// A clock that is unset can tell neither that a membership is valid, nor that it has expired.
	perhapsByGroup := func(user, name string) bool {
		early := *m
		if m.now.Year() <= 1970 {
			early.now = modelStart.AddDate(-1, 0, 0)
		}
		return early.verdictOfGroups(user, engine.ActionSubscribe, name, false) == engine.Allow
	}
	allows := func(user, name string) bool {
		return hasToken(user, name) || byGroup(user, name) && m.denied[user] != name
	}
	sessions, ids := map[string]*modelSession{}, []string(nil)
	for i := range 1000 {
		if random.IntN(8) == 0 { // the change happens while the node is down
			n.stop()
			m.step(t, random, s)
			n.start()
		} else {
			m.step(t, random, s)
			n.revise()
		}
		if random.IntN(6) == 0 {
			user, filter := modelUsers[random.IntN(len(modelUsers))], []string{"a", "c", "+"}[random.IntN(3)]
			id := user + filter
			if n.visit(id, user, filter, engine.Decision{Rules: tokens[user]}) || sessions[id] != nil {
				if sessions[id] == nil {
					ids = append(ids, id)
				}
				sessions[id] = &modelSession{user, filter, map[string]bool{}, map[string]bool{}}
				for _, name := range modelTopics {
					sessions[id].hadAtLogin[name] = allows(user, name)
				}
			}
		}
		for _, name := range modelTopics {
			queued := n.publish(name, ids...)
			for id, x := range sessions {
				isGranted, mayBeGranted, got := byGroup(x.user, name), perhapsByGroup(x.user, name), slices.Contains(queued, id)
				x.isExposed[name], x.hadAtLogin[name] = x.isExposed[name] || mayBeGranted, x.hadAtLogin[name] && mayBeGranted
				byTokenAlone := hasToken(x.user, name) && !x.isExposed[name]
				// A deny rule in the user's list may be a mistake, so it takes nothing.
				must := topic.Match(x.filter, name) && (byTokenAlone || x.hadAtLogin[name] || isGranted && m.denied[x.user] != name)
				if may := mayBeGranted || hasToken(x.user, name); got && !may || !got && must {
					t.Fatalf("step %d: session %s has queued a message on %s: %t; the model is %+v", i, id, name, got, m)
				}
			}
		}
		for _, user := range modelUsers {
			for _, filter := range []string{"a", "+"} {
				want := slices.DeleteFunc(slices.Clone(modelTopics), func(name string) bool {
					return !topic.Match(filter, name) || !allows(user, name) || !hasToken(user, name) && !byGroup(user, "$replay/+/"+name)
				})
				if got, refusal := n.replays(user, filter, tokens[user]); !slices.Equal(got, want) {
					t.Fatalf("step %d: %s may replay %q of %s (%s), want %q; the model is %+v", i, user, got, filter, refusal, want, m)
				}
			}
		}
	}
}

func TestWhatAGroupTakesFromAnOfflineSession(t *testing.T) {
	withAttribute := engine.Decision{Attributes: engine.NewAttributes(map[string]string{"site": "1"})}
	for _, c := range []struct {
		name, filter, rule string
		common             []string
		login              engine.Decision
		restarts, staysIn  bool
		laterDenies        string // a mistaken rule after the change of the group
		want               string // of the topics a/1 and a/2
	}{
		{name: "a part", filter: "a/+", rule: "a/1", common: []string{"allow subscribe a/2"}, want: "a/2"},
		{name: "the whole filter", filter: "a/+", rule: "a/#", want: ""},
		{name: "all but a part", filter: "a/+", rule: "a/#", common: []string{"allow subscribe a/2"}, restarts: true, want: "a/2"},
		{name: "a shared subscription", filter: "$share/g/a/+", rule: "a/1", common: []string{"allow subscribe a/2"}, want: "a/2"},
		{name: "nothing that another rule allows", filter: "a/+", rule: "a/#", common: []string{"allow subscribe a/+"}, restarts: true, want: "a/1 a/2"},
		{name: "an exception to a deny rule", filter: "a/+", rule: "a/1", common: []string{"deny subscribe a/1", "allow subscribe a/+"}, want: "a/2"},
		{name: "only that exception under a later deny rule", filter: "a/+", rule: "a/1", common: []string{"deny subscribe a/1", "allow subscribe a/+"}, laterDenies: "a/#", want: "a/2"},
		{name: "only its topic under a later deny rule", filter: "a/+", rule: "a/1", common: []string{"allow subscribe a/1", "allow subscribe a/2"}, laterDenies: "a/#", want: "a/2"},
		{name: "nothing from a superuser", filter: "a/+", rule: "a/#", login: engine.Decision{Superuser: true}, restarts: true, want: "a/1 a/2"},
		{name: "nothing for a missing attribute", filter: "a/+", rule: "a/${client_attrs.site}", login: withAttribute, restarts: true, staysIn: true, want: "a/1"},
		{name: "a part with an attribute", filter: "a/+", rule: "a/${client_attrs.site}", login: withAttribute, restarts: true, want: ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := openStore(t)
			testkit.Must(t, s.PutCredential(t.Context(), raftstore.Credential{Kind: raftstore.UsernameKind, ID: "ann", Hash: "x", Superuser: c.login.Superuser}, raftstore.Always))
			testkit.Must(t, s.ChangeGroups(t.Context(), newGroup("g", "ann", "allow subscribe "+c.rule)))
			put(t, s, list(raftstore.AllClients, c.common...))
			n := startGroupNode(t, s, time.Now)
			if !n.visit("app", "ann", c.filter, c.login) {
				t.Fatal("the filter was refused")
			}
			if c.restarts {
				n.stop()
				n.start()
			}
			if !c.staysIn {
				testkit.Must(t, s.ChangeGroups(t.Context(), raftstore.GroupChange{Name: "g", Delete: true}))
			}
			n.revise()
			if c.laterDenies != "" {
				put(t, s, list(raftstore.AllClients, "deny subscribe "+c.laterDenies))
				n.revise()
			}
			got := slices.DeleteFunc([]string{"a/1", "a/2"}, func(name string) bool { return len(n.publish(name, "app")) == 0 })
			if strings.Join(got, " ") != c.want {
				t.Errorf("the session queues %q, want %q", got, c.want)
			}
		})
	}
}

func TestReplayThroughAGroup(t *testing.T) {
	const exception = `{deny, all, subscribe, ["door/#"]}. {allow, all, subscribe, ["#"]}.`
	for _, c := range []struct{ group, own, next, filter, want string }{
		{"a/#", "", "", "a/+", "needs the rule: allow subscribe $replay/+/a/+"},
		{"a/# $replay/+/a/#", "", "", "a/+", "[a/+]"},
		{"a/#", "$replay/#", "", "a/+", "[a/+]"},
		{"a/#", "", `{allow, all, subscribe, ["$replay/all/a/#"]}.`, "a/+", "[a/+]"},
		{"a/#", "", `{allow, all, subscribe, ["a/+"]}.`, "a/+", "[a/+]"},
		{"a/#", "a/1", "", "a/+", "[a/1]"},
		{"a/1 a/2 a/3 $replay/+/a/2", "a/1", "", "a/+", "[a/1 a/2]"},
		{"a/1 $replay/+/a/#", "", `{deny, all, subscribe, ["$replay/#"]}.`, "a/+", "[a/1]"},
		{"door/#", "", exception, "#", "needs the rule: allow subscribe $replay/+/door/#"},
		{"door/# $replay/+/door/#", "", exception, "#", "[#]"},
		{"other", "", exception, "#", "[#]"},
	} {
		rulesFor := func(topics string) (rules []string) {
			for name := range strings.FieldsSeq(topics) {
				rules = append(rules, "allow subscribe "+name)
			}
			return rules
		}
		s := openStore(t)
		testkit.Must(t, s.ChangeGroups(t.Context(), newGroup("g", "ann", rulesFor(c.group)...)))
		put(t, s, list("ann", rulesFor(c.own)...))
		n := startGroupNode(t, s, time.Now)
		n.chain.Next = parse(t, c.next)
		if parts, refusal := n.replays("ann", c.filter, (*acl.Rules)(nil)); !strings.Contains(fmt.Sprint(parts, refusal), c.want) {
			t.Errorf("%+v: got %q %s", c, parts, refusal)
		}
	}
}
