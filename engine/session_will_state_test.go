package engine

import (
	"slices"
	"testing"
)

// Only the second lost connection has a fence, which must not affect the order.
func TestRecoveredWillsKeepTheirPlace(t *testing.T) {
	var line waitingWills
	var wills []*will
	for i := range uint64(3) {
		record := &StoredSession{Number: i + 1}
		lost := &lostConnection{client: ClientInfo{ClientID: "c"}, fence: Fence{Epoch: i % 2}, record: record}
		wills = append(wills, &will{clientID: "c", record: record, lost: lost})
		line.enterRecovered(wills[i])
	}
	if line.pending("c") != nil {
		t.Error("a recovered will holds its client up before it is released")
	}
	if line.recoveredBefore(wills[0]) != nil || line.recoveredBefore(wills[2]) != wills[1].lost {
		t.Error("a guest would hand the wills over in another order")
	}
	if got := line.release(wills[1].lost); !slices.Equal(got, wills[:2]) {
		t.Fatalf("%d wills were released, want the first two", len(got))
	}
	live := &will{clientID: "c"}
	line.enter(live)
	line.release(wills[2].lost)
	wills = append(wills, live)
	for i, w := range wills {
		if parked := line.park(w); parked != (i > 0) {
			t.Errorf("will %d is parked: %t", i, parked)
		}
	}
	var order []*will
	for w := wills[0]; w != nil; w = line.leave(w) {
		if w.state() != willDue || line.pending("c") == nil {
			t.Errorf("will %d has its turn in state %d, or its client does not wait", len(order), w.state())
		}
		order = append(order, w)
	}
	if !slices.Equal(order, wills) || len(line.of) != 0 || line.clients.Load() != 0 {
		t.Errorf("the order is %v, want %v; %d lines remain", order, wills, len(line.of))
	}
}
