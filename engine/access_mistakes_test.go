package engine_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/acl"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// This is the timed half of the access model. A device may read orders/# and news/#. A mistake takes the orders away while it has a
// backlog of them, and is corrected after a random time. The model checks leaks, losses and delays.

const (
	mistakeTick    = 250 * time.Millisecond
	mistakeTimeout = 2 * time.Second // of the backend

	ordersAndNews = `{allow, all, subscribe, ["orders/#", "news/#"]}.`
	typoAndNews   = `{allow, all, subscribe, ["ordres/#", "news/#"]}.`
)

// A mistakeCause is where the mistake is made, and how the nodes learn of it.
type mistakeCause string

const (
	inRules         mistakeCause = "the node's rules"
	inList          mistakeCause = "a list"
	inToken         mistakeCause = "a token"
	inBackend       mistakeCause = "a backend"
	inClearedSource mistakeCause = "a backend with a cleared cache"
)

// unevenBackend is a RuleSource and a TopicSource that takes its time, and hangs for the clients whose IDs begin with "stuck".
type unevenBackend struct {
	rules   atomic.Pointer[acl.Rules]
	latency time.Duration
	pool    int
	hangs   atomic.Bool
}

func (*unevenBackend) OnFailure() engine.Verdict { return engine.Deny }

func (s *unevenBackend) AuthLimits() engine.AuthLimits {
	return engine.AuthLimits{Concurrent: s.pool, Timeout: mistakeTimeout}
}

func (s *unevenBackend) FetchRules(ctx context.Context, c *engine.ClientInfo) (engine.Authorizer, error) {
	rules, latency := s.rules.Load(), s.latency
	if s.hangs.Load() && strings.HasPrefix(c.ClientID, "stuck") {
		latency = time.Minute
	}
	select {
	case <-time.After(latency):
		return rules, nil
	case <-ctx.Done():
		return nil, engine.Unreachable(ctx.Err())
	}
}

func (s *unevenBackend) AskTopic(ctx context.Context, c *engine.ClientInfo, a engine.Action, name string) (engine.Verdict, error) {
	rules, err := s.FetchRules(ctx, c)
	if err != nil {
		return engine.Deny, err
	}
	return rules.Authorize(c, a, name), nil
}

type mistakeModel struct {
	t       *testing.T
	random  *rand.Rand
	cluster *moveScene

	cause                       mistakeCause
	isClean, isWide, asksTopics bool
	own                         swappedRules // of the device, unless a backend has them
	backend                     unevenBackend
	stuck                       []*movingClient

	device   *movingClient
	node     int
	qos      packet.QoS
	now      time.Duration
	serial   int
	isDenied bool
	inFlight int // the messages that had been sent when the denial took effect, and that the device has yet to read
}

func (m *mistakeModel) String() string {
	return fmt.Sprintf("%s, clean %t, wide %t, single topics %t, latency %v, pool %d, %d stuck clients, at %v",
		m.cause, m.isClean, m.isWide, m.asksTopics, m.backend.latency, m.backend.pool, len(m.stuck), m.now)
}

func (m *mistakeModel) hasBackend() bool { return m.cause == inBackend || m.cause == inClearedSource }

// slack is the time that a node may need to learn what the backend says.
func (m *mistakeModel) slack() time.Duration {
	slack := 2*mistakeTick + 12*m.backend.latency
	if len(m.stuck) > 0 {
		slack += time.Duration(len(m.stuck)/(m.backend.pool/2)+1) * mistakeTimeout // each gets one try, in half of the pool
	}
	return slack
}

func (m *mistakeModel) Authenticate(context.Context, *engine.ConnectRequest) engine.Decision {
	if m.cause == inToken {
		return engine.Decision{Result: engine.Allow, Rules: m.own.Load()}
	}
	return engine.Decision{Result: engine.Allow}
}

func (m *mistakeModel) prepare(e *engine.Engine) {
	s := e.Settings()
	s.ACLCache.TTL, s.ACLNoMatch = modelTTL, engine.Deny
	z, _ := e.Zone(engine.DefaultZoneName)
	z.ACLWideFilters = m.isWide
	testkit.Must(m.t, errors.Join(e.Configure(s), e.SetZone(engine.DefaultZoneName, z)))
	e.AddAuthenticator("model", 0, m)
	switch {
	case m.cause == inRules || m.cause == inList:
		e.AddAuthorizer("file", 0, &m.own)
	case m.asksTopics:
		e.AddTopicSource("service", 0, &m.backend)
	case m.hasBackend():
		e.AddRuleSource("table", 0, &m.backend)
	}
}

// tick lets time pass for the nodes and the backend.
func (m *mistakeModel) tick() {
	time.Sleep(mistakeTick)
	synctest.Wait()
	m.cluster.pass(mistakeTick)
	synctest.Wait()
	m.now += mistakeTick
}

// read lets the device acknowledge messages until no more arrive.
func (m *mistakeModel) read() {
	for {
		synctest.Wait()
		if isBusy := m.cluster.work(); !isBusy && len(m.device.f.unread()) == 0 {
			return
		}
		m.device.work()
	}
}

func (f *far) unread() []byte {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.in
}

// within reports whether done returns true in the given time, during which the device reads.
func (m *mistakeModel) within(limit time.Duration, done func() bool) bool {
	for end := m.now + limit; ; m.tick() {
		if m.read(); done() {
			return true
		} else if m.now >= end {
			return false
		}
	}
}

func (m *mistakeModel) connect(c *movingClient, node int) {
	m.t.Helper()
	if !c.enter(node, withToken(c.id, c.id), func(p *packet.Connect) {
		if c == m.device && m.isClean {
			p.SessionExpiry = 0
		}
	}) {
		m.t.Fatalf("%s: CONNACK with %v", c.id, c.code)
	}
}

// reconnect brings the device back, perhaps to the other node or after a restart.
func (m *mistakeModel) reconnect() {
	m.device.giveUp()
	m.cluster.quiesce()
	switch m.random.IntN(4) {
	case 0:
		m.node = 1 - m.node
	case 1:
		m.cluster.testCluster.restart(m.node)
	}
	m.resumeStuckClients()
	m.connect(m.device, m.node)
}

func (m *mistakeModel) resumeStuckClients() {
	for _, c := range m.stuck {
		m.connect(c, m.node)
	}
}

func (m *mistakeModel) publish(prefix string, n int) (payloads []string) {
	for range n {
		m.serial++
		name := fmt.Sprint(prefix, "/", m.serial%2)
		payloads = append(payloads, fmt.Sprint(name, " ", m.serial))
		_, err := m.cluster.nodes[m.node].e.Publish(&engine.Message{Topic: name, Payload: []byte(payloads[len(payloads)-1]), QoS: m.qos})
		testkit.Must(m.t, err)
	}
	m.cluster.quiesce()
	return payloads
}

// store changes the rules of the device, and tells the nodes if its cause does that.
func (m *mistakeModel) store(text string) {
	m.own.Store(parseRules(m.t, text))
	m.backend.rules.Store(m.own.Load())
	for _, w := range m.cluster.nodes {
		switch m.cause {
		case inRules:
			w.e.ReviseAccess(&m.own, w.now())
			testkit.Must(m.t, w.e.RecheckSubscriptions(m.t.Context()))
		case inList:
			w.e.CleanACLOfUser(m.device.id)
			testkit.Must(m.t, w.e.ReviseUsers(m.t.Context(), &m.own, []string{m.device.id}, func(string) bool { return true }))
		case inClearedSource:
			w.e.RefreshAccess()
		}
	}
}

// hasLostOrders reports whether the device's node has applied the mistake.
func (m *mistakeModel) hasLostOrders() bool {
	return slices.ContainsFunc(m.cluster.nodes[m.node].e.SubscriptionsOf(m.device.id), func(u engine.SubscriptionInfo) bool {
		return u.Suspended && u.Filter == "orders/#" || u.Parts.Excludes("orders/0")
	})
}

// makeMistake returns when the denial is in effect. The device has read nothing meanwhile, unless its node had no reason to ask earlier.
func (m *mistakeModel) makeMistake(rules string, isOffline bool) {
	m.store(rules)
	switch {
	case isOffline || m.cause == inToken:
		m.device.giveUp()
		m.device.f.in = nil // the messages that were on their way are lost with the connection
		m.isDenied = true
		m.reconnect()
	case m.cause == inBackend:
		m.resumeStuckClients()
		for range modelTTL/mistakeTick + 1 {
			m.tick()
		}
		m.device.work() // the next delivery starts the renewal
		m.cluster.quiesce()
		if m.qos == 2 {
			m.device.work()
			m.cluster.quiesce()
		}
	}
	synctest.Wait()
	for end := m.now + m.slack(); !m.hasLostOrders(); m.tick() {
		if m.now >= end {
			m.t.Fatalf("delay: the right has not ended; %v", m)
		}
	}
	if !m.isDenied {
		m.isDenied, m.inFlight = true, m.device.countUnread(packet.TypePublish)
	}
}

// received returns the distinct payloads with a prefix, in the order of their arrival.
func (m *mistakeModel) received(prefix string) (payloads []string) {
	for _, payload := range m.device.got {
		if strings.HasPrefix(payload, prefix) && !slices.Contains(payloads, payload) {
			payloads = append(payloads, payload)
		}
	}
	return payloads
}

func (m *mistakeModel) round() {
	isOffline := !m.isClean && m.random.IntN(2) == 0
	if isOffline {
		m.device.giveUp()
	}
	m.device.got = nil
	orders := m.publish("orders", 40)
	var news []string
	if m.random.IntN(3) == 0 {
		news = m.publish("news", 1)
	}
	if m.random.IntN(2) == 0 && forcedQueueMemory > 0 {
		engine.PageOutAll(m.cluster.nodes[m.node].e)
	}
	earliestBlock := m.now
	m.makeMistake(typoAndNews, isOffline)
	m.read()

	// The wait begins between earliestBlock and latestBlock.
	began, latestBlock := m.now, m.now+m.slack()
	duration := []time.Duration{2 * time.Second, 9 * time.Second, 25 * time.Second, 50 * time.Second}[m.random.IntN(4)]
	newsAt := began + time.Duration(m.random.Int64N(int64(2*duration)))
	for m.now < began+duration {
		if news == nil && m.now >= newsAt {
			news, earliestBlock, latestBlock = m.publish("news", 1), m.now, m.now+m.slack()
		}
		if !m.isClean && m.random.IntN(40) == 0 {
			m.reconnect()
			// A new login is checked before any delivery, but must not begin the wait again.
			latestBlock = max(latestBlock, m.now+m.slack()-engine.BacklogWait)
			if m.now <= earliestBlock+m.slack() {
				latestBlock = m.now + m.slack()
			}
		}
		m.tick()
		m.read()
		if news != nil && m.now > latestBlock+engine.BacklogWait+m.slack() && len(m.received("news")) == 0 {
			m.t.Fatalf("delay: an allowed message has waited since %v; %v", latestBlock, m)
		}
	}

	mayLose := news != nil && m.now >= earliestBlock+engine.BacklogWait
	m.isDenied = false
	if m.store(ordersAndNews); m.cause == inToken {
		m.reconnect()
	}
	repairTime := time.Second + (duration+m.slack())/4 + m.slack()
	if !m.within(repairTime, func() bool { return !m.hasLostOrders() }) {
		m.t.Fatalf("delay: the suspension has not ended; %v", m)
	}
	last := m.publish("orders", 1)
	if !m.within(m.slack(), func() bool { return slices.Contains(m.device.got, last[0]) && m.device.isDrained() }) {
		m.t.Fatalf("delay: a message after the repair has not arrived; %v", m)
	}
	if got := m.received("news"); !slices.Equal(got, news) {
		m.t.Fatalf("loss: got the news %q, want %q; %v", got, news, m)
	}
	got := m.received("orders")
	got = got[:len(got)-1]
	if len(got) > len(orders) || !slices.Equal(got, orders[:len(got)]) {
		m.t.Fatalf("order: got %q; %v", got, m)
	}
	if len(got) < len(orders) && !mayLose {
		m.t.Fatalf("loss: got %d of %d orders after a mistake of %v; %v", len(got), len(orders), duration, m)
	}
}

// startMistakeModel draws a setup, and connects the device.
func startMistakeModel(t *testing.T, seed int, rules string) *mistakeModel {
	random := rand.New(rand.NewPCG(uint64(seed), 1))
	causes := []mistakeCause{inRules, inList, inToken, inBackend, inClearedSource}
	m := &mistakeModel{t: t, random: random, cause: causes[seed%len(causes)], qos: packet.QoS(1 + random.IntN(2))}
	m.isClean = m.cause != inToken && random.IntN(3) == 0
	m.asksTopics = m.hasBackend() && random.IntN(2) == 0
	m.isWide = !m.asksTopics && random.IntN(2) == 0
	m.own.Store(parseRules(t, rules))
	m.backend.rules.Store(m.own.Load())
	if m.hasBackend() {
		m.backend.pool, m.backend.latency = []int{8, 64}[random.IntN(2)], time.Duration(random.IntN(2))*mistakeTick
	}
	m.cluster = newScene(t, 2, func(c *testCluster) {
		for _, w := range c.nodes {
			w.prepare = m.prepare
			w.crash(0) // the new engine has the ID of its node
		}
	})

	m.device = m.cluster.movingClient("device")
	m.device.observe = func(p packet.Packet) {
		if p, ok := p.(*packet.Publish); ok {
			if m.inFlight--; m.isDenied && m.inFlight < 0 && strings.HasPrefix(string(p.Topic), "orders/") {
				t.Fatalf("leak: got %q; %v", p.Payload, m)
			}
		}
	}
	m.connect(m.device, 0)
	return m
}

func runMistakeModel(t *testing.T, seed int) {
	m := startMistakeModel(t, seed, ordersAndNews)
	filters := []string{"orders/#", "news/#"}
	if m.isWide {
		filters = []string{"#"}
	}
	for _, filter := range filters {
		m.device.subscribe(filter, m.qos)
	}
	if m.hasBackend() && m.random.IntN(2) == 0 {
		for i := range 20 {
			c := m.cluster.movingClient(fmt.Sprint("stuck", i))
			m.connect(c, 0)
			c.subscribe("news/of/"+c.id, 1)
			m.stuck = append(m.stuck, c)
		}
		m.backend.hangs.Store(true)
	}
	for range 3 {
		m.round()
	}
}

// TestCorrectedMistakesFollowTheAccessModel runs the timed model. LACEWING_TEST_SEEDS sets the number of runs.
func TestCorrectedMistakesFollowTheAccessModel(t *testing.T) {
	run := func(name string, seed int, model func(*testing.T, int)) {
		t.Run(name, func(t *testing.T) {
			if seed%3 == 0 {
				forcePaging(t, 8<<10)
			}
			testkit.Bubble(t, func(t *testing.T) { model(t, seed) })
		})
	}
	for seed := range countModelSeeds() {
		run(fmt.Sprint("seed ", seed), seed, runMistakeModel)
		run(fmt.Sprint("progress with seed ", seed), seed, runProgressModel)
	}
	run("a check that causes a refresh", 84, runMistakeModel)
	run("a correction behind a page", 129, runMistakeModel)
	run("a correction during a move", 347, runMistakeModel)
}
