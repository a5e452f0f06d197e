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
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/load"
)

// metadata are clients that write and read bans through all nodes: some bans are registers, whose history has to be that of one
// copy, others are made once and have to be there from then on. Reads that are marked stale promise nothing. There are other registers
// every few seconds, so that each history is short enough to be decided.
type metadata struct {
	nodes  []*node
	ledger *load.Ledger
	seed   uint64
	zero   time.Time

	mu          sync.Mutex
	history     []porcupine.Operation
	made        map[string]bool // bans whose creation was answered with success
	written     int             // values of registers
	known       int             // operations that were answered
	stale       int             // reads that were marked
	unavailable int             // writes answered with 503
}

const (
	registers        = 3
	registerLifetime = 5 * time.Second       // for which there are these registers
	metaPause        = 40 * time.Millisecond // of each client between two operations
	metaClients      = 4                     // clients
	maxCreatedBans   = 8000                  // bans that are made once at the most: a read gets 10 000 rows, the registers among them
)

// register is the input of an operation.
type register struct {
	key   int
	write bool
	value int
	at    string // node
}

// registerModel is a set of registers.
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

// open is when a write returns of which nobody knows whether it was done.
const open = int64(24 * time.Hour)

// decidable gives a history without the writes that are open and were never read. It is that of one copy if and only if the whole one is: such a
// write may never have been done, and if it was, nobody looked between it and the next. With all of them there are too many orders to try, when
// no node answers for some seconds.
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
func ban(n *node, who, text string) (answer, error) {
	return n.call("POST", "/api/v3/banned", map[string]any{"who": who, "as": "client_id", "reason": "a test", "desc": text, "until": 4102444800})
}

// bans reads all of them through a node, with their texts.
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

// run is one client.
func (m *metadata) run(ctx context.Context, client int) {
	rng := rand.New(rand.NewPCG(m.seed, uint64(1000+client)))
	for n := 0; ctx.Err() == nil; n++ {
		at := m.nodes[rng.IntN(len(m.nodes))]
		m.mu.Lock()
		room := len(m.made) < maxCreatedBans
		m.mu.Unlock()
		if n%4 == 3 && room {
			m.create(fmt.Sprintf("made-%d-%d", client, n), at, m.nodes[rng.IntN(len(m.nodes))])
		} else {
			m.operate(client, register{key: int(time.Since(m.zero)/registerLifetime)*registers + rng.IntN(registers), write: rng.IntN(2) == 0}, at)
		}
		select {
		case <-ctx.Done():
		case <-time.After(metaPause):
		}
	}
}

// operate writes or reads a register.
func (m *metadata) operate(client int, in register, at *node) {
	in.at = at.name
	if in.write {
		m.mu.Lock()
		m.written++
		in.value = m.written
		m.mu.Unlock()
	}
	o := porcupine.Operation{ClientId: client, Input: in, Call: int64(time.Since(m.zero))}
	if in.write {
		a, err := ban(at, registerName(in.key), strconv.Itoa(in.value))
		o.Return = int64(time.Since(m.zero))
		m.mu.Lock()
		defer m.mu.Unlock()
		switch {
		case err == errDown: // was not asked
			return
		case err == nil && a.status/100 == 2:
			m.known++
		default: // it may have been done, be done now, later or never
			o.Return = open
			if err == nil {
				m.refused(at, a)
			}
		}
		m.history = append(m.history, o)
		return
	}
	all, stale, err := bans(at)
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
	if text := all[registerName(in.key)]; text != "" { // it was not written before
		if v, err = strconv.Atoi(text); err != nil {
			m.ledger.Broken("%s: register %d is %q", at.name, in.key, text)
			return
		}
	}
	o.Output = v
	m.known++
	m.history = append(m.history, o)
}

// refused notes a write that was refused: by want of a majority, and by nothing else. m.mu is held.
func (m *metadata) refused(at *node, a answer) {
	if a.status != http.StatusServiceUnavailable {
		m.ledger.Broken("%s: a write was answered with %d %s", at.name, a.status, a.body)
		return
	}
	m.unavailable++
	if a.header.Get("Retry-After") == "" {
		m.ledger.Broken("%s: 503 without Retry-After", at.name)
	}
}

// create makes a ban through one node, and looks for it through another as soon as that is answered.
func (m *metadata) create(who string, at, through *node) {
	a, err := ban(at, who, "made")
	if err != nil {
		return
	}
	if a.status/100 != 2 {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.refused(at, a)
		return
	}
	m.mu.Lock()
	m.made[who] = true
	m.known++
	m.mu.Unlock()
	if all, stale, err := bans(through); err == nil && !stale && all[who] == "" {
		m.ledger.Broken("%s: the ban of %s, answered with %d by %s, is not there", through.name, who, a.status, at.name)
	}
}

// check holds the history against the model, and every node against what was answered. All of them run and are not cut off.
func (m *metadata) check() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if result := porcupine.CheckOperationsTimeout(registerModel, decidable(m.history), time.Minute); result != porcupine.Ok {
		m.ledger.Broken("the history of %d writes and reads of metadata is not that of one copy: %v%s", len(m.history), result, m.describeViolations())
	}
	for _, n := range m.nodes {
		all, stale, err := bans(n)
		if err != nil || stale {
			m.ledger.Broken("%s: metadata cannot be read: stale %t, %v", n.name, stale, err)
			continue
		}
		lost := 0
		for who := range m.made {
			if all[who] == "" {
				lost++
			}
		}
		if lost > 0 {
			m.ledger.Broken("%s: %d of %d bans that were answered with success are lost", n.name, lost, len(m.made))
		}
	}
}

// culprits tells the history of the registers that have none of one copy. m.mu is held.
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

// report says what was done.
func (m *metadata) report() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return fmt.Sprintf("%d metadata operations answered, %d writes refused for want of a majority, %d stale reads", m.known, m.unavailable, m.stale)
}
