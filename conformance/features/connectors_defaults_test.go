package features

import (
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
	"github.com/lacewing-mqtt/lacewing/plugins/bridge/bridgetest"
)

func TestNewBridgeTriesMQTT5(t *testing.T) {
	t.Parallel()
	b, far := start(t), nodetest.Start(t)
	succeedOn(t, b, "created bridge new", "bridges", "add", "new", "address="+far.Address())
	await(t, b, "mqttv5", "bridges", "list", "--json")
	succeedOn(t, b, "created bridge down", "bridges", "add", "down", "address="+testkit.Address(t))
	failOn(t, b, "was not deleted", "bridges", "delete", "down", "--end-session")
	succeedOn(t, b, "session at the remote broker remains", "bridges", "delete", "down")
}

func TestDeletingABridgeCanEndItsSession(t *testing.T) {
	t.Parallel()
	for _, version := range []string{"mqttv4", "mqttv5"} {
		t.Run(version, func(t *testing.T) {
			b, far := start(t), nodetest.Start(t)
			local, remote := connect(t, b.Address(), "local", "cmd/#"), connect(t, far.Address(), "remote")
			add := func() {
				succeedOn(t, b, "created", "bridges", "add", "far", "address="+far.Address(), "proto_ver="+version, "subscription.1.topic=cmd/#")
				b.await(api.ConnectorRunning)
				await(t, far, "cmd/#", "subscriptions", "list")
			}
			add()
			succeedOn(t, b, "remains", "bridges", "delete", "far")
			remote.Say("cmd/1", 1, "kept")
			add()
			local.Want("cmd/1", 1, "kept")

			succeedOn(t, b, "ended its session", "bridges", "delete", "far", "--end-session")
			remote.Say("cmd/1", 1, "old")
			add()
			remote.Say("cmd/1", 1, "new")
			local.Want("cmd/1", 1, "new")
		})
	}
}

func TestNewRuleWithASinkKeepsFailedInputs(t *testing.T) {
	t.Parallel()
	b := start(t)
	const sql = `SELECT payload.t AS t FROM "in"`
	succeedOn(t, b, "created", "sinks", "add", "web", "http", "url="+acceptingServer(t))
	succeedOn(t, b, "keeps the latest 10000", "rules", "add", "new", sql, "--sink", "web")
	connect(t, b.Address(), "a").Say("in", 1, "not JSON")
	run(t, b, "not JSON", "rules", "dead-letters", "list", "new")
	succeedOn(t, b, "", "rules", "update", "new", "--dead-letter-limit", "5")
	run(t, b, "dead letters the latest 5 on each node", "rules", "show", "new")

	succeedOn(t, b, "created", "rules", "add", "off", sql, "--sink", "web", "--dead-letters=false")
	succeedOn(t, b, "created", "rules", "add", "stored", sql)
	succeedOn(t, b, "", "rules", "update", "stored", "--sink", "web")
	for _, name := range []string{"off", "stored"} {
		run(t, b, "dead letters false", "rules", "show", name)
	}
	run(t, b, "write 'ON' for a string", "rules", "add", "typo", sql+` WHERE payload.state = "ON"`)
}

func TestDeletingAnActionOfEMQXFromItsRules(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t)
	a := apiOf(t, b)
	a.want(201, `POST /api/v5/connectors {"type":"mqtt","name":"c","server":"`+testkit.Address(t)+`","ssl":{"enable":true,"server_name_indication":"hub.example.com"}}`)
	a.want(201, `POST /api/v5/actions {"type":"mqtt","name":"a","connector":"c","parameters":{"topic":"out/${x}"}}`)
	run(t, b, "hub.example.com", "sinks", "show", "mqtt:a")
	a.want(201, `POST /api/v5/rules {"id":"r","sql":"SELECT * FROM \"t\"","actions":["mqtt:a"]}`)
	run(t, b, "dead letters false", "rules", "show", "r")
	a.want(400, "DELETE /api/v5/actions/mqtt:a")
	a.want(204, "DELETE /api/v5/actions/mqtt:a?also_delete_dep_actions=true")
	a.want(200, "GET /api/v5/rules/r", `"actions":[]`)
}

func TestBridgeKeepsItsVersionAcrossARestart(t *testing.T) {
	t.Parallel()
	far := bridgetest.NewRemote(t)
	b := start(t, bridge(far.Address, "proto_ver=auto")...)
	far.Accept(packet.V5, packet.Connack{Code: packet.UnsupportedProtocolVersion})
	far.Accept(packet.V311, packet.Connack{})
	b.await(api.ConnectorRunning)
	b.Restart()
	if hello := far.Accept(packet.V311, packet.Connack{}); hello.Version != packet.V311 {
		t.Errorf("got version %v", hello.Version)
	}
}
