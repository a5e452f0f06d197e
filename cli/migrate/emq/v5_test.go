package emq

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/pbkdf2"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/sha512"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"golang.org/x/crypto/bcrypt"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// archive5 packs testdata/emqx5/export as EMQX does.
func archive5(t testing.TB) []byte {
	root := t.TempDir()
	testkit.Must(t, os.CopyFS(filepath.Join(root, "emqx-export-2026"), os.DirFS("testdata/emqx5/export")))
	var b bytes.Buffer
	zipped := gzip.NewWriter(&b)
	w := tar.NewWriter(zipped)
	testkit.Must(t, w.AddFS(os.DirFS(root)))
	testkit.Must(t, w.Close())
	testkit.Must(t, zipped.Close())
	return b.Bytes()
}

// readAll returns the inventories of paths and addresses.
func readAll(t *testing.T, o Options, names ...string) []*inventory.Inventory {
	t.Helper()
	var sources []Source
	for _, name := range names {
		if strings.HasPrefix(name, "http:") {
			sources = append(sources, Source{API: parseURL(t, name)})
		} else {
			sources = append(sources, Source{Path: name})
		}
	}
	all, _, err := ReadAll(t.Context(), sources, table, o)
	testkit.Must(t, err)
	for _, inv := range all {
		sound(t, inv)
		discreet(t, inv.Rows)
	}
	return all
}

// isClean fails if a row would make a run fail.
func isClean(t *testing.T, all ...*inventory.Inventory) {
	t.Helper()
	for _, inv := range all {
		for _, r := range inv.Rows {
			if r.Missing || r.Open {
				t.Errorf("got the row %+v", r)
			}
		}
	}
}

func roles(inv *inventory.Inventory) (all []string) {
	for _, a := range inv.Admins {
		all = append(all, a.Name+":"+a.Role)
	}
	for _, a := range inv.Applications {
		all = append(all, a.ID+":"+a.Role)
	}
	return all
}

func retained(inv *inventory.Inventory) tree {
	all := tree{}
	for _, m := range inv.Retained {
		all[m.Topic] = fmt.Sprintf("%s/%t", m.Payload, len(m.Properties) > 0)
	}
	return all
}

func TestEMQX5Files(t *testing.T) {
	renamed := filepath.Join(write(t, tree{"backup": string(archive5(t))}), "backup")
	for _, source := range []string{renamed, "testdata/emqx5/export", "testdata/emqx5/data"} {
		inv := read(t, source)
		isClean(t, inv)
		equal(t, "logins", logins(inv), "[admin:chief admin:guest username:pump username:root]")
		equal(t, "roles", slices.Sorted(slices.Values(roles(inv))), "[chief: full: guest:viewer reader:viewer sender:publisher]")
		equal(t, "bans", len(inv.Bans), "4") // one of them is a range
		equal(t, "retained", retained(inv), "map[changed:stored/true cleared:stored/true same:stored/true]")
		equal(t, "superusers", superusers(inv), "[root]")
		equal(t, "rules", inv.Rules, `%% Access rules migrated from EMQX 5. The first matching rule applies.
{deny, {client, "valve"}, subscribe, [{eq, "public/#"}]}.
{allow, {user, "pump"}, publish, ["private/${username}-out"]}.
{deny, all, pubsub, ["private/#"]}.
{allow, {user, {re, "^dash\\w+$"}}, subscribe, ["$SYS/#"]}.
{allow, all, pubsub, ["public/#", "100${%}u/${clientid}"]}.
`)
		hasSettings(t, inv, "mqtt.allow_anonymous=false", "mqtt.acl_nomatch=deny", "zone.external.max_mqueue_len=5000", "retainer.storage_type=disc",
			"zone.external.session_expiry_interval=1d")
		hasRows(t, inv, "single sign-on", "settings left 0 emqx.conf")
	}
}

// A repeated run with only an export must not replace the addresses and rules from emqx.conf with EMQX's defaults.
func TestEMQX5ExportAssumesNoDefaults(t *testing.T) {
	inv := read(t, write(t, tree{"META.hocon": `version = "5.8.8"`, "cluster.hocon": "mqtt.max_inflight = 5"}))
	isClean(t, inv)
	equal(t, "rules", inv.FirstRules+inv.Rules, "")
	hasSettings(t, inv, "listener.tcp.external=", "mqtt.acl_nomatch=", "mqtt.allow_anonymous=false")
}

func TestEMQX5Layers(t *testing.T) {
	plant := name5("Plant")
	for _, sources := range [][]string{{"testdata/emqx5/export", "testdata/emqx5/etc"}, {"testdata/emqx5/etc/emqx.conf"}} {
		inv := readAll(t, Options{}, sources...)[0]
		equal(t, "complete", inv.Complete, "true")
		hasSettings(t, inv, "zone.external.max_mqueue_len=0", "zone.external.session_expiry_interval=1d", "mqtt.allow_anonymous=false",
			"listener.tcp.external=127.0.0.1:1883", "listener.ws.external=off", "listener.tcp.internal=off", "listener.tcp."+plant+"=1884",
			"zone.emqx_tcp_"+plant+".allow_anonymous=true")
	}
}

func TestEMQX5Configuration(t *testing.T) {
	const builtIn = "{mechanism = password_based, backend = built_in_database}"
	const tokens = "{mechanism = jwt, use_jwks = false, algorithm = hmac-based, secret = a-key-for-tokens}"
	for name, c := range map[string]struct {
		conf, row string
		settings  []string
	}{
		"no authenticator":       {"mqtt.session_expiry_interval = 0s", "", []string{"mqtt.allow_anonymous=true", "zone.external.session_expiry_interval=1s"}},
		"disabled authenticator": {"authentication = [" + builtIn + "], authentication.1.enable = false", "", []string{"mqtt.allow_anonymous=true"}},
		"bootstrap file":         {"authentication = " + builtIn, "users whole 1 auth-built", []string{"mqtt.allow_anonymous=false"}},
		"bootstrap keys":         {`api_key.bootstrap_file = "etc/keys"`, "applications whole 1 keys", nil},
		"external first":         {"authentication = [{mechanism = gssapi}, " + builtIn + "]", "a later authenticator accepts MISSING OPEN", []string{"mqtt.allow_anonymous=false"}},
		"external rules":         {"authorization.sources = [{type = redis, password = hush}]", "takes its place: redis: it has no cmd MISSING", nil},
		"rules not exported":     {"authorization.sources = [{type = built_in_database}]", "not in the sources MISSING", nil},
		"own authenticator": {"listeners.tcp.default.authentication = [" + builtIn + "]", "users whole 1 auth-built", []string{
			"listener.tcp.external.zone=emqx_tcp_external", "zone.emqx_tcp_external.auth_plugins=auth_username", "zone.emqx_tcp_external.allow_anonymous=false",
			"zone.external.enable_authn=off", "zone.external.allow_anonymous=true",
		}},
		"own authenticator beside a global one": {"authentication = " + builtIn + ", listeners.ws.default.authentication = [" + tokens + "]", "", []string{
			"zone.emqx_ws_external.auth_plugins=auth_jwt", "zone.external.auth_plugins=auth_username", "mqtt.allow_anonymous=false",
		}},
		"two built-in databases": {"authentication = " + builtIn + ", listeners.tcp.default.authentication = [" + builtIn + "]", "only one built-in database MISSING", []string{"listener.tcp.external=off"}},
		"two of one kind":        {"authentication = " + tokens + ", listeners.tcp.default.authentication = [" + tokens + "]", "only one of this kind MISSING", []string{"listener.tcp.external=off"}},
		"no CA":                  {"listeners.ssl.default.ssl_options.verify = verify_peer", "cacertfile cannot be migrated MISSING", []string{"listener.ssl.external=off"}},
		"certificate as ID":      {"mqtt.peer_cert_as_clientid = cn", "peer_cert_as_clientid", []string{"listener.ssl.external=off", "listener.tcp.external=1883"}},
		"no tickets":             {"listeners.ssl.default.ssl_options.reuse_sessions = false", "", []string{"listener.ssl.external.reuse_sessions=false"}},
		"bad address rule":       {`listeners.tcp.default.access_rules = ["deny 10.0"]`, "", []string{"listener.tcp.external.access.1=deny all"}},
		"zone":                   {"mqtt.max_inflight = 7, zones.z.mqtt.upgrade_qos = true, listeners.tcp.default.zone = z", "", []string{"zone.z.max_inflight=7", "zone.z.upgrade_qos=true"}},
		"mountpoint":             {`listeners.tcp.default.mountpoint = "u/${username}/"`, "", []string{"listener.tcp.external.mountpoint=u/%u/", "mqtt.acl_include_mountpoint=off"}},
		"automatic subscription": {`auto_subscribe.topics = [{topic = "c/${clientid}", qos = 1}]`, "", []string{"module.subscription.1.topic=c/%c"}},
		"external code":          {`exhook.servers = [{name = x}]`, "or messages OPEN", nil},
		"rule engine":            {`rule_engine.rules.r.sql = "SELECT"`, "sql_rules left 1 r", nil},
		"rates":                  {`listeners.tcp.default {messages_rate = "10/s", max_conn_rate = 5}`, "", []string{"zone.emqx_tcp_external.publish_limit=10", "listener.tcp.external.max_conn_rate=5"}},
		"cache":                  {"authorization.cache.enable = false", "", []string{"mqtt.cache_acl=false", "compat.release=5.8"}},
		"private API":            {`dashboard.listeners.http.bind = "127.0.0.1:18083"`, "API listeners OPEN", nil},
		"no retainer":            {"retainer.enable = false", "retains messages MISSING", nil},
		"unread key":             {"listeners.tcp.default.later_key = 1", "may restrict clients MISSING", nil},
		"lost include":           {`include "auth.conf"`, "restrict clients OPEN", nil},
	} {
		t.Run(name, func(t *testing.T) {
			inv := read(t, write(t, tree{
				"etc/emqx.conf": c.conf, "data/configs/cluster.hocon": "", "etc/acl.conf": `{deny, all, all, ["secret"]}.`, "etc/keys": "k:hush:viewer\r\n",
				"etc/auth-built-in-db-bootstrap.csv": "user_id,password,is_superuser\r\npump,hush-pump,false\r\n",
			}))
			hasRows(t, inv, c.row)
			hasSettings(t, inv, c.settings...)
		})
	}
	// Without the data directory, the authenticators that were added in the dashboard are unknown.
	hasSettings(t, read(t, write(t, tree{"emqx.conf": "node { name = a }"})), "mqtt.allow_anonymous=false")
}

func TestEMQX5Passwords(t *testing.T) {
	crypted, err := bcrypt.GenerateFromPassword([]byte("hush-u"), bcrypt.MinCost)
	testkit.Must(t, err)
	derived, err := pbkdf2.Key(sha256.New, "hush-u", []byte("salt"), 10, 20)
	testkit.Must(t, err)
	for stored, algorithm := range map[string]object{
		fmt.Sprintf("%x", sha256.Sum256([]byte("salthush-u"))): nil,
		fmt.Sprintf("%X", sha1.Sum([]byte("hush-usalt"))):      {"name": "sha", "salt_position": "suffix"},
		fmt.Sprintf("%x", sha512.Sum512([]byte("hush-u"))):     {"name": "sha512", "salt_position": "disable"},
		fmt.Sprintf("%x", derived):                             {"name": "pbkdf2", "mac_fun": "sha256", "iterations": "10"},
		string(crypted):                                        {"name": "bcrypt"},
		"hush-usalt":                                           {"name": "plain", "salt_position": "suffix"},
	} {
		inv := &inventory.Inventory{Users: []inventory.User{{Name: "u", Password: password5(algorithm, stored, "salt")}}}
		equal(t, fmt.Sprint(algorithm), logins(inv), "[:u]")
	}
}

func TestEMQX5RulesNeverAllowMore(t *testing.T) {
	for rule, want := range (tree{
		`{allow, all}.`: `{allow, all}.`,
		`{allow, {ipaddrs, ["10.0.0.1", "::1"]}, all, ["eq a/#"]}.`:                          `{allow, {'or', [{ipaddr, "10.0.0.1"}, {ipaddr, "::1"}]}, pubsub, [{eq, "a/#"}]}.`,
		`{allow, all, {publish, [{qos, 1}]}, ["a"]}.`:                                        `{allow, all, {publish, [{qos, [1]}]}, ["a"]}.`,
		`{allow, all, {publish, [{retain, false}]}, ["a"]}.`:                                 `{allow, all, {publish, [{retain, false}]}, ["a"]}.`,
		`{deny, all, {publish, [{retain, maybe}]}, ["a"]}.`:                                  `{deny, all, publish, ["a"]}.`,
		`{allow, {'and', [all, {zone, "a"}]}, all, ["a"]}.`:                                  "",
		`{allow, {'or', [{user, "u"}, {zone, "a"}]}, all, ["a"]}.`:                           `{allow, {'or', [{user, "u"}]}, pubsub, ["a"]}.`,
		`{deny, {'and', [{user, "u"}, {clientid, {re, "(?=x)"}}]}, all, ["a"]}.`:             `{deny, {'and', [{user, "u"}, all]}, pubsub, ["a"]}.`,
		`{allow, all, all, [{eq, "a/%c"}, "${zone}/b", "${other}/${client_attrs.a}", "c"]}.`: `{allow, all, pubsub, ["c"]}.`,
		`{deny, all, all, ["${other.x}"]}.`:                                                  `{deny, all, pubsub, ["#"]}.`,
		`{maybe, all, all, all}.`:                                                            `{deny, all, pubsub, ["#", "$SYS/#"]}.`,
		`{allow, all`:                                                                        "{deny, all}.",
	}) {
		inv := read(t, write(t, tree{"acl.conf": "{deny, {username, \"x\"}, all, []}.\n" + rule}), "acl.conf")
		_, got, _ := strings.Cut(inv.Rules, "\n")
		equal(t, rule, strings.TrimSpace(got), want)
		if exact := strings.Contains(rule, "all}.") && strings.HasPrefix(rule, "{allow") || strings.Contains(rule, "ipaddrs") || strings.Contains(want, "{publish"); exact {
			isClean(t, inv)
		} else {
			hasRows(t, inv, "MISSING")
		}
	}
}

func TestEMQX5UnknownPlaceholderIsText(t *testing.T) {
	inv := read(t, write(t, tree{"acl.conf": `{allow, all, all, ["${site}/${clientid}"]}.`}), "acl.conf")
	_, got, _ := strings.Cut(inv.Rules, "\n")
	equal(t, "the rules", strings.TrimSpace(got), `{allow, all, pubsub, ["${$}{site}/${clientid}"]}.`)
	isClean(t, inv)
	hasRows(t, inv, "matches only that very text")
}

func TestEMQX5DamagedExport(t *testing.T) {
	archive := archive5(t)
	for _, size := range []int{20, len(archive) / 2, len(archive) - 1} {
		path := filepath.Join(write(t, tree{"x": string(archive[:size])}), "x")
		if _, _, err := readOne(t.Context(), Source{Path: path}); err == nil || !strings.Contains(err.Error(), "truncated or corrupt") {
			t.Errorf("%d bytes: got %v", size, err)
		}
	}
	dir := t.TempDir()
	testkit.Must(t, os.CopyFS(dir, os.DirFS("testdata/emqx5/export")))
	testkit.Must(t, os.Truncate(filepath.Join(dir, "mnesia", "emqx_acl"), 800))
	inv := read(t, dir)
	equal(t, "first rule", inv.FirstRules, denyAll)
	hasRows(t, inv, "emqx_acl: records may be missing")
}

// version5 returns the answers of API v5.
func version5(t *testing.T) tree {
	cluster, err := os.ReadFile("testdata/emqx5/export/cluster.hocon")
	testkit.Must(t, err)
	page := func(rows string) string { return `{"meta": {"page": 1, "hasnext": false}, "data": [` + rows + `]}` }
	const db = "authorization/sources/built_in_database/rules/"
	answers := tree{}
	for path, text := range (tree{
		"nodes":   `[{"node": "a", "version": "5.8.8"}]`,
		"configs": string(cluster) + `listeners.tcp.default.bind = "0.0.0.0:2883"`,
		"clients": page(`{"clientid": "a/way", "connected": false, "expiry_interval": 60, "disconnected_at": "2100-01-01T02:00:00.000+02:00",
			"mqueue_len": 2, "inflight_cnt": 1, "mqueue_max": 1000, "mqueue_dropped": 7}, {"clientid": "clean", "connected": true, "expiry_interval": 0}`),
		"subscriptions":                   page(`{"clientid": "a/way", "topic": "t", "qos": 1, "nl": 1, "rap": 1, "rh": 2}, {"clientid": "a/way", "topic": "$queue/q", "qos": 2}`),
		"clients/a/way/inflight_messages": `{"meta": {"position": "end_of_data"}, "data": [{"topic": "t", "qos": 1, "payload": "MQ==", "publish_at": 1700000000000}]}`,
		"mqtt/retainer/messages":          page(`{"topic": "same", "msgid": "73616D65"}, {"topic": "changed", "msgid": "01"}, {"topic": "$SYS/x"}`),
		"mqtt/retainer/message/same":      `{"topic": "same", "qos": 1, "payload": "c3RvcmVk"}`,
		"mqtt/retainer/message/changed":   `{"topic": "changed", "qos": 1, "payload": "bmV3", "publish_at": "2026-01-01T00:00:00.000+00:00"}`,
		"mqtt/delayed/messages":           page(`{"node": "a", "msgid": "1", "topic": "later", "expected_at": "2100-01-01T00:00:00+00:00"}`),
		"mqtt/delayed/messages/a/1":       `{"topic": "later", "qos": 0, "payload": ""}`,
		"banned":                          page(`{"as": "username", "who": "thief", "until": "infinity"}, {"as": "clientid", "who": "old", "until": "2020-01-01T00:00:00+00:00"}`),
		"authorization/sources":           `{"sources": [{"type": "file", "rules": "{allow, all}."}]}`,
		db + "clients":                    page(``),
		db + "users":                      page(`{"username": "pump", "rules": [{"permission": "deny", "action": "all", "topic": "eq #", "qos": [0, 1, 2], "retain": "all"}]}`),
		db + "all":                        `{"rules": []}`,
	}) {
		answers["api/v5/"+path] = text
	}
	return answers
}

// api5 serves the answers to an admin user, who has to log in, and counts the export files that exist.
func api5(t *testing.T, answers tree, exports *atomic.Int32) string {
	archive := archive5(t)
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		path, isV5 := strings.CutPrefix(r.URL.Path, "/api/v5/")
		switch call := r.Method + " " + path; {
		case !isV5:
			w.WriteHeader(http.StatusNotFound)
		case call == "POST login" && string(body) == `{"password":"hush","username":"admin"}`:
			fmt.Fprint(w, `{"token": "t"}`)
		case r.Header.Get("Authorization") != "Bearer t":
			w.WriteHeader(http.StatusUnauthorized)
			fmt.Fprint(w, `{"code": "BAD_API_KEY_OR_SECRET"}`)
		case call == "POST data/export":
			fmt.Fprintf(w, `{"filename": "x%d.tar.gz", "node": "a"}`, exports.Add(1))
		case call == "GET data/files/x1.tar.gz":
			w.Write(archive)
		case call == "DELETE data/files/x1.tar.gz":
			exports.Add(-1)
			w.WriteHeader(http.StatusNoContent)
		case call == "GET clients/a/way/mqueue_messages" && r.FormValue("position") == "":
			fmt.Fprint(w, `{"meta": {"position": "1_0"}, "data": [{"topic": "t", "qos": 1, "payload": "Mg=="}]}`)
		case call == "GET clients/a/way/mqueue_messages":
			fmt.Fprint(w, `{"meta": {"position": "end_of_data"}, "data": [{"topic": "t", "qos": 1, "payload": "Mw=="}]}`)
		case r.Method == http.MethodGet && answers["api/v5/"+path] != "":
			fmt.Fprint(w, answers["api/v5/"+path])
		default:
			w.WriteHeader(http.StatusNotFound)
		}
	}))
	t.Cleanup(s.Close)
	return "http://admin:hush@" + s.Listener.Addr().String()
}

func TestEMQX5API(t *testing.T) {
	var exports atomic.Int32
	address := api5(t, version5(t), &exports)
	inv := readAll(t, Options{}, address)[0]
	isClean(t, inv)
	equal(t, "sessions", sessions(inv), "[a/way t:1 $queue/q:2]")
	s := inv.Sessions[0]
	equal(t, "session", []any{s.Ends.UTC(), s.Subscriptions[0].NoLocal, s.Subscriptions[0].RetainHandling}, "[2100-01-01 00:01:00 +0000 UTC true 2]")
	equal(t, "queue", fmt.Sprintf("%s%s%s %d", s.Queue[0].Payload, s.Queue[1].Payload, s.Queue[2].Payload, *inv.Queues["a/way"].Dropped), "123 7")
	equal(t, "retained", retained(inv), "map[changed:new/false same:stored/false]")
	equal(t, "bans and delayed messages", []int{len(inv.Bans), len(inv.Delayed)}, "[1 1]")
	_, rules, _ := strings.Cut(inv.Rules, "\n")
	equal(t, "rules", rules, "{allow, all}.\n")
	equal(t, "lists", []any{len(inv.AccessLists), inv.AccessLists[0].Username, inv.AccessLists[0].Rules}, "[1 pump [deny all eq #]]")
	hasSettings(t, inv, "listener.tcp.external=0.0.0.0:2883", "listener.ssl.external=off", "mqtt.allow_anonymous=false")
	hasRows(t, inv, "users left 0 stored device passwords")

	inv = readAll(t, Options{Export: true}, address)[0]
	isClean(t, inv)
	equal(t, "logins", logins(inv), "[admin:chief admin:guest username:pump username:root]")
	equal(t, "retained", retained(inv), "map[changed:new/false same:stored/true]")
	equal(t, "exports that remain", exports.Load(), "0")

	_, _, err := readOne(t.Context(), Source{API: parseURL(t, strings.Replace(address, "hush", "hush2", 1))})
	discreet(t, err)
	if err == nil || !strings.Contains(err.Error(), "wrong credentials") {
		t.Errorf("got %v", err)
	}
}

func TestEMQX5APIFailures(t *testing.T) {
	for path, want := range (tree{
		"clients/a/way/inflight_messages": "queued left 3", "banned": "GET banned", "subscriptions": "GET subscriptions",
		"authorization/sources/built_in_database/rules/all": "takes the place of these rules", "mqtt/retainer/messages": "GET mqtt/retainer",
	}) {
		answers := version5(t)
		answers["api/v5/"+path] = "<html>"
		hasRows(t, readAll(t, Options{}, api5(t, answers, nil))[0], want, "MISSING")
	}
}

func FuzzEMQX5Configuration(f *testing.F) {
	for _, name := range []string{"export/cluster.hocon", "etc/emqx.conf"} {
		b, err := os.ReadFile(filepath.Join("testdata/emqx5", name))
		testkit.Must(f, err)
		f.Add(string(b))
	}
	f.Fuzz(func(t *testing.T, text string) {
		v := newReader5(table, Options{})
		v.setLayer(layerCluster, text, "")
		if inv, err := v.finish(t.Context()); err == nil {
			sound(t, inv)
		}
	})
}

func FuzzEMQX5Table(f *testing.F) {
	files := map[string][]byte{}
	names, err := filepath.Glob("testdata/emqx5/export/mnesia/*")
	testkit.Must(f, err)
	for _, name := range append(names, "testdata/emqx5/export/META.hocon", "testdata/emqx5/export/cluster.hocon") {
		b, err := os.ReadFile(name)
		testkit.Must(f, err)
		if name = strings.TrimPrefix(name, "testdata/emqx5/export/"); strings.HasPrefix(name, "mnesia/") {
			f.Add(name, b)
		} else {
			files[name] = b
		}
	}
	f.Fuzz(func(t *testing.T, name string, b []byte) {
		v, files := newReader5(table, Options{}), maps.Clone(files)
		files[name] = b
		if v.readExportFiles(files) == nil {
			if inv, err := v.finish(t.Context()); err == nil {
				sound(t, inv)
			}
		}
	})
}
