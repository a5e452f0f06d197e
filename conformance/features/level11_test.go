package features

import (
	"archive/zip"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"sync"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
)

// testdata/level11.zip is a data directory that commit 94145f68 (0.5.0) wrote, and level11.backup is its full backup. Nothing in them
// expires. The user "acme:meter" has published three readings. They are in a stream, and queued for the session "keeper" and the sink
// "archive". The last one is retained.
func TestDataOfRelease050(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]func(site){
		"directory": func(s site) {
			old, err := zip.OpenReader("testdata/level11.zip")
			testkit.Must(s.t, err)
			defer old.Close()
			testkit.Must(s.t, os.CopyFS(s.standalone().Settings["node.data_dir"], old))
			testkit.Must(s.t, s.standalone().Start())
		},
		"backup": func(s site) {
			testkit.Must(s.t, s.standalone().Start())
			s.ctl("1 retained, 0 delayed and 3 outbound", "restore", "testdata/level11.backup")
		},
	} {
		t.Run(name, func(t *testing.T) {
			var rows sync.Map
			archive := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, q *http.Request) {
				body, _ := io.ReadAll(q.Body) // a truncated body is not an expected row
				rows.Store(string(body), true)
			}))
			t.Cleanup(archive.Close)
			b := nodetest.Prepare(t, "plugins.loaded=management,retainer,auth_username", "sink.archive.type=http", "sink.archive.url="+archive.URL)
			s := site{t, b, b}
			start(s)
			b.Restart() // the files of both releases are read together

			readings := []string{`{"n":1}`, `{"n":2}`, `{"n":3}`}
			s.ctl("scope cluster when full refuse", "tenants", "show", "acme")
			s.refused(packet.BadUserNameOrPassword, "external", login("impostor", "acme:meter", "wrong"))
			keeper := login("keeper", "acme:meter", "secret")
			keeper.CleanStart = false
			s.dial(b, "external", keeper).Want("readings", 1, readings...)
			s.dial(b, "external", login("reader", "acme:meter", "secret"), "$replay/all/readings").Want("readings", 1, readings...)
			s.dial(b, "external", login("latest", "acme:meter", "secret"), "readings").Want("readings", 1, readings[2])
			for _, reading := range readings {
				testkit.Eventually(t, "the sink has written "+reading, func() bool {
					_, written := rows.Load(reading)
					return written
				})
			}
		})
	}
}
