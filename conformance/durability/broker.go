package durability

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/load"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

const (
	appID     = "durability"
	appSecret = "durability-secret"
	nodeName  = "emqx@127.0.0.1"
)

// settings configure a node that drops no message because of a limit and publishes nothing by itself.
var settings = testkit.NodeSettings(map[string]string{
	"node.name":                       nodeName,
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
})

// broker is a broker program and the data directory that its successive processes share.
type broker struct {
	program  string
	data     string
	settings map[string]string
	env      []string

	process *process // the current or most recent process
}

// process is one run of the broker.
type process struct {
	*testkit.Process
	begun time.Time
}

// launch starts a process without waiting for it.
func (b *broker) launch(env ...string) error {
	all := maps.Clone(settings)
	maps.Copy(all, b.settings)
	all["node.data_dir"] = b.data
	args := testkit.SetFlags(all)
	cmd, begun := exec.Command(b.program, args...), time.Now()
	cmd.Env = slices.Concat(os.Environ(), b.env, env)
	p, err := testkit.Launch(cmd)
	if err != nil {
		return err
	}
	b.process = &process{p, begun}
	return nil
}

// start starts a process and waits until it accepts clients.
func (b *broker) start(env ...string) (address string, err error) {
	if err := b.launch(env...); err != nil {
		return "", err
	}
	return b.process.Address("mqtt:tcp external")
}

// kill ends the process as kill -9 does.
func (b *broker) kill() { b.process.Kill() }

// stop shuts the process down gracefully.
func (b *broker) stop() error { return b.process.Stop() }

// get reads from the API of the running process.
func (b *broker) get(path string, into any) error {
	address, err := b.process.Address("http management")
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), load.Patience)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, "GET", "http://"+address+"/api/v3/"+path, nil)
	if err != nil {
		return err
	}
	r.SetBasicAuth(appID, appSecret)
	answer, err := http.DefaultClient.Do(r)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	text, err := io.ReadAll(answer.Body)
	if err != nil {
		return err
	}
	if answer.StatusCode != http.StatusOK {
		return fmt.Errorf("GET %s: %s: %s", path, answer.Status, text)
	}
	return json.Unmarshal(text, into)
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
