package connectors

import (
	"context"
	"fmt"
	"testing"
	"time"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/admin/admintest"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/deadletter"
)

func newService(c *admin.Cluster) *Service {
	return New(c, deadletter.NewStore(c.Engine, c.Plugins.FormatDeadLetter, c.Log))
}

// A node may send fewer dead letters than were asked for, so a page must end where that node's part ends.
func TestDeadLetterPagesMergeNodesInOrder(t *testing.T) {
	c := admintest.New(t, "a@x", "b@x")
	s := newService(c.Cluster)
	for node, seconds := range map[string][]int64{"a@x": {1, 2, 3, 7}, "b@x": {4, 5, 6}} {
		askDeadLetters.Answer(c.Views[node].Queries, func(_ context.Context, q deadLetterQuery) (*deadletter.Page, error) {
			page := &deadletter.Page{Total: len(seconds)}
			for _, at := range seconds {
				if d := (deadletter.Letter{ID: fmt.Sprint(at), At: time.Unix(at, 0)}); d.Key() > q.After {
					page.Items = append(page.Items, d)
				}
			}
			if len(page.Items) > 2 {
				page.Items, page.More = page.Items[:2], true
			}
			return page, nil
		})
	}
	for limit := 1; limit <= 8; limit++ {
		got := ""
		for cursor := new(""); cursor != nil; {
			page, err := s.DeadLetters(t.Context(), plugins.KindBridge, "plant", *cursor, limit)
			if err != nil || page.Total != 7 || len(page.Items) > limit || len(got) > 7 {
				t.Fatalf("limit %d: got %+v, %v after %q", limit, page, err, got)
			}
			for _, d := range page.Items {
				got += d.Id
			}
			cursor = page.Next
		}
		if got != "1234567" {
			t.Errorf("limit %d: got the dead letters %q, want each once and in order", limit, got)
		}
	}
}

func TestUnknownConnector(t *testing.T) {
	s := newService(admintest.New(t, "a@x").Cluster)
	_, listErr := s.DeadLetters(t.Context(), plugins.KindSink, "none", "", 0)
	_, removeErr := s.RemoveDeadLetters(t.Context(), plugins.KindSink, "none", api.DeadLetterSelection{All: new(true)}, false)
	controlErr := s.ControlConnector(t.Context(), plugins.KindSink, "none", api.ConnectorAction{Action: plugins.Start})
	for _, err := range []error{listErr, removeErr, controlErr} {
		if admin.KindOf(err) != admin.ObjectNotFound {
			t.Errorf("got %v, want ObjectNotFound", err)
		}
	}
}
