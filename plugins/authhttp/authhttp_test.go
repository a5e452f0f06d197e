package authhttp

import (
	"context"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/placeholder"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/plugintest"
)

// web is a service as people have them. A user's name says how it is answered.
type web struct {
	*httptest.Server
	conns atomic.Int32 // that were opened

	mu    sync.Mutex
	asked []string // guarded by mu: method, path and parameters
	heads []http.Header
}

func newWeb(t *testing.T) *web {
	w := &web{}
	w.Server = httptest.NewUnstartedServer(http.HandlerFunc(w.serve))
	w.Config.ConnState = func(_ net.Conn, s http.ConnState) {
		if s == http.StateNew {
			w.conns.Add(1)
		}
	}
	w.Start()
	t.Cleanup(w.Close)
	return w
}

func (w *web) serve(a http.ResponseWriter, r *http.Request) {
	user, pass := "", ""
	if r.Header.Get("Content-Type") == "application/json" {
		var m map[string]string
		if err := json.NewDecoder(r.Body).Decode(&m); err != nil {
			http.Error(a, err.Error(), http.StatusBadRequest)
			return
		}
		user, pass = m["username"], m["password"]
	} else {
		if err := r.ParseForm(); err != nil {
			http.Error(a, err.Error(), http.StatusBadRequest)
			return
		}
		user, pass = r.Form.Get("username"), r.Form.Get("password")
	}
	w.mu.Lock()
	w.asked = append(w.asked, r.Method+" "+r.URL.Path+" "+r.Form.Encode())
	w.heads = append(w.heads, r.Header)
	w.mu.Unlock()
	if r.URL.Path == "/mqtt/superuser" {
		if user != "root" {
			a.WriteHeader(http.StatusForbidden)
		}
		return
	}
	if r.URL.Path == "/mqtt/acl" {
		user, pass = r.Form.Get("topic"), user
	}
	switch user {
	case "stranger":
		fmt.Fprint(a, "ignore\n")
	case "created":
		a.WriteHeader(http.StatusCreated)
	case "moved":
		http.Redirect(a, r, "/login", http.StatusFound)
	case "moved for good":
		if r.URL.Path != "/new" {
			http.Redirect(a, r, "/new", http.StatusPermanentRedirect)
		} else if pass != "right" {
			a.WriteHeader(http.StatusForbidden)
		}
	case "gateway":
		a.WriteHeader(http.StatusBadGateway)
	default:
		if r.URL.Path != "/login" && pass != "right" && pass != "ann" {
			http.Error(a, `{"result":"deny"}`, http.StatusUnauthorized)
			return
		}
		fmt.Fprint(a, "ok")
	}
}

// last is the latest question.
func (w *web) last() (string, http.Header) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.asked[len(w.asked)-1], w.heads[len(w.heads)-1]
}

// all are the settings of the shipped file, with the address of w.
func (w *web) all(more ...string) []string {
	return append([]string{
		"auth.http.auth_req=" + w.URL + "/mqtt/auth", "auth.http.super_req=" + w.URL + "/mqtt/superuser", "auth.http.acl_req=" + w.URL + "/mqtt/acl",
		"auth.http.acl_req.method=get",
	}, more...)
}

// TestLogin has the documented answers, and those of services that are not quite as documented.
func TestLogin(t *testing.T) {
	w := newWeb(t)
	b := plugintest.Start(t, Descriptor(), w.all("mqtt.allow_anonymous=true", "auth.http.anonymous=refuse")...)
	for _, tt := range []struct {
		user, password string
		want           packet.ReasonCode
	}{
		{"ann", "right", packet.Success}, {"ann", "wrong", packet.NotAuthorized}, {"stranger", "x", packet.Success}, {"created", "right", packet.NotAuthorized},
		{"moved", "x", packet.NotAuthorized}, {"moved for good", "right", packet.Success}, {"moved for good", "wrong", packet.NotAuthorized}, {"gateway", "right", packet.ServerUnavailable},
		{"", "right", packet.BadUserNameOrPassword}, {"ann", "", packet.BadUserNameOrPassword},
	} {
		if _, code := b.Login(plugintest.User("c", tt.user, tt.password)); code != tt.want {
			t.Errorf("%s, %s: got %v, want %v", tt.user, tt.password, code, tt.want)
		}
	}
	if _, code := b.Login(plugintest.Anonymous("c")); code != packet.BadUserNameOrPassword {
		t.Errorf("without a name: got %v", code)
	}
	for user, want := range map[string]bool{"root": true, "ann": false} {
		b.Connect(plugintest.User("c-"+user, user, "right"))
		if c, ok := b.Engine.Client("c-" + user); !ok || c.Superuser != want {
			t.Errorf("%s: got %+v, %t, want a superuser: %t", user, c, ok, want)
		}
	}
}

// TestNames: what a client calls itself is data, in forms, addresses, JSON and headers.
func TestNames(t *testing.T) {
	w := newWeb(t)
	for _, settings := range [][]string{
		{"auth.http.auth_req=" + w.URL + "/mqtt/auth"},
		{"auth.http.auth_req=" + w.URL + "/mqtt/auth?app=x", "auth.http.auth_req.method=get"},
		{"auth.http.auth_req=" + w.URL + "/mqtt/auth", "auth.http.auth_req.content_type=json"},
	} {
		b := plugintest.Start(t, Descriptor(), append(settings, "auth.http.header.X-Client=<%u>")...)
		for _, name := range []string{`a"b'c`, "a b", "%u", "a&password=right", "#?/../", "$all", "*()", "ümläut", "a\\", strings.Repeat("x", 1000)} {
			if _, code := b.Login(plugintest.User("c", name, "wrong")); code != packet.NotAuthorized {
				t.Errorf("%s, %.20q with a wrong password: got %v", settings, name, code)
			}
			if _, code := b.Login(plugintest.User("c", name, "right")); code != packet.Success {
				t.Errorf("%s, %.20q: got %v", settings, name, code)
			}
			if _, head := w.last(); head.Get("X-Client") != "<"+name+">" {
				t.Errorf("%.20q: got the header %.40q", name, head.Get("X-Client"))
			}
		}
	}
	if got := escapeControls("a\r\nX: y"); got != "a%0D%0AX: y" {
		t.Errorf("got %q", got)
	}
}

// TestTopics: the service is asked about each topic, and its answers hold.
func TestTopics(t *testing.T) {
	w := newWeb(t)
	b := plugintest.Start(t, Descriptor(), w.all()...)
	c := b.Connect(plugintest.User("c 1", "ann", "right"))
	for topic, want := range map[string]bool{"a/b": true, "stranger": false, "created": false} {
		if code := c.Publish(topic, "x", false); code.Failed() == want {
			t.Errorf("publish to %s: got %v, want to be allowed: %t", topic, code, want)
		}
	}
	if code := c.Subscribe("a/+"); code.Failed() {
		t.Errorf("subscribe: got %v", code)
	}
	if got, _ := w.last(); got != "GET /mqtt/acl access=1&clientid=c+1&ipaddr=192.0.2.7&topic=a%2F%2B&username=ann" {
		t.Errorf("asked %s", got)
	}
}

// TestConnections: they are kept, and one that the service has closed meanwhile costs nobody a
// login.
func TestConnections(t *testing.T) {
	w := newWeb(t)
	b := plugintest.Start(t, Descriptor(), "auth.http.auth_req="+w.URL+"/mqtt/auth")
	for range 20 {
		b.Connect(plugintest.User("c", "ann", "right"))
	}
	if n := w.conns.Load(); n > 3 { // one, and those that ask whether the server is there
		t.Errorf("%d connections for 20 logins", n)
	}
	for range 20 {
		w.CloseClientConnections()
		b.Connect(plugintest.User("c", "ann", "right"))
	}
}

func TestTLS(t *testing.T) {
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	server.Config.ErrorLog = log.New(io.Discard, "", 0) // of handshakes that it does not like
	server.StartTLS()
	defer server.Close()
	ca := filepath.Join(t.TempDir(), "ca.pem")
	if err := os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	plugintest.TLSServer{
		Prefix: "auth.http.ssl", CAFile: ca, Login: plugintest.User("c", "ann", "secret"),
		Start: func(t *testing.T, settings ...string) *plugintest.Broker {
			return plugintest.Start(t, Descriptor(), append(settings, "auth.http.auth_req="+server.URL)...)
		},
	}.CheckVerification(t)
}

// TestAway: the plugin starts without the service, refuses as long as it is away, and lets nobody
// in.
func TestAway(t *testing.T) {
	t.Parallel()
	address := testkit.Address(t)
	b := plugintest.Start(t, Descriptor(), "auth.http.auth_req=http://"+address+"/auth?key=hidden", "auth.http.super_req=http://"+address, "auth.http.acl_req=http://"+address)
	if _, code := b.Login(plugintest.User("c", "ann", "secret")); code != packet.ServerUnavailable {
		t.Errorf("got %v", code)
	}
	testkit.Eventually(t, "the plugin list names the service and no secret", func() bool {
		away := b.Plugins.List()[0].Outages
		return len(away) == 1 && strings.Contains(away[0].What, address) && !strings.Contains(away[0].Why.Error(), "hidden")
	})
	l, err := net.Listen("tcp", address)
	testkit.Must(t, err)
	server := &http.Server{Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})}
	go server.Serve(l)
	defer server.Close()
	b.Connect(plugintest.User("c", "ann", "secret"))
}

func load(t *testing.T, settings ...string) *config.Config {
	t.Helper()
	table, err := config.NewTable(config.Core(), keys())
	if err != nil {
		t.Fatal(err)
	}
	cfg, err := config.Load(table, config.LoadOptions{Set: settings})
	if err != nil {
		t.Fatal(err)
	}
	return cfg
}

// TestRequest shows what goes out for a configuration.
func TestRequest(t *testing.T) {
	values := placeholder.OfLogin(&engine.ConnectRequest{
		ClientID: "c", Username: "ann", HasUsername: true, Password: []byte("p"),
		ProtoName: "MQTT", Local: netip.MustParseAddrPort("192.0.2.1:1883"),
	})
	for _, tt := range []struct {
		settings []string
		want     string
	}{
		{nil, "POST http://127.0.0.1:8080/mqtt/auth clientid=c&username=ann&password=p"},
		{[]string{"compat.release=3.0"}, "POST http://127.0.0.1:8991/mqtt/auth clientid=c&username=ann&password=p"},
		{[]string{"auth.http.acl_req=http://h/"}, "nothing"},
		{[]string{"auth.http.auth_req="}, "nothing"},
		{[]string{"auth.http.auth_req=http://h/a", "auth.http.auth_req.params= u = %u , x=a=b,y=,id=id-%c,z"}, "POST http://h/a u=ann&x=a%3Db&y=&id=id-c&z="},
		{[]string{"auth.http.auth_req=http://h/a%20%c3%a4", "auth.http.auth_req.params=u=${username}@x,r=%r,p=%p,n=%C,t=${%}u"}, "POST http://h/a%20%c3%a4 u=ann%40x&r=mqtt&p=1883&n=&t=%25u"},
		{[]string{"auth.http.auth_req=http://h/a?k=1", "auth.http.auth_req.method=get", "auth.http.auth_req.params=u=%u"}, "GET http://h/a?k=1&u=ann "},
		{[]string{"auth.http.auth_req=http://h", "auth.http.auth_req.content_type=json", "auth.http.auth_req.params=u=%u,v=\"\""}, `POST http://h {"u":"ann","v":"\"\""}`},
		{[]string{"auth.http.auth_req=http://h", "auth.http.auth_req.content_type=json", "auth.http.auth_req.params="}, `POST http://h {}`},
	} {
		r, err := newRequest(&service{network: systemNetwork()}, load(t, tt.settings...), loginRequest)
		if err != nil {
			t.Errorf("%q: %v", tt.settings, err)
			continue
		}
		got := "nothing"
		if r != nil {
			q, body, err := r.build(values)
			testkit.Must(t, err)
			got = q.Method + " " + q.URL.String() + " " + string(body)
			if q.Body != nil {
				if sent, err := io.ReadAll(q.Body); err != nil || string(sent) != string(body) {
					t.Errorf("%q: sends %s, %v", tt.settings, sent, err)
				}
			}
		}
		if got != tt.want {
			t.Errorf("%q: got %s, want %s", tt.settings, got, tt.want)
		}
	}
	cfg := load(t, "auth.http.auth_req=http://h")
	if r, err := newRequest(&service{}, cfg, topicRequest); r != nil || err != nil {
		t.Errorf("acl_req is left out: got %+v, %v", r, err)
	}
}

// TestFuse: after some failures only one a second waits for who does not answer.
func TestFuse(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		server := backend.Watch("x", func(context.Context) error { return nil })
		defer server.Stop()
		f := breaker{limit: 3, server: server}
		for range 3 {
			if err := f.allow(); err != nil {
				t.Fatal(err)
			}
			f.record(io.ErrUnexpectedEOF)
		}
		for range 5 {
			if f.allow() == nil || f.openReason() == nil {
				t.Fatal("a request goes out, after three failures")
			}
			time.Sleep(trialInterval)
			if err := f.allow(); err != nil {
				t.Fatalf("no trial: %v", err)
			}
		}
		f.record(nil)
		if f.allow() != nil || f.openReason() != nil {
			t.Error("it answers, and nobody asks")
		}
	})
}

// TestCache: an answer holds for its question and its time, and their number has a bound.
func TestCache(t *testing.T) {
	w := newWeb(t)
	b := plugintest.Start(t, Descriptor(), "auth.http.auth_req="+w.URL+"/mqtt/auth", "auth.http.cache.ttl=1h")
	for range 3 {
		b.Connect(plugintest.User("c", "ann", "right"))
		if _, code := b.Login(plugintest.User("c", "ann", "wrong")); code != packet.NotAuthorized {
			t.Errorf("a wrong password: got %v", code)
		}
	}
	w.mu.Lock()
	if len(w.asked) != 2 {
		t.Errorf("asked %q", w.asked)
	}
	w.mu.Unlock()
	testkit.Bubble(t, func(t *testing.T) {
		c := newCache(time.Minute, 100)
		for i := range 1000 {
			c.put(requestID{byte(i), byte(i >> 8)}, engine.Decision{Why: fmt.Sprint(i)})
			if got, ok := c.get(requestID{byte(i), byte(i >> 8)}); !ok || got.Why != fmt.Sprint(i) || len(c.young)+len(c.old) > 100 {
				t.Fatalf("got %s, %t; %d are kept", got.Why, ok, len(c.young)+len(c.old))
			}
		}
		time.Sleep(time.Minute)
		if len(c.young) == 0 {
			t.Fatal("there is nothing")
		}
		if _, ok := c.get(requestID{byte(999 & 255), byte(999 >> 8)}); ok {
			t.Error("its time is over")
		}
	})
}

// BenchmarkLogin has a service that answers at once, and one that takes 20 ms.
func BenchmarkLogin(b *testing.B) {
	for _, takes := range []time.Duration{0, 20 * time.Millisecond} {
		b.Run(takes.String(), func(b *testing.B) {
			server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { time.Sleep(takes) }))
			defer server.Close()
			k := plugintest.Start(b, Descriptor(), "auth.http.auth_req="+server.URL, "auth.http.super_req="+server.URL, "auth.http.super_req.answer=status")
			plugintest.Logins(b, k, "ann", "p")
		})
	}
}
