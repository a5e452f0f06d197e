//go:build integration

package api

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/openapi"
)

// TestReplayOnACluster replays all APIs on two servers and a tiebreaker. conformance/docs and tools/sdk do so on three servers. The nodes
// are processes, because sinks and bridges do not use the simulated network.
func TestReplayOnACluster(t *testing.T) {
	t.Parallel()
	cl := clustertest.Processes.StartWithTiebreaker(t, "management.listener.http=127.0.0.1:0", "zone.external.max_mqueue_len=", "log.level=")
	var nodes []Peer
	for _, n := range cl.Nodes {
		nodes = append(nodes, Peer{API: "http://" + n.Addr("http management"), Dashboard: "http://" + n.HTTP})
	}
	// The first address is not that of the first member.
	newTarget := func(t *testing.T, doc openapi.Document) *Target {
		target := &Target{
			Document: doc, API: nodes[1].API, Dashboard: nodes[1].Dashboard, MQTT: cl.Nodes[1].MQTT, Peers: []Peer{nodes[0], nodes[2]},
			User: adminName, Password: adminPass, Elsewhere: true, ChangeAccess: true, Aggregates: "object",
		}
		t.Cleanup(func() { testkit.Must(t, target.Close(t.Context())) })
		return target
	}
	own, err := NewReplay(openapi.Lacewing, time.Now())
	testkit.Must(t, err)

	for want, change := range map[string]func(*Target){
		"is the tiebreaker":       func(c *Target) { c.API, c.Dashboard = nodes[2].API, nodes[2].Dashboard },
		"give each node once":     func(c *Target) { c.Peers[1] = nodes[1] },
		"does not belong to":      func(c *Target) { c.MQTT = cl.Nodes[0].MQTT },
		"cannot drain and remove": func(c *Target) { c.Spare = cl.Nodes[1].Name },
	} {
		t.Run(want, func(t *testing.T) {
			target := newTarget(t, openapi.V2)
			change(target)
			if err := target.Prepare(t.Context()); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v", err)
			}
		})
	}

	t.Run("without a spare node", func(t *testing.T) {
		target := newTarget(t, openapi.Lacewing)
		for _, id := range []string{"lacewing.drain_node", "lacewing.force_drain_node", "lacewing.remove_node"} {
			if res := own.Run(t.Context(), target, own.byID[id]); res.Skipped == "" || res.Request != "" {
				t.Errorf("%s was sent", id)
			}
		}
	})

	t.Run("node that applies a ban late", func(t *testing.T) {
		target := newTarget(t, openapi.Lacewing)
		var hasCaughtUp atomic.Bool
		target.Peers[1].API = startAlteringProxy(t, nodes[2].API, "/bans", func(body map[string]any) {
			if !hasCaughtUp.Swap(true) {
				body["items"], body["total"] = []any{}, 0
			}
		})
		res := own.Run(t.Context(), target, own.byID["lacewing.list_bans"])
		if res.Err != nil || len(res.Diffs) == 0 || res.SentTo[len(res.SentTo)-1] != cl.Nodes[2].Name {
			t.Errorf("got %v from %v, want a difference at %s", res.faults(), res.SentTo, cl.Nodes[2].Name)
		}
	})

	for _, doc := range []openapi.Document{openapi.V2, openapi.V3Items, openapi.V4, openapi.V5, openapi.Lacewing} {
		t.Run(string(doc), func(t *testing.T) {
			if doc != openapi.V5 { // it has both rows for each node and a status that sums them up
				testkit.SkipInMergeCheck(t)
			}
			r, target := own, newTarget(t, doc)
			if doc == openapi.Lacewing {
				target.Spare = cl.Nodes[0].Name
			} else {
				r, err = NewReplay(doc, time.Now())
				testkit.Must(t, err)
			}
			var report Report
			for _, ex := range r.Examples {
				res := r.Run(t.Context(), target, ex)
				report.Results = append(report.Results, res)
				if needsSpare(ex) && res.Skipped != "" {
					t.Errorf("%s was skipped: %s", ex.ID, res.Skipped)
				}
			}
			if report.Failed() > 0 {
				var text bytes.Buffer
				testkit.Must(t, report.WriteText(&text))
				t.Error(&text)
			}
			if isMember := slices.Contains(target.members, clusterMember{name: cl.Nodes[0].Name}); isMember != (target.Spare == "") {
				t.Errorf("got the members %v with the spare node %q", target.members, target.Spare)
			}
		})
	}
}

// startAlteringProxy returns the URL of a proxy that changes the responses for the paths with a suffix.
func startAlteringProxy(t *testing.T, to, suffix string, alter func(body map[string]any)) string {
	u, err := url.Parse(to)
	testkit.Must(t, err)
	s := httptest.NewServer(&httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(u) },
		ModifyResponse: func(r *http.Response) error {
			if !strings.HasSuffix(r.Request.URL.Path, suffix) {
				return nil
			}
			defer r.Body.Close()
			var body map[string]any
			if err := json.NewDecoder(r.Body).Decode(&body); err != nil {
				return err
			}
			alter(body)
			text, err := json.Marshal(body)
			r.Body, r.ContentLength = io.NopCloser(bytes.NewReader(text)), -1
			r.Header.Del("Content-Length")
			return err
		},
	})
	t.Cleanup(s.Close)
	return s.URL
}
