package diagnosis

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/diagnosis/internal/testnode"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestHoldersHaveTheNamesThatOperatorsKnow(t *testing.T) {
	for _, tt := range []struct{ kind, name, group, want string }{
		{engine.HolderClient, "a", "", "client a in clients "},
		{engine.HolderDelayed, "a", "$tenant/acme/", "delayed a in tenant acme"},
		{engine.HolderClient, "id2", "node id2/", "client id2 in mountpoint node id2/"},
		{engine.HolderRetained, "a", "stream", "retained a in mountpoint stream"},
		{engine.HolderNode, "id2", "node id2", "node b@h in node b@h"},
		{engine.HolderNode, "gone", "node gone", "node gone in node gone"},
		{engine.HolderStream, "plant", "stream plant", "stream plant in stream plant"},
		{engine.HolderConnector, "sink/db", "connector sink/db", "connector sink/db in connector sink/db"},
	} {
		u := describeResource(engine.ResourceUsage{
			Groups: []engine.HolderGroup{{Name: tt.group}}, Holders: []engine.Holder{{Kind: tt.kind, Name: tt.name, Group: tt.group}},
		}, map[string]string{"id2": "b@h"})
		g, h := u.Groups[0], u.Holders[0]
		if got := fmt.Sprintf("%s %s in %s %s", h.Kind, h.Name, h.GroupKind, h.Group); got != tt.want || g.Kind != h.GroupKind || g.Name != h.Group || !h.Kind.Valid() {
			t.Errorf("got %q and the group %+v, want %q", got, g, tt.want)
		}
	}
}

// olderNode is a node whose release has no queries.
type olderNode struct{ admin.Node }

func (n olderNode) Ask(context.Context, string, any) (any, error) {
	return nil, admin.NodeDownError(n.Name(), errors.New("unknown query"))
}

func TestUsageNamesANodeThatCannotAnswer(t *testing.T) {
	w := newNode(t, "n")
	w.Peers = []admin.Node{olderNode{newNode(t, "old").Local}}
	w.QueueFor("hog", 100, 1000)
	u, err := w.m.Usage(t.Context(), "")
	testkit.Must(t, err)
	if len(u.Items) != 1 || u.Items[0].Node != "n@h" || !slices.Equal(u.Missing, []string{"old@h"}) {
		t.Fatalf("got %+v", u)
	}
	if h := u.Items[0].Memory.Holders[0]; h.Name != "hog" || h.Messages != 100 || h.Bytes < 100_000 || h.Limited {
		t.Errorf("the largest holder is %+v", h)
	}
	if u, err := w.m.Usage(t.Context(), "old@h"); err != nil || len(u.Items) != 0 || len(u.Missing) != 1 {
		t.Errorf("the older node alone: %+v, %v", u, err)
	}
	if _, err := w.m.Usage(t.Context(), "other"); admin.KindOf(err) != admin.UnknownNode {
		t.Errorf("an unknown node: %v", err)
	}
}

func TestTopShowsAQueueBeforeItIsSampled(t *testing.T) {
	w := watch(t, false)
	from := w.connect("from")
	queue := func(id string, n int) {
		w.connect(id, testnode.Persist).Close()
		w.subscribe(id, id, 1)
		for i := range n {
			w.say(from, &packet.Publish{Topic: []byte(id), QoS: 1, PacketID: uint16(i + 1)})
			w.take(from)
		}
	}
	queue("a", 1)
	queue("z", 2)
	w.round()
	queue("b", 90)
	for _, by := range []api.ClientFigure{api.ClientFigureQueue, api.ClientFigureAge} {
		w.Pass(w.e, sampleInterval/10)
		top, err := w.m.topClients(t.Context(), api.TopClientsParams{By: &by})
		if err != nil || top.Total != 3 || !slices.ContainsFunc(top.Items, func(c api.Client) bool { return c.ClientId == "b" && c.Queue == 90 }) {
			t.Errorf("by %s: got %+v, %v", by, top, err)
		}
	}

	var got []string
	w.m.eachSample(api.ClientFigureQueue, 2, func(s *sample) {
		if s.queue > 0 {
			got = append(got, fmt.Sprint(s.id, s.queue))
		}
	})
	if want := []string{"a1", "b90", "z2"}; !slices.Equal(got, want) {
		t.Errorf("with more sessions than are read: got %q, want %q", got, want)
	}
}
