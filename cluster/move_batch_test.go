package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"reflect"
	"sync/atomic"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

func TestMoveBatchesSurviveJSON(t *testing.T) {
	fence := engine.Fence{Epoch: 3, Count: 1<<62 + 1}
	requests := []engine.MoveRequest{
		{ClientID: "adopted", Fence: fence, To: "n"},
		{ClientID: "clean", Fence: fence, To: "n", End: true, Claimant: &engine.Claimant{Username: "u", SameUserOnly: true}},
		{ClientID: "anonymous", Fence: fence, To: "n", Claimant: &engine.Claimant{}},
	}
	if got := moveRequestsIn("n", carried(t, moveRequestsOut(requests))); !reflect.DeepEqual(got, requests) {
		t.Errorf("requests: got %+v, want %+v", got, requests)
	}
	offers := []engine.MoveOffer{{Busy: true}, {}, {Found: true, Seq: 9}, {Moved: "m"}}
	if got := moveOffersIn(carried(t, moveOffersOut(offers))); !reflect.DeepEqual(got, offers) {
		t.Errorf("offers: got %+v, want %+v", got, offers)
	}
	nodes := []string{"m", "o"}
	commits := []engine.MoveCommit{{ClientID: "a", Fence: fence, To: "n", Token: "t.0", Nodes: nodes}, {ClientID: "b", To: "n", Token: "t.1", Nodes: nodes}}
	if got := moveCommitsIn("n", carried(t, moveCommitsOut(commits))); !reflect.DeepEqual(got, commits) {
		t.Errorf("commits: got %+v, want %+v", got, commits)
	}
	results := []engine.MoveResult{{}, {Done: true, Except: nodes}}
	if got := moveResultsIn(carried(t, moveResultsOut(results))); !reflect.DeepEqual(got, results) {
		t.Errorf("results: got %+v, want %+v", got, results)
	}
}

// batchCalls returns a client whose calls all reach the handler, and the number of connections that it has opened.
func batchCalls(t *testing.T, handler http.HandlerFunc) (homeCalls, *atomic.Int32) {
	t.Helper()
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	c, err := Listen(Options{Cluster: "c", Node: "a@127.0.0.1", Listen: "127.0.0.1:0", Dir: t.TempDir(), Cookie: []byte("secret")})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	meta, err := raftstore.Open(raftstore.Options{Dir: t.TempDir()})
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, meta.Close()) })
	var dials atomic.Int32
	c.http.DialContext = func(ctx context.Context, network, _ string) (net.Conn, error) {
		dials.Add(1)
		return new(net.Dialer).DialContext(ctx, network, server.Listener.Addr().String())
	}
	c.self = "a"
	c.store.Store(meta)
	return homeCalls{c, &Home{o: HomeOptions{ID: c.self, Term: func() uint64 { return 0 }}}}, &dials
}

func TestMoveBatchResponses(t *testing.T) {
	for _, c := range []struct {
		name   string
		status int
		body   string
		want   error
	}{
		{"complete", http.StatusOK, `{"offers": [{}, {}], "results": [{}, {}]}`, nil},
		{"too few results", http.StatusOK, `{"offers": [{}], "results": [{}]}`, ErrUnavailable},
		{"not serving", http.StatusServiceUnavailable, `{"message": "the node is starting"}`, ErrUnavailable},
	} {
		t.Run(c.name, func(t *testing.T) {
			calls, dials := batchCalls(t, func(w http.ResponseWriter, _ *http.Request) {
				w.WriteHeader(c.status)
				w.Write([]byte(c.body))
			})
			_, begin := calls.BeginMoves(t.Context(), "b", make([]engine.MoveRequest, 2))
			_, commit := calls.CommitMoves(t.Context(), "b", make([]engine.MoveCommit, 2))
			for _, err := range []error{begin, commit} {
				if !errors.Is(err, c.want) {
					t.Errorf("got %v, want %v", err, c.want)
				}
			}
			if n := dials.Load(); n != 1 {
				t.Errorf("two calls opened %d connections, want 1", n)
			}
		})
	}
}

func TestOversizedMoveBatchIsRefused(t *testing.T) {
	const n = engine.MaxMoveBatch + 1
	_, begin := HandleBeginMoves(t.Context(), nil, "n", api.PeerMoveRequests{Moves: make([]api.PeerMoveRequest, n)})
	_, commit := HandleCommitMoves(t.Context(), nil, "n", api.PeerMoveCommits{Moves: make([]api.PeerBatchedCommit, n)})
	if !errors.Is(begin, ErrRefused) || !errors.Is(commit, ErrRefused) {
		t.Errorf("got %v and %v, want %v", begin, commit, ErrRefused)
	}
}

// FuzzMoveBatch checks that any JSON from another node converts to one engine value for each of its moves.
func FuzzMoveBatch(f *testing.F) {
	f.Add([]byte(`{"moves": [{"client_id": "c", "username": ""}], "nodes": null, "offers": [{}, {"state": {"will": {"author": {}}}}]}`))
	f.Fuzz(func(t *testing.T, text []byte) {
		var requests api.PeerMoveRequests
		var commits api.PeerMoveCommits
		var offers api.PeerMoveOffers
		if errors.Join(json.Unmarshal(text, &requests), json.Unmarshal(text, &commits), json.Unmarshal(text, &offers)) != nil {
			return
		}
		if len(moveRequestsIn("n", requests)) != len(requests.Moves) || len(moveCommitsIn("n", commits)) != len(commits.Moves) ||
			len(moveOffersIn(offers)) != len(offers.Offers) {
			t.Errorf("a move was lost in the conversion of %s", text)
		}
	})
}
