package effects

import (
	"cmp"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// hotKey is one key of the hot configuration and what it changes. observe does something with a running node and says in
// a word what was seen: was before the key is set, now afterwards.
type hotKey struct {
	key     string // as v3 lists it, zone.$.name for a key of all zones
	app     string // without prefix; "" for the broker
	value   string // what is set
	shown   string // how it is shown then
	reset   string // what takes it back
	bad     string // what is refused
	v2      []v2Key
	was     string
	now     string
	observe func(w *world) string
	prepare []setting // what has to be set before
	first   bool      // it is seen once: the first look of a monitor
	timed   bool      // it is seen within a span of time: a busy machine may need more than one look
	alone   bool      // not to be set together with others: it disturbs what they observe
}

// v2Key is a name that v2 has for the key. Empty fields are as in v3.
type v2Key struct{ key, value, shown, reset string }

// setting is a key of the broker and its value; $ stands for the zone.
type setting struct{ key, value string }

// of returns the key in a zone; keys without zone are as they are.
func (k hotKey) of(zone string) hotKey {
	k.key = strings.Replace(k.key, "$", zone, 1)
	var p []setting
	for _, s := range k.prepare {
		p = append(p, setting{strings.Replace(s.key, "$", zone, 1), s.value})
	}
	k.prepare = p
	return k
}

// rules are the access rules of the nodes here: other topics than those below t and denied are for acl_nomatch.
const rules = `{deny, all, pubsub, ["denied/#"]}.
{allow, all, pubsub, ["t/#", "m/#"]}.
`

// hotNode starts a node with two zones for the keys.
func hotNode(t testing.TB) (w *world, second string) {
	dir := t.TempDir()
	first, second := filepath.Join(dir, "acl.conf"), filepath.Join(dir, "second.conf")
	for name, text := range map[string]string{first: rules, second: `{deny, all, pubsub, ["t/second"]}.` + "\n" + rules} {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	w = start(t, map[string]string{
		"mqtt.acl_file": first, "listener.tcp.internal": "127.0.0.1:0", "listener.ws.external": "127.0.0.1:0",
		// The APIs of EMQ switch these keys between two values, and lack auto.
		"mqtt.allow_anonymous": "true", "zone.internal.allow_anonymous": "true", "mqtt.acl_nomatch": "allow",
		"zone.external.session_user_mismatch": "recheck", "zone.internal.session_user_mismatch": "recheck",
	})
	return w, second
}

// list returns the rows of the hot configuration by key, as a version shows them.
func (w *world) list(version string) map[string]map[string]any {
	w.t.Helper()
	rows := map[string]map[string]any{}
	for _, r := range w.api("GET", version+"/nodes/"+nodeName+"/configs", nil).rows() {
		key, _ := r["key"].(string)
		if rows[key] != nil {
			w.t.Errorf("%s lists %s twice", version, key)
		}
		if len(r) != 4 || r["app"] == nil || r["datatpye"] == nil {
			w.t.Errorf("%s: row %v, want key, value, datatpye, app", version, r)
		}
		rows[key] = r
	}
	return rows
}

// shows fails unless the lists of the node and of all nodes show a value.
func (w *world) shows(version, key, want string) {
	w.t.Helper()
	if got := w.list(version)[key]["value"]; got != want {
		w.t.Errorf("%s: %s of the node shows %v, want %q", version, key, got, want)
	}
	all := w.api("GET", version+"/configs", nil).done()
	list := all.At("result", nodeName)
	if version == "v3" {
		list = all.At(0, "config")
	}
	rows, _ := list.([]any)
	for _, r := range rows {
		if m, _ := r.(map[string]any); m["key"] == key {
			if m["value"] != want {
				w.t.Errorf("%s: %s of all nodes shows %v, want %q", version, key, m["value"], want)
			}
			return
		}
	}
	w.t.Errorf("%s: the list of all nodes lacks %s", version, key)
}

// apps are the applications of the versions.
func appName(version, app string) string {
	switch {
	case version == "v2" && app == "":
		return "emqttd"
	case version == "v2":
		return "emq_" + app
	case app == "":
		return "emqx"
	}
	return "emqx_" + app
}

// configure sets a key through a version, on node or on all for "".
func (w *world) configure(version, node, app, key, value string) answer {
	w.t.Helper()
	path := version + "/configs/" + appName(version, app)
	if node != "" {
		path = version + "/nodes/" + node + "/configs/" + appName(version, app)
	}
	return w.api("PUT", path, body{"key": key, "value": value})
}

// refusesValue fails unless a value is refused and nothing changes.
func (w *world) refusesValue(version, app, key, bad, shown string) {
	w.t.Helper()
	scopes := []string{nodeName}
	if version == "v2" {
		scopes = []string{"", nodeName}
	}
	for _, scope := range scopes {
		a := w.configure(version, scope, app, key, bad)
		if version == "v2" {
			a.Is(http.StatusOK, `{"code":102}`)
		} else if a.Status != http.StatusInternalServerError || a.At("message") == nil {
			w.t.Errorf("%s = %q: got %d %s, want 500 with a message", key, bad, a.Status, a.Body)
		}
	}
	w.shows(version, key, shown)
}

// sees fails unless the observation is want. What the API has set holds at once: there is no second look, but for what
// takes time to be seen.
func (w *world) sees(k hotKey, when, want string) {
	w.t.Helper()
	got := k.observe(w)
	for deadline := time.Now().Add(testkit.Timeout); k.timed && got != want && time.Now().Before(deadline); {
		got = k.observe(w)
	}
	if got != want {
		w.t.Errorf("%s %s: saw %q, want %q", k.key, when, got, want)
	}
}

// prepared sets what a key needs before.
func (w *world) prepared(k hotKey) {
	w.t.Helper()
	for _, s := range k.prepare {
		w.set(s.key, s.value)
	}
}

// turnFirst sets a key of which nothing can be seen any more once it had its effect: it is not set back.
func (w *world) turnFirst(k hotKey) {
	w.connect(hello{})
	w.prepared(k)
	w.sees(k, "at first", k.was)
	w.configure("v3", "", k.app, k.key, k.value).Is(http.StatusOK, `"ok"`)
	w.shows("v3", k.key, k.shown)
	w.refusesValue("v3", k.app, k.key, k.bad, k.shown)
	w.sees(k, "set for the cluster", k.now)
	w.configure("v3", nodeName, k.app, k.key, k.value).Is(http.StatusOK, `"ok"`)
}

// process is held while something is observed that all nodes of the process share.
var process sync.Mutex

// only keeps other groups from disturbing what the key changes.
func (k hotKey) only() (release func()) {
	if k.app != "recon" {
		return func() {}
	}
	process.Lock()
	return process.Unlock
}

// turn sets a key through v3 and looks.
func (w *world) turn(k hotKey) {
	defer k.only()()
	w.prepared(k)
	w.sees(k, "at first", k.was)
	w.configure("v3", "", k.app, k.key, k.value).Is(http.StatusOK, `"ok"`)
	w.shows("v3", k.key, k.shown)
	w.sees(k, "set for the cluster", k.now)
	w.refusesValue("v3", k.app, k.key, k.bad, k.shown)
	w.configure("v3", nodeName, k.app, k.key, k.reset).Is(http.StatusOK, `"ok"`)
	if w.listener != "internal" { // it has been seen with external
		w.sees(k, "set back for the node, which goes before the cluster", k.was)
	}
}

// turnV2 sets a key through v2 and looks.
func (w *world) turnV2(k hotKey, v2 v2Key) {
	defer k.only()()
	w.prepared(k)
	w.sees(k, "at first", k.was)
	reset := cmp.Or(v2.reset, k.reset)
	w.configure("v2", "", k.app, v2.key, cmp.Or(v2.value, k.value)).Is(http.StatusOK, `{"code":0,"result":[]}`)
	w.shows("v2", v2.key, cmp.Or(v2.shown, k.shown))
	w.refusesValue("v2", k.app, v2.key, k.bad, cmp.Or(v2.shown, k.shown))
	w.sees(k, "set for the cluster by v2", k.now)
	w.configure("v2", "", k.app, v2.key, reset).Is(http.StatusOK, `{"code":0,"result":[]}`)
	w.configure("v2", nodeName, k.app, v2.key, cmp.Or(v2.value, k.value)).Is(http.StatusOK, `{"code":0,"result":[]}`)
	w.sees(k, "set for the node by v2", k.now)
	w.configure("v2", nodeName, k.app, v2.key, reset).Is(http.StatusOK, `{"code":0,"result":[]}`)
}

// survive sets keys for the node and looks after a restart.
func (w *world) survive(keys ...hotKey) {
	defer keys[0].only()()
	for _, k := range keys {
		w.prepared(k)
	}
	for _, k := range keys {
		w.configure("v3", nodeName, k.app, k.key, k.value).done()
	}
	w.restart()
	for _, k := range keys {
		w.shows("v3", k.key, k.shown)
		w.sees(k, "after a restart", k.now)
	}
	for _, k := range keys {
		w.configure("v3", nodeName, k.app, k.key, k.reset).done()
	}
}
