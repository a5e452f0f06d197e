package impl

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/internal/membudget"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

const retainedPath = "/api/lacewing/v1/retained/messages?limit=1000"

// retainMany stores 1,000 retained messages of 4,000 bytes, which fit into one full page.
func (b *bench) retainMany(t *testing.T) {
	testkit.Must(t, b.engine.EnableRetainer(engine.RetainerOptions{}))
	for i := range 1000 {
		testkit.Must(t, b.engine.Retain(&engine.Message{Topic: fmt.Sprint("t/", i), Payload: make([]byte, 4000), Retain: true}))
	}
}

// reserveResponses takes the whole budget, which earlier requests must have returned.
func reserveResponses(t *testing.T) membudget.Reservation {
	ctx, cancel := context.WithTimeout(t.Context(), testkit.Timeout)
	defer cancel()
	everything, err := membudget.Responses.Reserve(ctx, membudget.Size())
	testkit.Must(t, err)
	return everything
}

func TestOnlyLargePagesWaitForMemory(t *testing.T) {
	b := newBench(t)
	b.crowd(t, 1, 0)
	for large, small := range map[string]string{
		"/api/v2/nodes/emqx@127.0.0.1/clients?page_size=1000": "/api/v2/nodes/emqx@127.0.0.1/clients?page_size=20",
		"/api/v3/connections/":                                "/api/v3/connections/?_limit=20",
		"/api/v4/subscriptions":                               "/api/v4/subscriptions?_limit=20",
		"/api/v5/clients?limit=1000":                          "/api/v5/clients",
		"/api/lacewing/v1/clients?limit=1000":                 "/api/lacewing/v1/clients",
		"/api/lacewing/v1/clients/client-0000000/queue":       "/api/lacewing/v1/clients/client-0000000/queue?limit=1",
	} {
		everything, status := reserveResponses(t), make(chan int)
		go func() { status <- b.ask(Dashboard, near, "GET", large, "", "admin", "public").Code }()
		testkit.Eventually(t, large+" waits", func() bool {
			waiting, _ := membudget.Responses.Stats()
			return waiting == 1
		})
		early := b.ask(Dashboard, near, "GET", small, "", "admin", "public").Code
		everything.Release()
		if late := <-status; early != http.StatusOK || late != http.StatusOK {
			t.Errorf("%s: got %d and %d", large, early, late)
		}
	}
}

func TestPagesOfMessagesAreShorterWithoutMemory(t *testing.T) {
	b := newBench(t)
	b.retainMany(t)
	readAll := func() (pages int) {
		var topics []string
		for cursor := ""; pages == 0 || cursor != ""; pages++ {
			var page api.RetainedMessages
			testkit.Must(t, json.Unmarshal(b.ask(Dashboard, near, "GET", retainedPath+cursor, "", "admin", "public").Body.Bytes(), &page))
			for _, m := range page.Items {
				topics = append(topics, m.Topic)
			}
			if cursor = ""; page.Next != "" {
				cursor = "&cursor=" + page.Next
			}
		}
		if len(topics) != 1000 || len(slices.Compact(topics)) != 1000 {
			t.Errorf("got %d topics, want each of 1000 once", len(topics))
		}
		return pages
	}
	if pages := readAll(); pages != 1 {
		t.Errorf("got %d pages, want 1", pages)
	}
	everything := reserveResponses(t)
	defer everything.Release()
	if pages := readAll(); pages < 50 {
		t.Errorf("got %d pages without memory, want short ones", pages)
	}
}

func TestCallerThatDoesNotReadLosesItsMemory(t *testing.T) {
	b := newBench(t)
	b.retainMany(t)
	server := httptest.NewUnstartedServer(b.server.Handler(Dashboard))
	server.Config.ConnState = func(c net.Conn, _ http.ConnState) { _ = c.(*net.TCPConn).SetWriteBuffer(4096) }
	server.Start()
	defer server.Close()
	r, err := http.NewRequest("GET", server.URL+retainedPath, nil)
	testkit.Must(t, err)
	r.SetBasicAuth("admin", "public")
	response, err := server.Client().Do(r)
	testkit.Must(t, err)
	defer response.Body.Close()
	everything := reserveResponses(t)
	everything.Release()
	if _, err := io.Copy(io.Discard, response.Body); err == nil {
		t.Error("the response is complete, although its memory has been returned")
	}
}
