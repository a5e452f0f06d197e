package migrate

import (
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// mosquittoConf writes a mosquitto.conf whose lines are separated by semicolons. Beside it are the files passwd, in
// which every user has the password "secret", and acl.
func mosquittoConf(t *testing.T, lines string) string {
	dir := t.TempDir()
	passwords, err := os.ReadFile("mosquitto/testdata/passwd")
	testkit.Must(t, err)
	testkit.WriteFile(t, filepath.Join(dir, "passwd"), passwords)
	testkit.WriteFile(t, filepath.Join(dir, "acl"), []byte("user six\ntopic public/#\n"))
	return testkit.WriteFile(t, filepath.Join(dir, "mosquitto.conf"), []byte(strings.ReplaceAll(lines, ";", "\n")))
}

func TestOwnSettingsThatAreMoreOpen(t *testing.T) {
	t.Parallel()
	const guarded = "listener 1883;password_file passwd;acl_file acl"
	ownRules := testkit.WriteFile(t, filepath.Join(t.TempDir(), "acl.conf"), []byte("{allow, all}."))
	for name, c := range map[string]struct {
		own        keys
		conf, want string
	}{
		"address":       {keys{"listener.tcp.external": "0.0.0.0:0"}, "listener 1883 127.0.0.1;allow_anonymous true", "but the source only on 127.0.0.1:1883"},
		"anonymous":     {keys{"mqtt.allow_anonymous": "true"}, guarded, `zone.external.allow_anonymous is "true"`},
		"zone":          {keys{"zone.external.enable_acl": "off"}, guarded, `zone.external.enable_acl is "false"`},
		"ACL file":      {keys{"mqtt.acl_file": ownRules}, guarded, "own ACL file"},
		"unknown users": {keys{"auth.user.unknown": "ignore"}, guarded + ";allow_anonymous true", "auth.user.unknown"},
		"restriction":   {nil, guarded + ";clientid_prefixes a", "any client ID is accepted"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n, conf := start(t, c.own), mosquittoConf(t, c.conf)
			out, err := command("plan", conf, "-d", dirOf(n))
			says(t, fmt.Sprint(err, out), "<nil>", " open ", c.want)
			_, err = command("run", conf, "-d", dirOf(n))
			says(t, fmt.Sprint(err), "nothing was changed", c.want, "--allow-open")
			if begun, _ := n.Store().View().Receipts(); len(begun) > 0 {
				t.Error("the import has begun")
			}
			out, err = command("run", conf, "-d", dirOf(n), "--allow-open")
			says(t, fmt.Sprint(err, out), "<nil>", "see the rows marked open")
		})
	}
}

func TestOwnListenersGetNoWiderRights(t *testing.T) {
	t.Parallel()
	_, local, err := net.SplitHostPort(testkit.Address(t))
	testkit.Must(t, err)
	n := start(t, keys{"listener.tcp.internal": "127.0.0.1:0"})
	before := n.Addr(external)
	conf := mosquittoConf(t, "per_listener_settings true;listener "+local+" 127.0.0.1;allow_anonymous true;listener 1883;password_file passwd;acl_file acl;mount_point public/")
	_, err = command("run", conf, "-d", dirOf(n))
	testkit.Must(t, err)
	if n.Addr(external) != before {
		t.Errorf("the node's own listener has moved from %s to %s", before, n.Addr(external))
	}
	anonymous := func(address string) bool {
		c, err := testclient.Dial(address, packet.Connect{Version: packet.V311, ClientID: "c", CleanStart: true})
		if err == nil {
			c.Leave()
		}
		return err == nil
	}
	if got := fmt.Sprint(anonymous("127.0.0.1:"+local), anonymous(before), anonymous(n.Addr("mqtt:tcp internal"))); got != "true false false" {
		t.Errorf("anonymous clients at the source's local listener, and at the node's own two: got %s", got)
	}

	// A repeated run removes what the source has removed.
	testkit.WriteFile(t, conf, []byte("listener 1883\npassword_file passwd\nacl_file acl"))
	_, err = command("run", conf, "-d", dirOf(n))
	testkit.Must(t, err)
	if anonymous("127.0.0.1:" + local) {
		t.Error("the listener is still open")
	}
}

func TestUserRemovedAtTheSource(t *testing.T) {
	t.Parallel()
	n, conf := start(t, nil), mosquittoConf(t, "listener 1883;password_file passwd")
	_, err := command("run", conf, "-d", dirOf(n))
	testkit.Must(t, err)
	passwords, err := os.ReadFile("mosquitto/testdata/passwd")
	testkit.Must(t, err)
	testkit.WriteFile(t, filepath.Join(filepath.Dir(conf), "passwd"), append([]byte("#"), passwords...))
	out, err := command("run", conf, "-d", dirOf(n))
	says(t, fmt.Sprint(err, out), "import is incomplete", "users 1 open for example six")
	testkit.Must(t, n.Store().DeleteCredential(t.Context(), "auth_username", "six"))
	_, err = command("run", conf, "-d", dirOf(n))
	testkit.Must(t, err)
}

func TestListenerThatCannotOpen(t *testing.T) {
	t.Parallel()
	n := start(t, nil)
	r, err := tryImport(t, at(n), &inventory.Inventory{Settings: keys{"listener.tcp.old": n.Addr("http management")}})
	says(t, fmt.Sprint(err, textOf(r)), "import is incomplete", "http management uses port", "settings 1 0 0 0 1")

	taken, err := net.Listen("tcp", testkit.Address(t))
	testkit.Must(t, err)
	inv := &inventory.Inventory{Settings: keys{"listener.tcp.old": taken.Addr().String()}}
	says(t, textOf(mustImport(t, at(n), inv)), "not open yet, because their address is in use: 1")
	testkit.Must(t, taken.Close())
	mustImport(t, at(n), inv)
	if n.Addr("mqtt:tcp old") != taken.Addr().String() {
		t.Error("a repeated run has not opened the listener")
	}
}

func TestEitherPassword(t *testing.T) {
	t.Parallel()
	n := start(t, nil)
	mustImport(t, at(n), &inventory.Inventory{
		Settings: keys{"auth.user.or_clientid": "on", "auth.client.or_username": "on", "mqtt.allow_anonymous": "false"},
		Plugins:  []string{"auth_clientid", "auth_username"},
		Users:    []inventory.User{user("u1", plain("pw1")), {Plugin: "auth_clientid", Name: "meter1", Password: plain("meter-pw")}},
	})
	for _, order := range []string{"clientid,username", "username,clientid"} {
		mustImport(t, at(n), &inventory.Inventory{Settings: keys{"auth.order": order}})
		for login, want := range map[[2]string]bool{{"meter1", "pw1"}: true, {"meter1", "meter-pw"}: true, {"meter1", "x"}: false, {"other", "meter-pw"}: false} {
			if _, err := device(t, n, login[0], "u1", login[1]); (err == nil) != want {
				t.Errorf("%s, %v: got %v", order, login, err)
			}
		}
	}
}

func TestEMQX5(t *testing.T) {
	t.Parallel()
	n := start(t, nil)
	args := []string{"emq/testdata/emqx5/export", "-d", dirOf(n)}
	for range 2 {
		out, err := command(append([]string{"run"}, args...)...)
		says(t, fmt.Sprint(err, out), "<nil>", "users 2 2 0 0 0", "admins 2 2 0 0 0", "applications 3 3 0 0 0", "bans 4 4 0 0 0", "retained 3 3 0 0 0",
			"The sources do not have all of the broker's settings, sessions.")
	}
	for _, login := range [][3]string{{"c", "", ""}, {"c", "pump", "wrong"}, {"c", "nobody", "x"}, {"stolen", "pump", "hush-pump"}} {
		if _, err := device(t, n, login[0], login[1], login[2]); err == nil {
			t.Errorf("%v is accepted", login)
		}
	}
	for name, want := range (keys{"pump": "true false false", "root": "true true true"}) {
		c, err := device(t, n, name, name, "hush-"+name)
		testkit.Must(t, err)
		if got := fmt.Sprint(c.Subscribe("public/x", 0) == nil, c.Subscribe("private/x", 0) == nil, c.Subscribe("other", 0) == nil); got != want {
			t.Errorf("%s may subscribe: got %s, want %s", name, got, want)
		}
	}
	// The three calls need the roles viewer, publisher and admin.
	for name, want := range (keys{"chief": "200 200 200", "guest": "200 403 403", "full": "200 200 200", "reader": "200 403 403", "sender": "403 200 403"}) {
		listener := "http management"
		if name == "chief" || name == "guest" {
			listener = "http dashboard"
		}
		call := func(password, method, path, body string) int {
			req, err := http.NewRequestWithContext(t.Context(), method, "http://"+n.Addr(listener)+path, strings.NewReader(body))
			testkit.Must(t, err)
			req.SetBasicAuth(name, password)
			req.Header.Set("Content-Type", "application/json")
			res, err := http.DefaultClient.Do(req)
			testkit.Must(t, err)
			defer res.Body.Close()
			return res.StatusCode
		}
		password := "hush-" + name
		got := fmt.Sprint(call(password, "GET", "/api/v3/nodes", ""), call(password, "POST", "/api/v3/mqtt/publish", `{"topic": "t", "payload": "p"}`),
			call(password, "GET", "/api/lacewing/v1/audit", ""))
		if wrong := call("wrong", "GET", "/api/v3/nodes", ""); got != want || wrong != http.StatusUnauthorized {
			t.Errorf("%s: got %s, and %d with a wrong password; want %s", name, got, wrong, want)
		}
	}
}

func TestImportedAdminGetsNoWiderRole(t *testing.T) {
	t.Parallel()
	n := start(t, nil)
	inv := &inventory.Inventory{Admins: []inventory.Admin{{Name: "admin", Role: "viewer", Password: plain("brought")}}}
	if _, err := tryImport(t, at(n), inv); err == nil || n.Services().Accounts.Login(t.Context(), "admin", "brought") == nil {
		t.Errorf("a viewer has replaced the only admin: %v", err)
	}
	for _, role := range []string{"", "viewer"} {
		mustImport(t, at(n), &inventory.Inventory{Admins: []inventory.Admin{{Name: "op", Role: role, Password: plain("p")}}})
		if u, _ := n.Store().View().User("op"); u.Role != role {
			t.Errorf("got the role %q, want %q", u.Role, role)
		}
	}
}
