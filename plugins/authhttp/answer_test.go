package authhttp

import (
	"compress/gzip"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"
	"unicode/utf16"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/plugintest"
)

// script is a service that allows everything, except at the one path that a test has given a handler.
type script struct {
	*httptest.Server
	route atomic.Pointer[route]
}

type route struct {
	path    string
	handler http.HandlerFunc
}

func newScript(t *testing.T) *script {
	s := &script{}
	s.set("", nil)
	s.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch route := s.route.Load(); r.URL.Path {
		case route.path:
			route.handler(w, r)
		case "/super":
			w.WriteHeader(http.StatusForbidden)
		case "/sign-in":
			io.WriteString(w, "<!DOCTYPE html><title>Sign in</title>")
		default:
			io.WriteString(w, `{"result":"allow"}`)
		}
	}))
	t.Cleanup(s.Close)
	return s
}

func (s *script) set(path string, h http.HandlerFunc) { s.route.Store(&route{path, h}) }

func (s *script) settings(more ...string) []string {
	return append([]string{"auth.http.auth_req=" + s.URL + "/auth", "auth.http.super_req=" + s.URL + "/super", "auth.http.acl_req=" + s.URL + "/acl"}, more...)
}

func reply(status int, body string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(status)
		io.WriteString(w, body)
	}
}

func onlyForAnn(ann, others http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if r.FormValue("username") == "ann" {
			ann(w, r)
		} else {
			others(w, r)
		}
	}
}

func redirect(status int, to string) http.HandlerFunc {
	return http.RedirectHandler(to, status).ServeHTTP
}

func utf16LE(text string) string {
	b, _ := binary.Append([]byte{0xff, 0xfe}, binary.LittleEndian, utf16.Encode([]rune(text)))
	return string(b)
}

type outcome string

const (
	allow     outcome = "allow"
	deny      outcome = "deny"
	ignore    outcome = "ignore"
	failure   outcome = "failure"
	malformed outcome = "malformed" // a failure, except that a login survives it in the superuser request
)

func TestResponsesMeanTheSameForAllRequests(t *testing.T) {
	t.Parallel()
	s := newScript(t)
	other := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("a request reached another host") }))
	defer other.Close()
	type row struct {
		handler      http.HandlerFunc
		status, json outcome
	}
	rows := map[string]row{
		"allow":                {reply(200, `{"result":"allow"}`), allow, allow},
		"allow as people type": {reply(200, "\ufeff {\"Result\": \"ALLOW\"}\r\n"), allow, allow},
		"allow in UTF-16":      {reply(200, utf16LE(`{"result":"allow"}`)), allow, allow},
		"allow with a note":    {reply(200, `{"result":"allow","last":{"result":"deny"},"note":"result: false"}`), allow, allow},
		"allow above 64 KiB":   {reply(200, `{"pad":"`+strings.Repeat("x", 70<<10)+`","result":"allow"}`), allow, allow},
		"empty":                {reply(200, ""), allow, malformed},
		"text":                 {reply(200, "ok"), allow, malformed},
		"bare allow":           {reply(200, "allow"), allow, malformed},
		"no result":            {reply(200, `{}`), allow, malformed},
		"unknown result":       {reply(200, `{"result":true}`), allow, malformed},
		"too large":            {reply(200, strings.Repeat(" ", maxBody)+"deny"), malformed, malformed},
		"ignore":               {reply(200, "ignore"), ignore, ignore},
		"IGNORE":               {reply(200, "\ufeff\"IGNORE\"\n"), ignore, ignore},
		"result ignore":        {reply(200, `{"result":"ignore"}`), ignore, ignore},
		"gzip": {func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Encoding", "gzip")
			z := gzip.NewWriter(w)
			io.WriteString(z, "deny")
			z.Close()
		}, deny, deny},
		"unknown compression": {func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Encoding", "br")
			io.WriteString(w, "\x8b\x01\x80deny\x03")
		}, malformed, malformed},
		"truncated": {func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Length", "20")
			io.WriteString(w, `{"res`)
		}, failure, failure},
		"307":                 {redirect(307, "/new"), allow, allow},
		"308":                 {redirect(308, s.URL+"/new"), allow, allow},
		"307 to a page":       {redirect(307, "/sign-in"), malformed, malformed},
		"307 to another host": {redirect(307, other.URL), failure, failure},
	}
	for _, body := range []string{
		"deny", "false", " Deny\r\n", "FALSE", `"deny"`, "\ufeffdeny", "\ufeff\ufeff\u00a0deny\x00", utf16LE("deny\r\n"), "\xff\xfe\x00\x00d\x00\x00\x00e\x00\x00\x00n\x00\x00\x00y\x00\x00\x00",
		`{"result":"deny"}`, `{"result":false}`, `{"result":"false"}`, "\ufeff\n{\"RESULT\": \" DENY \"}", `{"\u0072esult":"d\u0065ny"}`, utf16LE(`{"result":"deny"}`),
		utf16LE("deny")[2:], "\x00d\x00e\x00n\x00y", utf16LE("deny") + "\n", utf16LE(`{"why":"Ģ拒绝","result":"deny"}`)[2:],
		`{"result":"deny","result":"allow"}`, `{"result":"allow","Result":"deny"}`, `{"result":"deny"`, `{'result': False}`, "result=deny&is_superuser=false",
		`Warning: deprecated {"result":"deny"}`, `{"pad":"` + strings.Repeat("x", 70<<10) + `","result":"deny"}`,
	} {
		rows[fmt.Sprintf("%.50q", body)] = row{reply(200, body), deny, deny}
	}
	for _, status := range []int{201, 204, 400, 401, 403, 404} {
		rows[fmt.Sprint(status)] = row{reply(status, `{"result":"allow"}`), deny, deny}
	}
	for _, status := range []int{301, 302, 303} {
		rows[fmt.Sprint(status)] = row{redirect(status, "/new"), deny, deny}
	}
	for _, status := range []int{407, 408, 429, 500, 501, 502, 503, 504, 599} {
		rows[fmt.Sprint(status)] = row{reply(status, `{"result":"allow"}`), failure, failure}
	}
	for mode, method := range map[string]string{"status": "get", "json": "post"} {
		b, _ := startLogged(t, systemNetwork(), s.settings("auth.http.auth_req.answer="+mode, "auth.http.acl_fail_open=on", "auth.http.max_failures=0",
			"auth.http.header.Accept-Encoding=gzip", "auth.http.auth_req.method="+method, "auth.http.super_req.method="+method, "auth.http.acl_req.method="+method)...)
		for name, tt := range rows {
			want := map[string]outcome{"status": tt.status, "json": tt.json}[mode]
			t.Run(mode+"/"+name, func(t *testing.T) {
				s.set("/auth", tt.handler)
				wantLogin(t, b, want)
				s.set("/super", tt.handler)
				wantSuperuser(t, b, want)
				s.set("/acl", tt.handler)
				wantTopic(t, b, want)
			})
		}
	}
}

// wantLogin needs a broker that allows anonymous clients.
func wantLogin(t *testing.T, b *plugintest.Broker, want outcome) {
	t.Helper()
	codes := map[outcome]packet.ReasonCode{deny: packet.NotAuthorized, failure: packet.ServerUnavailable, malformed: packet.ServerUnavailable}
	if _, code := b.Login(plugintest.User("c", "ann", "secret")); code != codes[want] {
		t.Errorf("login: got %v, want %s", code, want)
	}
}

func wantSuperuser(t *testing.T, b *plugintest.Broker, want outcome) {
	t.Helper()
	_, code := b.Login(plugintest.User("c", "ann", "secret"))
	if want == failure {
		if code != packet.ServerUnavailable {
			t.Errorf("login with a failed superuser request: got %v", code)
		}
	} else if c, _ := b.Engine.Client("c"); code != packet.Success || c.Superuser != (want == allow) {
		t.Errorf("superuser: got %v and %t, want %s", code, c.Superuser, want)
	}
}

func wantTopic(t *testing.T, b *plugintest.Broker, want outcome) {
	t.Helper()
	_, steps := b.Engine.ExplainAccess(t.Context(), &engine.ClientInfo{ClientID: "other"}, engine.ActionPublish, "a")
	verdicts := map[outcome]engine.Verdict{allow: engine.Allow, deny: engine.Deny, ignore: engine.Ignore, failure: engine.Deny, malformed: engine.Deny}
	if got := steps[0]; got.Verdict != verdicts[want] || (got.Err != nil) != (want == failure || want == malformed) {
		t.Errorf("topic: got %v and error %v, want %s", got.Verdict, got.Err, want)
	}
}

func TestOnlyAClearYesGrantsByDefault(t *testing.T) {
	t.Parallel()
	s := newScript(t)
	b, log := startLogged(t, systemNetwork(), s.settings("auth.http.max_failures=0")...)
	s.set("/auth", reply(200, `{"result":"denied"}`))
	wantLogin(t, b, malformed)
	for _, want := range []string{"denied", "auth.http.auth_req.answer = status"} {
		if !strings.Contains(log.String(), want) {
			t.Errorf("got the log %q, want %q", log, want)
		}
	}
	type row struct{ client, superuser outcome }
	rows := map[string]row{
		`{}`: {allow, malformed}, `{"client_attrs":{"a":"b"}}`: {allow, malformed}, `{"is_superuser":false}`: {allow, deny},
		`{"is_superuser":0}`: {allow, malformed}, `{"result":"ok","superuser":false}`: {allow, malformed},
		`{"is_superuser":true,"name":"ann"}`: {malformed, allow}, "deny": {deny, deny}, `{"result":false}`: {deny, deny}, "ignore": {ignore, ignore},
	}
	for _, body := range []string{"", "\r\n", "ok", "OK\n", "true", `"allow"`, `{"result":true}`, `{"result":"OK","id":7}`, `{"is_superuser":true}`} {
		rows[body] = row{allow, allow}
	}
	for _, body := range []string{
		`{"result":"denied"}`, `{"result":null}`, `{"result":0}`, `{"result":"allow","result":"no"}`, `{"ok":false}`, `{"code":401}`, `{"superuser":false}`,
		`{"superuser":true}`, `{"result":"allow"`, "[]", "null", "0", `""`, "no", "\x01\x02", "<!DOCTYPE html><script>result = true</script>",
	} {
		rows[body] = row{malformed, malformed}
	}
	for body, want := range rows {
		t.Run(body, func(t *testing.T) {
			s.set("/auth", reply(200, body))
			wantLogin(t, b, want.client)
			s.set("/super", onlyForAnn(reply(200, body), reply(403, "")))
			wantSuperuser(t, b, want.superuser)
			s.set("/acl", reply(200, body))
			wantTopic(t, b, want.client)
		})
	}
}

func TestYesForEverybodyMakesNoSuperuser(t *testing.T) {
	t.Parallel()
	s := newScript(t)
	b, log := startLogged(t, systemNetwork(), s.settings()...)
	// The order matters, because a failure repeats the last clear answer.
	for _, c := range []struct {
		status int
		body   string
		want   outcome
	}{
		{200, `{"code":401}`, allow}, {500, "", allow}, {502, "", allow},
		{200, "", malformed}, {500, "", malformed}, {502, "", malformed}, {403, "", allow}, {503, "", allow},
		{200, "OK", malformed}, {200, "ignore", allow}, {200, `{"result":"allow"}`, malformed},
	} {
		t.Run(fmt.Sprint(c.status, " ", c.body), func(t *testing.T) {
			s.set("/super", onlyForAnn(reply(200, ""), reply(c.status, c.body)))
			wantSuperuser(t, b, c.want)
		})
	}
	if want := "auth.http.super_req.answer = status"; !strings.Contains(log.String(), want) {
		t.Errorf("got the log %q, want %q", log, want)
	}
	s.set("/super", reply(200, ""))
	wantSuperuser(t, plugintest.Start(t, Descriptor(), s.settings("auth.http.super_req.answer=status")...), allow)
}

func TestMadeUpClientDelaysNoLoginBeyondItsTimeout(t *testing.T) {
	t.Parallel()
	s, release := newScript(t), make(chan struct{})
	s.set("/super", onlyForAnn(reply(200, ""), func(http.ResponseWriter, *http.Request) { <-release }))
	a := &authHTTP{network: systemNetwork()}
	d := Descriptor()
	d.New = func() plugins.Plugin { return a }
	plugintest.Start(t, d, s.settings("auth.http.request.timeout=0")...)
	if err := a.super.checkRefusesOthers(t.Context(), time.Now().Add(-time.Hour), time.Hour); err != nil {
		t.Errorf("got %v before the service has answered", err)
	}
	close(release)
	testkit.Eventually(t, "the late yes", a.super.allowsMadeUp.Load)
}

func TestIgnoredTopic(t *testing.T) {
	t.Parallel()
	s := newScript(t)
	s.set("/acl", reply(200, `{"result":"ignore"}`))
	for settings, want := range map[string]bool{
		"": false, "auth.http.acl_nomatch=per_client": true, "auth.http.acl_nomatch=ignore": true, "mqtt.acl_nomatch=allow": true,
		"auth.http.acl_nomatch=deny mqtt.acl_nomatch=allow": false, "auth.http.acl_nomatch=allow mqtt.acl_nomatch=deny": true,
		"compat.emqx5_config=on mqtt.acl_nomatch=auto": true,
	} {
		t.Run(settings, func(t *testing.T) {
			d := Descriptor()
			d.Keys = append(d.Keys, config.EMQX5Keys...)
			c := plugintest.Start(t, d, s.settings(strings.Fields(settings)...)...).Connect(plugintest.User("c", "ann", "secret"))
			if sub, pub := c.Subscribe("a/#"), c.Publish("b", "x", false); sub.Failed() == want || pub.Failed() == want {
				t.Errorf("got %v and %v, want to be allowed: %t", sub, pub, want)
			}
		})
	}
	t.Run("a service that is skipped", func(t *testing.T) {
		down := httptest.NewServer(nil)
		down.Close()
		b := plugintest.Start(t, Descriptor(), "auth.http.auth_req="+s.URL+"/auth", "auth.http.super_req=", "auth.http.acl_req="+down.URL, "auth.http.acl_fail_open=true")
		if code := b.Connect(plugintest.User("c", "ann", "secret")).Subscribe("a/#"); code.Failed() {
			t.Errorf("got %v, want to be allowed", code)
		}
	})
}

func TestUnclearResponseSuspendsASubscription(t *testing.T) {
	s := newScript(t)
	b := plugintest.Start(t, Descriptor(), s.settings()...)
	b.Connect(plugintest.User("c", "ann", "secret")).Subscribe("a")
	for _, body := range []string{`{"result":"denied"}`, "ok", `{"code":401}`, "ok"} {
		s.set("/acl", reply(200, body))
		testkit.Must(t, b.Engine.CleanACL("c", "a"))
		testkit.Eventually(t, "the subscription follows "+body, func() bool {
			b.Pass(100 * time.Millisecond)
			return b.Engine.SubscriptionsOf("c")[0].Suspended == (body != "ok")
		})
	}
}

func TestAnswerKeyOfOneRequest(t *testing.T) {
	s := newScript(t)
	b := plugintest.Start(t, Descriptor(), s.settings("auth.http.auth_req.answer=json", "auth.http.acl_req.answer=status")...)
	s.set("/acl", reply(200, ""))
	wantTopic(t, b, allow)
	s.set("/super", reply(200, ""))
	wantSuperuser(t, b, malformed)
}

func TestLoginResponseAtTheSuperuserURLMakesNoSuperuser(t *testing.T) {
	s := newScript(t)
	s.set("/super", reply(200, `{"result":"allow","is_superuser":false}`))
	for _, mode := range []string{"status", "json"} {
		wantSuperuser(t, plugintest.Start(t, Descriptor(), s.settings("auth.http.auth_req.answer="+mode)...), deny)
	}
}

func TestCausesAreLogged(t *testing.T) {
	t.Parallel()
	s := newScript(t)
	for want, handler := range map[string]http.HandlerFunc{
		"404 Not Found": reply(404, ""), "302 Found": redirect(302, "/sign-in"), "429 Too Many": reply(429, ""), "500 Internal": reply(500, ""),
		"limit of 1048576 bytes": reply(200, strings.Repeat("x", maxBody+1)), "a text of 25 bytes": reply(200, `{"result":"allow","acl":[`),
		"HTML page": reply(200, "<html>hidden</html>"), "unknown field": reply(200, `{"password":"hidden"}`),
	} {
		b, log := startLogged(t, systemNetwork(), "auth.http.auth_req="+s.URL+"/auth?key=hidden", "auth.http.auth_req.method=get")
		s.set("/auth", handler)
		b.Login(plugintest.User("c", "ann", "hidden"))
		if got := log.String(); !strings.Contains(got, want) || strings.Contains(got, "hidden") {
			t.Errorf("got the log %q, want %q and no secret", got, want)
		}
	}
}

func TestServiceThatHangsGivesServerUnavailable(t *testing.T) {
	s := newScript(t)
	s.set("/auth", func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
	wantLogin(t, plugintest.Start(t, Descriptor(), s.settings("auth.http.auth_req.method=get", "auth.http.request.timeout=20ms")...), failure)
}

func TestMessageSurvivesOneFailedRequest(t *testing.T) {
	s := newScript(t)
	b := plugintest.Start(t, Descriptor(), s.settings("auth.http.cache.ttl=1h", "auth.http.request.timeout=1h")...)
	subscriber := b.Connect(plugintest.User("subscriber", "ann", "secret"))
	subscriber.Subscribe("#")
	hello := *plugintest.User("publisher", "ann", "secret")
	hello.Version = packet.V311
	publisher, err := testclient.Dial(b.Listen(), hello)
	testkit.Must(t, err)
	defer publisher.Close()
	for _, status := range []int{408, 429, 500, 503} {
		s.set("/acl", func(w http.ResponseWriter, _ *http.Request) {
			s.set("", nil)
			w.WriteHeader(status)
		})
		topic, done := fmt.Sprint("a/", status), make(chan error, 1)
		go func() { done <- publisher.Publish(topic, 1, false, "payload") }()
		testkit.Eventually(t, "the message is acknowledged", func() bool {
			b.Pass(100 * time.Millisecond)
			return len(done) > 0
		})
		testkit.Must(t, <-done)
		subscriber.Want(topic, "payload")
	}
}

func TestErrorsAboutOneClientDoNotLockOutOthers(t *testing.T) {
	s := newScript(t)
	b := plugintest.Start(t, Descriptor(), s.settings("auth.http.max_failures=1")...)
	s.set("/auth", reply(500, ""))
	wantLogin(t, b, failure)
	s.set("", nil)
	wantLogin(t, b, allow)
}

func TestChecksThatTimeOutDoNotOpenTheBreaker(t *testing.T) {
	s := newScript(t)
	b := plugintest.Start(t, Descriptor(), s.settings("auth.http.max_failures=1", "auth.http.request.timeout=1s")...)
	b.Connect(plugintest.User("slow", "ann", "secret")).Subscribe("a")
	var checks atomic.Int32
	s.set("/acl", func(w http.ResponseWriter, r *http.Request) {
		if r.FormValue("clientid") != "slow" {
			io.WriteString(w, "allow")
		} else if checks.Add(1) == 1 {
			<-r.Context().Done()
		} else {
			w.WriteHeader(http.StatusInternalServerError)
		}
	})
	testkit.Must(t, b.Engine.CleanACL("slow", "a"))
	testkit.Eventually(t, "the check is repeated after its timeout", func() bool {
		b.Pass(100 * time.Millisecond)
		wantTopic(t, b, allow)
		return checks.Load() > 1
	})
}

func TestPasswordThatIsNotUTF8(t *testing.T) {
	s := newScript(t)
	s.set("/auth", func(w http.ResponseWriter, r *http.Request) {
		var fields map[string]string
		if r.FormValue("password") != "k\xfe" && (json.NewDecoder(r.Body).Decode(&fields) != nil || fields["password"] != "k\ufffd") {
			w.WriteHeader(http.StatusForbidden)
		}
	})
	for format, want := range map[string]map[string]packet.ReasonCode{
		"x-www-form-urlencoded": {"k\xfe": packet.Success, "k\xff": packet.NotAuthorized},
		"json":                  {"k\ufffd": packet.Success, "k\xfe": packet.BadUserNameOrPassword, "k\xff": packet.BadUserNameOrPassword},
	} {
		b := plugintest.Start(t, Descriptor(), s.settings("auth.http.auth_req.content_type="+format)...)
		for password, want := range want {
			if _, code := b.Login(plugintest.User("c", "ann", password)); code != want {
				t.Errorf("%s, %q: got %v, want %v", format, password, code, want)
			}
		}
	}
}

// FuzzDenialIsFound checks that no other field and no surrounding text hides a denial.
func FuzzDenialIsFound(f *testing.F) {
	f.Add("result", "allow")
	f.Add("\ufeff", `{"a":[`)
	f.Fuzz(func(t *testing.T, name, value string) {
		r := &request{kind: topicRequest, jsonAnswer: len(name)%3 == 0, needsYes: len(name)%3 == 1}
		_, _ = r.interpret(response{status: http.StatusOK, body: []byte(value)}) // must not panic
		other := quote(name) + ":" + quote(value)
		for _, text := range []string{`{` + other + `,"result":"deny"}`, `{"result":"deny",` + other + `}`, `{"result":"deny",` + value + `,`} {
			if d, err := r.interpret(response{status: http.StatusOK, body: []byte(text)}); d.Result != engine.Deny || err != nil {
				t.Fatalf("%q: got %v and error %v", text, d.Result, err)
			}
		}
	})
}
