//go:build linux

package cluster

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/load"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// metadata runs clients that write and read bans through all nodes. Some bans serve as registers, whose history must be
// linearizable. The others are created once and must exist from then on. Reads that are marked as stale are not
// checked. The registers are replaced every few seconds, to keep each history short enough to check.
type metadata struct {
	nodes   []*node
	ledger  *load.Ledger
	seed    uint64
	zero    time.Time
	lookups atomic.Int64

	mu          sync.Mutex
	history     []porcupine.Operation
	made        map[string]bool // bans that were created successfully
	written     int             // last value written to a register
	known       int             // operations with a known result
	reads       int             // the reads among them
	stale       int             // reads that were marked as stale
	unavailable int             // writes answered with 503
}

const (
	registers        = 3
	registerLifetime = 5 * time.Second       // how long a set of registers is used
	metaPause        = 40 * time.Millisecond // pause between two operations of a client
	metaClients      = 4                     // number of clients
	listEvery        = 50                    // lookups
	maxCreatedBans   = 8000                  // leaves room for the registers in a page of 10,000 bans
)

// register is the input of an operation.
type register struct {
	key   int
	write bool
	value int
	at    string // name of the node that was called
}

// registerModel is the sequential specification of a set of registers.
var registerModel = porcupine.Model{
	Partition: func(history []porcupine.Operation) [][]porcupine.Operation {
		parts := map[int][]porcupine.Operation{}
		for _, o := range history {
			k := o.Input.(register).key
			parts[k] = append(parts[k], o)
		}
		return slices.Collect(maps.Values(parts))
	},
	Init: func() any { return 0 },
	Step: func(state, input, output any) (bool, any) {
		in := input.(register)
		if in.write {
			return true, in.value
		}
		return output.(int) == state.(int), state
	},
	DescribeOperation: func(input, output any) string {
		if in := input.(register); in.write {
			return fmt.Sprint("write ", in.value)
		}
		return fmt.Sprint("read ", output)
	},
}

// open is the return time of a write whose outcome is unknown.
const open = int64(24 * time.Hour)

// decidable removes the writes whose outcome is unknown and whose value was never read. This does not change whether
// the history is linearizable: such a write may never have happened, and if it did, nothing observed it. Without this
// step, a few seconds of outage leave too many orders to search.
func decidable(history []porcupine.Operation) []porcupine.Operation {
	read := map[register]bool{}
	for _, o := range history {
		if in := o.Input.(register); !in.write {
			read[register{key: in.key, value: o.Output.(int)}] = true
		}
	}
	return slices.DeleteFunc(slices.Clone(history), func(o porcupine.Operation) bool {
		in := o.Input.(register)
		return in.write && o.Return == open && !read[register{key: in.key, value: in.value}]
	})
}

func newMetadata(nodes []*node, ledger *load.Ledger, seed uint64) *metadata {
	return &metadata{nodes: nodes, ledger: ledger, seed: seed, zero: time.Now(), made: map[string]bool{}}
}

func registerName(key int) string { return fmt.Sprint("register-", key) }

// ban writes a ban through a node.
func ban(n *node, who, text string) (testkit.Response, error) {
	return n.call("POST", "/api/v3/banned", map[string]any{"who": who, "as": "client_id", "reason": text, "desc": text, "until": 4102444800})
}

// bans returns all bans and their descriptions, as read through n.
func bans(n *node) (all map[string]string, stale bool, err error) {
	var page struct {
		Items []struct{ Who, Desc string }
	}
	stale, err = n.get("/api/v3/banned?_page=1&_limit=10000", &page)
	all = map[string]string{}
	for _, x := range page.Items {
		all[x.Who] = x.Desc
	}
	return all, stale, err
}

// lookUp returns the text of one ban, or "". Only some calls read the whole list, which soon has thousands of rows.
func (m *metadata) lookUp(n *node, who string) (text string, stale bool, err error) {
	if m.lookups.Add(1)%listEvery == 1 {
		all, stale, err := bans(n)
		return all[who], stale, err
	}
	var page struct{ Data []struct{ Reason string } }
	stale, err = n.get("/api/v5/banned?clientid="+who, &page)
	if len(page.Data) > 0 {
		text = page.Data[0].Reason
	}
	return text, stale, err
}

// run is the main loop of one client.
func (m *metadata) run(ctx context.Context, client int) {
	rng := rand.New(rand.NewPCG(m.seed, uint64(1000+client)))
	for n := 0; ctx.Err() == nil; n++ {
		at := m.nodes[rng.IntN(len(m.nodes))]
		m.mu.Lock()
		room := len(m.made) < maxCreatedBans
		m.mu.Unlock()
		key := int(time.Since(m.zero)/registerLifetime)*registers + rng.IntN(registers)
		switch {
		case n%4 == 3 && room:
			m.create(fmt.Sprintf("made-%d-%d", client, n), at, m.nodes[rng.IntN(len(m.nodes))])
		case rng.IntN(2) == 0:
			m.write(client, key, at)
		default:
			m.read(client, key, at)
		}
		select {
		case <-ctx.Done():
		case <-time.After(metaPause):
		}
	}
}

// write writes the next value to a register. The write enters the history before it is sent, because a read of its value can
// be recorded, and the history checked, before it returns.
func (m *metadata) write(client, key int, at *node) {
	m.mu.Lock()
	m.written++
	in, i := register{key: key, write: true, value: m.written, at: at.Name}, len(m.history)
	m.history = append(m.history, porcupine.Operation{ClientId: client, Input: in, Call: int64(time.Since(m.zero)), Return: open})
	m.mu.Unlock()
	a, err := ban(at, registerName(key), strconv.Itoa(in.value))
	returned := int64(time.Since(m.zero))
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case err != nil: // the write may take effect at any later time, or never
	case a.Status/100 == 2:
		m.history[i].Return = returned
		m.known++
	default:
		m.refused(at, a)
	}
}

// read reads a register.
func (m *metadata) read(client, key int, at *node) {
	o := porcupine.Operation{ClientId: client, Input: register{key: key, at: at.Name}, Call: int64(time.Since(m.zero))}
	text, stale, err := m.lookUp(at, registerName(key))
	o.Return = int64(time.Since(m.zero))
	m.mu.Lock()
	defer m.mu.Unlock()
	if stale {
		m.stale++
	}
	if err != nil || stale {
		return
	}
	v := 0
	if text != "" { // an unwritten register reads as 0
		if v, err = strconv.Atoi(text); err != nil {
			m.ledger.Broken("%s: register %d is %q", at.Name, key, text)
			return
		}
	}
	o.Output = v
	m.known++
	m.reads++
	m.history = append(m.history, o)
}

// refused counts a rejected write. The only acceptable rejection is 503 with Retry-After, for a missing quorum. m.mu is
// held.
func (m *metadata) refused(at *node, a testkit.Response) {
	if a.Status != http.StatusServiceUnavailable {
		m.ledger.Broken("%s: a write was answered with %d %s", at.Name, a.Status, a.Body)
		return
	}
	m.unavailable++
	if a.Header.Get("Retry-After") == "" {
		m.ledger.Broken("%s: 503 without Retry-After", at.Name)
	}
}

// create creates a ban through one node and checks that another node returns it immediately.
func (m *metadata) create(who string, at, through *node) {
	a, err := ban(at, who, "made")
	if err != nil {
		return
	}
	if a.Status/100 != 2 {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.refused(at, a)
		return
	}
	m.mu.Lock()
	m.made[who] = true
	m.known++
	m.mu.Unlock()
	if text, stale, err := m.lookUp(through, who); err == nil && !stale && text == "" {
		m.ledger.Broken("%s: the ban of %s, answered with %d by %s, is missing", through.Name, who, a.Status, at.Name)
	}
}

// check verifies that the history is linearizable and that every node has every created ban. All nodes must be running
// and connected.
func (m *metadata) check() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.reads < m.known/10 {
		m.ledger.Broken("only %d of %d answered operations are reads, so the history proves little", m.reads, m.known)
	}
	if result := porcupine.CheckOperationsTimeout(registerModel, decidable(m.history), time.Minute); result != porcupine.Ok {
		m.ledger.Broken("the history of %d writes and reads of metadata is not linearizable: %v%s", len(m.history), result, m.describeViolations())
	}
	for _, n := range m.nodes {
		all, stale, err := bans(n)
		if err != nil || stale {
			m.ledger.Broken("%s: metadata cannot be read: stale %t, %v", n.Name, stale, err)
			continue
		}
		lost := 0
		for who := range m.made {
			if all[who] == "" {
				lost++
			}
		}
		if lost > 0 {
			m.ledger.Broken("%s: %d of %d successfully created bans are lost", n.Name, lost, len(m.made))
		}
	}
}

// describeViolations prints the histories of the registers that are not linearizable. m.mu is held.
func (m *metadata) describeViolations() (text string) {
	for _, part := range registerModel.Partition(decidable(m.history)) {
		if porcupine.CheckOperationsTimeout(registerModel, part, time.Minute) == porcupine.Ok {
			continue
		}
		slices.SortFunc(part, func(a, b porcupine.Operation) int { return cmp.Compare(a.Call, b.Call) })
		text += fmt.Sprintf("\n%s:", registerName(part[0].Input.(register).key))
		for _, o := range part {
			text += fmt.Sprintf("\n  %v to %v through %s: %s", time.Duration(o.Call), time.Duration(o.Return), o.Input.(register).at, registerModel.DescribeOperation(o.Input, o.Output))
		}
	}
	return text
}

// report summarizes the operations.
func (m *metadata) report() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return fmt.Sprintf("%d metadata operations answered (%d reads), %d writes refused without a quorum, %d stale reads", m.known, m.reads, m.unavailable, m.stale)
}
