package emqxsink

import (
	"encoding/json"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestSettingsFollowEMQX(t *testing.T) {
	const influx = `"server":"db","parameters":{"influxdb_type":"influxdb_api_v1","database":"iot"}`
	for _, c := range []struct{ kind, connector, params, key, want string }{
		{"http", `"url":"http://h/d/${clientid}"`, `"path":"state"`, "path", "/d/${clientid}/state"},
		{"http", `"url":"http://h/d/${clientid}/"`, `"path":"/state"`, "path", "/d/${clientid}/state"},
		{"http", `"url":"http://h"`, `"method":"delete"`, likeEMQX, "true"},
		{"http", `"url":"http://h"`, `"method":"get","body":"x"`, likeEMQX, "true"},
		{"http", `"url":"http://h"`, `"method":"post"`, likeEMQX, ""},
		{"mqtt", `"server":"h"`, `"topic":"out/${a}"`, likeEMQX, "true"},
		{"mqtt", `"server":"h"`, `"topic":"out"`, likeEMQX, ""},
		{"influxdb", influx, `"write_syntax":"m v=${v}"`, "url", "http://db:8086/write?db=iot&precision=ms"},
	} {
		var connector, params Document
		testkit.Must(t, json.Unmarshal([]byte("{"+c.connector+"}"), &connector))
		testkit.Must(t, json.Unmarshal([]byte("{"+c.params+"}"), &params))
		if got, err := Settings(c.kind, "a", connector, params); err != nil || got[c.key] != c.want {
			t.Errorf("%+v: got %q, %v", c, got, err)
		}
	}
}
