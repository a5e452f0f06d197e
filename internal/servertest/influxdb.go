package servertest

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"path/filepath"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// InfluxDB starts a server of version 1 without a database. query runs a statement on the database iot, and returns the
// rows of all series.
func InfluxDB(t testing.TB) (address string, query func(string) [][]any) {
	t.Helper()
	dir, address := t.TempDir(), testkit.Address(t)
	file := testkit.WriteFile(t, filepath.Join(dir, "conf"), fmt.Appendf(nil, "reporting-enabled = false\nbind-address = %q\n"+
		"[meta]\ndir = %q\n[data]\ndir = %q\nwal-dir = %q\n[http]\nbind-address = %q\n[monitor]\nstore-enabled = false\n[ifql]\nenabled = false\n",
		testkit.Address(t), dir+"/meta", dir+"/data", dir+"/wal", address))
	Run(t, testkit.Listening("tcp", address), testkit.Program(t, "influxd"), "-config", file)
	return address, func(q string) (values [][]any) {
		t.Helper()
		a, err := http.PostForm("http://"+address+"/query?db=iot", url.Values{"q": {q}})
		testkit.Must(t, err)
		defer a.Body.Close()
		var body struct {
			Results []struct{ Series []struct{ Values [][]any } }
		}
		testkit.Must(t, json.NewDecoder(a.Body).Decode(&body))
		for _, s := range body.Results[0].Series {
			values = append(values, s.Values...)
		}
		return values
	}
}
