package node_test

import (
	"fmt"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// The row of a connection has its traffic, by the names that scripts for EMQ X read.
func TestTrafficOfConnection(t *testing.T) {
	t.Parallel()
	n := start(t, nil)
	c := connect(t, n, "pump")
	c.subscribe(t, "a", 1)
	for range 3 {
		c.publish(t, "a", 1, false, "12345")
		c.want(t, "a", "12345")
	}
	// A write is counted when it returns, which may be after the client has read it.
	testkit.Retry(t, func() error {
		rows, ok := expect(t, n, 200, "GET", "/api/v3/connections/pump", nil).([]any)
		if !ok || len(rows) != 1 {
			t.Fatalf("got %v", rows)
		}
		row := rows[0].(map[string]any)
		for member, least := range map[string]float64{
			"recv_oct": 50, "recv_cnt": 5, "recv_pkt": 5, "recv_msg": 3, "send_oct": 50, "send_cnt": 5, "send_pkt": 5, "send_msg": 3,
			"send_pend": 0, "mailbox_len": 0, "heap_size": 0, "reductions": 0,
		} {
			if got, ok := row[member].(float64); !ok || got < least || got > 20*least {
				return fmt.Errorf("%s: got %v, want %g or a little more", member, row[member], least)
			}
		}
		return nil
	})
}
