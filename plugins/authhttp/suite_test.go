package authhttp

import (
	"encoding/json"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/authtest"
)

// directory is a service for EMQX 5 that ignores the case of usernames.
type directory struct {
	users  []authtest.User
	broken atomic.Pointer[route]
}

func (d *directory) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if broken := d.broken.Load(); broken != nil && broken.path == r.URL.Path {
		broken.handler(w, r)
		return
	}
	i := slices.IndexFunc(d.users, func(u authtest.User) bool { return strings.EqualFold(u.Name, r.FormValue("username")) })
	answer := map[string]any{"result": "deny"}
	switch {
	case i < 0:
		answer["result"] = "ignore"
	case r.URL.Path == "/auth" && r.FormValue("password") == d.users[i].Password:
		answer["result"] = "allow"
		if topics := d.users[i].Topics; !slices.Equal(topics, authtest.Ann.Topics) { // placeholders are for the broker to fill in
			answer["acl"] = map[string]any{"all": topics}
		}
	case r.URL.Path == "/super" && d.users[i].Superuser, r.URL.Path == "/acl" && strings.HasPrefix(r.FormValue("topic"), "own/"):
		answer["result"] = "allow"
	}
	json.NewEncoder(w).Encode(answer)
}

func TestSuite(t *testing.T) {
	t.Parallel()
	var d *directory
	fault := func(c authtest.Case, name, path string, h http.HandlerFunc) authtest.Fault {
		return authtest.Fault{Case: c, Name: name, Apply: func(*testing.T) { d.broken.Store(&route{path, h}) }}
	}
	unknown := func(name, setting, mention string) authtest.Fault {
		return authtest.Fault{Case: authtest.UnknownPlaceholder, Name: name, Settings: []string{setting}, Mention: mention}
	}
	rules := func(list string) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			if r.FormValue("password") != authtest.Ann.Password {
				w.WriteHeader(http.StatusForbidden)
				return
			}
			reply(200, `{"result":"allow","acl":[`+list+`{"permission":"allow","topic":"#"}]}`)(w, r)
		}
	}
	authtest.Run(t, authtest.Plugin{
		Descriptor: Descriptor(),
		FailOpen:   "auth.http.acl_fail_open=on",
		Setup: func(t *testing.T, users []authtest.User) authtest.Backend {
			d = &directory{users: users}
			l, err := net.Listen("tcp", testkit.Address(t)) // reserved, so that no other test takes the port after Stop
			testkit.Must(t, err)
			s := &script{Server: &httptest.Server{Listener: l, Config: &http.Server{Handler: d}}}
			s.Start()
			t.Cleanup(s.Close)
			return authtest.Backend{Settings: s.settings("auth.http.auth_req.answer=json"), Stop: s.Close}
		},
		Faults: []authtest.Fault{
			fault(authtest.LoginError, "500", "/auth", reply(500, "")),
			fault(authtest.LoginError, "429", "/auth", reply(429, "")),
			fault(authtest.RulesError, "500", "/acl", reply(500, "")),
			fault(authtest.RulesError, "503", "/acl", reply(503, "")),
			fault(authtest.RulesError, "closed connection", "/acl", func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }),
			fault(authtest.SuperuserError, "500", "/super", reply(500, "")),
			fault(authtest.MalformedLogin, "HTML", "/auth", reply(200, "<html>")),
			fault(authtest.MalformedRule, "HTML", "/acl", reply(200, "<html>")),
			fault(authtest.MalformedRule, "unsupported field", "/auth", rules(`{"permission":"deny","topic":"foreign/#","qos":[1]},`)),
			fault(authtest.MalformedSuperuser, "ignore", "/super", reply(200, "ignore")),
			fault(authtest.MalformedSuperuser, "yes", "/super", reply(200, `{"result":"yes"}`)),
			fault(authtest.TooManyRules, "body too large", "/auth", rules(strings.Repeat(`{"permission":"deny","topic":"a"},`, 32000))),
			unknown("parameter", "auth.http.auth_req.params=username=${nonsense}", ""),
			unknown("password in acl_req", "auth.http.acl_req.params=password=%P", "%P"),
			unknown("parameter name", "auth.http.auth_req.params=%u", "needs a name"),
			unknown("header", "auth.http.header.X-User=${nonsense}", ""),
			unknown("URL path", "auth.http.acl_req=http://web.test/%u", "placeholder"),
			unknown("URL query", "auth.http.acl_req=http://web.test/?user=%u", "placeholder"),
		},
	})
}
