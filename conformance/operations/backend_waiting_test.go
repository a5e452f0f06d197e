package operations

import (
	"fmt"
	"net/url"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simcluster"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// This file tests the requests of a back end that wait: followers of a stream, and commands.

const readingsPage = "streams/readings/messages?filter=cp/%2B/reading&"

func createReadings(n *clustertest.Node) {
	n.MustCall("PUT", lacewingAPI+"streams/readings", map[string]any{"filters": []string{"cp/+/reading"}})
}

func publishReadings(n *clustertest.Node, payloads string) {
	for payload := range strings.FieldsSeq(payloads) {
		n.MustCall("POST", lacewingAPI+"publish", map[string]any{"topic": "cp/pump/reading", "payload": payload, "qos": 1})
	}
}

// wantReadings waits until a page has the given payloads, and checks whether it reports that the position does not apply.
func wantReadings(t *testing.T, n *clustertest.Node, query, want string, isReported bool) (page api.StreamMessages) {
	t.Helper()
	testkit.Retry(t, func() error {
		page = api.StreamMessages{}
		if err := callAsFleet(t, n, "GET", readingsPage+query, nil).Decode(&page); err != nil {
			return err
		}
		var got []string
		for _, m := range page.Items {
			got = append(got, string(m.Payload))
		}
		if (page.ResumeOffset != nil) != isReported {
			return testkit.Final(fmt.Errorf("%s: got %+v, want a resume_offset: %t", query, page, isReported))
		}
		if strings.Join(got, " ") != want {
			return fmt.Errorf("%s: got %q, want %q", query, got, want)
		}
		return nil
	})
	return page
}

func positionAfter(page api.StreamMessages) string {
	return "position=" + url.QueryEscape(page.Items[len(page.Items)-1].Position)
}

func TestFollowerResumesAtItsPosition(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl, backup := startFleet(t, 3), filepath.Join(t.TempDir(), "backup")
		n := cl.Nodes[0]
		createReadings(n)
		publishReadings(n, "1 2")
		early := wantReadings(t, n, "limit=1", "1", false)
		page := wantReadings(t, n, positionAfter(early), "2", false)
		n.MustCtl("backup", "--full", backup)

		// The stream fails over at least twice, so its offsets pass those that it gets after the restore.
		for round := range 2 {
			for i, lost := range cl.Nodes {
				other, payload := cl.Nodes[(i+1)%3], fmt.Sprint(round, "-", i)
				time.Sleep(5 * time.Second) // otherwise another node may forward the lost node's last messages again
				cl.Kill(lost)
				wantReadings(t, other, positionAfter(page), "", false)
				cl.Start(lost)
				cl.AwaitServing(cl.Nodes...)
				publishReadings(other, payload)
				page = wantReadings(t, other, positionAfter(page), payload, false)
			}
		}
		bare := fmt.Sprint("offset=", *page.NextOffset)

		n.MustCtl("restore", "--replace", backup)
		cl.AwaitServing(cl.Nodes...)
		publishReadings(n, "3 4")
		wantReadings(t, n, "wait=5&"+positionAfter(early), "2 3 4", true)
		restored := wantReadings(t, n, "wait=5&"+positionAfter(page), "3 4", true)
		if restored.Items[0].Offset >= *page.NextOffset {
			t.Fatalf("the restored stream continues at %d, so the test misses the case of an original that has gone further", restored.Items[0].Offset)
		}
		wantReadings(t, n, positionAfter(restored), "", false)
		wantReadings(t, n, fmt.Sprint("offset=", *wantReadings(t, n, bare, "", true).ResumeOffset), "3 4", false)

		n.MustCall("DELETE", lacewingAPI+"streams/readings", nil)
		createReadings(n)
		publishReadings(n, "5 6 7")
		wantReadings(t, n, positionAfter(early), "5 6 7", true) // the new stream has passed that offset
		if got := wantReadings(t, n, "wait=1&"+bare, "", true); *got.ResumeOffset != 0 || *got.NextOffset != *page.NextOffset {
			t.Errorf("got resume_offset %d and next_offset %d, want 0 and the requested offset", *got.ResumeOffset, *got.NextOffset)
		}
		for _, bad := range []string{"position=17", "position=:17", "position=A:-1", "position=A:1&order=desc"} {
			wantStatus(t, callAsFleet(t, n, "GET", readingsPage+bad, nil), 400, "position")
		}
	})
}

func TestOneKeyCannotTakeEveryWaitingPlace(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		const places = 80 // half of 16 connections for each of max_clients
		n := startFleet(t, 1, "management.listener.http.max_clients=10").Nodes[0]
		n.MustCtl("apikeys", "add", "other", "--secret=pw", "--role=backend", "--topic=cp/#")
		createReadings(n)
		publishReadings(n, "1")
		startDevice(t, n, "pump", 0)
		startDevice(t, n, "slow", 20*time.Second)
		var calls sync.WaitGroup
		defer calls.Wait()
		var refused atomic.Int64
		for i := range places {
			calls.Go(func() {
				if callAsFleet(t, n, "POST", "requests", requestTo("", "slow", fmt.Sprint(i))).Status == 503 {
					refused.Add(1)
				}
			})
			time.Sleep(10 * time.Millisecond)
		}
		synctest.Wait()
		if refused.Load() != places/4 {
			t.Errorf("%d of %d requests were refused, want a quarter", refused.Load(), places)
		}
		wantStatus(t, callWithKey(t, n, "other", "POST", "requests", requestTo("", "pump", "go")), 200, "pump")
		wantStatus(t, callWithKey(t, n, "other", "GET", readingsPage+"offset=2&wait=1", nil), 200, `"items":[]`)
		wantStatus(t, callAsFleet(t, n, "GET", readingsPage+"offset=1&wait=5", nil), 200, "cp/pump/reading")
		wantStatus(t, callAsFleet(t, n, "GET", readingsPage+"offset=2&wait=5", nil), 503, "too many requests that wait")
		calls.Wait()
		wantStatus(t, callAsFleet(t, n, "POST", "requests", requestTo("", "pump", "again")), 200, "pump")
	})
}

func TestOneKeysFollowersDoNotDelayAnother(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		n := startFleet(t, 1).Nodes[0]
		n.MustCtl("apikeys", "add", "other", "--secret=pw", "--role=backend", "--topic=cp/#")
		createReadings(n)
		var calls sync.WaitGroup
		var woken atomic.Int64
		follow := func(key string) {
			r := callWithKey(t, n, key, "GET", readingsPage+"wait=5", nil)
			if wantStatus(t, r, 200, "items"); strings.Contains(r.Body, "cp/pump/reading") {
				woken.Add(1)
			}
		}
		for range 200 {
			calls.Go(func() { follow("fleet") })
		}
		time.Sleep(500 * time.Millisecond)
		calls.Go(func() { follow("other") })
		time.Sleep(2 * time.Second)
		publishReadings(n, "1")
		calls.Wait()
		if woken.Load() != 128+1 {
			t.Errorf("%d followers got the message, want 128 of the first key and the one of the other", woken.Load())
		}
	})
}
