package engine_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/acl"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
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
	ofService      bool   // it is asked only about filters, and hides no topic
	ofBackend      bool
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

// modelLogin is what a login gives its client.
type modelLogin struct {
	token     []modelRule
	superuser bool
	internal  bool // its zone has no access rules
}

// modelClient is a client with what the model knows about it.
type modelClient struct {
	*movingClient
	modelLogin
	decision atomic.Pointer[engine.Decision] // for its next login
	isWide   bool                            // its zone grants wide filters
	node     int                             // -1 while it is offline
	filters  []string
	list     []modelRule
	left     []modelRule   // its rules when it last went offline
	since    [][]modelRule // its rules after each later change
	// isUnknown says that the node of the offline client cannot know its rules, because the backend has changed or the login is lost.
	isUnknown bool
	due       map[string]string // the topics of the messages that were published for it, by payload
	matched   map[string]bool   // the payloads that a subscription has matched while it was not suspended
}

// accessModel says what each client may receive.
type accessModel struct {
	t          *testing.T
	random     *rand.Rand
	cluster    *moveScene
	live       []int       // the nodes that accept clients
	table      []modelRule // of the backend
	common     []modelRule
	asksTopics bool
	isWide     bool         // the zone grants wide filters, and the rules end by denying everything
	file       swappedRules // the users' lists and the common rules
	source     changingBackend
	clients    []*modelClient
	serial     int
	changed    time.Time            // of the rules
	retained   [3]map[string]string // payloads by node and topic; these nodes do not replicate them
}

// modelTTL is how long the answers of the backend are valid.
const modelTTL = time.Second

// rulesOf returns the present rules of c, in the order in which they are checked.
func (m *accessModel) rulesOf(c *modelClient) []modelRule {
	if c.superuser || c.internal {
		return nil
	}
	return slices.Concat(c.token, m.table, c.list, m.common)
}

// Authenticate gives each client its next login, if it has the right password.
func (m *accessModel) Authenticate(_ context.Context, r *engine.ConnectRequest) engine.Decision {
	for _, c := range m.clients {
		if string(r.Password) == c.username() && r.ClientID == c.id {
			return *c.decision.Load()
		}
	}
	return engine.Decision{}
}

// HasUser implements engine.UserList. A deleted user has a successor at once.
func (*accessModel) HasUser(string) bool { return true }

// firstRule returns the index of the first rule that matches, and whether it denies.
func firstRule(rules []modelRule, client, name string) (i int, deny bool) {
	if i = slices.IndexFunc(rules, func(r modelRule) bool { return r.matches(client, name) }); i < 0 {
		return len(rules), false
	}
	return i, rules[i].deny
}

// rulesForParts returns the rules that may grant parts of a filter that is denied as a whole.
func (c *modelClient) rulesForParts(rules []modelRule, filter string) []modelRule {
	if !c.isWide || !topic.HasWildcard(filter) {
		return nil
	}
	denial, _ := firstRule(rules, c.id, filter)
	backend := slices.IndexFunc(rules, func(r modelRule) bool { return r.ofBackend })
	for i, r := range rules {
		if i == backend && (r.ofService || denial < i) || r.deny && r.filter == filter && r.matches(c.id, filter) {
			return rules[:i]
		}
	}
	return rules
}

// grantsPart reports whether a filter that is denied as a whole gets a topic.
func (c *modelClient) grantsPart(rules []modelRule, filter, name string) bool {
	rules = c.rulesForParts(rules, filter)
	i, deny := firstRule(rules, c.id, name)
	return topic.Match(filter, name) && i < len(rules) && !deny
}

// modelNames has a topic for each combination of the levels that the rules can tell apart.
var modelNames = func() (all []string) {
	parents := []string{""}
	for _, levels := range []string{"abjz", "xyoz", "ybz", "123z", "z"} {
		var children []string
		for _, parent := range parents {
			for _, level := range levels {
				all, children = append(all, parent+string(level)), append(children, parent+string(level)+"/")
			}
		}
		parents = children
	}
	return all
}()

func (c *modelClient) maySubscribe(rules []modelRule, filter string) bool {
	_, deny := firstRule(rules, c.id, filter)
	return !deny || slices.ContainsFunc(modelNames, func(name string) bool { return c.grantsPart(rules, filter, name) })
}

func (c *modelClient) mayReceive(rules []modelRule, name string) bool {
	at := slices.IndexFunc(rules, func(r modelRule) bool { return !r.ofService && r.matches(c.id, name) })
	deny := at >= 0 && rules[at].deny
	return slices.ContainsFunc(c.filters, func(filter string) bool {
		grant, suspended := firstRule(rules, c.id, filter)
		return !suspended && topic.Match(filter, name) && (!deny || grant <= at) || suspended && c.grantsPart(rules, filter, name)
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
			isInPart := slices.ContainsFunc(c.rulesForParts(rules, filter), func(r modelRule) bool { return !r.deny && r.matches(c.id, name) })
			return (!suspended || isInPart || c.isUnknown) && topic.Match(filter, name)
		})
	}
}

func (c *modelClient) leave(rules []modelRule) { c.node, c.left, c.since = -1, rules, nil }

func (m *accessModel) draw(list []string) string { return list[m.random.IntN(len(list))] }

func (m *accessModel) drawRules(n int) (rules []modelRule) {
	for range n {
		r := modelRule{deny: m.random.IntN(3) > 0, equal: m.random.IntN(6) == 0, client: m.draw([]string{"", "c0", "c1", "c2"})}
		r.deny = r.deny != m.isWide // parts need allow rules
		r.filter = m.draw(slices.Concat(modelTopics, modelFilters, modelJobs, modelJobs))
		rules = append(rules, r)
	}
	return rules
}

func (m *accessModel) drawTable(n int) {
	m.table = m.drawRules(n)
	for i := range m.table {
		m.table[i].ofBackend, m.table[i].ofService = true, m.asksTopics
	}
	m.source.Store(compileModel(m.t, m.table))
}

// drawOwnRules draws the rules of a token or of a user's list.
func (m *accessModel) drawOwnRules(c *modelClient) []modelRule {
	rules := m.drawRules(m.random.IntN(4))
	for i := range rules {
		rules[i].client = c.id
	}
	return rules
}

func (m *accessModel) drawNode() int { return m.live[m.random.IntN(len(m.live))] }

func (m *accessModel) storeFile() {
	var rules []modelRule
	for _, c := range m.clients {
		rules = append(rules, c.list...)
	}
	m.file.Store(compileModel(m.t, append(rules, m.common...)))
	m.changed = m.cluster.nodes[0].now().Add(time.Hour)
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
	if m.isWide {
		file = append(file, modelRule{filter: "marker/for/client/+"}, modelRule{deny: true, filter: "#"})
	}
	m.common = file
	m.storeFile()
	for _, w := range m.cluster.nodes {
		w.e.ReviseAccess(&m.file, m.changed)
		testkit.Must(m.t, w.e.RecheckSubscriptions(m.t.Context()))
	}
	m.noteChange()
}

// changeList replaces the list of one user.
func (m *accessModel) changeList(c *modelClient) {
	c.list = m.drawOwnRules(c)
	m.storeFile()
	for _, w := range m.cluster.nodes {
		w.e.CleanACLOfUser(c.username())
		testkit.Must(m.t, w.e.ReviseUsers(m.t.Context(), &m.file, []string{c.username()}, func(name string) bool { return name == c.username() }))
	}
	m.noteChange()
}

// noteChange waits until the new rules apply to all sessions.
func (m *accessModel) noteChange() {
	m.cluster.awaitRefreshes()
	for _, c := range m.clients {
		c.since = append(c.since, m.rulesOf(c))
	}
}

// changeTable changes the rules of the backend. The nodes learn of that from a cleared cache, or from a delivery after its answers have expired.
func (m *accessModel) changeTable() {
	m.drawTable(len(m.table))
	for _, c := range m.clients {
		c.isUnknown = c.node < 0
	}
	if m.random.IntN(2) == 0 {
		for _, w := range m.cluster.nodes {
			w.e.RefreshAccess()
		}
	} else {
		m.expireAnswers()
		m.settle()
	}
	m.noteChange()
}

// expireAnswers lets all answers of the backend expire, and all retries become due.
func (m *accessModel) expireAnswers() {
	for range 5 {
		m.cluster.awaitRefreshes()
		m.cluster.pass(modelTTL / 2)
		m.cluster.quiesce()
	}
}

// resumeDuringOutage lets c return while the backend fails. On its own node, the last answers apply.
func (m *accessModel) resumeDuringOutage(c *modelClient, node int) {
	m.connectAll()
	m.source.down.Store(true)
	before, keepsLogin := m.rulesOf(c), node == c.node && m.random.IntN(2) == 0
	if !keepsLogin {
		m.drawLogin(c)
	}
	m.connect(c, node)
	if !keepsLogin { // until the backend answers, the session may be like that of an offline client
		c.leave(before)
		c.isUnknown = true
	}
	m.publishAll(m.drawNode())
	if keepsLogin {
		m.settle()
	}
	m.cluster.quiesce()
	c.work()
	m.source.down.Store(false)
	m.expireAnswers()
	c.node, c.isUnknown = node, false
}

// loseNode has a guest hand the sessions of a node to the others, where their clients return with other logins.
func (m *accessModel) loseNode() {
	m.cluster.lose(0, 0, 1)
	m.noteCrash(0)
	m.live = m.live[1:]
	for _, c := range m.clients {
		c.isUnknown = c.node < 0 // its messages may wait on a link until it has returned
	}
	m.publishAll(1)
	m.settle()
	m.cluster.adopt(0)
	for _, c := range m.clients {
		m.drawLogin(c)
		m.connect(c, m.drawNode())
	}
	m.settle()
}

func (m *accessModel) noteCrash(node int) {
	for _, c := range m.clients {
		if c.node == node {
			c.leave(m.rulesOf(c))
		}
		hasOwnRights := c.superuser || len(c.token) > 0 || m.isWide // without the login, a wide filter does not become a whole one
		c.isUnknown = c.isUnknown || c.node < 0 && hasOwnRights
	}
}

// replaceUser deletes the user of c with its session, and enrolls a successor with the same names, which must inherit nothing.
func (m *accessModel) replaceUser(c *modelClient, node int) {
	for _, w := range m.cluster.nodes {
		_, err := w.e.EndSessionsOf(m.t.Context(), engine.SessionSelection{Account: engine.UsernameAccount, Names: []string{c.username()}})
		testkit.Must(m.t, err)
	}
	m.cluster.quiesce()
	clear(c.due)
	clear(c.matched)
	clear(c.held)
	m.enroll(c, node)
}

// enroll gives c a new session with its marker and the share group.
func (m *accessModel) enroll(c *modelClient, node int) {
	c.filters, c.modelLogin = []string{jobFilter}, modelLogin{internal: true} // the rules could refuse the group
	if m.connect(c, node); c.present {
		m.t.Fatalf("%s has got a session of its predecessor", c.id)
	}
	c.subscribe("marker/for/client/"+c.id, 1)
	c.subscribe("$share/g/"+jobFilter, 1)
	c.internal = false
	m.connect(c, node)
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
		c.noteMatch(m.rulesOf(c), name, payload)
	}
	message := &engine.Message{Topic: name, Payload: []byte(payload), QoS: packet.QoS(1 + m.random.IntN(2)), Retain: retain}
	if _, err := m.cluster.nodes[node].e.Publish(message); err != nil {
		m.t.Fatal(err)
	}
	return payload
}

// publishAll publishes to every topic, and notes who must get the messages.
func (m *accessModel) publishAll(node int) {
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
			if c.node >= 0 || c.mayReceive(c.left, name) || !c.isUnknown && c.mayReceive(m.rulesOf(c), name) {
				c.due[payload] = name
			}
		}
	}
}

// hasReceived reports whether c has got a message. Time passes only while denied messages block its deliveries.
func (m *accessModel) hasReceived(c *modelClient, payload string) bool {
	if c.node >= 0 && engine.IsBlocked(m.cluster.nodes[c.node].e, c.id) {
		m.expireAnswers()
	}
	c.work()
	return slices.Contains(c.got, payload)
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
		m.cluster.until("marker for "+c.id, func() bool { return m.hasReceived(c, marker) })
		for payload, name := range c.due {
			if rules := m.rulesOf(c); c.mayReceive(rules, name) {
				m.cluster.until(fmt.Sprintf("%q for %s with %v and %v", payload, c.id, c.filters, rules), func() bool { return m.hasReceived(c, payload) })
			}
		}
		clear(c.due)
		m.cluster.quiesce()
		c.work()
	}
	m.cluster.quiesce()
}

// drawLogin gives c other rights for its next login, which must follow at once.
func (m *accessModel) drawLogin(c *modelClient) {
	c.giveUp()
	c.modelLogin = modelLogin{token: m.drawOwnRules(c), superuser: m.random.IntN(8) == 0, internal: m.random.IntN(8) == 0}
}

func (m *accessModel) connect(c *modelClient, node int) {
	d := &engine.Decision{Result: engine.Allow, Superuser: c.superuser, Account: engine.UsernameAccount}
	if len(c.token) > 0 {
		d.Rules = compileModel(m.t, c.token)
	}
	c.decision.Store(d)
	w := m.cluster.nodes[node]
	if c.internal {
		external := w.l
		var err error
		m.serial++
		w.l, err = w.e.AddListener(engine.ListenerOptions{Name: fmt.Sprint("internal", m.serial), Protocol: "mqtt:tcp", Zone: "internal"})
		testkit.Must(m.t, err)
		defer func() { w.l = external }()
	}
	if code := c.login(node, withToken(c.username(), c.username())); code != packet.Success {
		m.t.Fatalf("%s: CONNACK with %v", c.id, code)
	}
	c.node, c.isUnknown = node, false
}

func (m *accessModel) connectAll() {
	for _, c := range m.clients {
		if c.node < 0 {
			m.connect(c, m.drawNode())
		}
	}
	m.settle()
}

// sendJobs checks that each job reaches one member of the group, if any may receive it.
func (m *accessModel) sendJobs() {
	m.connectAll()
	for _, name := range modelJobs {
		payload := m.publish(m.drawNode(), name, false)
		copies := func() (n int) {
			for _, c := range m.clients {
				if m.hasReceived(c, payload) {
					n++
				}
			}
			return n
		}
		if slices.ContainsFunc(m.clients, func(c *modelClient) bool { return c.mayReceive(m.rulesOf(c), name) }) {
			m.cluster.until(fmt.Sprintf("job %q with %v and %v", payload, m.table, m.common), func() bool { return copies() > 0 })
		}
		if m.cluster.quiesce(); copies() > 1 {
			m.t.Fatalf("several members have got %q", payload)
		}
	}
}

func (m *accessModel) step() {
	c, node := m.clients[m.random.IntN(len(m.clients))], m.random.IntN(3)
	filter := m.draw(modelFilters)
	switch n := m.random.IntN(24); {
	case n == 23:
		m.replaceUser(c, node)
	case n == 16:
		m.impersonate(c, node)
	case n == 17:
		m.changeTable()
	case n == 18:
		m.changeList(c)
	case n == 19:
		m.resumeDuringOutage(c, node)
	case n > 19:
		m.drawLogin(c)
		m.connect(c, node)
	case n < 4:
		m.publishAll(node)
	case n < 6:
		m.changeRules()
	case n < 7:
		m.cluster.crash(node, 0)
		m.cluster.back(node)
		m.noteCrash(node)
	case n < 8:
		m.sendJobs()
	case c.node < 0 || n < 9:
		m.connect(c, node)
	case n < 11:
		c.giveUp()
		c.leave(m.rulesOf(c))
	case n < 12:
		c.f.say(&packet.Unsubscribe{PacketID: 8, Filters: []string{filter}})
		c.filters = slices.DeleteFunc(c.filters, func(f string) bool { return f == filter })
	default:
		if c.maySubscribe(m.rulesOf(c), filter) {
			c.filters = append(c.filters, filter)
			_, isInParts := firstRule(m.rulesOf(c), c.id, filter)
			for name, payload := range m.retained[c.node] {
				if topic.Match(filter, name) && (!isInParts || c.grantsPart(m.rulesOf(c), filter, name)) {
					c.due[payload] = name
				}
			}
		}
		c.subscribe(filter, packet.QoS(1+m.random.IntN(2)))
	}
	m.settle()
}

// prepare gives a new engine the model's logins and rules.
func (m *accessModel) prepare(e *engine.Engine, strategy engine.SharedStrategy) {
	requireTokens(m.t, e)
	s := e.Settings()
	s.ACLCache.TTL = modelTTL
	internal, _ := e.Zone(engine.DefaultZoneName)
	external := internal
	internal.EnableACL, external.ACLWideFilters = false, m.isWide
	testkit.Must(m.t, e.SetZone(engine.DefaultZoneName, external))
	testkit.Must(m.t, errors.Join(e.Configure(s), e.SetZone("internal", internal), e.SetGroupStrategies(map[string]engine.SharedStrategy{"g": strategy})))
	e.AddAuthenticator("model", 1, m)
	e.AddAuthorizer("file", -1, &m.file)
	switch {
	case len(m.table) == 0:
	case m.asksTopics:
		e.AddTopicSource("service", 0, &m.source)
	default:
		e.AddRuleSource("table", 0, &m.source)
	}
	e.ReviseAccess(&m.file, m.changed)
}

func runAccessModel(t *testing.T, seed int, isWide bool) {
	strategies := []engine.SharedStrategy{engine.SharedRandom, engine.SharedHashTopic, engine.SharedSticky, engine.SharedRoundRobin, engine.SharedLocal}
	m := &accessModel{t: t, random: rand.New(rand.NewPCG(uint64(seed), 0)), live: []int{0, 1, 2}, asksTopics: seed%2 == 1, isWide: isWide}
	m.source.onFailure = engine.Deny
	m.drawTable(seed % 3 * 2)
	m.cluster = newScene(t, 3, func(c *testCluster) {
		for _, w := range c.nodes {
			w.zones = map[string]engine.Zone{"internal": engine.DefaultZone()}
			w.prepare = func(e *engine.Engine) { m.prepare(e, strategies[seed%len(strategies)]) }
		}
	}, replicated)
	for i := range 3 {
		c := &modelClient{movingClient: m.cluster.movingClient(fmt.Sprint("c", i)), due: map[string]string{}, matched: map[string]bool{}, isWide: isWide}
		c.observe = func(p packet.Packet) {
			if p, ok := p.(*packet.Publish); ok && !strings.HasPrefix(string(p.Topic), "marker/") && c.isLeak(m.rulesOf(c), p) {
				t.Fatalf("leak: %s with %v has got %q under %v", c.id, c.filters, p.Payload, m.rulesOf(c))
			}
		}
		m.clients = append(m.clients, c)
	}
	for i, c := range m.clients {
		m.enroll(c, i)
	}
	m.changeRules()
	m.retained = [3]map[string]string{{}, {}, {}}
	for range 60 {
		m.step()
	}
	m.sendJobs()
	m.loseNode()
}

// In this run, a client is a superuser while its rows change, and then returns as an ordinary user while the backend fails.
func TestSuperuserPassesOnNoOldAnswers(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) { runAccessModel(t, 640, false) })
}

// TestDeliveriesFollowTheAccessModel compares three nodes with a plain model. A message that the model forbids is a leak, and one that
// the model requires must arrive. LACEWING_TEST_SEEDS sets the number of runs.
func TestDeliveriesFollowTheAccessModel(t *testing.T) {
	for seed := range countModelSeeds() {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			testkit.Bubble(t, func(t *testing.T) { runAccessModel(t, seed, false) })
		})
		t.Run(fmt.Sprint("wide filters with seed ", seed), func(t *testing.T) {
			testkit.Bubble(t, func(t *testing.T) { runAccessModel(t, seed, true) })
		})
	}
}

// countModelSeeds returns the number of runs of an access model. The race detector makes a run ten times as slow, so it gets fewer.
func countModelSeeds() int {
	seeds, _ := strconv.Atoi(os.Getenv("LACEWING_TEST_SEEDS"))
	if testkit.Race {
		return cmp.Or(seeds, 6)
	}
	return cmp.Or(seeds, 30)
}
