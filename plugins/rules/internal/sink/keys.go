package sink

import (
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/outbox"
)

const keyPattern = "sink.$name."

// KeepSlashes is the key of an HTTP sink that leaves the slashes of values in its path.
const KeepSlashes = "keep_slashes"

// LikeEMQX is the key of an HTTP or MQTT sink that was translated from an action of EMQX 5, and differs from a native one.
const LikeEMQX = "like_emqx"

// A kind describes a type of sink.
type kind struct {
	name, title string
	schemes     []string
	required    []string // besides url
	optional    []string // besides the keys that all types have
	// compile validates what is specific to the type, and returns its target.
	compile func(*settings) (target, error)
}

func kinds() []kind {
	return []kind{
		{"postgresql", "PostgreSQL", []string{"postgres", "postgresql"}, []string{"sql"}, []string{"position_table", "batch_size", "ssl"}, compilePostgreSQL},
		{"mysql", "MySQL", []string{"mysql"}, []string{"sql"}, []string{"position_table", "batch_size", "ssl"}, compileMySQL},
		{"influxdb", "InfluxDB", []string{"http", "https"}, []string{"line"}, []string{"token", "batch_size"}, compileInfluxDB},
		{"kafka", "Kafka", []string{"kafka", "kafkas"}, []string{"topic"}, []string{"key", "value", "header.$N", "compression", "max_record_size", "sasl", "batch_size", "ssl"}, compileKafka},
		{"http", "HTTP", []string{"http", "https"}, nil, []string{"method", "path", KeepSlashes, "body", "header.$N", "pool_size", LikeEMQX}, compileHTTP},
		{"mqtt", "MQTT", []string{"mqtt", "mqtts", "ws", "wss"}, []string{"topic"}, []string{"payload", "qos", "retain", "client_id", "proto_ver", "max_rate", LikeEMQX}, compileMQTT},
	}
}

// has reports whether a key applies to the type.
func (k kind) has(key string) bool {
	return slices.Contains(k.required, key) || slices.Contains(k.optional, key) ||
		!slices.ContainsFunc(kinds(), func(other kind) bool {
			return slices.Contains(other.required, key) || slices.Contains(other.optional, key)
		})
}

// templateKeys are the keys whose values may have placeholders.
var templateKeys = []string{"sql", "line", "topic", "key", "value", "path", "body", "payload"}

// Keys returns the configuration keys of sinks, for the named plugin.
func Keys(plugin string) []config.Key {
	const p = keyPattern
	var types []string
	for _, k := range kinds() {
		types = append(types, k.name)
	}
	queue := outbox.Keys(plugin, p+"queue")
	queue[0].Doc = "Maximum number of queued rows on one node. when_full says what happens at the limit."
	queue[1].Doc = "Maximum size of the queue on one node."
	dead := outbox.DeadLetterKeys(plugin, "sink.$name")
	dead[0].Doc = "Maximum number of dead letters on one node. At the limit, a rejected row stays in the queue, or with when_full = drop_oldest, the oldest dead letter is dropped. Without a limit, they may fill the sink's share of the store."
	dead[1].Doc = "Maximum size of the dead letters on one node."
	all := slices.Concat([]config.Key{
		{Name: p + "type", Type: config.Enum, Enum: types, Doc: "Type of the sink."},
		{
			Name: p + "url", Type: config.String,
			Doc: "Address of the server: postgres://USER@HOST:PORT/DATABASE, mysql://USER@HOST:PORT/DATABASE, the write URL of InfluxDB, kafka://HOST:PORT,HOST:PORT, an HTTP URL, or an mqtt, mqtts, ws or wss URL.",
		},
		{Name: p + "username", Type: config.String, Doc: "Username at the server. It takes precedence over one in the URL."},
		{Name: p + "password", Type: config.SecretT, Doc: "Password at the server. It takes precedence over one in the URL."},
		{Name: p + "sql", Type: config.String, Lines: true, Doc: "PostgreSQL and MySQL: the statement to run for each row. Placeholders such as ${temp} become bound parameters."},
		{
			Name: p + "position_table", Type: config.String, Default: "lacewing_sink_positions",
			Doc: "PostgreSQL and MySQL: the table that records which rows have been written. The sink creates it if it does not exist.",
		},
		{Name: p + "line", Type: config.String, Doc: "InfluxDB: template of one point in line protocol, such as readings,device=${clientid} temp=${temp}f."},
		{Name: p + "token", Type: config.SecretT, Doc: "InfluxDB: API token."},
		{Name: p + "topic", Type: config.String, Doc: "Kafka: name of the topic. MQTT: template of the topic."},
		{Name: p + "key", Type: config.String, Doc: "Kafka: template of the record's key. The default is the client ID."},
		{Name: p + "value", Type: config.String, Lines: true, Doc: "Kafka: template of the record's value. The default is the row as JSON."},
		{
			Name: p + "compression", Type: config.Enum, Enum: []string{"none", "gzip", "snappy", "lz4", "zstd"}, Default: "none",
			Doc: "Kafka: compression of the records. Some services, such as Azure Event Hubs, may need none.",
		},
		{
			Name: p + "max_record_size", Type: config.Bytesize, Default: "1000012", Min: 1024, Max: maxRow,
			Doc: "Kafka: maximum size of a record, and of a batch of records, before compression. Set it to the topic's max.message.bytes.",
		},
		{Name: p + "sasl", Type: config.Enum, Enum: []string{"plain", "scram-sha-256", "scram-sha-512"}, Default: "plain", Doc: "Kafka: the SASL mechanism to use if there is a username."},
		{Name: p + "method", Type: config.Enum, Enum: []string{"post", "put", "patch", "get", "delete"}, Default: "post", Doc: "HTTP: request method."},
		{Name: p + "path", Type: config.String, Doc: "HTTP: template of a path and query to add to the URL."},
		{Name: p + KeepSlashes, Type: config.Flag, Default: "off", Doc: "HTTP: leaves the slashes of a value in path unescaped, as EMQX does. A row with a segment . or .. becomes a dead letter."},
		{Name: p + "body", Type: config.String, Lines: true, Doc: "HTTP: template of the body. The default is the row as JSON, and no body for get."},
		{Name: p + "header.$N", Type: config.SecretT, Doc: "HTTP and Kafka: a header in the form Name: value. The value is a template."},
		{Name: p + "pool_size", Type: config.Integer, Default: "8", Min: 1, Max: 256, Doc: "HTTP: maximum number of concurrent requests. The rows of one client are sent one at a time."},
		{Name: p + "payload", Type: config.String, Lines: true, Doc: "MQTT: template of the payload. The default is the row as JSON."},
		{Name: p + "qos", Type: config.String, Default: "1", Check: checkOption(parseQoS), Doc: "MQTT: QoS of the messages: 0, 1, 2 or a placeholder, such as ${qos}. A missing value counts as 0."},
		{Name: p + "retain", Type: config.String, Default: "off", Check: checkOption(parseRetain), Spellings: map[string]string{"yes": "true", "no": "false"}, Doc: "MQTT: retain flag of the messages: on, off or a placeholder, such as ${flags.retain}. A missing value counts as off."},
		{Name: p + "client_id", Type: config.String, Doc: "MQTT: client ID. Each node has its own connection, so include ${node} in a cluster. The default is a generated ID."},
		{Name: p + "proto_ver", Type: config.Enum, Enum: []string{"mqttv3", "mqttv4", "mqttv5"}, Default: "mqttv5", Doc: "MQTT: protocol version. mqttv4 is MQTT 3.1.1."},
		{Name: p + "max_rate", Type: config.Integer, Default: "0", Max: 1_000_000, Doc: "MQTT: maximum number of messages per second from each node. Set it a little below the remote broker's limit. 0 means no limit."},
		{Name: p + LikeEMQX, Type: config.Flag, Default: "off", Doc: "HTTP and MQTT: sends what an action of EMQX 5 sends. A get or delete request has no body, and an undefined value in topic or payload is empty."},
		{Name: p + "batch_size", Type: config.Integer, Default: "1000", Min: 1, Max: 10000, Doc: "Databases and Kafka: maximum number of rows in one write. Batches shrink after a failure or timeout, and grow again. Writes are never delayed to fill a batch."},
		{Name: p + "timeout", Type: config.Duration, Default: "30s", Min: 100, Max: 3_600_000, Doc: "Timeout of a write or request. The rows are then sent again."},
		{
			Name: p + "when_full", Type: config.Enum, Enum: []string{"refuse", "drop_oldest"}, Default: "refuse",
			Doc: "What happens when the queue is full. refuse rejects the QoS 1 and 2 messages that would add a row, and drops the rows of other messages and events. drop_oldest drops the oldest row.",
		},
		{Name: p + "ssl", Type: config.Flag, Default: "off", Doc: "PostgreSQL, MySQL and Kafka: requires TLS. For the other types, the scheme of the URL decides."},
	}, backend.VerifiedTLSKeys(plugin, p+"ssl"), queue, dead)
	for i := range all {
		all[i].Plugin, all[i].Compat = plugin, nil // EMQ's files have no sinks, so their unsafe defaults do not apply
	}
	return all
}

// Type describes a type of sink, for forms.
type Type struct {
	Name, Title string
	Fields      []Field
}

// Field describes a key of a sink.
type Field struct {
	Key, Doc, Default  string
	Type               config.Type
	Enum               []string
	Required, Template bool
}

// Types returns the types of sinks with their keys, except for "type".
func Types() (types []Type) {
	for _, k := range kinds() {
		t := Type{Name: k.name, Title: k.title}
		for _, key := range Keys("") {
			if name := strings.TrimPrefix(key.Name, keyPattern); name != "type" && k.has(name) {
				t.Fields = append(t.Fields, Field{
					Key: strings.Replace(name, "$N", "1", 1), Doc: key.Doc, Default: key.Default, Type: key.Type, Enum: key.Enum,
					Required: name == "url" || slices.Contains(k.required, name),
					Template: slices.Contains(templateKeys, name) && (name != "topic" || k.name != "kafka"),
				})
			}
		}
		types = append(types, t)
	}
	return types
}
