package engine_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// strand is one end of a link whose engine may write from any goroutine.
type strand struct {
	w    *world
	c    *engine.Conn
	mu   sync.Mutex
	out  []byte
	gone bool
	skip string // if set, take leaves out the packets that contain it
}

func (s *strand) Write(bufs [][]byte) (n int, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, b := range bufs {
		s.out = append(s.out, b...)
		n += len(b)
	}
	return n, nil
}
func (s *strand) Resume() {}
func (s *strand) Close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.gone = true
}

// take takes up to n bytes.
func (s *strand) take(n int) []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	for at := 0; s.skip != "" && at < len(s.out); {
		h, size, _ := packet.ParseHeader(packet.V5, s.out[at:])
		if end := at + size + h.Remaining; bytes.Contains(s.out[at:end], []byte(s.skip)) {
			s.out = slices.Delete(s.out, at, end)
		} else {
			at = end
		}
	}
	n = min(n, len(s.out))
	some := slices.Clone(s.out[:n])
	s.out = s.out[n:]
	return some
}

// testCluster is a set of nodes with links between all of them, and one registry.
type testCluster struct {
	t         rapid.TB
	books     *books
	nodes     []*world
	ends      map[[2]int]*strand // of the first to the second; absent while the link is down
	mute      map[[2]int]bool    // links on which nothing gets through for now
	marks     map[[2]int]bool    // links that the marker of a cut has gone over
	cutAsked  bool               // a node has requested a cut from another
	epochs    int
	guests    []*movingClient
	share     string       // prefix of the subscriptions of a moveScene's client
	batches   bool         // the registry is a BatchHomes
	noBatches atomic.Bool  // but the other node does not support them
	calls     atomic.Int64 // of BeginMove and BeginMoves

	mu      sync.Mutex
	engines []*engine.Engine // of the nodes that run
	lives   []life           // of theirs
	commits interceptor
}

// interceptor stands between a node that takes a session and the one that has it. Nodes call it from goroutines of
// their own, also after their client has got its answer.
type interceptor func(node string, call func() (engine.MoveResult, error)) (engine.MoveResult, error)

// intercept has the commits of moves go through f from now on; nil lets them pass.
func (m *testCluster) intercept(f interceptor) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.commits = f
}

// life is that of the process of a node: what it asks others ends with it.
type life struct {
	context.Context
	end context.CancelFunc
}

// within gives ctx, ended with the lives too.
func within(ctx context.Context, lives ...life) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	for _, l := range lives {
		stop := context.AfterFunc(l, cancel)
		inner := cancel
		cancel = func() { stop(); inner() }
	}
	return ctx, cancel
}

func newTestCluster(t rapid.TB, size int, change ...func(*testCluster)) *testCluster {
	m := &testCluster{t: t, books: newBooks(), ends: map[[2]int]*strand{}, mute: map[[2]int]bool{}, marks: map[[2]int]bool{}, engines: make([]*engine.Engine, size), lives: make([]life, size)}
	t.(interface{ Cleanup(func()) }).Cleanup(m.close) // which rapid.TB does not have
	for i := range size {
		m.nodes = append(m.nodes, newWorldOf(t, fmt.Sprint("n", i)))
	}
	for _, f := range change {
		f(m)
	}
	for i := range size {
		m.begin(i)
		for j := range i {
			m.connect(i, j)
		}
	}
	m.quiesce()
	return m
}

// close ends what the nodes have in progress.
func (m *testCluster) close() {
	for _, l := range m.lives {
		l.end()
	}
	for _, w := range m.nodes {
		if err := w.e.Close(context.Background()); err != nil {
			m.t.Error(err)
		}
	}
}

// seat is the registry as a node of a testCluster sees it.
type seat struct {
	desk
	m    *testCluster
	e    *engine.Engine
	life life
}

// other gives the engine of another node and its life, if both run.
func (s seat) other(node string) (*engine.Engine, life, error) {
	s.m.mu.Lock()
	defer s.m.mu.Unlock()
	var i int
	fmt.Sscanf(node, "n%d", &i)
	if !slices.Contains(s.m.engines, s.e) || s.m.engines[i] == nil {
		return nil, life{}, errors.New("it cannot be reached")
	}
	return s.m.engines[i], s.m.lives[i], nil
}

func (s seat) Claim(ctx context.Context, id string, durable bool) (engine.Claim, error) {
	if _, _, err := s.other(s.node); err != nil {
		return engine.Claim{}, err
	}
	ctx, cancel := within(ctx, s.life)
	defer cancel()
	return s.desk.Claim(ctx, id, durable)
}

func (s seat) BeginMove(ctx context.Context, node string, r engine.MoveRequest) (engine.MoveState, error) {
	e, there, err := s.other(node)
	if err != nil {
		return engine.MoveState{}, err
	}
	ctx, cancel := within(ctx, s.life, there)
	defer cancel()
	s.m.calls.Add(1)
	return e.BeginMove(ctx, r)
}

func (s seat) CommitMove(ctx context.Context, node string, r engine.MoveCommit) (engine.MoveResult, error) {
	e, there, err := s.other(node)
	if err != nil {
		return engine.MoveResult{}, err
	}
	ctx, cancel := within(ctx, s.life, there)
	defer cancel()
	call := func() (engine.MoveResult, error) {
		res, err := e.CommitMove(ctx, r)
		if err == nil && there.Err() != nil {
			err = there.Err() // the answer is lost
		}
		return res, err
	}
	s.m.mu.Lock()
	through := s.m.commits
	s.m.mu.Unlock()
	if through != nil {
		return through(s.node, call)
	}
	return call()
}

func (s seat) CallPages(ctx context.Context, node string, request []byte) ([]byte, error) {
	e, there, err := s.other(node)
	if err != nil {
		return nil, err
	}
	ctx, cancel := within(ctx, s.life, there)
	defer cancel()
	return e.Backlog().Serve(ctx, s.node, request)
}

// begin lets a node take part.
func (m *testCluster) begin(i int) {
	e := m.nodes[i].e
	var l life
	l.Context, l.end = context.WithCancel(context.Background())
	m.mu.Lock()
	m.engines[i], m.lives[i] = e, l
	m.mu.Unlock()
	if s := (seat{desk{m.books, fmt.Sprint("n", i)}, m, e, l}); m.batches {
		e.SetHomes(batchSeat{s})
	} else {
		e.SetHomes(s)
	}
}

// connect opens a new connection for the link between two nodes.
func (m *testCluster) connect(i, j int) {
	m.t.Helper()
	m.connectAs(i, j, true)
}

// connectAs is like connect, but replaces both link sessions unless mayResume is set.
func (m *testCluster) connectAs(i, j int, mayResume bool) {
	m.t.Helper()
	m.cut(i, j)
	a, b := m.nodes[i].e, m.nodes[j].e
	epoch := a.LinkEpoch(fmt.Sprint("n", j))
	resume := mayResume && epoch != "" && epoch == b.LinkEpoch(fmt.Sprint("n", i))
	if !resume {
		m.epochs++
		epoch = fmt.Sprint("epoch", m.epochs)
	}
	m.openEnd(i, j, epoch, resume)
	m.openEnd(j, i, epoch, resume)
}

// openEnd opens node i's end of its link to node j.
func (m *testCluster) openEnd(i, j int, epoch string, resume bool) {
	m.t.Helper()
	w := m.nodes[i]
	o := engine.LinkOptions{Peer: fmt.Sprint("n", j), Epoch: epoch, Resume: resume}
	s := &strand{w: w}
	var err error
	if s.c, err = w.e.OpenLink(o, engine.ConnInfo{}, s); err != nil {
		m.t.Fatal(err)
	}
	m.ends[[2]int{i, j}] = s
	s.c.Feed(w.b, o.Hello())
	w.b.Flush()
}

// cut ends a link without a word.
func (m *testCluster) cut(i, j int) {
	for _, p := range [][2]int{{i, j}, {j, i}} {
		if s := m.ends[p]; s != nil {
			delete(m.ends, p)
			s.c.Closed(s.w.b, nil)
			s.w.b.Flush()
		}
	}
}

// crash crashes a node; its links are made anew by reach.
func (m *testCluster) crash(i, more int) {
	m.mu.Lock()
	m.engines[i] = nil
	m.lives[i].end()
	m.mu.Unlock()
	for j := range m.nodes {
		delete(m.ends, [2]int{i, j})
		if s := m.ends[[2]int{j, i}]; s != nil {
			delete(m.ends, [2]int{j, i})
			s.c.Closed(s.w.b, nil)
			s.w.b.Flush()
		}
	}
	dead := m.nodes[i].e
	m.nodes[i].crash(more)
	for _, r := range m.guests {
		if r.f != nil && r.of == dead {
			r.f.deafen()
		}
	}
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	_ = dead.Close(ctx) // what waits for its store would wait for ever
}

// back lets a node that has crashed take part again.
func (m *testCluster) back(i int) {
	m.begin(i)
	for j := range m.nodes {
		if j != i && m.engines[j] != nil {
			m.connect(i, j)
		}
	}
}

// carry takes at most n bytes from one node to another.
func (m *testCluster) carry(i, j, n int) bool {
	from, to := m.ends[[2]int{i, j}], m.ends[[2]int{j, i}]
	if from == nil || to == nil || m.mute[[2]int{i, j}] {
		return false
	}
	some := from.take(n)
	if len(some) == 0 {
		return false
	}
	if bytes.Contains(some, []byte("$cut/")) {
		m.marks[[2]int{i, j}] = true
	}
	m.cutAsked = m.cutAsked || bytes.Contains(some, []byte("$node/cut/"))
	if to.c.Feed(to.w.b, some) == engine.Stop {
		m.t.Fatalf("node %d ends the link to %d", j, i)
	}
	to.w.b.Flush()
	return true
}

// work carries and commits what there is, once.
func (m *testCluster) work() (moved bool) {
	for i, w := range m.nodes {
		if m.engines[i] == nil {
			continue
		}
		moved = w.m.Staged() > w.m.Committed() || moved
		w.commit()
		for j := range m.nodes {
			moved = m.carry(i, j, 1<<20) || moved
		}
	}
	return moved
}

// quiesce works until nothing moves.
func (m *testCluster) quiesce() {
	for range 2000 {
		if !m.work() {
			return
		}
	}
	m.t.Fatal("the nodes do not come to rest")
}

// pass lets time go by everywhere.
func (m *testCluster) pass(d time.Duration) {
	for i, w := range m.nodes {
		if m.engines[i] != nil {
			w.pass(d)
		}
	}
	m.quiesce()
}

// until works until something holds.
func (m *testCluster) until(what string, done func() bool) {
	m.t.Helper()
	idle := time.Duration(0) // the steps grow with it, so that waiting for a timeout is cheap
	for end := time.Now().Add(testkit.Timeout); !done(); {
		if m.work() {
			idle = 0
		} else {
			step := min(max(idle/16, 200*time.Microsecond), 20*time.Millisecond)
			idle += step
			time.Sleep(step)
		}
		if time.Now().After(end) {
			m.t.Fatalf("no %s in 30 s", what)
		}
	}
}

// movingClient is a client that may connect anywhere, with a memory of its own.
type movingClient struct {
	m    *testCluster
	id   string
	f    *far
	of   *engine.Engine    // that f is a connection of
	code packet.ReasonCode // of the last CONNACK
	got  []string
	held map[uint16]bool // QoS 2 identifiers
	// anyOrder is set for a member of a share group, whose messages take different paths.
	anyOrder bool

	next     int
	mixed    bool              // every other publication has QoS 1
	open     map[uint16]string // publications without PUBCOMP or PUBACK
	released map[uint16]bool

	connacked, present bool
	told               packet.ReasonCode   // of the last DISCONNECT
	padding            int                 // spaces at the end of each payload that it publishes
	observe            func(packet.Packet) // if set, it sees each packet that the client receives
}

func (m *testCluster) movingClient(id string) *movingClient {
	r := &movingClient{m: m, id: id, held: map[uint16]bool{}, open: map[uint16]string{}, released: map[uint16]bool{}}
	m.guests = append(m.guests, r)
	return r
}

// enter connects at a node, and repeats what is open. It reports whether the client was let in.
func (r *movingClient) enter(i int, change ...func(*packet.Connect)) bool {
	r.m.t.Helper()
	r.ask(i, change...)
	r.await()
	return r.code == packet.Success && r.connacked
}

// ask connects at a node and does not wait.
func (r *movingClient) ask(i int, change ...func(*packet.Connect)) {
	if r.f != nil && !r.connacked {
		r.giveUp()
	}
	w := r.m.nodes[i]
	f := &far{w: w}
	var err error
	if f.c, err = w.l.Accept(engine.ConnInfo{}, f); err != nil {
		r.m.t.Fatal(err)
	}
	r.f, r.of, r.connacked = f, w.e, false
	p := &packet.Connect{Version: packet.V5, ClientID: r.id, ReceiveMaximum: packet.DefaultReceiveMaximum, SessionExpiry: 3600}
	for _, x := range change {
		x(p)
	}
	f.say(p)
}

// try connects at a node and does not wait long: a move may have to wait for what comes later.
func (r *movingClient) try(i int) {
	r.ask(i)
	for end := time.Now().Add(100 * time.Millisecond); !r.connacked && !r.f.closed() && time.Now().Before(end); r.work() {
		if !r.m.work() {
			time.Sleep(200 * time.Microsecond)
		}
	}
}

// giveUp ends the connection without a word. That of a node that has crashed has ended.
func (r *movingClient) giveUp() {
	if r.f.closed() || r.of != r.f.w.e {
		return
	}
	b := r.f.w.e.NewBatch()
	r.f.c.Closed(b, nil)
	b.Flush()
}

func (r *movingClient) await() {
	r.m.t.Helper()
	r.m.until("CONNACK for "+r.id, func() bool {
		isClosed := r.f.closed() // before the read, which would otherwise miss the CONNACK of a refusal
		r.work()
		isLoggedIn := r.connacked && r.f.isHandled()
		return isLoggedIn || isClosed
	})
}

// isDrained reports whether r has received and acknowledged everything that its session had.
func (r *movingClient) isDrained() bool {
	info, _ := r.of.Session(r.id)
	return len(r.held)+info.QueueLen+info.Inflight == 0
}

// subscribe returns when the SUBACK has arrived.
func (r *movingClient) subscribe(filter string, qos packet.QoS) {
	r.m.t.Helper()
	r.anyOrder = r.anyOrder || strings.HasPrefix(filter, "$share/")
	before := r.countUnread(packet.TypeSuback)
	r.f.say(sub(filter, qos))
	r.m.until("SUBACK for "+r.id, func() bool { return r.countUnread(packet.TypeSuback) > before })
}

// countUnread returns how many packets of a type wait for work.
func (r *movingClient) countUnread(kind packet.Type) (n int) {
	r.f.mu.Lock()
	defer r.f.mu.Unlock()
	for in := r.f.in; len(in) > 0; {
		h, size, err := packet.ParseHeader(packet.V5, in)
		if err != nil {
			r.m.t.Fatalf("output % x: %v", in, err)
		}
		if in = in[size+h.Remaining:]; h.Type == kind {
			n++
		}
	}
	return n
}

// again repeats what is open.
func (r *movingClient) again() {
	if !r.present { // nobody knows these any more
		clear(r.held)
	}
	ids := make([]uint16, 0, len(r.open))
	for id := range r.open {
		ids = append(ids, id)
	}
	slices.Sort(ids)
	for _, id := range ids {
		if r.released[id] {
			r.f.say(ack(packet.TypePubrel, id))
		} else {
			m := pub("from/"+r.id, r.open[id], r.qos(int(id)), id)
			m.Dup = true
			r.f.say(m)
		}
	}
}

// qos is that of the n-th publication.
func (r *movingClient) qos(n int) packet.QoS {
	if r.mixed && n%2 == 0 {
		return 1
	}
	return 2
}

// publish publishes the next message of the client.
func (r *movingClient) publish() {
	if r.f == nil || !r.connacked {
		return
	}
	r.next++
	id := uint16(r.next)
	r.open[id] = fmt.Sprint(r.id, ":", r.next, strings.Repeat(" ", r.padding))
	r.f.say(pub("from/"+r.id, r.open[id], r.qos(r.next), id))
}

// work takes what has come and acknowledges it.
func (r *movingClient) work() {
	r.f.mu.Lock()
	in := r.f.in
	r.f.in = nil
	r.f.mu.Unlock()
	for len(in) > 0 {
		h, n, err := packet.ParseHeader(packet.V5, in)
		if err != nil || len(in) < n+h.Remaining {
			r.m.t.Fatalf("output % x: %v", in, err)
		}
		p := packet.New(h.Type)
		if err := p.Decode(packet.V5, h.Flags, slices.Clone(in[n:n+h.Remaining])); err != nil {
			r.m.t.Fatal(err)
		}
		in = in[n+h.Remaining:]
		r.take(p)
	}
}

func (r *movingClient) take(p packet.Packet) {
	if r.observe != nil {
		r.observe(p)
	}
	switch p := p.(type) {
	case *packet.Connack:
		r.connacked, r.code, r.present = true, p.Code, p.SessionPresent
		if p.Code == packet.Success {
			r.again()
		}
	case *packet.Disconnect:
		r.told = p.Code
	case *packet.Publish:
		p.Payload = bytes.TrimRight(p.Payload, " ") // see padding
		switch {
		case p.QoS == 1:
			r.got = append(r.got, string(p.Payload))
			r.f.say(ack(packet.TypePuback, p.PacketID))
		case p.QoS == 2:
			if !r.held[p.PacketID] {
				r.held[p.PacketID] = true
				r.got = append(r.got, string(p.Payload))
			}
			r.f.say(ack(packet.TypePubrec, p.PacketID))
		default:
			r.got = append(r.got, string(p.Payload))
		}
	case *packet.Ack:
		switch p.Kind {
		case packet.TypePubrel:
			delete(r.held, p.PacketID)
			r.f.say(ack(packet.TypePubcomp, p.PacketID))
		case packet.TypePubrec:
			r.released[p.PacketID] = true
			r.f.say(ack(packet.TypePubrel, p.PacketID))
		case packet.TypePubcomp, packet.TypePuback:
			delete(r.open, p.PacketID)
			delete(r.released, p.PacketID)
		}
	}
}

// from gives what came from one publisher.
func (r *movingClient) from(id string) (list []string) {
	for _, x := range r.got {
		if strings.HasPrefix(x, id+":") {
			list = append(list, x)
		}
	}
	return list
}

// all checks that r got everything that another has published, in order for each QoS, and what has QoS 2 once.
func (r *movingClient) all(p *movingClient) {
	r.m.t.Helper()
	var got, want [3][]string
	for _, x := range r.from(p.id) {
		var n int
		fmt.Sscanf(x, p.id+":%d", &n)
		if q := p.qos(n); q == 2 || !slices.Contains(got[q], x) {
			got[q] = append(got[q], x)
		}
	}
	for n := 1; n <= p.next; n++ {
		want[p.qos(n)] = append(want[p.qos(n)], fmt.Sprint(p.id, ":", n))
	}
	for q := range got {
		if r.anyOrder {
			slices.Sort(got[q])
			slices.Sort(want[q])
		}
		if !slices.Equal(got[q], want[q]) {
			r.m.t.Fatalf("%s got %q with QoS %d, want %q", r.id, got[q], q, want[q])
		}
	}
}

// atRest checks that no move is left and nothing waits for another node.
func (m *testCluster) atRest() {
	m.t.Helper()
	m.until("rest of the moves", func() bool {
		rest := true
		for i, w := range m.nodes {
			if m.engines[i] == nil {
				continue
			}
			w.pass(150 * time.Millisecond)
			in, out := w.e.Moves()
			rest = rest && in == 0 && out == 0
			for _, l := range w.e.Links() {
				rest = rest && l.Queue == 0
			}
		}
		return rest
	})
}

// finish has the clients come back to where they are, and go on until no move is left and r has as many messages as
// were published. What is missing then is lost.
func (m *testCluster) finish(clients []*movingClient, at map[*movingClient]int, r *movingClient, pubs []*movingClient) {
	m.t.Helper()
	for range 300 {
		for _, c := range clients {
			if !c.connacked || c.code != packet.Success || c.f.closed() {
				c.enter(at[c])
			}
			c.work()
		}
		m.quiesce()
	}
	m.atRest()
	for end := time.Now().Add(testkit.Timeout); time.Now().Before(end); time.Sleep(200 * time.Microsecond) {
		for _, c := range clients {
			c.work()
		}
		m.quiesce()
		missing := 0
		for _, p := range pubs {
			came := map[string]bool{} // QoS 1 may come twice
			for _, x := range r.from(p.id) {
				came[x] = true
			}
			missing += p.next - len(came) + len(p.open)
		}
		if missing <= 0 {
			break
		}
	}
	for _, c := range clients {
		c.work()
	}
	m.quiesce()
}

// homes checks that each client has one session, where it is.
func (m *testCluster) homes(at map[*movingClient]int) {
	m.t.Helper()
	want := make([]int, len(m.nodes))
	for _, i := range at {
		want[i]++
	}
	for i, w := range m.nodes {
		if _, n := w.e.Sessions(0, 10); n != want[i] {
			m.t.Fatalf("%d sessions at node %d, want %d", n, i, want[i])
		}
	}
}

// A session moves with its subscriptions, what waits, what is on its way to the client, and its QoS 2 identifiers; the
// old connection is told, and nothing stays behind.
func TestSessionMoves(t *testing.T) {
	m := newTestCluster(t, 3)
	s, p := m.movingClient("s"), m.movingClient("p")
	if !s.enter(0) || !p.enter(2) {
		t.Fatal("clients were not let in")
	}
	s.subscribe("from/p", 2)
	m.quiesce()
	for range 20 { // 4 go out, the rest waits
		p.publish()
	}
	m.quiesce()
	p.work()
	s.f.mu.Lock()
	s.f.in = nil // and none of it has reached the client
	s.f.mu.Unlock()
	old := s.f
	if !s.enter(1) || !s.present {
		t.Fatalf("code %v, session present %v at the other node", s.code, s.present)
	}
	testkit.Eventually(t, "end of the old connection", old.closed)
	for range 20 {
		p.publish()
		m.work()
		s.work()
		p.work()
	}
	m.until("40 messages", func() bool { s.work(); p.work(); return len(s.got) >= 40 })
	s.all(p)
	m.atRest()
	if _, n := m.nodes[0].e.Sessions(0, 10); n != 0 {
		t.Errorf("%d sessions at the old node, want none", n)
	}
	r, _ := m.books.row("s")
	m.books.mu.Lock()
	if want := []string{fmt.Sprint("s to n1 with ", r.f)}; !slices.Equal(m.books.moved, want) {
		t.Errorf("the registry was told %q, want %q", m.books.moved, want)
	}
	m.books.mu.Unlock()
	if _, n := m.nodes[0].e.Subscriptions(0, 10); n != 0 {
		t.Errorf("%d subscriptions at the old node, want none", n)
	}
	if l := m.nodes[2].e.Links(); l[0].Routes != 0 || l[1].Routes != 1 {
		t.Errorf("links %+v, want the route at the new node only", l)
	}
}

// What a node sends straight to the new home waits there for what it had sent by way of the old one, however late that
// comes.
func TestMoveKeepsOrder(t *testing.T) {
	m := newTestCluster(t, 3)
	s, p := m.movingClient("s"), m.movingClient("p")
	if !s.enter(0) || !p.enter(2) {
		t.Fatal("clients were not let in")
	}
	s.subscribe("from/p", 2)
	m.quiesce()
	// But for the link from the publisher's node to the old home everything goes on.
	cut := false // the marker has gone straight to the new home
	work := func() (moved bool) {
		for i, w := range m.nodes {
			moved = w.m.Staged() > w.m.Committed() || moved
			w.commit()
			straight := m.ends[[2]int{2, 1}]
			straight.mu.Lock()
			cut = cut || bytes.Contains(straight.out, []byte("$cut/"))
			straight.mu.Unlock()
			for j := range m.nodes {
				moved = (i != 2 || j != 0) && m.carry(i, j, 1<<20) || moved
			}
		}
		s.work()
		p.work()
		return moved
	}
	for range 3 {
		p.publish()
	}
	s.ask(1)
	testkit.Eventually(t, "CONNACK", func() bool { work(); return s.connacked })
	if s.code != packet.Success || !s.present {
		t.Fatalf("code %v, session present %v at the other node", s.code, s.present)
	}
	testkit.Eventually(t, "cut", func() bool { work(); return cut })
	for range 3 {
		p.publish()
	}
	testkit.Eventually(t, "messages at the new home", func() bool { return !work() && m.nodes[2].e.Links()[1].Queue == 0 })
	if len(s.got) != 0 {
		t.Fatalf("%q came, and what was sent before has not", s.got)
	}
	m.until("6 messages", func() bool { s.work(); p.work(); return len(s.got) >= 6 })
	s.all(p)
	m.atRest()
}

// What comes straight waits for an old home that is away, as long as clients wait for one, and ten seconds at least.
func TestMoveWaitsForHome(t *testing.T) {
	for _, wait := range []time.Duration{0, time.Minute} {
		t.Run(wait.String(), func(t *testing.T) {
			m := newTestCluster(t, 3)
			m.nodes[1].e.SetWaitHome(wait)
			s, p := m.movingClient("s"), m.movingClient("p")
			if !s.enter(0) || !p.enter(2) {
				t.Fatal("clients were not let in")
			}
			s.subscribe("from/p", 2)
			m.quiesce()
			m.mute[[2]int{2, 0}] = true // what comes by way of the old home has to wait
			p.publish()
			s.ask(1)
			m.until("cut of the publisher's node", func() bool {
				s.work()
				p.work()
				return s.connacked && m.marks[[2]int{2, 1}]
			})
			if s.code != packet.Success || !s.present {
				t.Fatalf("code %v, session present %v at the other node", s.code, s.present)
			}
			for range 3 {
				p.publish()
			}
			m.until("messages at the new home", func() bool { p.work(); return !m.work() && m.nodes[2].e.Links()[1].Queue == 0 })
			m.cut(0, 1)
			m.cut(0, 2)
			for waited := time.Duration(0); waited < max(wait, 10*time.Second)-time.Second; waited += time.Second {
				m.pass(time.Second)
				s.work()
			}
			if len(s.got) > 0 {
				t.Fatalf("%q came, and what was sent before has not", s.got)
			}
			if wait == 0 { // it goes on without
				for range 3 {
					m.pass(time.Second)
				}
				m.until("messages", func() bool { s.work(); return len(s.got) > 0 })
				return
			}
			clear(m.mute)
			m.connect(0, 1)
			m.connect(0, 2)
			m.finish([]*movingClient{s, p}, map[*movingClient]int{s: 1, p: 2}, s, []*movingClient{p})
			s.all(p)
		})
	}
}

// A session whose old home ends before it has said whether it has given it up is nobody's: the registry is not told of
// it, and nothing from before its claim ends it. It is the client's as soon as the old home is back, or stays there.
func TestUnsureArrival(t *testing.T) {
	for _, given := range []bool{true, false} {
		t.Run(fmt.Sprint("given=", given), func(t *testing.T) {
			m := newTestCluster(t, 3)
			s, p := m.movingClient("s"), m.movingClient("p")
			if !s.enter(0) || !p.enter(2) {
				t.Fatal("clients were not let in")
			}
			s.subscribe("from/p", 2)
			m.quiesce()
			row, _ := m.books.row("s")
			s.ask(1)
			// all work but that what the old home has to keep is kept
			testkit.Eventually(t, "end of the session at its old home", func() bool {
				for i, w := range m.nodes {
					if _, left := m.nodes[0].e.Moves(); left > 0 {
						return true
					}
					w.commit()
					for j := range m.nodes {
						m.carry(i, j, 1<<20)
					}
				}
				return false
			})
			more := 0
			if given {
				more = 1 << 20
			}
			m.crash(0, more)
			testkit.Eventually(t, "CONNACK", func() bool { m.nodes[1].commit(); s.work(); return s.connacked || s.f.closed() })
			if s.connacked && s.code == packet.Success {
				t.Fatal("the client was let in without its session")
			}
			if coming, _ := m.nodes[1].e.Moves(); coming != 1 {
				t.Fatalf("%d sessions are on their way to the other node, want 1", coming)
			}
			for _, c := range m.nodes[1].claims() {
				t.Errorf("the registry would be told of %+v", c)
			}
			var elsewhere []string
			m.nodes[1].e.MovedFrom("", func(id string, _ engine.Fence, node string) bool {
				elsewhere = append(elsewhere, id+" at "+node)
				return true
			})
			if want := []string{"s at n0"}; !slices.Equal(elsewhere, want) {
				t.Errorf("the registry would be told that other nodes know more of %q, want %q", elsewhere, want)
			}
			if m.nodes[1].e.Discard("s", engine.Fence{Epoch: row.f.Epoch, Count: row.f.Count + 1}) {
				t.Error("the session was ended by a claim from before its own")
			}
			m.back(0)
			if !s.enter(2) || !s.present {
				t.Fatalf("code %v, session present %v", s.code, s.present)
			}
			for range 3 {
				p.publish()
			}
			m.finish([]*movingClient{s, p}, map[*movingClient]int{s: 2, p: 2}, s, []*movingClient{p})
			s.all(p)
		})
	}
}

// The new home of a session ends while what the old one had on its way to the client arrives, and more comes when it is
// back: all of it goes out in its order.
func TestMoveKeepsOrderOfWindow(t *testing.T) {
	for bytes := 100; bytes <= 2000; bytes += 100 { // of what the old home has to say that arrive before
		m := newTestCluster(t, 2)
		s, p := m.movingClient("s"), m.movingClient("p")
		if !s.enter(0) || !p.enter(0) {
			t.Fatal("clients were not let in")
		}
		s.subscribe("from/p", 1)
		m.quiesce()
		for range 10 { // some go out, and are not answered
			p.publish()
		}
		m.quiesce()
		s.ask(1)
		given := func() bool { _, left := m.nodes[0].e.Moves(); return left > 0 }
		for end := time.Now().Add(testkit.Timeout); !given() && time.Now().Before(end); time.Sleep(100 * time.Microsecond) {
			m.nodes[0].commit()
			m.nodes[1].commit()
			m.carry(1, 0, 1<<20)
			if !given() {
				m.carry(0, 1, 1<<20)
			}
		}
		m.nodes[0].commit()
		m.carry(0, 1, bytes)
		m.nodes[1].commit()
		m.crash(1, 0)
		m.back(1)
		s.enter(1)
		m.finish([]*movingClient{s, p}, map[*movingClient]int{s: 1, p: 0}, s, []*movingClient{p})
		s.all(p)
	}
}

// A session is given up once the store of its new home has it: that node may end at any moment, and has to know it
// then.
func TestNewHomeEndsInMove(t *testing.T) {
	for _, known := range []bool{false, true} {
		t.Run(fmt.Sprint("route known=", known), func(t *testing.T) {
			m := newTestCluster(t, 3)
			s, q := m.movingClient("s"), m.movingClient("q")
			if !s.enter(0) || !q.enter(1) {
				t.Fatal("clients were not let in")
			}
			s.subscribe("x", 1)
			if known { // else other nodes are told of the route, and that waits for the store
				q.subscribe("x", 1)
			}
			m.quiesce()
			s.ask(1)
			for range 300 { // the new home commits nothing
				for i, w := range m.nodes {
					if i != 1 {
						w.commit()
					}
					for j := range m.nodes {
						m.carry(i, j, 1<<20)
					}
				}
				time.Sleep(200 * time.Microsecond)
			}
			m.crash(1, 0)
			m.quiesce()
			m.back(1)
			if !s.enter(2) || !s.present {
				t.Errorf("code %v, session present %v, want the session", s.code, s.present)
			}
		})
	}
}

// A node whose question was lost asks again, and may get the session while another, at which the client is meanwhile,
// takes it: that one looks where it has gone.
func TestSessionGoesToNodeBefore(t *testing.T) {
	m := newTestCluster(t, 3)
	s := m.movingClient("s")
	s.enter(0)
	s.subscribe("x", 1)
	m.quiesce()
	var asked atomic.Int32
	second, given := make(chan struct{}), make(chan struct{})
	give := sync.OnceFunc(func() { close(given) })
	m.intercept(func(node string, call func() (engine.MoveResult, error)) (engine.MoveResult, error) {
		if node == "n2" {
			if asked.CompareAndSwap(1, 2) { // the client's second node is first to ask, and last to be answered
				close(second)
				<-given
			}
			return call()
		}
		if asked.CompareAndSwap(0, 1) {
			return engine.MoveResult{}, errors.New("lost")
		}
		<-second
		defer give()
		return call()
	})
	if s.enter(1) {
		t.Fatal("the client was let in by a node that does not know whether it has its session")
	}
	m.pass(1100 * time.Millisecond) // it asks again
	if !s.enter(2) || !s.present {
		t.Errorf("let in %t, with its session %t", s.code == packet.Success, s.present)
	}
}

// The registry may name a home from before, which sends the client to a node that has had its session since and has
// given it away: that node knows where it has gone.
func TestSessionHasGoneOn(t *testing.T) {
	m := newTestCluster(t, 4)
	s := m.movingClient("s")
	s.enter(0)
	s.subscribe("x", 1)
	m.quiesce()
	for i := range 3 { // as it makes no cuts, stubs stay
		m.cut(3, i)
	}
	m.books.mu.Lock()
	first := m.books.rows["s"]
	m.books.mu.Unlock()
	if !s.enter(1) || !s.enter(2) {
		t.Fatal("the client was not let in")
	}
	m.books.mu.Lock()
	m.books.rows["s"] = first
	m.books.mu.Unlock()
	if !s.enter(1) || !s.present {
		t.Errorf("let in %t, with its session %t", s.code == packet.Success, s.present)
	}
}

// A session that is not where the registry says is searched for on all nodes. Where one of them is away that could have
// it, who waits for homes does not get another.
func TestSearchForSession(t *testing.T) {
	m := newTestCluster(t, 3)
	s := m.movingClient("s")
	if !s.enter(1) {
		t.Fatal("the client was not let in")
	}
	astray := func(node string) {
		m.books.mu.Lock()
		defer m.books.mu.Unlock()
		r := m.books.rows["s"]
		r.node = node
		m.books.rows["s"] = r
	}
	astray("n2")
	if !s.enter(0) || !s.present {
		t.Fatalf("code %v, session present %v, want that of the node that is not named", s.code, s.present)
	}
	m.atRest()
	astray("n2")
	if !s.enter(2) || !s.present {
		t.Fatalf("code %v, session present %v, want that of another node than this, which is named", s.code, s.present)
	}
	if !s.enter(0) || !s.present {
		t.Fatalf("code %v, session present %v", s.code, s.present)
	}
	m.atRest()
	astray("n2")
	m.crash(0, 0)
	m.nodes[1].e.SetWaitHome(time.Minute)
	if s.enter(1) || s.code != packet.ServerUnavailable {
		t.Errorf("code %v while the node that has the session is away, want 0x88", s.code)
	}
	m.back(0)
	if !s.enter(1) || !s.present {
		t.Errorf("code %v, session present %v after the node is back", s.code, s.present)
	}
	m.atRest()
	astray("n2")
	m.crash(1, 0)
	m.nodes[0].e.SetWaitHome(0)
	if !s.enter(0) || s.present {
		t.Errorf("code %v, session present %v, want a new session where no home is waited for", s.code, s.present)
	}
	m.back(1)
}

// The registry would otherwise discard the old session later, and report its messages as lost.
func TestCleanStartSearchesBeyondPresumedHolder(t *testing.T) {
	m := newTestCluster(t, 3)
	s := m.movingClient("s")
	if !s.enter(1) {
		t.Fatalf("got code %v", s.code)
	}
	m.atRest()
	m.books.mu.Lock()
	m.books.rows["s"] = entry{node: "n2", f: engine.Fence{Count: 1}}
	m.books.mu.Unlock()
	if !s.enter(0, func(p *packet.Connect) { p.CleanStart = true }) {
		t.Fatalf("got code %v for the clean start", s.code)
	}
	if _, n := m.nodes[1].e.Sessions(0, 0); n != 0 {
		t.Error("the old session still exists")
	}
}

// A move that never ends postpones only the will that it has copied, and not that of the client's next connection.
func TestWillAfterAbandonedMove(t *testing.T) {
	m := newTestCluster(t, 3)
	s, heir := m.movingClient("s"), m.movingClient("heir")
	withWill := func(p *packet.Connect) {
		p.Will = &packet.Will{Topic: "wills/s", Payload: []byte("gone"), QoS: 1, Delay: 2}
	}
	if !s.enter(0, withWill) || !heir.enter(2) {
		t.Fatal("clients were not let in")
	}
	heir.subscribe("wills/s", 1)
	m.quiesce()
	s.giveUp()
	m.intercept(func(string, func() (engine.MoveResult, error)) (engine.MoveResult, error) {
		return engine.MoveResult{}, context.DeadlineExceeded
	})
	done := make(chan error, 1)
	go func() { done <- m.nodes[1].e.Adopt(context.Background(), "s", "n0") }()
	m.until("the end of the adoption", func() bool { return len(done) > 0 })
	if !s.enter(0, withWill) {
		t.Fatalf("got code %v", s.code)
	}
	s.giveUp()
	for range 30 {
		m.pass(100 * time.Millisecond)
		heir.work()
	}
	if len(heir.got) != 1 {
		t.Errorf("the will came %d times, want once", len(heir.got))
	}
}

// A will whose delay is over while its session is on its way to another node is published once.
func TestWillInMove(t *testing.T) {
	m := newTestCluster(t, 3)
	s, heir := m.movingClient("s"), m.movingClient("heir")
	if !s.enter(0, func(p *packet.Connect) {
		p.Will = &packet.Will{Topic: "wills/s", Payload: []byte("gone"), QoS: 1, Delay: 2}
	}) || !heir.enter(2) {
		t.Fatal("clients were not let in")
	}
	heir.subscribe("wills/s", 1)
	m.quiesce()
	s.giveUp()
	asked, late, done := make(chan struct{}), make(chan struct{}), make(chan error, 1)
	var once sync.Once
	m.intercept(func(_ string, call func() (engine.MoveResult, error)) (engine.MoveResult, error) {
		once.Do(func() { close(asked) })
		<-late
		return call()
	})
	go func() { done <- m.nodes[1].e.Adopt(context.Background(), "s", "n0") }()
	closed := func(c chan struct{}) func() bool {
		return func() bool {
			select {
			case <-c:
				return true
			default:
				return false
			}
		}
	}
	m.until("question for the session", closed(asked))
	for range 30 {
		m.pass(100 * time.Millisecond)
	}
	close(late)
	m.until("adoption", func() bool { return len(done) > 0 })
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	for range 30 {
		m.pass(100 * time.Millisecond)
		heir.work()
	}
	if len(heir.got) != 1 {
		t.Errorf("the will came %d times, want once", len(heir.got))
	}
}

// A node that is to go lets nobody in and ends its connections; another takes its sessions, with what is left of their
// time and their wills. A session whose client is elsewhere meanwhile stays there.
func TestAdopt(t *testing.T) {
	m := newTestCluster(t, 3)
	s, fast, heir, late := m.movingClient("s"), m.movingClient("fast"), m.movingClient("heir"), m.movingClient("late")
	mourned := func(p *packet.Connect) {
		p.Will = &packet.Will{Topic: "wills/s", Payload: []byte("gone"), QoS: 1, Delay: 3000}
	}
	if !s.enter(0, mourned) || !fast.enter(0) || !heir.enter(2) {
		t.Fatal("clients were not let in")
	}
	s.subscribe("from/heir", 2)
	heir.subscribe("wills/s", 1)
	m.quiesce()
	s.giveUp()
	age := func(d time.Duration) { // links do not bear such steps
		m.cut(0, 1)
		m.cut(0, 2)
		m.cut(1, 2)
		m.pass(d)
		m.connect(0, 1)
		m.connect(0, 2)
		m.connect(1, 2)
		m.quiesce()
	}
	age(1000 * time.Second)

	e := m.nodes[0].e
	e.Drain(true)
	if late.enter(0) || late.code != packet.UseAnotherServer {
		t.Errorf("a client was answered %v, want 0x9C", late.code)
	}
	stay, next, err := e.RedirectClients(context.Background(), "")
	if want := []string{"fast", "s"}; err != nil || !slices.Equal(stay, want) || next == "" {
		t.Fatalf("got %q, %q, %v; want %q to stay", stay, next, err, want)
	}
	if stay, next, err = e.RedirectClients(context.Background(), next); err != nil || len(stay) > 0 || next != "" {
		t.Errorf("got %q, %q, %v at the end", stay, next, err)
	}
	fast.work()
	if fast.told != packet.UseAnotherServer {
		t.Errorf("the connection ended with %v, want 0x9C", fast.told)
	}
	if !fast.enter(2) || !fast.present {
		t.Fatalf("code %v, session present %v", fast.code, fast.present)
	}
	heir.publish()
	for _, id := range []string{"s", "fast"} {
		var all sync.WaitGroup
		var err error
		done := make(chan struct{})
		all.Go(func() {
			defer close(done)
			err = m.nodes[1].e.Adopt(context.Background(), id, "n0")
		})
		m.until("adoption", func() bool {
			heir.work()
			fast.work()
			select {
			case <-done:
				return true
			default:
				return false
			}
		})
		all.Wait()
		if err != nil {
			t.Fatalf("%s: %v", id, err)
		}
	}
	for i, want := range []int{0, 1, 2} {
		if _, n := m.nodes[i].e.Sessions(0, 10); n != want {
			t.Errorf("%d sessions at node %d, want %d", n, i, want)
		}
	}
	if fast.f.closed() {
		t.Error("the client that was faster has lost its connection")
	}
	if r, _ := m.books.row("s"); r.node != "n1" || r.p.Will == nil {
		t.Errorf("the registry has %+v, want node n1 and the will", r)
	}
	wills := func() (n int) {
		heir.work()
		for _, x := range heir.got {
			if x == "gone" {
				n++
			}
		}
		return n
	}
	age(1990 * time.Second)
	if wills() != 0 {
		t.Error("the will came before its time")
	}
	age(20 * time.Second)
	m.until("the will", func() bool { return wills() > 0 })
	age(580 * time.Second)
	if _, n := m.nodes[1].e.Sessions(0, 10); n != 1 {
		t.Error("the session has ended before its time")
	}
	age(20 * time.Second)
	if _, n := m.nodes[1].e.Sessions(0, 10); n != 0 {
		t.Error("the session has outlived its time")
	}
	if n := wills(); n != 1 {
		t.Errorf("the will came %d times", n)
	}
	e.Drain(false)
	if !late.enter(0) {
		t.Errorf("a client was answered %v after the drain", late.code)
	}
}

// What came straight goes out no earlier than a crash of the new home leaves it known that it may have.
func TestMoveOpensOnce(t *testing.T) {
	m := newTestCluster(t, 3)
	s, p := m.movingClient("s"), m.movingClient("p")
	if !s.enter(0) || !p.enter(2) {
		t.Fatal("clients were not let in")
	}
	s.subscribe("from/p", 2)
	m.quiesce()
	// The marker of the publisher's node does not reach the old home.
	work := func() (moved bool) {
		for i, w := range m.nodes {
			moved = w.m.Staged() > w.m.Committed() || moved
			w.commit()
			for j := range m.nodes {
				moved = (i != 2 || j != 0) && m.carry(i, j, 1<<20) || moved
			}
		}
		p.work()
		return moved
	}
	s.ask(1)
	testkit.Eventually(t, "CONNACK", func() bool { work(); s.work(); return s.connacked })
	p.publish() // some by way of the old home, some straight
	for p.next < 5 {
		p.publish()
		for work() {
		}
	}
	for range 3 { // now it does, and nothing of it is committed at the new home
		for _, link := range [][2]int{{2, 0}, {0, 2}, {0, 1}, {1, 0}} {
			m.nodes[link[0]].e.Progress()
			m.carry(link[0], link[1], 1<<20)
			if link[0] == 0 {
				m.nodes[0].commit()
			}
		}
	}
	s.work()
	m.crash(1, 0)
	m.back(1)
	if !s.enter(2) || !s.present {
		t.Fatalf("code %v, session present %v", s.code, s.present)
	}
	m.finish([]*movingClient{s, p}, map[*movingClient]int{s: 2, p: 2}, s, []*movingClient{p})
	s.all(p)
}

// Whatever breaks and crashes while a client goes from node to node, messages of QoS 2 come once and in order, to it
// and from it.
func TestMovesUnderFaults(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		m := newTestCluster(t, 3)
		r := rand.New(rand.NewPCG(rapid.Uint64().Draw(t, "seed"), 1))
		s := m.movingClient("s")
		s.enter(0)
		s.subscribe("from/#", 2)
		reader := m.movingClient("reader")
		reader.enter(1)
		reader.subscribe("from/s", 2)
		m.quiesce()
		pubs := []*movingClient{m.movingClient("p0"), m.movingClient("p1"), m.movingClient("p2")}
		at := map[*movingClient]int{s: 0, reader: 1}
		for i, p := range pubs {
			p.enter(i)
			at[p] = i
		}
		clients := append([]*movingClient{s, reader}, pubs...)
		for range rapid.IntRange(20, 150).Draw(t, "steps") {
			switch k := r.IntN(40); {
			case k < 12:
				if p := pubs[r.IntN(3)]; len(p.open) < 20 {
					p.publish()
				}
			case k < 14 && len(s.open) < 10:
				s.publish()
			case k < 22:
				i := r.IntN(3)
				m.carry(i, (i+1+r.IntN(2))%3, 1+r.IntN(400))
			case k < 26:
				w := m.nodes[r.IntN(3)]
				w.commit()
			case k < 32:
				clients[r.IntN(len(clients))].work()
			case k < 36:
				at[s] = r.IntN(3)
				s.enter(at[s])
			case k < 38:
				i := r.IntN(3)
				m.connect(i, (i+1)%3)
			case k == 38:
				i := r.IntN(3)
				m.crash(i, r.IntN(4))
				m.back(i)
				for _, c := range clients {
					if at[c] == i {
						c.enter(i)
					}
				}
			}
		}
		m.finish(clients, at, s, append(pubs, s))
		for _, p := range append(pubs, s) {
			if len(p.open) > 0 {
				t.Fatalf("%s has %d publications open", p.id, len(p.open))
			}
			s.all(p)
		}
		reader.all(s)
		m.homes(at)
	})
}

// A client that does not wait for its session to move finds it at the next node all the same.
func TestMoveForClientThatGivesUp(t *testing.T) {
	m := newTestCluster(t, 3)
	s, p := m.movingClient("s"), m.movingClient("p")
	if !s.enter(0) || !p.enter(0) {
		t.Fatal("clients were not let in")
	}
	s.subscribe("from/p", 2)
	m.quiesce()
	s.giveUp()
	for range 20 {
		p.publish()
	}
	m.quiesce()
	s.ask(1)
	m.until("start of the move", func() bool { // a CONNECT that is abandoned earlier moves nothing
		_, come := m.nodes[1].e.Sessions(0, 10)
		return come == 1
	})
	s.giveUp()
	m.until("move of the session", func() bool {
		p.work()
		_, left := m.nodes[0].e.Sessions(0, 10)
		_, come := m.nodes[1].e.Sessions(0, 10)
		return left == 1 && come == 1
	})
	m.atRest() // and the node before knows nothing of it
	if !s.enter(2) || !s.present {
		t.Fatalf("code %v, session present %v, want its session", s.code, s.present)
	}
	m.finish([]*movingClient{s, p}, map[*movingClient]int{s: 2, p: 0}, s, []*movingClient{p})
	s.all(p)
}

// A node dies while its client has much in flight, and the client goes elsewhere at once.
func TestMoveBehindCrash(t *testing.T) {
	testkit.SkipRaceInMergeCheck(t)
	rapid.Check(t, func(t *rapid.T) {
		m := newTestCluster(t, 3)
		r := rand.New(rand.NewPCG(rapid.Uint64().Draw(t, "seed"), 3))
		s, p := m.movingClient("s"), m.movingClient("p")
		p.mixed = true
		at := map[*movingClient]int{s: 0, p: 2}
		clients := []*movingClient{s, p}
		for _, c := range clients {
			c.enter(at[c])
		}
		s.subscribe("from/#", 2)
		m.quiesce()
		for range rapid.IntRange(1, 6).Draw(t, "moves") {
			for range r.IntN(300) {
				switch k := r.IntN(12); {
				case k < 6 && len(p.open) < 90:
					p.publish()
				case k < 8:
					m.carry(2, at[s], 1+r.IntN(2000))
					m.carry(at[s], 2, 1+r.IntN(2000))
				case k < 9:
					m.nodes[2].commit()
				case k < 10:
					m.nodes[at[s]].commit()
				case k < 11:
					s.work()
				default:
					p.work()
				}
			}
			if i := at[s]; r.IntN(4) > 0 {
				m.crash(i, r.IntN(4))
				m.back(i)
			}
			at[s] = r.IntN(2)
			s.enter(at[s])
		}
		m.finish(clients, at, s, []*movingClient{p})
		s.all(p)
		m.homes(at)
	})
}

// A session goes on from its new home to another while a node has not heard of the first move yet: what is published
// there comes once and in order, whichever link comes back first.
func TestMovesWhileNodeIsAway(t *testing.T) {
	testkit.SkipRaceInMergeCheck(t)
	rapid.Check(t, func(t *rapid.T) {
		const away = 3
		m := newTestCluster(t, 4)
		r := rand.New(rand.NewPCG(rapid.Uint64().Draw(t, "seed"), 2))
		s, p, q := m.movingClient("s"), m.movingClient("p"), m.movingClient("q")
		at := map[*movingClient]int{s: 0, p: away, q: 1}
		clients := []*movingClient{s, p, q}
		for _, c := range clients {
			c.enter(at[c])
		}
		s.subscribe("from/#", 2)
		m.quiesce()
		var down []int
		for i := range away {
			if r.IntN(3) > 0 {
				m.cut(away, i)
				down = append(down, i)
			}
		}
		r.Shuffle(len(down), func(i, j int) { down[i], down[j] = down[j], down[i] })
		crashes := rapid.Bool().Draw(t, "crashes")
		for moves := 0; moves < 3 || len(down) > 0; {
			switch k := r.IntN(20); {
			case k < 6 && len(p.open) < 20:
				p.publish()
			case k < 8 && len(q.open) < 20:
				q.publish()
			case k < 12:
				m.carry(r.IntN(4), r.IntN(4), 1+r.IntN(400))
			case k < 14:
				for _, c := range clients {
					c.work()
				}
			case k < 15:
				m.nodes[r.IntN(4)].commit()
			case k < 17 && moves < 4:
				moves++
				at[s] = (at[s] + 1 + r.IntN(2)) % away
				s.try(at[s])
			case k < 18 && moves > 1 && len(down) > 0:
				m.connect(away, down[0])
				down = down[1:]
			case k == 18 && crashes:
				i := r.IntN(away)
				m.crash(i, r.IntN(4))
				m.begin(i)
				for j := range m.nodes {
					if j != i && (j != away || !slices.Contains(down, i)) {
						m.connect(i, j)
					}
				}
				for _, c := range clients {
					if at[c] == i {
						c.try(i)
					}
				}
			}
		}
		m.finish(clients, at, s, []*movingClient{p, q})
		s.all(p)
		s.all(q)
		m.homes(at)
	})
}

// A client that has not been given all retained messages of its subscription yet gets the rest wherever it goes, and
// each of them once.
func TestMoveOwesRetained(t *testing.T) {
	testkit.SkipRaceInMergeCheck(t)
	rapid.Check(t, func(t *rapid.T) {
		const many = 300
		m := newTestCluster(t, 3)
		for _, w := range m.nodes {
			z, _ := w.e.Zone("external")
			z.MaxQueueLen = 10 // what is given too early is lost
			if err := w.e.SetZone("external", z); err != nil {
				t.Fatal(err)
			}
			// as if they had told each other
			for i := range many {
				w.retain(i, fmt.Sprintf("r:%03d", i), 2)
			}
		}
		s := m.movingClient("s")
		at := map[*movingClient]int{s: 0}
		s.enter(0)
		s.subscribe("r/#", 2)
		m.quiesce()
		for range rapid.IntRange(1, 6).Draw(t, "moves") {
			for range rapid.IntRange(0, 60).Draw(t, "rounds") {
				s.work()
				m.work()
			}
			if rapid.IntRange(0, 3).Draw(t, "crash") == 0 {
				m.crash(at[s], rapid.IntRange(0, 4).Draw(t, "more"))
				m.back(at[s])
			}
			at[s] = rapid.IntRange(0, 2).Draw(t, "node")
			s.enter(at[s])
		}
		m.finish([]*movingClient{s}, at, s, nil)
		m.until("every retained message", func() bool { s.work(); return len(s.got) >= many })
		m.quiesce()
		s.work()
		slices.Sort(s.got)
		for i := range max(many, len(s.got)) {
			if want := fmt.Sprintf("r:%03d", i); i >= many || s.got[i] != want {
				t.Fatalf("%d messages, the %d. is %q, want %q", len(s.got), i, s.got[min(i, len(s.got)-1)], want)
			}
		}
	})
}

// Two nodes drop their links to one that has left at different times. A client that moves between them meanwhile waits.
func TestMoveWhileNodesDisagree(t *testing.T) {
	m := newTestCluster(t, 2)
	s := m.movingClient("s")
	s.enter(0)
	s.subscribe("x", 1)
	m.quiesce()
	var tries atomic.Int32
	m.intercept(func(_ string, call func() (engine.MoveResult, error)) (engine.MoveResult, error) {
		if tries.Add(1) <= 5 {
			return engine.MoveResult{}, nil
		}
		return call()
	})
	if !s.enter(1) || !s.present {
		t.Errorf("let in %t, with its session %t", s.code == packet.Success, s.present)
	}
}

// An arrival whose old home can never be asked again does not keep out a client whose session a later claim has taken.
func TestUnsureArrivalIsOvertaken(t *testing.T) {
	m := newTestCluster(t, 3)
	s, p := m.movingClient("s"), m.movingClient("p")
	s.enter(0)
	p.enter(2)
	s.subscribe("from/p", 2)
	m.quiesce()
	m.intercept(func(string, func() (engine.MoveResult, error)) (engine.MoveResult, error) {
		return engine.MoveResult{}, context.DeadlineExceeded
	})
	if s.enter(1) {
		t.Fatal("the client was let in without its session")
	}
	m.intercept(nil)
	if !s.enter(2) {
		t.Fatal("the client was not let in")
	}
	m.quiesce()
	m.crash(0, 0)
	p.publish()
	if !s.enter(1) || !s.present {
		t.Fatalf("code %v, session present %v", s.code, s.present)
	}
	p.publish()
	m.back(0)
	m.finish([]*movingClient{s, p}, map[*movingClient]int{s: 1, p: 2}, s, []*movingClient{p})
	s.all(p)
}

// The old home dies before it answers, and is taken out of the cluster: the arrival ends, and the client comes in.
func TestUnsureArrivalFromRemovedNode(t *testing.T) {
	m := newTestCluster(t, 3)
	s := m.movingClient("s")
	s.enter(0)
	m.quiesce()
	m.intercept(func(string, func() (engine.MoveResult, error)) (engine.MoveResult, error) {
		return engine.MoveResult{}, context.DeadlineExceeded
	})
	if s.enter(1) {
		t.Fatal("the client was let in without its session")
	}
	m.crash(0, 0)
	m.books.mu.Lock()
	m.books.lost["n0"] = true
	m.books.mu.Unlock()
	if s.enter(1) {
		t.Fatal("the client was let in while its home may come back")
	}
	for _, w := range m.nodes[1:] {
		w.e.DropLink("n0")
	}
	if !s.enter(1) || s.present {
		t.Fatalf("code %v, session present %v", s.code, s.present)
	}
}

// An earlier attempt of the client, or an adoption, may bring the session here while a move is under way.
func TestOverlappingArrivalIsNoQuota(t *testing.T) {
	m := newTestCluster(t, 2)
	m.movingClient("s").enter(0)
	if got := packet.ReasonCode(m.nodes[0].e.InstallArrival("s")); got != packet.ServerUnavailable {
		t.Errorf("got %v, want %v", got, packet.ServerUnavailable)
	}
}
