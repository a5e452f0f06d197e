package emq

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
	"github.com/lacewing-mqtt/lacewing/openapi"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// standIn answers paths with texts, unless before has answered, and returns its address with the credentials.
func standIn(t *testing.T, answers tree, before func(http.ResponseWriter, *http.Request) bool) string {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		equal(t, "method", r.Method, http.MethodGet)
		_, secret, _ := r.BasicAuth()
		switch text, ok := answers[strings.Trim(r.URL.Path, "/")]; {
		case before != nil && before(w, r):
		case !ok:
			w.WriteHeader(http.StatusNotFound)
		case secret != "hush":
			w.WriteHeader(http.StatusUnauthorized)
		default:
			fmt.Fprint(w, text)
		}
	}))
	t.Cleanup(s.Close)
	return "http://admin:hush@" + s.Listener.Addr().String()
}

func parseURL(t *testing.T, address string) *url.URL {
	u, err := url.Parse(address)
	testkit.Must(t, err)
	return u
}

func fetch(t *testing.T, address string) (*inventory.Inventory, string) {
	t.Helper()
	inv, mqtt, err := readOne(t.Context(), Source{API: parseURL(t, address)})
	testkit.Must(t, err)
	sound(t, inv)
	discreet(t, inv.Rows)
	return inv, mqtt
}

func sessions(inv *inventory.Inventory) (all []string) {
	for _, s := range inv.Sessions {
		all = append(all, s.ClientID)
		for _, sub := range s.Subscriptions {
			all = append(all, fmt.Sprintf("%s:%d", sub.Name(), sub.QoS))
		}
	}
	return all
}

func TestDocumentedExamples(t *testing.T) {
	for _, d := range []openapi.Document{openapi.V2, openapi.V3Items, openapi.V3Code} {
		t.Run(string(d), func(t *testing.T) {
			doc, err := d.Load()
			testkit.Must(t, err)
			examples, err := openapi.Examples(doc)
			testkit.Must(t, err)
			answers := tree{}
			for _, e := range examples {
				if path := "behind/" + strings.Trim(strings.ReplaceAll(e.Path, "{node_name}", "emq@127.0.0.1"), "/"); e.Method == http.MethodGet && e.Status == http.StatusOK && answers[path] == "" {
					b, err := json.Marshal(e.Response)
					testkit.Must(t, err)
					answers[path] = string(b)
				}
			}
			inv, mqtt := fetch(t, standIn(t, answers, nil)+"/behind/")
			equal(t, "mqtt", mqtt, "127.0.0.1:1883")
			equal(t, "sessions", sessions(inv), "[]")
			equal(t, "connected is known", inv.Connected != nil, "true")
			hasRows(t, inv, "end with their connection", "GET configs", "retained/count", "plugins whole")
			if d != openapi.V2 {
				hasRows(t, inv, "applications whole 1", "bans left 1 GET banned: the bans have expired")
			}
		})
	}
}

func TestOwnNode(t *testing.T) {
	for dialect, paths := range map[string][]string{"items": {"", "/api/v2"}, "code": {""}} {
		t.Run(dialect, func(t *testing.T) {
			// Package nodetest imports this package, so it cannot start the node.
			n, err := node.Start(t.Context(), node.Options{Output: t.Output(), Settings: testkit.NodeSettings(tree{
				"node.data_dir": t.TempDir(), "cluster.listen": "off", "management.v3_dialect": dialect, "dashboard.default_user.password": "hush", "retainer.expiry_interval": "90m",
			})})
			testkit.Must(t, err)
			defer func() { testkit.Must(t, n.Close(context.Background())) }()
			_, err = n.Store().CreateApplication(t.Context(), raftstore.Application{ID: "a b", Status: true}, "hush-app")
			testkit.Must(t, err)
			testkit.Must(t, n.Store().PutBan(t.Context(), raftstore.Ban{As: raftstore.BanUsername, Who: "thief"}))
			for _, id := range []string{"durable", "clean"} {
				c, err := testclient.Dial(n.Addr("mqtt:tcp external"), packet.Connect{Version: packet.V311, ClientID: id, CleanStart: id == "clean"})
				testkit.Must(t, err)
				defer c.Close()
				testkit.Must(t, c.Subscribe("$share/g/a/#", 1))
			}
			for _, path := range paths {
				inv, mqtt := fetch(t, "http://admin:hush@"+n.Addr("http dashboard")+path)
				equal(t, "mqtt", mqtt, n.Addr("mqtt:tcp external"))
				equal(t, "sessions", sessions(inv), "[durable a/#:1]")
				hasRows(t, inv, "shared subscriptions: the API does not report share groups")
				equal(t, "connected", *cmp.Or(inv.Connected, new(-1)), "2")
				hasSettings(t, inv, "retainer.expiry_interval=5400000ms", "dashboard.default_user.password=", "mqtt.allow_anonymous=false")
				if path == "" {
					equal(t, "applications", apiKeys(inv), "[a b:hush-app]")
					equal(t, "bans", inv.Bans, "[{username thief    0 false 0 0 false}]")
				}
			}
		})
	}
}

func version4() tree {
	answers := tree{}
	for path, data := range (tree{
		"nodes":           `[{"node": "a", "version": "4.4.19"}, {"node": "b"}, {"node": "c", "node_status": "Stopped"}]`,
		"nodes/a/plugins": `[{"name": "emqx_auth_mnesia", "active": true}, {"name": "emqx_sasl", "active": false}]`,
		"nodes/b/plugins": `[{"name": "emqx_rule_engine", "active": true}]`,
		"nodes/a/clients": `[{"clientid": "five", "connected": true, "clean_start": true, "expiry_interval": 60},
			{"clientid": "brief", "connected": true, "clean_start": false, "expiry_interval": 0}]`,
		"nodes/b/clients":       `[{"clientid": "away", "connected": false, "expiry_interval": 7200, "mqueue_len": 4, "inflight": 1}]`,
		"nodes/a/subscriptions": `[{"clientid": "five", "topic": "$share/$queue/a", "qos": 2}, {"clientid": "five", "topic": "#/a", "qos": 0}]`,
		"nodes/b/subscriptions": `[{"clientid": "away", "topic": "b", "qos": 1}]`,
		"nodes/a/listeners": `[{"protocol": "mqtt:tcp", "identifier": "mqtt:tcp:lab", "listen_on": "1883"},
			{"protocol": "mqtt:tcp", "identifier": "mqtt:tcp:external", "listen_on": "0.0.0.0:2883"}]`,
		"nodes/a/stats": `{"retained.count": 9, "connections.count": 2}`,
		"nodes/b/stats": `{"retained.count": 9, "connections.count": 1}`,
		"banned":        `[{"as": "peerhost", "who": "192.0.2.7", "until": 4102444800}]`,
		"apps":          `[{"app_id": "x"}]`,
		"apps/x":        `{"secret": "******"}`,
		"rules":         `[{"id": "r", "rawsql": "SELECT"}]`,
	}) {
		answers["api/v4/"+path] = `{"code": 0, "data": ` + data + `}`
	}
	return answers
}

func TestVersion4(t *testing.T) {
	inv, mqtt := fetch(t, standIn(t, version4(), nil))
	equal(t, "broker", []any{inv.Broker, mqtt, *cmp.Or(inv.Connected, new(-1))}, "[EMQX 4.4.19 127.0.0.1:2883 2]")
	equal(t, "sessions", sessions(inv), "[five $queue/a:2 away b:1]")
	hasRows(t, inv, "retained left 9", "queued left 5", "bans whole 1", "does not return the secret", "left 1 c: nodes", "sql_rules left 1 r", "HTTP 404")
}

func TestPages(t *testing.T) {
	page := func(more bool, id int) string {
		return fmt.Sprintf(`{"code": 0, "meta": {"count": -1, "hasnext": %v}, "data": [{"clientid": "%d", "expiry_interval": 1}]}`, more, id)
	}
	for name, c := range map[string]struct {
		answer func(call, n int) string
		row    string
	}{
		"a row slips": {func(call, n int) string { return page(n == 1, []int{1, 3, 2, 3, 2, 3}[call-1]) }, "sessions whole 4"},
		"restless":    {func(call, n int) string { return page(n == 1, call) }, "kept changing"},
		"repeated":    {func(int, int) string { return page(true, 1) }, "same page twice"},
		"endless":     {func(_, n int) string { return page(true, n) }, "did not end"},
		"refused":     {func(int, int) string { return `{"code": 102, "message": "hush"}` }, "code 102"},
		"no JSON":     {func(int, int) string { return "hush" }, "not in the format of the EMQ API"},
		"huge":        {func(int, int) string { return strings.Repeat(" ", maxResponse+1) }, "larger than"},
	} {
		t.Run(name, func(t *testing.T) {
			var calls atomic.Int32
			inv, _ := fetch(t, standIn(t, version4(), func(w http.ResponseWriter, r *http.Request) bool {
				n, err := strconv.Atoi(r.FormValue("_page"))
				if err != nil || r.URL.Path != "/api/v4/nodes/a/clients" {
					return false
				}
				fmt.Fprint(w, c.answer(int(calls.Add(1)), n))
				return true
			}))
			hasRows(t, inv, c.row, "bans whole 1")
		})
	}
}

func TestNothingToFetch(t *testing.T) {
	other := standIn(t, nil, func(http.ResponseWriter, *http.Request) bool { t.Error("a redirect was followed"); return true })
	for want, address := range (tree{
		"wrong credentials": strings.Replace(standIn(t, version4(), nil), "hush", "hush2", 1),
		"no API of EMQ":     standIn(t, tree{"api/v3/nodes": "<html>"}, nil),
		"EMQX 7":            standIn(t, tree{"api/v5/nodes": `[{"node": "a", "version": "7.0.0"}]`}, nil),
		"redirect": standIn(t, nil, func(w http.ResponseWriter, r *http.Request) bool {
			http.Redirect(w, r, other, http.StatusFound)
			return true
		}),
	}) {
		_, _, err := readOne(t.Context(), Source{API: parseURL(t, address)})
		discreet(t, err)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

func TestSilentBroker(t *testing.T) {
	c := newClient(parseURL(t, standIn(t, nil, func(_ http.ResponseWriter, r *http.Request) bool { <-r.Context().Done(); return true })))
	c.http.Timeout = time.Millisecond
	defer c.http.CloseIdleConnections()
	var err error
	for range maxFailures + 1 {
		_, err = c.get(t.Context(), "nodes")
	}
	equal(t, "error", err, "the broker has stopped responding")
}

// echo answers every request with its text.
type echo string

func (e echo) RoundTrip(*http.Request) (*http.Response, error) {
	return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader(string(e)))}, nil
}

func FuzzAnswers(f *testing.F) {
	f.Add(`{"items": [{"name": "a", "active": true, "client_id": "c", "clean_start": false, "topic": "t", "qos": 1, "key": "acl_nomatch", "value": "deny"}]}`)
	f.Add(`{"code": 0, "result": {"total_num": 2, "objects": [{"who": "a", "as": "username", "protocol": "mqtt:tcp", "listen": "[::]:1"}]}}`)
	f.Fuzz(func(t *testing.T, text string) {
		for version := 2; version <= 4; version++ {
			f := fetcher{reader: newReader(table), nodes: []string{"a"}, api: &client{version: version, http: &http.Client{Transport: echo(text)}}}
			f.major = version
			f.settings(t.Context())
			f.sessions(t.Context())
			f.accounts(t.Context())
			f.stats(t.Context())
			f.listener(t.Context(), "localhost")
			sound(t, finish(f.reader))
		}
	})
}
