package durability

import (
	"fmt"
	"maps"
	"net/http"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

const (
	appID     = "durability"
	appSecret = "durability-secret"
	nodeName  = "emqx@127.0.0.1"
)

// settings configure a node that drops no message because of a limit and publishes nothing by itself.
var settings = map[string]string{
	"cluster.listen":                  "off",
	"dashboard.listener.http":         "off",
	"management.bootstrap_app.id":     appID,
	"management.bootstrap_app.secret": appSecret,
	"broker.sys_interval":             "0",
	"broker.sys_heartbeat":            "0",
	"log.level":                       "warning",
	"zone.external.max_mqueue_len":    "0",
	"zone.external.retry_interval":    "0",
	"zone.external.max_awaiting_rel":  "0",
}

// broker is a broker program and the data directory that its successive processes share.
type broker struct {
	testkit.Node
	begun time.Time // when the most recent process started
}

func newBroker(program, data string, more map[string]string) *broker {
	b := &broker{Name: nodeName, Program: program, Dir: data, Settings: maps.Clone(settings)}
	maps.Copy(b.Settings, more)
	return b
}

// launch starts a process without waiting for it.
func (b *broker) launch(env ...string) error {
	cmd := b.Command()
	cmd.Env, b.begun = append(cmd.Env, env...), time.Now()
	return b.Launch(cmd)
}

// start starts a process and waits until it accepts clients.
func (b *broker) start(env ...string) (address string, err error) {
	if err := b.launch(env...); err != nil {
		return "", err
	}
	return b.Process.Address("mqtt:tcp external")
}

// stop shuts the process down gracefully.
func (b *broker) stop() error { return b.Process.Stop() }

// get reads from the API of the running process.
func (b *broker) get(path string, into any) error {
	address, err := b.Process.Address("http management")
	if err != nil {
		return err
	}
	r, err := testkit.NewRequest("GET", "http://"+address+"/api/v3/"+path, nil)
	if err != nil {
		return err
	}
	r.SetBasicAuth(appID, appSecret)
	response, err := testkit.Do(&http.Client{Timeout: testkit.Timeout}, r)
	if err != nil {
		return err
	}
	return response.Decode(into)
}

// rows reads a list from the API.
func (b *broker) rows(path string) ([]map[string]any, error) {
	var v any
	if err := b.get(path, &v); err != nil {
		return nil, err
	}
	if m, ok := v.(map[string]any); ok {
		v = m["items"]
	}
	var rows []map[string]any
	list, ok := v.([]any)
	if !ok {
		return nil, fmt.Errorf("GET %s: the response is not a list: %v", path, v)
	}
	for _, x := range list {
		row, _ := x.(map[string]any)
		rows = append(rows, row)
	}
	return rows, nil
}
