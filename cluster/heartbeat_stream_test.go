package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

func TestMemberWithStaleMetadataIsNotConfirmed(t *testing.T) {
	for stopsAt, want := range map[int]error{4: context.DeadlineExceeded, 5: nil} {
		testkit.Bubble(t, func(t *testing.T) {
			conn, member := net.Pipe()
			defer conn.Close()
			go func() {
				for applied := 1; ; applied = min(applied+1, stopsAt) {
					if _, err := member.Read(make([]byte, 1)); err != nil {
						return
					}
					fmt.Fprintf(member, `{"state": {"applied": %d}}`+"\n", applied)
				}
			}()
			stream := &heartbeatStream{conn: conn, replies: make(chan heartbeatReply, 1)}
			go stream.read()
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			if err := stream.confirm(ctx, 5); !errors.Is(err, want) {
				t.Errorf("a member that reaches index %d of 5: got %v, want %v", stopsAt, err, want)
			}
		})
	}
}

func TestMemberWithoutRecordIsNamedByItsID(t *testing.T) {
	c := &Cluster{peers: map[string]*peer{}}
	if p := c.beginPoll(raftstore.Member{ID: "joining"}); p.name != "joining" {
		t.Errorf("got the name %q, want the ID", p.name)
	}
}
