package devcluster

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

// keyID is the ID of the API key that "dev cluster --json" creates.
const keyID = "dev-cluster"

// clusterReport is the output of "dev cluster --json".
type clusterReport struct {
	PID       int          `json:"pid"`
	APIKey    string       `json:"api_key"`
	APISecret string       `json:"api_secret"`
	Nodes     []nodeReport `json:"nodes"`
}

type nodeReport struct {
	Name       string `json:"name"`
	MQTT       string `json:"mqtt"`
	MQTTPort   int    `json:"mqtt_port"`
	APIURL     string `json:"api_url"`
	ConsoleURL string `json:"console_url"`
	DataDir    string `json:"data_dir"`
	PID        int    `json:"pid"`
}

// printJSON creates an API key, and prints it with the addresses on one line, so that a script can wait for that line.
func (c *cluster) printJSON(ctx context.Context) error {
	report := clusterReport{PID: os.Getpid(), APIKey: keyID, APISecret: rand.Text()}
	if err := c.createKey(ctx, report.APISecret); err != nil {
		return fmt.Errorf("create the API key %s: %w", keyID, err)
	}
	for _, n := range c.nodes {
		report.Nodes = append(report.Nodes, nodeReport{
			Name: n.name(), MQTT: n.address(mqttKind), MQTTPort: n.ports[mqttKind], DataDir: n.dir, PID: n.cmd.Process.Pid,
			APIURL: "http://" + n.address(apiKind), ConsoleURL: "http://" + n.address(dashboardKind),
		})
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.begun = true
	return json.NewEncoder(c.o.JSONOut).Encode(report)
}

// createKey creates the API key. It replaces the key of an earlier run in the same directory.
func (c *cluster) createKey(ctx context.Context, secret string) error {
	n, err := apiclient.Target{DataDir: c.nodes[0].dir}.Connect()
	if err != nil {
		return err
	}
	if err := apiclient.Do(n.Lacewing.DeleteApiKey(ctx, keyID)); err != nil {
		if refusal := apiclient.Refused(err); refusal == nil || refusal.Status != http.StatusNotFound {
			return err
		}
	}
	return apiclient.Do(n.Lacewing.CreateApiKey(ctx, api.CreateApiKeyJSONRequestBody{Id: keyID, Role: "admin", Secret: secret}))
}
