package engine_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/acl"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

var (
	modelTopics  = []string{"a", "a/x", "a/y", "a/x/y", "a/y/y", "b/x", "b/y", "b/x/y"}
	modelFilters = []string{"a/#", "a/+", "+/x", "a/x/#", "+/+/y", "b/#", "a/x", "b/+/y"}
	modelJobs    = []string{"j/o/b/1", "j/o/b/2", "j/o/b/3"}
)

const jobFilter = "j/#"

type modelRule struct {
	deny, equal    bool
	client, filter string // an empty client ID selects everyone
}

func (r modelRule) matches(client, name string) bool {
	switch {
	case r.client != "" && r.client != client:
		return false
	case r.equal:
		return r.filter == name
	case r.deny:
		return topic.MatchDollar(r.filter, name)
	}
	return topic.Covers(r.filter, name)
}

func compileModel(t *testing.T, rules []modelRule) *acl.Rules {
	compiled := new(acl.Rules)
	for _, r := range rules {
		if err := compiled.Add(acl.Rule{Deny: r.deny, Equal: r.equal, ClientID: r.client, Topic: r.filter, Subscribe: true}); err != nil {
			t.Fatal(err)
		}
	}
	return compiled
}

// swappedRules is an Authorizer whose rules can change.
type swappedRules struct{ atomic.Pointer[acl.Rules] }

func (s *swappedRules) Authorize(c *engine.ClientInfo, a engine.Action, name string) engine.Verdict {
	return s.Load().Authorize(c, a, name)
}

func (s *swappedRules) AppendRules(rules []engine.TopicRule, c *engine.ClientInfo) []engine.TopicRule {
	return s.Load().AppendRules(rules, c)
}

// ruleTable is a RuleSource that gives all clients the same rules.
type ruleTable struct {
	rules *acl.Rules
	down  atomic.Bool
}

func (*ruleTable) OnFailure() engine.Verdict { return engine.Deny }

func (s *ruleTable) FetchRules(context.Context, *engine.ClientInfo) (engine.Authorizer, error) {
	if s.down.Load() {
		return nil, engine.ErrUnreachable
	}
	return s.rules, nil
}

// modelClient is a client with what the model knows about it.
type modelClient struct {
	*movingClient
	node    int // -1 while it is offline
	filters []string
	left    []modelRule       // the rules when it last went offline
	since   [][]modelRule     // the rules of each later change
	due     map[string]string // the topics of the messages that were published for it, by payload
	matched map[string]bool   // the payloads that a subscription has matched while it was not suspended
}

// accessModel says what each client may receive.
type accessModel struct {
	t        *testing.T
	random   *rand.Rand
	cluster  *testCluster
	table    []modelRule // of the source, which is checked first
	rules    []modelRule // all rules, in order
	file     swappedRules
	source   changingBackend
	clients  []*modelClient
	serial   int
	changed  time.Time            // of the rules
	retained [3]map[string]string // payloads by node and topic; these nodes do not replicate them
}

// firstRule returns the index of the first rule that matches, and whether it denies.
func firstRule(rules []modelRule, client, name string) (i int, deny bool) {
	if i = slices.IndexFunc(rules, func(r modelRule) bool { return r.matches(client, name) }); i < 0 {
		return len(rules), false
	}
	return i, rules[i].deny
}

func (c *modelClient) mayReceive(rules []modelRule, name string) bool {
	at, deny := firstRule(rules, c.id, name)
	return slices.ContainsFunc(c.filters, func(filter string) bool {
		grant, suspended := firstRule(rules, c.id, filter)
		return !suspended && topic.Match(filter, name) && (!deny || grant <= at)
	})
}

// isLeak reports whether c must not get a message now. A queued message outlasts its subscription if its own topic is allowed. A retained
// message may be older than the subscription that it is sent for.
func (c *modelClient) isLeak(rules []modelRule, p *packet.Publish) bool {
	_, deny := firstRule(rules, c.id, string(p.Topic))
	may, matched := c.mayReceive(rules, string(p.Topic)), c.matched[string(p.Payload)]
	return !(may && (matched || p.Retain) || matched && !deny)
}

// noteMatch records whether a subscription of c matches a new message. An offline client has the rules under which it left, and
// all later ones.
func (c *modelClient) noteMatch(rules []modelRule, name, payload string) {
	versions := [][]modelRule{rules}
	if c.node < 0 {
		versions = append(slices.Clone(c.since), c.left)
	}
	for _, rules := range versions {
		c.matched[payload] = c.matched[payload] || slices.ContainsFunc(c.filters, func(filter string) bool {
			_, suspended := firstRule(rules, c.id, filter)
			return !suspended && topic.Match(filter, name)
		})
	}
}

func (c *modelClient) leave(rules []modelRule) { c.node, c.left, c.since = -1, rules, nil }

func (m *accessModel) draw(list []string) string { return list[m.random.IntN(len(list))] }

func (m *accessModel) drawRules(n int) (rules []modelRule) {
	for range n {
		r := modelRule{deny: m.random.IntN(3) > 0, equal: m.random.IntN(6) == 0, client: m.draw([]string{"", "c0", "c1", "c2"})}
		r.filter = m.draw(slices.Concat(modelTopics, modelFilters, modelJobs, modelJobs))
		rules = append(rules, r)
	}
	return rules
}

// changeRules draws rules that suspend some subscriptions, and grant the others at least in part.
func (m *accessModel) changeRules() {
	suspendsGroup := m.random.IntN(5) == 0
	file := m.drawRules(m.random.IntN(20)) // some lists are long enough for an index
	for _, c := range m.clients {
		for _, filter := range c.filters {
			if _, deny := firstRule(slices.Concat(m.table, file), c.id, filter); deny && m.random.IntN(2) == 0 {
				at, _ := firstRule(file, c.id, filter)
				file = slices.Insert(file, at, modelRule{equal: m.random.IntN(2) == 0, client: c.id, filter: filter})
			}
		}
	}
	for _, c := range m.clients {
		if suspendsGroup || m.random.IntN(4) == 0 {
			file = slices.Insert(file, 0, modelRule{deny: true, equal: true, client: c.id, filter: jobFilter})
		}
	}
	m.rules, m.changed = slices.Concat(m.table, file), m.cluster.nodes[0].now().Add(time.Hour)
	m.file.Store(compileModel(m.t, file))
	for _, w := range m.cluster.nodes {
		w.e.ReviseAccess(&m.file, m.changed)
		if err := w.e.RecheckSubscriptions(m.t.Context()); err != nil {
			m.t.Fatal(err)
		}
	}
	m.noteChange()
}

// noteChange waits until the new rules apply to all sessions.
func (m *accessModel) noteChange() {
	m.cluster.awaitRefreshes()
	for _, c := range m.clients {
		c.since = append(c.since, m.rules)
	}
}

// changeTable changes the rules of the source, and clears the caches. An offline client would get its queue before its check, so
// all are connected.
func (m *accessModel) changeTable() {
	m.connectAll()
	file := m.rules[len(m.table):]
	m.table = m.drawRules(len(m.table))
	m.rules = slices.Concat(m.table, file)
	m.source.Store(compileModel(m.t, m.table))
	for _, w := range m.cluster.nodes {
		w.e.RefreshAccess()
	}
	m.noteChange()
}

// impersonate tries the names of c with another user's token.
func (m *accessModel) impersonate(c *modelClient, node int) {
	other := m.cluster.movingClient(c.id)
	if code := other.login(node, withToken(c.username(), "other")); code != packet.NotAuthorized {
		m.t.Fatalf("another user with the names of %s: CONNACK with %v", c.id, code)
	}
}

func (c *modelClient) username() string { return "user of " + c.id }

func (m *accessModel) publish(node int, name string, retain bool) (payload string) {
	m.serial++
	payload = fmt.Sprint(name, " ", m.serial)
	for _, c := range m.clients {
		c.noteMatch(m.rules, name, payload)
	}
	message := &engine.Message{Topic: name, Payload: []byte(payload), QoS: packet.QoS(1 + m.random.IntN(2)), Retain: retain}
	if _, err := m.cluster.nodes[node].e.Publish(message); err != nil {
		m.t.Fatal(err)
	}
	return payload
}

// settle waits until the connected clients have got everything, and reports what is missing.
func (m *accessModel) settle() {
	m.cluster.awaitRefreshes()
	m.cluster.quiesce()
	for _, c := range m.clients {
		if c.node < 0 {
			continue
		}
		marker := m.publish(c.node, "marker/for/client/"+c.id, false)
		m.cluster.until("marker for "+c.id, func() bool { c.work(); return slices.Contains(c.got, marker) })
		for payload, name := range c.due {
			if c.mayReceive(m.rules, name) {
				m.cluster.until(fmt.Sprintf("%q for %s with %v and %v", payload, c.id, c.filters, m.rules), func() bool { c.work(); return slices.Contains(c.got, payload) })
			}
		}
		clear(c.due)
		m.cluster.quiesce()
		c.work()
	}
	m.cluster.quiesce()
}

func (m *accessModel) connect(c *modelClient, node int) {
	if code := c.login(node, withToken(c.username(), c.username())); code != packet.Success {
		m.t.Fatalf("%s: CONNACK with %v", c.id, code)
	}
	c.node = node
}

func (m *accessModel) connectAll() {
	for _, c := range m.clients {
		if c.node < 0 {
			m.connect(c, m.random.IntN(3))
		}
	}
	m.settle()
}

// sendJobs checks that each job reaches one member of the group, if any may receive it.
func (m *accessModel) sendJobs() {
	m.connectAll()
	for _, name := range modelJobs {
		payload := m.publish(m.random.IntN(3), name, false)
		copies := func() (n int) {
			for _, c := range m.clients {
				if c.work(); slices.Contains(c.got, payload) {
					n++
				}
			}
			return n
		}
		if slices.ContainsFunc(m.clients, func(c *modelClient) bool { return c.mayReceive(m.rules, name) }) {
			m.cluster.until(fmt.Sprintf("job %q with %v", payload, m.rules), func() bool { return copies() > 0 })
		}
		if m.cluster.quiesce(); copies() > 1 {
			m.t.Fatalf("several members have got %q", payload)
		}
	}
}

func (m *accessModel) step() {
	c, node := m.clients[m.random.IntN(len(m.clients))], m.random.IntN(3)
	filter := m.draw(modelFilters)
	switch n := m.random.IntN(18); {
	case n == 16:
		m.impersonate(c, node)
	case n == 17:
		m.changeTable()
	case n < 4:
		for _, name := range modelTopics {
			retain := m.random.IntN(4) == 0
			payload := m.publish(node, name, retain)
			if retain {
				for _, values := range m.retained {
					delete(values, name)
				}
				m.retained[node][name] = payload
			}
			for _, c := range m.clients {
				if c.node >= 0 || c.mayReceive(c.left, name) || c.mayReceive(m.rules, name) {
					c.due[payload] = name
				}
			}
		}
	case n < 6:
		m.changeRules()
	case n < 7:
		m.cluster.crash(node, 0)
		m.cluster.back(node)
		for _, c := range m.clients {
			if c.node == node {
				c.leave(m.rules)
			}
		}
	case n < 8:
		m.sendJobs()
	case c.node < 0 || n < 9:
		m.connect(c, node)
	case n < 11:
		c.giveUp()
		c.leave(m.rules)
	case n < 12:
		c.f.say(&packet.Unsubscribe{PacketID: 8, Filters: []string{filter}})
		c.filters = slices.DeleteFunc(c.filters, func(f string) bool { return f == filter })
	default:
		if _, deny := firstRule(m.rules, c.id, filter); !deny {
			c.filters = append(c.filters, filter)
			for name, payload := range m.retained[c.node] {
				if topic.Match(filter, name) {
					c.due[payload] = name
				}
			}
		}
		c.subscribe(filter, packet.QoS(1+m.random.IntN(2)))
	}
	m.settle()
}

// TestDeliveriesFollowTheAccessModel compares three nodes with a plain model. A message that the model forbids is a leak, and one that
// the model requires must arrive.
func TestDeliveriesFollowTheAccessModel(t *testing.T) {
	strategies := []engine.SharedStrategy{engine.SharedRandom, engine.SharedHashTopic, engine.SharedSticky, engine.SharedRoundRobin, engine.SharedLocal}
	for seed := range 30 {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			m := &accessModel{t: t, random: rand.New(rand.NewPCG(uint64(seed), 0))}
			m.table = m.drawRules(seed % 3)
			m.source.onFailure = engine.Deny
			m.source.Store(compileModel(t, m.table))
			m.rules = m.table
			prepare := func(e *engine.Engine) {
				requireTokens(t, e)
				e.AddAuthorizer("file", -1, &m.file)
				if len(m.table) > 0 {
					e.AddRuleSource("table", 0, &m.source)
				}
				e.ReviseAccess(&m.file, m.changed)
				if err := e.SetGroupStrategies(map[string]engine.SharedStrategy{"g": strategies[seed%len(strategies)]}); err != nil {
					t.Fatal(err)
				}
			}
			m.cluster = newPreparedCluster(t, 3, prepare)
			for i := range 3 {
				c := &modelClient{movingClient: m.cluster.movingClient(fmt.Sprint("c", i)), filters: []string{jobFilter}, due: map[string]string{}, matched: map[string]bool{}}
				c.observe = func(p packet.Packet) {
					if p, ok := p.(*packet.Publish); ok && !strings.HasPrefix(string(p.Topic), "marker/") && c.isLeak(m.rules, p) {
						t.Fatalf("leak: %s with %v has got %q under %v", c.id, c.filters, p.Payload, m.rules)
					}
				}
				m.clients = append(m.clients, c)
				m.connect(c, i)
				c.subscribe("marker/for/client/"+c.id, 1)
				c.subscribe("$share/g/"+jobFilter, 1)
			}
			m.changeRules()
			m.retained = [3]map[string]string{{}, {}, {}}
			for range 60 {
				m.step()
			}
			m.sendJobs()
		})
	}
}
