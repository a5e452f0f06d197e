package ctl

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net/http"
	"os"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
)

// devKey is the ID of the API key that "dev cluster --json" creates.
const devKey = "dev-cluster"

// devReport is the output of "dev cluster --json".
type devReport struct {
	PID       int             `json:"pid"`
	APIKey    string          `json:"api_key"`
	APISecret string          `json:"api_secret"`
	Nodes     []devNodeReport `json:"nodes"`
}

type devNodeReport struct {
	Name       string `json:"name"`
	MQTT       string `json:"mqtt"`
	MQTTPort   int    `json:"mqtt_port"`
	APIURL     string `json:"api_url"`
	ConsoleURL string `json:"console_url"`
	DataDir    string `json:"data_dir"`
	PID        int    `json:"pid"`
}

// printJSON creates an API key, and prints it with the addresses on one line, so that a script can wait for that line.
func (d *devCluster) printJSON(ctx context.Context) error {
	report := devReport{PID: os.Getpid(), APIKey: devKey, APISecret: rand.Text()}
	if err := d.createKey(ctx, report.APISecret); err != nil {
		return fmt.Errorf("create the API key %s: %w", devKey, err)
	}
	for _, n := range d.nodes {
		report.Nodes = append(report.Nodes, devNodeReport{
			Name: n.name(), MQTT: n.address(devMQTT), MQTTPort: n.ports[devMQTT], DataDir: n.dir, PID: n.cmd.Process.Pid,
			APIURL: "http://" + n.address(devAPI), ConsoleURL: "http://" + n.address(devDashboard),
		})
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.begun = true
	return json.NewEncoder(d.jsonOut).Encode(report)
}

// createKey creates the API key. It replaces the key of an earlier run in the same directory.
func (d *devCluster) createKey(ctx context.Context, secret string) error {
	n, err := apiclient.Target{DataDir: d.nodes[0].dir}.Connect()
	if err != nil {
		return err
	}
	if err := apiclient.Do(n.Lacewing.DeleteApiKey(ctx, devKey)); err != nil {
		if refusal := apiclient.Refused(err); refusal == nil || refusal.Status != http.StatusNotFound {
			return err
		}
	}
	return apiclient.Do(n.Lacewing.CreateApiKey(ctx, api.CreateApiKeyJSONRequestBody{Id: devKey, Role: "admin", Secret: secret}))
}
