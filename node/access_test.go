package node_test

import (
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/internal/userfile"
	"github.com/lacewing-mqtt/lacewing/node"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

const ownAPI = "/api/lacewing/v1"

type object = map[string]any

func resumable(p *packet.Connect) { p.CleanStart = false }

// wantResponse calls the Lacewing API and checks that the printed response contains each text.
func wantResponse(t *testing.T, n *node.Node, status int, method, path string, body any, texts ...string) any {
	t.Helper()
	out := expect(t, n, status, method, ownAPI+path, body)
	for _, text := range texts {
		if !strings.Contains(fmt.Sprint(out), text) {
			t.Errorf("%s %s: got %v, want %q in it", method, path, out, text)
		}
	}
	return out
}

func awaitAlarm(t *testing.T, id string, raised bool, nodes ...*node.Node) {
	t.Helper()
	testkit.Eventually(t, fmt.Sprint("alarm ", id, " is ", raised), func() bool {
		return raised == slices.ContainsFunc(nodes, func(n *node.Node) bool {
			return slices.ContainsFunc(n.Engine().Alarms().List(), func(a engine.Alarm) bool { return a.ID == id })
		})
	})
}

func awaitDisconnect(t *testing.T, c *testclient.Client) {
	t.Helper()
	testkit.Eventually(t, "the client is disconnected", func() bool {
		select {
		case <-c.Over():
			return true
		default:
			return false
		}
	})
}

// admit connects a client to a cluster that may still be forming.
func admit(t *testing.T, n *node.Node, id string, opts ...clientOption) (c *client) {
	t.Helper()
	testkit.Retry(t, func() (err error) {
		c, err = dial(t, n, id, opts...)
		return err
	})
	return c
}

func TestAccessInCluster(t *testing.T) {
	t.Parallel()
	nodes := threeNodes(t)
	a, b, c := nodes[0], nodes[1], nodes[2]
	const rules = "{allow, all, pubsub, [\"dev/%c/#\", \"fence/#\"]}.\n{allow, {client, \"backend\"}, pubsub, [\"#\"]}.\n{deny, all}.\n"

	t.Run("rules", func(t *testing.T) {
		backend, online, offline := admit(t, a, "backend"), admit(t, b, "online"), admit(t, c, "offline", resumable)
		online.subscribe(t, "dev/+/secret", 1)
		offline.subscribe(t, "dev/+/secret", 1)
		offline.subscribe(t, "dev/offline/cmd", 1)
		offline.Leave()
		backend.publish(t, "dev/x/secret", 1, false, "before")
		online.want(t, "dev/x/secret", "before")

		wantResponse(t, a, 400, "PUT", "/acl", object{"text": "{allow, all}.\n{deny}."}, "line 2: ")
		wantResponse(t, a, 400, "PUT", "/acl", object{"text": "% nothing"}, "contains no rules")
		wantResponse(t, a, 400, "PUT", "/acl", object{"text": rules + strings.Repeat(" ", raftstore.MaxAccessRules)}, "larger than 4 MB")
		wantResponse(t, a, 200, "POST", "/acl/dry_run", object{"text": rules}, "clients:2", "subscriptions:2", "client_id:online", "rule:line 3: {deny, all}")
		wantResponse(t, c, 200, "GET", "/acl", nil, "source:built_in", "version:0", "consistent:true")
		wantResponse(t, a, 200, "PUT", "/acl", object{"text": rules, "base_version": 0}, "version:1", "changed:true", "pending_nodes:[]")
		wantResponse(t, b, 409, "PUT", "/acl", object{"text": "{allow, all}.", "base_version": 0}, "latest version of the rules is 1")
		wantResponse(t, b, 200, "PUT", "/acl", object{"text": rules}, "changed:false")
		expect(t, b, 409, "POST", "/api/node/reload?what=acl", nil)

		backend.publish(t, "dev/x/secret", 1, false, "after")
		backend.publish(t, "dev/offline/cmd", 1, false, "allowed")
		admit(t, a, "offline", resumable).want(t, "dev/offline/cmd", "allowed")
		online.wantNothing(t, "the subscription is suspended")
		wantResponse(t, a, 200, "GET", "/subscriptions?client_id=online", nil, "suspended:true")
		for i, n := range nodes {
			if admit(t, n, fmt.Sprint("new", i)).Subscribe("dev/#", 0) == nil {
				t.Errorf("%s does not enforce the rules", n.Name())
			}
		}

		wantResponse(t, c, 404, "POST", "/acl/rollback", object{"version": 7})
		wantResponse(t, c, 200, "POST", "/acl/rollback", object{"version": 0}, "version:2", "source:built_in")
		backend.publish(t, "dev/x/secret", 1, false, "allowed again")
		online.want(t, "dev/x/secret", "allowed again")
		wantResponse(t, a, 200, "GET", "/acl/versions", nil, "by:admin comment:return to the nodes' ACL files files:true")
		wantResponse(t, a, 200, "GET", "/acl/versions/1", nil, rules)
	})

	t.Run("plugins and revocation", func(t *testing.T) {
		wantResponse(t, a, 204, "POST", "/device_users", object{"name": "a/nn", "password": "1"})
		wantResponse(t, a, 204, "POST", "/device_users", object{"name": "bob", "password": "2"})
		wantResponse(t, a, 404, "PUT", "/plugins/nosuch/loaded", object{"loaded": true})
		plugin(t, b, "auth_username", "load")
		wantResponse(t, a, 200, "PUT", "/plugins/auth_username/loaded", object{"loaded": true}, "nodes:[n1@127.0.0.1 n2@127.0.0.1 n3@127.0.0.1]")
		var anns, bobs []*client
		for i, n := range nodes {
			anns = append(anns, admit(t, n, fmt.Sprint("ann", i), credentials("a/nn", "1")))
			bobs = append(bobs, admit(t, n, fmt.Sprint("bob", i), credentials("bob", "2")))
		}
		wantResponse(t, a, 200, "POST", "/bans", object{"type": "username", "value": "bob", "disconnect": false})
		wantResponse(t, a, 204, "DELETE", "/device_users?name=a%2Fnn", nil)
		for i := range nodes {
			awaitDisconnect(t, anns[i].Client)
			bobs[i].wantNothing(t, "the ban has left the client connected")
		}
		wantResponse(t, a, 400, "POST", "/bans", object{"type": "username", "value": "bob", "disconnect": true, "until": "2001-01-01T00:00:00Z"}, "in the past")
		wantResponse(t, a, 200, "POST", "/bans", object{"type": "username", "value": "bob"}, "pending_nodes:[]")
		for _, bob := range bobs {
			awaitDisconnect(t, bob.Client)
		}
	})
}

func TestClientPageShowsWhatADenialKeeps(t *testing.T) {
	t.Parallel()
	const rules = `{deny, all, subscribe, ["cmd"]}. {allow, all}.`
	n := start(t, nil)
	backend, device := connect(t, n, "backend"), connect(t, n, "device", resumable)
	device.subscribe(t, "cmd", 1)
	device.Leave()
	backend.publish(t, "cmd", 1, false, "queued")
	wantResponse(t, n, 200, "POST", "/acl/dry_run", object{"text": rules}, "subscriptions:1")
	wantResponse(t, n, 200, "PUT", "/acl", object{"text": rules})
	wantResponse(t, n, 200, "POST", "/acl/dry_run", object{"text": rules}, "subscriptions:0")

	device = connect(t, n, "device", resumable)
	testkit.Eventually(t, "the page shows the kept message", func() bool {
		return strings.Contains(fmt.Sprint(wantResponse(t, n, 200, "GET", "/clients/device", nil)), "kept:map[messages:1 on_disk:0]")
	})
	wantResponse(t, n, 200, "POST", "/acl/rollback", object{"version": 0})
	device.want(t, "cmd", "queued")
	if page := fmt.Sprint(wantResponse(t, n, 200, "GET", "/clients/device", nil)); strings.Contains(page, "kept") {
		t.Errorf("got %s, want no kept messages", page)
	}
}

func TestSubscriptionOfAnOfflineClientIsMarkedAsDenied(t *testing.T) {
	t.Parallel()
	n := start(t, nil)
	device := connect(t, n, "device", resumable)
	device.subscribe(t, "cmd", 1)
	device.Leave()
	// The rule for an address means that only the client's return can suspend the subscription.
	wantResponse(t, n, 200, "PUT", "/acl", object{"text": `{allow, {ipaddr, "10.0.0.1"}, pubsub, ["#"]}. {deny, all}.`})
	testkit.Eventually(t, "the subscription is marked", func() bool {
		return strings.Contains(fmt.Sprint(wantResponse(t, n, 200, "GET", "/subscriptions?client_id=device", nil)), "denied:true")
	})
}

func TestRulesThatChangeWhileTheNodeIsDown(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	file := filepath.Join(dir, "acl.conf")
	settings := map[string]string{"node.data_dir": filepath.Join(dir, "data"), "mqtt.acl_file": file}
	// The allow rule for an address means that only the client's return can decide.
	const tight = `{allow, {ipaddr, "10.0.0.1"}, pubsub, ["#"]}. {deny, all, subscribe, ["secret"]}. {allow, all}.`
	writeFile(t, file, "{allow, all}.")
	n := start(t, settings)
	device := connect(t, n, "device", resumable)
	device.subscribe(t, "secret", 1)
	device.subscribe(t, "news", 1)
	stop(t, n)
	writeFile(t, file, tight)
	stop(t, start(t, settings))

	n = start(t, settings) // the second start must still know of the change
	connect(t, n, "granted", resumable).Leave()
	testkit.Must(t, n.Engine().Subscribe("granted", engine.Subscription{Filter: "secret", QoS: 1}))
	stop(t, n)

	n = start(t, settings)
	publisher := connect(t, n, "publisher")
	publisher.publish(t, "secret", 1, false, "1")
	publisher.publish(t, "news", 1, false, "2")
	connect(t, n, "device", resumable).want(t, "news", "2")
	connect(t, n, "granted", resumable).want(t, "secret", "1") // a restart alone removes nothing
}

func TestDeniedTopicIsWithheldFromWiderFilter(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "acl.conf")
	writeFile(t, file, "{allow, all}.")
	n := start(t, map[string]string{"mqtt.acl_file": file})
	device, publisher := connect(t, n, "device"), connect(t, n, "publisher")
	device.subscribe(t, "a/#", 1)
	writeFile(t, file, `{deny, all, subscribe, ["a/secret"]}. {allow, all}.`)
	testkit.Must(t, n.ReloadACL(t.Context()))
	publisher.publish(t, "a/secret", 1, false, "1")
	publisher.publish(t, "a/public", 1, false, "2")
	device.want(t, "a/public", "2")
	if row := expect(t, n, 200, "GET", ownAPI+"/clients/device", nil).(map[string]any); fmt.Sprint(row["withheld"], row["dropped"]) != "1 0" {
		t.Errorf("got %v, want one withheld message and no dropped one", row)
	}
}

func TestTightenedSettingsRemoveSubscriptions(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "acl.conf")
	writeFile(t, file, `{allow, all, publish, ["#"]}.`)
	n := start(t, map[string]string{"mqtt.acl_file": file, "mqtt.acl_nomatch": "allow", "module.subscription": "on", "module.subscription.1.topic": "auto/%c"})
	c := connect(t, n, "device")
	c.subscribe(t, "secret", 1)
	testkit.Must(t, n.Services().Settings.SetConfig(t.Context(), admin.V3, "", "emqx", "mqtt.acl_nomatch", "deny"))
	testkit.Eventually(t, "the subscription is suspended", func() bool { return n.Engine().Revocations().Subscriptions > 0 })
	c.publish(t, "secret", 1, false, "1")
	c.publish(t, "auto/device", 1, false, "2")
	c.want(t, "auto/device", "2")
}

func TestUnreadableClusterRulesDenyEverything(t *testing.T) {
	t.Parallel()
	n := start(t, nil)
	c := connect(t, n, "device")
	c.subscribe(t, "a", 1)
	testkit.Must(t, n.Store().PutAccessRules(t.Context(), raftstore.AccessVersion{Number: 1, Text: []byte("{a_rule, of_a_newer_release}.")}))
	awaitAlarm(t, "access_rules_invalid", true, n)
	if c.Subscribe("b", 1) == nil {
		t.Error("a subscription was allowed")
	}
	wantResponse(t, n, 200, "PUT", "/acl", object{"text": "{allow, all}."})
	awaitAlarm(t, "access_rules_invalid", false, n)
	c.publish(t, "a", 1, false, "kept")
	c.want(t, "a", "kept")
}

func TestCertificateRevocation(t *testing.T) {
	t.Parallel()
	dir, ca, now := t.TempDir(), testkit.NewCA(t), time.Now()
	good, bad := ca.Issue(t, testkit.LeafTemplate("good")), ca.Issue(t, testkit.LeafTemplate("bad"))
	const key = "listener.ssl.external"
	crl, first := filepath.Join(dir, "crl.pem"), string(ca.CRL(t, now.AddDate(0, 0, -2)))
	writeFile(t, crl, first)
	settings := map[string]string{key: "127.0.0.1:0", key + ".crlfile": crl, key + ".cacertfile": testkit.WriteFile(t, filepath.Join(dir, "ca.pem"), ca.PEM())}
	settings[key+".certfile"], settings[key+".keyfile"] = ca.Issue(t, testkit.LeafTemplate("server")).Write(t, dir)
	if _, err := tryStart(t, settings); err == nil || !strings.Contains(err.Error(), "crlfile needs verify = verify_peer") {
		t.Errorf("without verify_peer: got %v", err)
	}
	settings[key+".verify"] = "verify_peer"
	n, log := startLogged(t, settings)
	tickets := map[*testkit.Cert]tls.ClientSessionCache{good: tls.NewLRUClientSessionCache(1), bad: tls.NewLRUClientSessionCache(1)}
	handshake := func(cert *testkit.Cert) *tls.Conn {
		conn, err := tls.Dial("tcp", n.Addr("mqtt:ssl external"), &tls.Config{RootCAs: ca.Pool(), Certificates: cert.TLS(), ClientSessionCache: tickets[cert], MaxVersion: tls.VersionTLS12})
		if err != nil {
			return nil
		}
		t.Cleanup(func() { conn.Close() })
		return conn
	}
	login := func(conn *tls.Conn) *testclient.Client {
		c, err := testclient.Over(conn, packet.Connect{Version: packet.V311, CleanStart: true})
		if err != nil {
			return nil
		}
		client := testclient.Run(c, 0)
		t.Cleanup(client.Leave)
		return client
	}
	stays, leaves, waits := login(handshake(good)), login(handshake(bad)), handshake(bad)
	awaitAlarm(t, "crl_expired."+key, true, n)

	replaceFile(t, crl, string(ca.CRL(t, now, bad)))
	awaitDisconnect(t, leaves)
	testkit.Must(t, stays.Subscribe("a", 0))
	if login(waits) != nil {
		t.Error("a client whose handshake preceded the revocation logged in")
	}
	awaitAlarm(t, "crl_expired."+key, false, n)

	replaceFile(t, crl, first)
	if err := n.ReloadCertificates(); err == nil || !strings.Contains(err.Error(), "older than the one in use") {
		t.Errorf("a stale file: got %v", err)
	}
	awaitAlarm(t, "crl_rejected."+key, true, n)
	if handshake(bad) != nil || handshake(good) == nil {
		t.Error("the handshake does not follow the list")
	}

	replaceFile(t, crl, string(ca.CRL(t, now.AddDate(10, 0, 0), bad)))
	testkit.Eventually(t, "the date is reported", func() bool { return strings.Contains(log.String(), "CRL is dated in the future") })
	replaceFile(t, crl, string(ca.CRL(t, now, bad, good)))
	awaitDisconnect(t, stays)
}

func TestUnsetConfig(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	own, other := filepath.Join(dir, "own.conf"), filepath.Join(dir, "other.conf")
	writeFile(t, own, "{allow, all}.")
	writeFile(t, other, "{allow, all}.")
	settings := map[string]string{
		"node.data_dir": filepath.Join(dir, "data"), "mqtt.allow_anonymous": "false", "mqtt.acl_file": own,
		"auth.user.anonymous": "ignore", "auth.user.password_hash": "md5", "auth.user.1.username": "ann", "auth.user.1.password": "hunter2",
	}
	n := start(t, settings)
	testkit.Must(t, n.Services().Settings.SetConfig(t.Context(), admin.V3, "", "emqx", "mqtt.allow_anonymous", "true"))
	wantResponse(t, n, 200, "PATCH", "/overrides", map[string]any{"node": n.Name(), "set": map[string]string{"mqtt.allow_anonymous": "true"}})
	testkit.Must(t, n.Services().Settings.SetConfig(t.Context(), admin.V3, "", "emqx", "mqtt.acl_file", other))
	testkit.Must(t, n.Services().Settings.SetPluginConfig(t.Context(), "", "auth_username", map[string]string{"auth.user.password_hash": "sha"}))
	stop(t, n)
	n, log := startLogged(t, settings)
	wantLines(t, log, `msg="a runtime value overrides the configuration file" node=emqx@127.0.0.1 key=mqtt.allow_anonymous value=true ignored=false`)
	if strings.Contains(log.String(), "hunter2") {
		t.Errorf("the log has a secret:\n%s", log)
	}
	stop(t, n)

	n = start(t, settings)
	effective := func(want string) {
		t.Helper()
		c := n.Config()
		if got := fmt.Sprint(c.Bool("mqtt.allow_anonymous"), " ", c.String("auth.user.anonymous"), " ", c.String("auth.user.password_hash")); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	wantResponse(t, n, 200, "GET", "/overrides", nil, "file_value:ignore key:auth.user.anonymous", "file_value:false key:mqtt.allow_anonymous node:emqx@127.0.0.1 scope:node value:true")
	wantResponse(t, n, 200, "DELETE", "/overrides?key=mqtt.allow_anonymous&node="+n.Name(), nil, "source:cluster override value:true")
	wantResponse(t, n, 200, "DELETE", "/overrides?key=allow_anonymous", nil, "value:false")
	wantResponse(t, n, 404, "DELETE", "/overrides?key=mqtt.allow_anonymous", nil)
	wantResponse(t, n, 400, "DELETE", "/overrides?key=nosuch", nil)
	wantResponse(t, n, 400, "DELETE", "/overrides", nil)
	effective("false auto sha")
	wantResponse(t, n, 200, "DELETE", "/overrides?key=auth.user.anonymous", nil)
	effective("false ignore sha")
	wantResponse(t, n, 200, "DELETE", "/overrides?plugin=emqx_auth_username", nil)
	effective("false ignore md5")

	writeFile(t, own, "{broken")
	wantResponse(t, n, 409, "DELETE", "/overrides?key=mqtt.acl_file", nil, "own.conf:1")
	wantResponse(t, n, 200, "GET", "/overrides", nil, "key:mqtt.acl_file")
}

// upload posts a file of users and returns the response.
func upload(t *testing.T, n *node.Node, query string, file io.Reader) (int, string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), "POST", "http://"+n.Addr("http dashboard")+ownAPI+"/device_users/imports"+query, file)
	testkit.Must(t, err)
	req.SetBasicAuth("admin", "public")
	req.Header.Set("Content-Type", "text/csv")
	req.Close = true
	if declared, ok := file.(*io.LimitedReader); ok {
		req.ContentLength = declared.N
		req.Header.Set("Expect", "100-continue")
	}
	resp, err := (&http.Transport{ExpectContinueTimeout: time.Hour}).RoundTrip(req)
	testkit.Must(t, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	testkit.Must(t, err)
	return resp.StatusCode, string(body)
}

func TestDeviceUsersAPI(t *testing.T) {
	t.Parallel()
	n := start(t, nil)
	begin := func(rows int, cells string) (path string) {
		var file strings.Builder
		for i := range rows {
			fmt.Fprintf(&file, "Pump-%05d,%s\n", i, cells)
		}
		status, body := upload(t, n, "", strings.NewReader("username,password,password_hash\n"+file.String()))
		_, id, _ := strings.Cut(body, `"id":"`)
		id, _, _ = strings.Cut(id, `"`)
		if status != 202 {
			t.Fatalf("got %d %s", status, body)
		}
		return "/device_users/imports/" + id
	}
	if status, body := upload(t, n, "", io.LimitReader(strings.NewReader("never sent"), userfile.MaxSize+1)); status != 413 {
		t.Errorf("an oversized file: got %d %s", status, body)
	}
	slow := begin(90_000, "password,") // more than the usual limit of a body, and minutes of hashing
	if status, body := upload(t, n, "", strings.NewReader("username,password\na,b")); status != 409 {
		t.Errorf("a second import: got %d %s", status, body)
	}
	wantResponse(t, n, 200, "GET", "/audit?action=import_device_users&result=unknown", nil, "state:hashing")
	wantResponse(t, n, 200, "DELETE", slow, nil, "state:canceled")
	testkit.Eventually(t, "the node accepts another import", func() bool {
		status, _ := upload(t, n, "?dry_run=true", strings.NewReader("username,password\na,b"))
		return status == 202
	})
	wantResponse(t, n, 200, "GET", "/device_users", nil, "total:0", "plugin_loaded:false")
	wantResponse(t, n, 404, "GET", "/device_users/imports/nosuch", nil)
	wantResponse(t, n, 200, "GET", "/audit?action=import_device_users&result=failed", nil, "the import was canceled")

	c, err := raftstore.NewCredential("", "", "sha256", "secret")
	testkit.Must(t, err)
	path := begin(2500, ","+c.HashText())
	testkit.Eventually(t, "the import is done", func() bool { return wantResponse(t, n, 200, "GET", path, nil).(object)["state"] == "done" })
	wantResponse(t, n, 200, "GET", path, nil, "hashed:2500", "stored:2500")
	wantResponse(t, n, 200, "GET", "/audit?action=import_device_users&result=ok", nil, "stored:2500")
	wantResponse(t, n, 201, "POST", "/bridges", object{"name": "plant", "settings": object{"address": "127.0.0.1:1", "start_type": "manual"}})
	wantResponse(t, n, 200, "GET", "/audit?target=plant", nil, "action:create_bridge")
	for _, c := range []struct {
		query string
		want  int
	}{{"limit=1000", 2500}, {"limit=5&q=P-0042", 10}} {
		seen := map[any]bool{}
		for cursor, more := "", true; more; {
			page := wantResponse(t, n, 200, "GET", "/device_users?"+c.query+"&cursor="+cursor, nil, fmt.Sprint("total:", c.want)).(object)
			for _, item := range page["items"].([]any) {
				seen[item.(object)["name"]] = true
			}
			cursor, more = page["next"].(string)
		}
		if len(seen) != c.want {
			t.Errorf("%s: the pages have %d users, want %d", c.query, len(seen), c.want)
		}
	}
	wantResponse(t, n, 200, "GET", "/device_users?kind=client_id", nil, "total:0")
	wantResponse(t, n, 409, "POST", "/device_users", object{"name": "Pump-00001", "password": "x"}, "already exists")
	wantResponse(t, n, 404, "PUT", "/device_users", object{"name": "nosuch", "password": "x"})
	wantResponse(t, n, 204, "PUT", "/device_users", object{"name": "Pump-00001", "password": "changed"})
	plugin(t, n, "auth_username", "load")
	connect(t, n, "a", credentials("Pump-00001", "changed"))
	connect(t, n, "b", credentials("Pump-02499", "secret"))
}
