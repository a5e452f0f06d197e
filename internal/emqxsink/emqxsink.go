// Package emqxsink translates the connectors and actions of EMQX into the settings of a sink. EMQX's files and its API have the same
// fields, so both use it.
package emqxsink

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

// Fields is an object in EMQX's configuration.
type Fields interface {
	// Text returns a field that is a string, a number or a boolean, or "".
	Text(name string) string
	// At returns the object at a dotted path, which is empty if there is none.
	At(path string) Fields
	// Names returns the names of the fields.
	Names() []string
}

// Kinds are the types of connectors and actions that have a sink, by their names since EMQX 5.4.
var Kinds = []string{"http", "influxdb", "kafka_producer", "mqtt", "mysql", "pgsql", "timescale"}

// CurrentKind returns the name that a type has since EMQX 5.4.
func CurrentKind(kind string) string {
	return cmp.Or(map[string]string{"webhook": "http", "kafka": "kafka_producer"}[kind], kind)
}

// Finish removes the empty settings, and lets a path keep the slashes of its values, which EMQX inserts as they are.
func Finish(settings map[string]string) {
	maps.DeleteFunc(settings, func(_, value string) bool { return value == "" })
	if path, _, _ := strings.Cut(settings["path"], "?"); strings.Contains(path, "${") {
		settings["keep_slashes"] = "true"
	}
}

// tlsOptions are the fields that EMQX allows beside enable in the TLS options of a connector.
var tlsOptions = strings.Fields(`verify cacertfile cacerts certfile keyfile password versions ciphers depth server_name_indication reuse_sessions
	secure_renegotiate user_lookup_fun log_level hibernate_after partial_chain verify_peer_ext_key_usage middlebox_comp_mode managed_certs`)

// CheckConnector refuses a server or TLS options that EMQX would refuse. Ignoring a mistake in the latter would send secrets unprotected.
func CheckConnector(c Fields) error {
	ssl := c.At("ssl")
	enable, verify := ssl.Text("enable"), ssl.Text("verify")
	hasUnknownOption := slices.ContainsFunc(ssl.Names(), func(name string) bool { return !slices.Contains(tlsOptions, name) })
	switch {
	case c.Text("ssl") != "", enable != "true" && enable != "false" && hasUnknownOption:
		return errors.New("ssl must be an object whose field enable is true or false")
	case !slices.Contains([]string{"", "verify_peer", "verify_none"}, verify):
		return errors.New("ssl.verify must be verify_peer or verify_none")
	}
	if server := c.Text("server"); server != "" {
		u, err := url.Parse("//" + server)
		if err == nil {
			_, err = strconv.ParseUint(cmp.Or(u.Port(), "1"), 10, 16)
		}
		if err != nil || u.Host != server {
			return errors.New("server must be a host, optionally with a colon and a port")
		}
	}
	return nil
}

// ClientID returns the client ID for the action or source with a name, or "" if its connector has no clientid_prefix. The remote
// broker's access rules may depend on that prefix.
func ClientID(c Fields, name string) string {
	if prefix := c.Text("clientid_prefix"); prefix != "" {
		return prefix + ":" + name + ":${node}"
	}
	return ""
}

// Settings translates the connector c and the parameters of the action with a name.
func Settings(kind, name string, c, params Fields) (settings map[string]string, err error) {
	if err := CheckConnector(c); err != nil {
		return nil, err
	}
	secure := c.At("ssl").Text("enable") == "true"
	settings = map[string]string{"username": c.Text("username"), "password": c.Text("password")}
	add := func(pairs ...string) {
		for i := 0; i < len(pairs); i += 2 {
			settings[pairs[i]] = pairs[i+1]
		}
	}
	switch kind {
	case "http", "webhook":
		settings = HTTP(c, params)
		if address := settings["url"]; strings.Contains(address, "${") { // a bridge has its path in the URL
			scheme, rest, _ := strings.Cut(address, "://")
			if host, path, found := strings.Cut(rest, "/"); found {
				add("url", scheme+"://"+host, "path", joinPath("/"+path, settings["path"]))
			}
		}
		if method := settings["method"]; method == "delete" || method == "get" && settings["body"] != "" {
			add(likeEMQX, "true")
		}
	case "mqtt":
		if slices.Contains(params.Names(), "egress") {
			params = params.At("egress.remote")
		}
		add("type", "mqtt", "url", URL("mqtt", secure, c.Text("server")), "proto_ver", "mqtt"+cmp.Or(c.Text("proto_ver"), "v4"), "topic", params.Text("topic"),
			"qos", cmp.Or(params.Text("qos"), "1"), "retain", params.Text("retain"), "payload", cmp.Or(params.Text("payload"), "${.}"))
		add("client_id", ClientID(c, name))
		if templates := settings["topic"] + strings.ReplaceAll(settings["payload"], "${.}", ""); strings.Contains(templates, "${") {
			add(likeEMQX, "true")
		}
	case "pgsql", "timescale", "mysql":
		scheme, ours := "postgres", "postgresql"
		if kind == "mysql" {
			scheme, ours = kind, kind
		}
		if secure {
			add("ssl", "on")
		}
		add("type", ours, "url", scheme+"://"+c.Text("server")+"/"+url.PathEscape(c.Text("database")), "sql", params.Text("sql"))
	case "kafka", "kafka_producer":
		if slices.Contains(params.Names(), "kafka") {
			params = params.At("kafka")
		}
		login, message := c.At("authentication"), params.At("message")
		if slices.Contains(login.Names(), "kerberos_principal") {
			return nil, errors.New("logins with Kerberos are not supported")
		}
		add("type", "kafka", "url", URL("kafka", secure, strings.ReplaceAll(c.Text("bootstrap_hosts"), " ", "")), "topic", params.Text("topic"),
			"key", cmp.Or(message.Text("key"), "${.clientid}"), "value", cmp.Or(message.Text("value"), "${.}"),
			"sasl", strings.ReplaceAll(login.Text("mechanism"), "_", "-"), "username", login.Text("username"), "password", login.Text("password"))
		add("compression", strings.TrimPrefix(params.Text("compression"), "no_compression"))
	case "influxdb":
		settings = influxSink(c, c.At("parameters"), params, c.At("parameters").Text("influxdb_type"))
	case "influxdb_api_v1", "influxdb_api_v2":
		settings = influxSink(c, c, params, kind)
	default:
		return nil, fmt.Errorf("actions of the type %.40q are not migrated", kind)
	}
	return settings, nil
}

// likeEMQX is set only where it makes a difference.
const likeEMQX = "like_emqx"

// joinPath appends the path of an action to the one in its connector's URL.
func joinPath(base, path string) string {
	if path == "" || strings.HasPrefix(path, "?") || strings.Contains(base, "?") {
		return base + path
	}
	return strings.TrimSuffix(base, "/") + "/" + strings.TrimPrefix(path, "/")
}

func influxSink(c, account, params Fields, kind string) map[string]string {
	secure, line := c.At("ssl").Text("enable") == "true", strings.TrimSpace(params.Text("write_syntax"))
	precision := cmp.Or(params.Text("precision"), "ms")
	path := "/write?" + url.Values{"db": {account.Text("database")}, "precision": {precision}}.Encode()
	if kind == "influxdb_api_v2" {
		path = "/api/v2/write?" + url.Values{"org": {account.Text("org")}, "bucket": {account.Text("bucket")}, "precision": {precision}}.Encode()
	}
	server := c.Text("server")
	if server != "" && (&url.URL{Host: server}).Port() == "" {
		server = strings.TrimSuffix(server, ":") + ":8086"
	}
	return map[string]string{
		"type": "influxdb", "url": URL("http", secure, server) + path, "line": line,
		"username": account.Text("username"), "password": account.Text("password"), "token": account.Text("token"),
	}
}

// HTTP returns the settings for requests to the server in c. params has those of one action, which take precedence.
func HTTP(c, params Fields) map[string]string {
	settings := map[string]string{
		"type": "http", "url": c.Text("url"), "path": params.Text("path"), "body": params.Text("body"),
		"method": strings.ToLower(cmp.Or(params.Text("method"), c.Text("method"))),
	}
	all := map[string]string{}
	for _, headers := range []Fields{c.At("headers"), params.At("headers")} {
		for _, name := range headers.Names() {
			all[strings.ToLower(name)] = headers.Text(name)
		}
	}
	for i, name := range slices.Sorted(maps.Keys(all)) {
		settings[fmt.Sprint("header.", i+1)] = name + ": " + all[name]
	}
	return settings
}

// URL returns the URL of a server. The scheme for TLS has an s appended.
func URL(scheme string, secure bool, address string) string {
	if secure {
		scheme += "s"
	}
	return scheme + "://" + address
}

// AddTLS adds the TLS options in c to the settings of a sink, if it uses TLS.
func AddTLS(settings map[string]string, c Fields, verify bool) error {
	if scheme, _, _ := strings.Cut(settings["url"], "://"); !slices.Contains([]string{"https", "mqtts", "kafkas"}, scheme) && settings["ssl"] == "" {
		return nil
	}
	has := func(name string) bool { return c.Text(name)+c.At(name).Text("file") != "" } // EMQX 4 stores uploaded files as objects
	if has("certfile") || verify && has("cacertfile") {
		return errors.New("it needs certificate files, which must be copied to each node")
	}
	settings["ssl.verify"] = "verify_peer"
	if !verify {
		settings["ssl.verify"] = "verify_none"
	}
	AddServerName(settings, c)
	return nil
}

// AddServerName adds the name that a sink with TLS sends to its server and verifies, if the TLS options in c have one.
func AddServerName(settings map[string]string, c Fields) {
	if name := c.Text("server_name_indication"); name != "" && name != "disable" {
		settings["ssl.server_name_indication"] = name
	}
}
