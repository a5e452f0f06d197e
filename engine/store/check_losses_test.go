package store

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/store/storetest"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestLossesAreDescribed(t *testing.T) {
	var intact engine.StoredParts
	for n := range uint64(7) {
		intact.Sessions = append(intact.Sessions, &engine.StoredSession{Number: n + 1, ClientID: fmt.Sprint("c", n+1)})
	}
	for name, tt := range map[string]struct {
		lost        map[uint64]int // by session number
		lostRecords bool
		isTotal     bool
		want        []string // the beginnings of the consequences
	}{
		"no queue":      {},
		"records":       {lostRecords: true, want: []string{"A part of the journal is lost", "A device does not notice"}},
		"whole journal": {lostRecords: true, isTotal: true, want: []string{"The journal is lost"}},
		"two queues":    {lost: map[uint64]int{2: 0, 3: 4}, want: []string{`The damage affects client "c2", client "c3" (4 messages).`}},
		"many queues": {
			lost: map[uint64]int{1: 0, 2: 0, 3: 0, 4: 0, 5: 0, 6: 0, 7: 0},
			want: []string{`The damage affects client "c1", client "c2", client "c3", client "c4", client "c5", and 2 other queues.`},
		},
		"a lost session": {
			lost: map[uint64]int{8: 2},
			want: []string{"The damage affects queues whose names are lost (2 messages).", "A queue whose name is lost"},
		},
	} {
		r := &Report{Damage: []Damage{{}}, Recovery: Recovery{LostRecords: tt.lostRecords}}
		if tt.isTotal {
			r.Damage[0] = lostJournal
		}
		r.addLosses(&intact, tt.lost, nil)
		if !slices.EqualFunc(r.Recovery.Consequences, tt.want, strings.HasPrefix) {
			t.Errorf("%s:\n got %q\nwant %q", name, r.Recovery.Consequences, tt.want)
		}
	}
}

// A delivery is lost with the record of its session, or with that of its message. After PUBREC, it has no message to lose.
func TestCheckCountsLostDeliveries(t *testing.T) {
	f := newFaultFS()
	_, d, err := load(t, f)
	testkit.Must(t, err)
	c := storetest.NewClient()
	d.Start(c)
	d.PutSession(1, &engine.StoredSession{ClientID: "the session"})
	c.Commit(t, d)
	d.PutMessage(1, &engine.Message{Topic: "t", Payload: []byte("the message"), QoS: 1}, false)
	c.Commit(t, d)
	d.PutDelivery(1, &engine.StoredDelivery{Seq: 1, Message: 1, QoS: 1})
	d.PutDelivery(1, &engine.StoredDelivery{Seq: 2, QoS: 2, Recorded: true})
	c.Commit(t, d)
	testkit.Must(t, d.Close())
	for text, want := range map[string]QueueLoss{
		"the session": {"queues whose names are lost", 1},
		"the message": {`client "the session"`, 1},
	} {
		m := f.contents()
		segment := m[m.names()[0]]
		copy(segment[strings.Index(string(segment), text):], "garbage")
		if r, _, err := read(onDisk(t, m)); err != nil || !slices.Equal(r.Queues, []QueueLoss{want}) {
			t.Errorf("without %s: got %+v and %v, want %v", text, r, err, want)
		}
	}
}

func TestOnlyAValidGroupHeaderOfAJournalNamesSuspects(t *testing.T) {
	const seed = 7
	m, _ := small(t)
	segment := m[m.names()[0]]
	var payload []byte // records that change session 1
	for _, group := range groupsOf(t, segment) {
		payload = append(payload, segment[group[0]+groupHeaderSize:group[1]]...)
	}
	for name, tt := range map[string]struct {
		header           groupHeader
		replicated, want bool
	}{
		"journal":              {want: true},
		"log":                  {replicated: true},
		"impossible positions": {header: groupHeader{start: 1, durable: 2}},
	} {
		b := append(make([]byte, groupHeaderSize), payload...)
		tt.header.put(b, seed, payload)
		r := &scan{window: *whole(b), seed: seed, replicated: tt.replicated, state: &replay{suspects: map[uint64]bool{}}}
		if r.suspectSessions(0); r.state.suspects[1] != tt.want {
			t.Errorf("%s: the session is a suspect: %t, want %t", name, !tt.want, tt.want)
		}
	}
}
