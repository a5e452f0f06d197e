//go:build integration

package console

import (
	"fmt"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/load"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/sitereport"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
)

func TestSites(t *testing.T) {
	t.Parallel()
	programs(t)
	n := nodetest.Run(t, node.Options{Settings: map[string]string{"cluster.listen": "off", "sites.report_topic": "site/+/report"}})
	testkit.Must(t, n.Store().CreateUser(t.Context(), "ada", "a password", ""))
	now := time.Now()
	for name, r := range map[string]sitereport.Report{
		"berlin":                       {Clock: now.Unix(), Version: "0.14.0"},
		"<img src=x onerror=alert(1)>": {Clock: now.Unix() - 3*3600, Version: "<b>1</b>\u202e", Queue: 985, QueueAge: 600, Alert: sitereport.Alert{Severity: "warning", Name: "disk_slow"}},
	} {
		r.Interval = 3600
		testkit.Must(t, connect(t, n, load.Hello{ID: name}, "down/#").Publish("site/"+name+"/report", string(r.Encode()), true))
	}
	retain := func(name string, at time.Time, payload []byte) {
		testkit.Must(t, n.Engine().Retain(&engine.Message{Topic: "site/" + name + "/report", From: name, At: at, Payload: payload}))
	}
	retain("cairo", now.Add(-time.Hour), sitereport.Report{Interval: 60, Clock: now.Unix() - 3600, Queue: 12, QueueAge: 4}.Encode())
	retain("delhi", now, []byte("1"))
	for i := range 50 {
		retain(fmt.Sprintf("shop-%02d", i), now, sitereport.Report{Interval: 3600, Clock: now.Unix()}.Encode())
	}
	runSteps(t, []string{"run.mjs", loadBalancer(t, []*node.Node{n}), "sites"}, func(string) {})
}
