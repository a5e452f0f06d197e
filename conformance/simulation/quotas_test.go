package simulation

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/load"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// A customer is the tenant of a scenario about quotas. Each of its offline devices has a queue of commands.
type customer struct {
	w      *world
	queued []int // the acknowledged commands of each device
}

const commandSize = 10_000

// newCustomer adds the tenant, and gives it an offline device on each node.
func newCustomer(w *world, quotas ...string) *customer {
	c := &customer{w: w}
	w.command(w.members[0], append([]string{"tenants", "add", tenant}, quotas...)...)
	w.hasTenant = true
	for i, m := range w.members {
		c.queued = append(c.queued, 0)
		w.await(m.String()+" accepts the tenant's device", func() error {
			conn, _, err := c.connect(m, i)
			if err != nil {
				return err
			}
			defer conn.Close()
			return conn.Subscribe(fmt.Sprint("cmd/", i), 1)
		})
	}
	return c
}

func (c *customer) connect(m *machine, device int) (*load.Conn, bool, error) {
	return load.Connect(m.Address(tenantPort), 5, load.Hello{ID: fmt.Sprint("device", device), Login: c.w.login()})
}

// send publishes up to n commands for a device through a node, and returns the first error.
func (c *customer) send(m *machine, device, n int) error {
	conn, _, err := load.Connect(m.Address(tenantPort), 5, load.Hello{ID: "backend", Login: c.w.login(), Clean: true})
	if err != nil {
		return err
	}
	defer conn.Close()
	for range n {
		if err := conn.Publish(fmt.Sprint("cmd/", device), fmt.Sprintf("%*d", commandSize, c.queued[device]), false); err != nil {
			return err
		}
		c.queued[device]++
	}
	return nil
}

// flood is send for commands that must all be accepted. Ten of them share a commit, which saves most of the CPU time.
func (c *customer) flood(m *machine, device, n int) {
	socket, err := c.w.dial(m.Address(tenantPort))
	testkit.Must(c.w.t, err)
	conn, err := testclient.Over(socket, packet.Connect{ClientID: "backend", CleanStart: true})
	testkit.Must(c.w.t, err)
	backend := testclient.Run(conn, 0)
	defer backend.Close()
	for batch := range slices.Chunk(make([]func() error, n), 10) {
		for i := range batch {
			batch[i] = backend.Begin(fmt.Sprint("cmd/", device), 1, false, fmt.Sprintf("%*d", commandSize, c.queued[device]))
			c.queued[device]++
		}
		for _, acknowledged := range batch {
			testkit.Must(c.w.t, acknowledged())
		}
	}
}

func (c *customer) usage(m *machine) api.TenantUsage {
	out, err := m.ctl("tenants", "show", tenant, "--json")
	testkit.Must(c.w.t, err)
	var t api.Tenant
	testkit.Must(c.w.t, json.Unmarshal([]byte(out), &t))
	return t.Usage
}

// checkCommands connects all devices to one node, and requires that each gets all of its commands in order.
func (c *customer) checkCommands(m *machine) {
	w := c.w
	w.awaitSettled()
	ctx, cancel := context.WithTimeout(w.ctx, stepTimeout)
	defer cancel()
	for device, n := range c.queued {
		conn, present, err := c.connect(m, device)
		if err != nil || !present {
			w.t.Fatalf("%s refuses device %d, or has no session for it: %v", m, device, err)
		}
		defer conn.Close()
		for next := range n {
			p, err := conn.Await(ctx)
			if err != nil || strings.TrimSpace(string(p.Payload)) != strconv.Itoa(next) {
				w.t.Fatalf("device %d lacks command %d of %d: %v", device, next, n, err)
			}
			testkit.Must(w.t, conn.Acknowledge(p))
		}
	}
	if u := c.usage(m); u.Dropped > 0 {
		w.t.Errorf("%d messages of the tenant were dropped", u.Dropped)
	}
}

// failOver kills a node, and starts it again once its sessions have moved.
func (w *world) failOver(m *machine) { w.suffer((*world).crash, m, 30*time.Second) }

// A tenant that is near its quotas loses nothing and is refused nothing, wherever its sessions move. Its counters never fall.
func TestMovesChangeNothingForATenant(t *testing.T) {
	scopes := [][]string{
		{"--max-storage", "1MB", "--max-sessions", "2", "--max-subscriptions", "1"},
		{"--max-storage", "3MB", "--max-sessions", "4", "--max-subscriptions", "3", "--scope", "cluster"},
	}
	for i := range max(*scenarios/2, 2) {
		seed := *firstSeed + i
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			simulate(t, seed, func(w *world) {
				c := newCustomer(w, scopes[seed%2]...)
				for device, m := range w.members {
					testkit.Must(w.t, c.send(m, device, 70))
					time.Sleep(time.Second) // the next node learns that the back end has left
				}
				for _, step := range []step{(*world).drain, pick(w.random, []step{(*world).failOver, (*world).restart, (*world).exchange})} {
					before := c.usage(w.members[0]).MessagesIn
					step(w, pick(w.random, w.members))
					w.awaitSettled()
					if after := c.usage(w.members[0]).MessagesIn; before != 210 || after != before {
						w.t.Errorf("the tenant's 210 messages were counted as %d, and then as %d", before, after)
					}
					time.Sleep(10 * time.Second)
				}
				c.checkCommands(pick(w.random, w.members))
			})
		})
	}
}

// The messages for a node that is restarting count for their tenant's quota, and other clients can still reach that node.
func TestFloodForARestartingNode(t *testing.T) {
	simulate(t, *firstSeed, func(w *world) {
		c, m := newCustomer(w, "--max-storage", "1MB", "--when-full", "refuse"), w.members[2]
		w.awaitSafeToStop(m)
		defer w.disturb(planned, m)()
		m.Stop()
		if err := c.send(w.members[0], 2, 300); err == nil || c.queued[2] < 50 || c.queued[2] > 100 {
			w.t.Errorf("%d messages of 10 KB were acknowledged with a quota of 1 MB: %v", c.queued[2], err)
		}
		testkit.Must(w.t, w.devices.checkServes(w.members[0]))
		w.bringUpWith(m, 0)
		c.checkCommands(m)
	})
}

// loseNodeWithoutRoom loses a node whose queue fits on no other node, and calls then.
func loseNodeWithoutRoom(t *testing.T, then func(w *world, c *customer)) {
	simulateWith(t, *firstSeed, plainMix(map[string]string{"store.max_bytes": "24MB", "store.queue_memory": "1MB"}), func(w *world) {
		c, lost := newCustomer(w), w.members[2]
		for device, m := range w.members {
			c.flood(m, device, 1000)
		}
		time.Sleep(5 * time.Second)
		defer w.beginFault(outage, lost, "lost, and no node has room for its queue", func() {})()
		lost.kill()
		w.await("an alarm says where room is missing", func() error {
			for _, m := range without(w.members, lost) {
				for _, a := range m.Process.Node.Load().Engine().Alarms().List() {
					if a.ID == "adoption_unfinished" && strings.Contains(a.Summary, " MB for copying") {
						return nil
					}
				}
			}
			return errors.New("no node has one")
		})
		w.command(w.members[0], "cluster", "force-leave", lost.Name)
		w.forget(lost)
		then(w, c)
	})
}

// The missing room is reported, and blocks no tenant. The adoption ends when a node with room is there.
func TestAdoptionFinishesOnceThereIsRoom(t *testing.T) {
	loseNodeWithoutRoom(t, func(w *world, c *customer) {
		m := w.members[0]
		w.command(m, "tenants", "add", "bolt")
		w.command(m, "tenants", "delete", "bolt")
		w.await("the other tenant is deleted", func() error {
			if out, err := m.ctl("tenants", "list"); err != nil || strings.Contains(out, "bolt") {
				return fmt.Errorf("the tenants are %q (%v)", out, err)
			}
			return nil
		})
		w.addSeeded(0)
		c.checkCommands(m)
	})
}

// Under a flood, no node ever has room. The lost node's queue then stays in its guest, and no other queue pays for it.
func TestAdoptionDropsNothingDuringAFlood(t *testing.T) {
	loseNodeWithoutRoom(t, func(w *world, c *customer) {
		sent := 0
		for ; sent < 1000; time.Sleep(time.Second) {
			for device, m := range w.members {
				c.flood(m, device, 50)
				sent += 50
			}
		}
		dropped := int(c.usage(w.members[0]).Dropped)
		w.t.Logf("%d more messages were sent, and %d dropped", sent, dropped)
		if dropped == 0 || dropped > sent {
			w.t.Errorf("%d new messages have caused %d drops, want some, but no more than were sent", sent, dropped)
		}
		w.addSeeded(0)
	})
}
