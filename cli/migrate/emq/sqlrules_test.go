package emq

import (
	"fmt"
	"testing"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/emq/internal/term"
	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
)

func sqlRules(inv *inventory.Inventory) (all []string) {
	for _, r := range inv.SQLRules {
		all = append(all, fmt.Sprint(r.Name, " ", r.Dialect, " ", !r.Disabled, " ", r.Actions))
	}
	return all
}

func sinks(inv *inventory.Inventory) tree {
	all := tree{}
	for _, s := range inv.Sinks {
		all[s.Name] = fmt.Sprint(s.Settings)
	}
	return all
}

func TestRulesOfEMQX32(t *testing.T) {
	answers := version3("3.2.8")
	answers["api/v3/nodes/a/plugins"] = `[{"name": "emqx_rule_engine", "active": true}]`
	answers["api/v3/rules"] = `{"code": 0, "data": [{"id": "rule:1", "enabled": true, "rawsql": "SELECT payload FROM \"message.publish\" WHERE topic =~ 't/#'",
		"actions": [{"name": "inspect", "params": {}}, {"name": "data_to_webserver", "params": {"$resource": "resource:1"}}]}]}`
	answers["api/v3/resources"] = `{"code": 0, "data": [{"id": "resource:1", "type": "web_hook", "config": {"url": "http://h/x", "method": "PUT", "headers": {"Token": "hush"}}}]}`
	inv, _ := fetch(t, standIn(t, answers, nil))
	isClean(t, inv)
	equal(t, "rules", sqlRules(inv), "[rule:1 3 true [log sink resource:1]]")
	equal(t, "sinks", sinks(inv), "map[resource:1:map[header.1:token: hush method:put type:http url:http://h/x]]")
}

func TestRulesOfEMQX4(t *testing.T) {
	inv := read(t, write(t, tree{"x": `{"version": "4.4", "apps": [], "resources": [
		{"id": "web", "type": "web_hook", "config": {"url": "https://h", "verify": false, "certfile": {"file": "", "filename": ""}}},
		{"id": "up", "type": "bridge_mqtt", "config": {"address": "h:1883", "mountpoint": "m/", "password": "hush", "username": "u"}},
		{"id": "cache", "type": "backend_redis_single", "config": {"password": "hush"}}], "rules": [
		{"id": "two", "enabled": true, "rawsql": "SELECT * FROM \"t\"", "actions": [
			{"name": "data_to_webserver", "args": {"$resource": "web", "path": "/a", "body": "{\n\"a\": ${a}\n}"}},
			{"name": "data_to_webserver", "args": {"$resource": "web", "path": "/b"}}]},
		{"id": "part", "enabled": true, "rawsql": "SELECT * FROM \"t\"", "actions": [
			{"name": "data_to_redis", "args": {"$resource": "cache"}}, {"name": "data_to_mqtt_broker", "args": {"$resource": "up"}}]},
		{"id": "off", "enabled": false, "rawsql": "SELECT * FROM \"t\"", "actions": [{"name": "republish", "args": {"target_topic": "r", "target_qos": -1}}]},
		{"id": "function", "enabled": true, "rawsql": "SELECT mongo_date() AS d FROM \"t\"", "actions": []}]}`}), "x")
	equal(t, "rules", sqlRules(inv), "[two 4 true [sink web sink web-2] part 4 true [sink up] off 4 false [republish to r]]")
	equal(t, "sink", sinks(inv)["web-2"], "map[path:/b ssl.verify:verify_none type:http url:https://h]")
	hasRows(t, inv, "sql_rules changed 1 part: imported with its other actions, but the action data_to_redis cannot run", "are not migrated MISSING",
		"sql_rules left 1 function: the rule cannot run", "mongo_date")
}

func TestRuleRecords(t *testing.T) {
	const sql = `SELECT * FROM "message.publish"`
	yes, none, args := term.Atom("true"), term.List{}, term.Map{"target_topic", "r", "target_qos", int64(1)}
	for major, record := range map[int]term.Tuple{
		3: {term.Atom("rule"), "r", none, sql, yes, none, none, none, term.Tuple{}, term.List{term.Tuple{term.Atom("action_instance"), "a", term.Atom("republish"), args}}, yes, "text"},
		4: {term.Atom("rule"), "r", none, sql, yes, none, none, none, term.Tuple{}, term.Atom("continue"),
			term.List{term.Tuple{term.Atom("action_instance"), "a", term.Atom("republish"), none, args}}, yes, int64(1), "text", term.Atom("normal")},
	} {
		r := newReader(table)
		r.major = major
		r.ruleRecord("emqx_rule", record)
		inv := finish(r)
		equal(t, "rules", sqlRules(inv), fmt.Sprintf("[r %d true [republish to r]]", major))
		equal(t, "details", []string{inv.SQLRules[0].Description, inv.SQLRules[0].Actions[0].QoS}, "[text 1]")
	}
}

func TestRulesOfEMQX5(t *testing.T) {
	inv := read(t, write(t, tree{"cluster.hocon": `
rule_engine.rules {
  all { sql = "SELECT * FROM \"t/#\"", actions = [{function = console}, {function = republish, args {topic = "r/${topic}"}},
    "http:a", "pgsql:a", "mysql:a", "kafka_producer:a", "influxdb:a", "mqtt:a", "webhook:old"] }
  timed { sql = "SELECT * FROM \"t\"", actions = ["pgsql:now"] }
  none { sql = "SELECT * FROM \"t\"", actions = ["redis:a", "http:masked", {function = "mod:fun"}] }
}
connectors {
  http.a {url = "http://h:1", headers {x = hush}}
  http.masked {url = "http://h:1", headers {authorization = "******"}}
  pgsql.a {server = "h:5432", database = iot, username = u, password = hush, ssl {enable = true, verify = verify_peer}}
  mysql.a {server = "h:3306", database = iot, username = u}
  kafka_producer.a {bootstrap_hosts = "h:1, h:2", authentication {mechanism = scram_sha_256, username = u, password = hush}}
  influxdb.a {server = "h:8086", parameters {influxdb_type = influxdb_api_v2, org = o, bucket = b, token = hush}}
  mqtt.a {server = "h:1883", proto_ver = v5}
  redis.a {password = hush}
}
actions {
  http.a {connector = a, parameters {method = put, path = "/${clientid}"}}
  http.masked {connector = masked}
  pgsql.a {connector = a, parameters.sql = """~
    INSERT INTO t (a) -- the only column
    VALUES (${payload})~"""}
  pgsql.now {connector = a, parameters.sql = "INSERT INTO t VALUES (NOW(), ${payload})"}
  mysql.a {connector = a, parameters.sql = "INSERT INTO t (a) VALUES (${payload})"}
  kafka_producer.a {connector = a, parameters.topic = t}
  influxdb.a {connector = a, parameters.write_syntax = "m,c=${clientid} v=${payload.v} ${timestamp}"}
  mqtt.a {connector = a, parameters.topic = "up/${topic}"}
  redis.a {connector = a}
}
bridges.webhook.old {url = "http://h/old"}`}), "cluster.hocon")
	equal(t, "rules", sqlRules(inv), "[all 5 true [log republish to r/${topic} sink http:a sink pgsql:a sink mysql:a sink kafka_producer:a sink influxdb:a sink mqtt:a sink webhook:old] timed 5 true [sink pgsql:now]]")
	equal(t, "sink", sinks(inv)["http:a"], "map[header.1:x: hush keep_slashes:true method:put path:/${clientid} type:http url:http://h:1]")
	equal(t, "sink", sinks(inv)["kafka_producer:a"], "map[key:${.clientid} password:hush sasl:scram-sha-256 topic:t type:kafka url:kafka://h:1,h:2 username:u value:${.}]")
	hasRows(t, inv, "sql_rules whole 1 all", "left 1 none: the action redis:a cannot run", "masks its secrets", "mod:fun cannot run",
		"changed 1 timed: sink pgsql:now: sql stores now()")
}
