package effects

import (
	"cmp"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/reply"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
)

const (
	nodeName  = "emqx@127.0.0.1"
	adminName = "admin"
	adminPass = "public"
	appID     = "effects"
	appSecret = "effects-secret"
)

// world is a running node and what the tests know of it.
type world struct {
	t        testing.TB
	node     *running // shared by the worlds of subtests
	settings map[string]string
	log      *testkit.Log
	devices  *[]*device
	listener string           // whom devices dial; "" is external
	baseline map[string]int64 // metrics before a scenario
}

// running is the node that runs now; a restart replaces it.
type running struct {
	*nodetest.Broker
	first changingRules // see world.rule
}

// quiet are the settings of a node that does nothing by itself.
var quiet = map[string]string{
	"node.name":                       nodeName,
	"management.bootstrap_app.id":     appID,
	"management.bootstrap_app.secret": appSecret,
	"broker.sys_interval":             "0",
	"broker.sys_heartbeat":            "0",
	"log.level":                       "none",
}

// start runs a node with these settings on top of the quiet ones.
func start(t testing.TB, settings map[string]string) *world {
	t.Helper()
	b := nodetest.New(t, quiet)
	maps.Copy(b.Settings, settings)
	w := &world{t: t, settings: b.Settings, log: &testkit.Log{}, devices: new([]*device), node: &running{Broker: b}}
	// Unlike the node's own output, a Logger is not buffered, so a line is in w.log before the client sees its cause.
	b.Logger = slog.New(slog.NewTextHandler(w.log, &slog.HandlerOptions{Level: slog.LevelDebug}))
	w.run()
	return w
}

func (w *world) run() {
	w.t.Helper()
	if err := w.node.Start(); err != nil {
		w.t.Fatalf("start node: %v\n%s", err, w.log)
	}
	w.node.Engine().AddAuthorizer("test", 0, &w.node.first)
}

// restart stops the node and runs it again on the same data.
func (w *world) restart() {
	w.t.Helper()
	w.node.Stop()
	w.run()
}

// in returns the world for a subtest.
func (w *world) in(t testing.TB) *world {
	c := *w
	c.t, c.devices = t, new([]*device)
	return &c
}

var serial atomic.Int64

// unique returns a name that nothing else has.
func unique(prefix string) string { return fmt.Sprintf("%s-%d", prefix, serial.Add(1)) }

// dial opens a connection and sends nothing.
func (w *world) dial(v byte) *device {
	w.t.Helper()
	if v == 0 {
		v = 4
	}
	d := dial(w.t, w.node.Addr("mqtt:tcp "+cmp.Or(w.listener, "external")), v)
	*w.devices = append(*w.devices, d)
	return d
}

// connect connects a client that must be let in.
func (w *world) connect(h hello) *device {
	w.t.Helper()
	if h.id == "" {
		h.id = unique("client")
	}
	d := w.dial(h.v)
	if code := d.hello(h); code != 0 {
		w.t.Fatalf("connect %s: got code 0x%02x, want 0", h.id, code)
	}
	return d
}

// refused connects a client and returns the code with which it is refused; 0 says that it is not.
func (w *world) refused(h hello) byte {
	w.t.Helper()
	if h.id == "" {
		h.id = unique("client")
	}
	d := w.dial(h.v)
	code := d.hello(h)
	if code == 0 {
		d.bye()
		return 0
	}
	d.closed()
	return code
}

// wire is how many octets the clients of this world have sent and read.
func (w *world) wire() (out, in int64) {
	for _, d := range *w.devices {
		out += d.Sent
		in += d.Received
	}
	return out, in
}

// answer is what an API said.
type answer struct{ reply.Reply }

// api asks: path begins with v2/ or v3/; an application asks the API listener for v3, an admin user for v2 and, with
// path d/v3/, the dashboard's listener.
func (w *world) api(method, path string, body any) answer {
	w.t.Helper()
	listener, user, pass := "http management", appID, appSecret
	if rest, ok := strings.CutPrefix(path, "d/"); ok {
		listener, path = "http dashboard", rest
		user, pass = adminName, adminPass
	}
	if strings.HasPrefix(path, "v2/") {
		user, pass = adminName, adminPass
	}
	return ask(w.t, method, "http://"+w.node.Addr(listener)+"/api/"+path, user, pass, body)
}

// ask sends one request as a user.
func ask(t testing.TB, method, target, user, pass string, body any) answer {
	t.Helper()
	req, err := testkit.NewRequest(method, target, body)
	testkit.Must(t, err)
	if user != "" {
		req.SetBasicAuth(user, pass)
	}
	return answer{reply.Fetch(t, http.DefaultClient, req)}
}

// body is a JSON object.
type body map[string]any

// done fails unless the answer is success.
func (a answer) done() answer {
	a.T.Helper()
	ok := a.Status == http.StatusOK || a.Status == http.StatusCreated
	if m, is := a.JSON.(map[string]any); is {
		if code, there := m["code"]; there && code != 0.0 {
			ok = false
		}
	}
	if !ok {
		a.T.Fatalf("%s: got %d %s", a.What, a.Status, a.Body)
	}
	return a
}

// rows are the rows of a list, in either version.
func (a answer) rows() []map[string]any {
	a.T.Helper()
	a.done()
	v := a.JSON
	for _, key := range []string{"result", "objects", "items"} {
		if m, ok := v.(map[string]any); ok {
			if in, ok := m[key]; ok {
				v = in
			}
		}
	}
	l, ok := v.([]any)
	if !ok {
		a.T.Fatalf("%s: no list in %s", a.What, a.Body)
	}
	rows := []map[string]any{}
	for _, e := range l {
		m, _ := e.(map[string]any)
		rows = append(rows, m)
	}
	return rows
}

// numbers are a JSON object of integers.
func numbers(t testing.TB, v any) map[string]int64 {
	t.Helper()
	m, ok := v.(map[string]any)
	if !ok {
		t.Fatalf("no object of numbers: %v", v)
	}
	out := make(map[string]int64, len(m))
	for k, n := range m {
		f, ok := n.(float64)
		if !ok {
			t.Fatalf("%s is %v, want a number", k, n)
		}
		out[k] = int64(f)
	}
	return out
}

// segment escapes a name for a path.
func segment(s string) string { return url.PathEscape(s) }
