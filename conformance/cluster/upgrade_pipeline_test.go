//go:build linux && integration

package cluster

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/load"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

var meterLogin = load.Login{User: "meter", Password: "the password of a meter"}

// pipeline is a user whose readings are validated and written to a sink. The sink's server is unavailable until check is called.
type pipeline struct {
	t         *testing.T
	r         *lossRun
	sent      int
	available atomic.Bool
	received  sync.Map // by the number of the reading
}

func writeSchema(t *testing.T) (path string) {
	path = filepath.Join(t.TempDir(), "reading.json")
	testkit.Must(t, os.WriteFile(path, []byte(`{"type": "object", "required": ["n"]}`), 0o600))
	return path
}

func pipelineSettings(schemaFile string) map[string]string {
	return map[string]string{
		"schema_registry.schemas.reading.type": "json", "schema_registry.schemas.reading.file": schemaFile,
		"schema_validation.readings.topics": "readings", "schema_validation.readings.schema": "reading",
		"auth.user.anonymous": "ignore", "mqtt.allow_anonymous": "true", // the other clients have no password
	}
}

// startPipeline adds the user, the sink and its rule, and gives each node a backlog.
func (r *lossRun) startPipeline(t *testing.T) *pipeline {
	p := &pipeline{t: t, r: r}
	for _, line := range []string{
		"plugins|load|auth_username|--all-nodes", "users|add|" + meterLogin.User + "|" + meterLogin.Password,
		"sinks|add|archive|http|url=" + r.serve(t, p), `rules|add|readings|SELECT payload.n AS n FROM "readings"|--sink|archive`,
	} {
		testkit.Run(t, r.nodes[0].ctl(line))
	}
	for _, n := range r.nodes {
		r.must(t, r.poll(n.Name+" runs the rule", agreeWithin, func() (bool, string) {
			text, err := n.metrics()
			return strings.Contains(text, `rule="readings"`), fmt.Sprint(err)
		}))
	}
	p.publish()
	return p
}

func (p *pipeline) ServeHTTP(w http.ResponseWriter, q *http.Request) {
	var row struct{ N int }
	if !p.available.Load() || json.NewDecoder(q.Body).Decode(&row) != nil {
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}
	p.received.Store(row.N, true)
}

// publish adds readings to the backlog of each node, and checks that the node rejects an invalid reading and a wrong password.
func (p *pipeline) publish() {
	const readings = 5
	for _, n := range p.r.nodes {
		c, err := p.r.admit(n, load.Hello{ID: fmt.Sprint("meter-", p.sent), Login: meterLogin, Clean: true})
		p.r.must(p.t, err)
		for range readings {
			p.r.must(p.t, c.Publish("readings", fmt.Sprintf(`{"n": %d}`, p.sent), false))
			p.sent++
		}
		if err := errors.Join(c.Publish("readings", "{}", false), c.Bye()); !strings.Contains(fmt.Sprint(err), "0x99") {
			p.t.Errorf("%s: an invalid reading got %v, want 0x99", n.Name, err)
		}
		_, _, err = load.Connect(n.MQTT, 5, load.Hello{ID: "impostor", Login: load.Login{User: meterLogin.User, Password: "wrong"}, Clean: true})
		if !strings.Contains(fmt.Sprint(err), "0x86") {
			p.t.Errorf("%s: a wrong password got %v, want 0x86", n.Name, err)
		}
	}
}

// check makes the server available, and expects every reading.
func (p *pipeline) check() {
	p.available.Store(true)
	p.r.must(p.t, p.r.poll("the sink has written its backlog", restoreWithin, func() (bool, string) {
		for i := range p.sent {
			if _, ok := p.received.Load(i); !ok {
				return false, fmt.Sprintf("reading %d of %d is missing", i, p.sent)
			}
		}
		return true, ""
	}))
	p.t.Logf("the sink has written all %d readings", p.sent)
}
