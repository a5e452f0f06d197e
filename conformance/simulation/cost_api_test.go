package simulation

import (
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/simnet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// restCaller calls the REST API of a node from its own machine, with an API key.
type restCaller struct {
	m      *machine
	client *http.Client
}

const restPort, restKey, restSecret = 8080, "backend", "a secret of this test"

func (c restCaller) call(method, path string, body any) testkit.Response {
	request, err := testkit.NewRequest(method, "http://"+c.m.Address(restPort)+path, body)
	testkit.Must(c.m.w.t, err)
	request.SetBasicAuth(restKey, restSecret)
	response, err := testkit.Do(c.client, request)
	testkit.Must(c.m.w.t, err)
	return response
}

// timePost returns how long a successful request takes.
func (c restCaller) timePost(path string, body any) time.Duration {
	began := time.Now()
	testkit.Must(c.m.w.t, c.call("POST", path, body).Decode(nil))
	return time.Since(began)
}

func (c restCaller) countCommits() (commits int) {
	_, sample, _ := strings.Cut(c.call("GET", "/metrics", nil).Body, "\nlacewing_store_group_changes_count")
	_, value, _ := strings.Cut(sample, " ")
	_, err := fmt.Sscan(value, &commits)
	testkit.Must(c.m.w.t, err)
	return commits
}

func TestCostOfAPICalls(t *testing.T) {
	const roundTrip = 50 * time.Millisecond
	settings := map[string]string{
		"management.listener.http": fmt.Sprint(restPort), "management.bootstrap_app.id": restKey, "management.bootstrap_app.secret": restSecret,
	}
	runCluster(t, 1, settings, func(w *world) {
		leader, follower, _ := w.leaderFirst()
		subscriber := w.connect(follower, "subscriber", false)
		subscriber.subscribe("t", 1)
		subscriber.Close()
		w.Impair(simnet.Path{Latency: roundTrip/2 - latency}, func(_, _ netip.Addr) bool { return true })
		time.Sleep(2 * time.Second)
		rest := restCaller{follower, &http.Client{Transport: &http.Transport{DialContext: follower.Shell.DialContext}}}

		type object = map[string]any
		message := object{"topic": "t", "payload": "x", "qos": 1}
		for _, c := range []struct {
			name, path string
			body       object
			most       float64
		}{
			{"a publish at QoS 0", "/api/v5/publish", object{"topic": "nobody", "payload": "x"}, 0},
			{"a publish", "/api/lacewing/v1/publish", message, 2},
			{"a publish with v3", "/api/v3/mqtt/publish", message, 2},
			{"a ban", "/api/lacewing/v1/bans", object{"type": "client_id", "value": "a", "disconnect": false}, 5.5}, // one of them confirms it on the other nodes
			{"a ban that disconnects", "/api/lacewing/v1/bans", object{"type": "client_id", "value": "b", "disconnect": true}, 5.5},
		} {
			// Some calls have no lease or no connection yet, or wait behind the cluster's own traffic, so the fastest one counts.
			var counts []float64
			for i := range 50 {
				counts = append(counts, float64(rest.timePost(c.path, c.body))/float64(roundTrip))
				time.Sleep(time.Duration(1100+37*i) * time.Millisecond) // longer than a lease that is not renewed
				if i >= 4 && slices.Min(counts) <= c.most {
					break
				}
			}
			w.t.Logf("round trips for %s: %.1f", c.name, counts)
			if got := slices.Min(counts); got > c.most {
				w.t.Errorf("%s takes %.2f round trips, want at most %v", c.name, got, c.most)
			}
		}

		before := rest.countCommits()
		rest.timePost("/api/v5/publish/bulk", slices.Repeat([]object{message}, 1000))
		commits := rest.countCommits() - before
		w.t.Logf("commits for a bulk publish: %d", commits)
		if commits < 1 || commits > 5 {
			w.t.Errorf("a bulk publish takes %d commits, want 1 to 5", commits)
		}

		w.connect(follower, "device", true)
		lookUp := func() int { return rest.call("GET", "/api/v5/clients/device", nil).Status }
		fastest := roundTrip
		for range 5 {
			began := time.Now()
			if status := lookUp(); status != http.StatusOK {
				w.t.Errorf("a lookup gets status %d", status)
			}
			fastest = min(fastest, time.Since(began))
		}
		if fastest > 0 {
			w.t.Errorf("the lookup of a local client takes %v, want no round trip", fastest)
		}
		w.connect(leader, "device", true)
		if body := rest.call("GET", "/api/v5/clients/device", nil).Body; !strings.Contains(body, leader.Name) {
			w.t.Errorf("after the client has moved to %s, the lookup gives %s", leader.Name, body)
		}

		// The follower has a lease, and gets the revocation long after the quorum.
		w.SetPath(leader.IP, follower.IP, simnet.Path{Latency: 3 * roundTrip})
		w.command(leader, "apikeys", "delete", restKey)
		var lookup int
		var both sync.WaitGroup
		both.Go(func() { lookup = lookUp() })
		publish := rest.call("POST", "/api/v5/publish", message).Status
		if both.Wait(); publish != http.StatusUnauthorized || lookup != http.StatusUnauthorized {
			w.t.Errorf("a revoked key gets status %d for a publish, and %d for a lookup", publish, lookup)
		}
	})
}
