package ctl

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestAccessCommands(t *testing.T) {
	n, dir := start(t, "mqtt.allow_anonymous=true"), t.TempDir()
	led(t, n)
	testkit.Must(t, dial(t, n, "pump1").Subscribe("dev/#", 1))
	for name, text := range map[string]string{
		"acl":     "\ufeff{allow, all, pubsub, [\"dev/%c/#\"]}.\r\n{deny, all}.\r\n",
		"bad-acl": "{allow, all}.\n{deny, all}",
		"users":   fmt.Sprintf("User;Password;Hash;Algorithm;Salt\r\nann;secret2;;;\r\n=bob;;%x;SHA-256;salt\r\n", sha256.Sum256([]byte("saltsecret2"))),
		"bad":     "username,password,hash\ncat,1,\ndog,,abc\n",
	} {
		testkit.WriteFile(t, filepath.Join(dir, name), []byte(text))
	}
	for _, s := range []step{
		{args: "acl rollback", fail: "nothing to roll back"},
		{args: "acl import @bad-acl", fail: "bad-acl: line 2: "},
		{args: "acl import @nosuch", fail: "cannot read"},
		{args: "acl import @acl --dry-run", want: "1 of 1 client would lose access, to 1 subscription"},
		{args: "subscriptions list", want: "dev/#"},
		{args: "acl import @acl --comment first", want: "stored version 1: 2 rules in effect on 1 node"},
		{args: "subscriptions list", want: `to "dev/#" is suspended`},
		{args: "acl list", want: "2  {deny, all}."},
		{args: "acl status", want: "cluster, version 1"},
		{args: "acl export @copy", want: "exported"},
		{args: "acl import @copy", want: "no change from version 1"},
		{args: "acl reload", fail: "version 1 of the cluster's access rules is in use"},
		{args: "acl rollback", want: "stored version 2: each node uses its own ACL file"},
		{args: "acl export --version 1", want: "{deny, all}."},
		{args: "acl rollback 1", want: "stored version 3"},
		{args: "acl history", want: "rollback to version 1"},

		{args: "users import @bad", want: "bad:3: the hash does not name its algorithm", fail: "nothing was imported"},
		{args: "users import @users --dry-run", want: "would import 2 users"},
		{args: "users import @users", want: "imported 2 users: 2 new"},
		{args: "users import @users", want: `users:2: user "ann" already exists`, fail: "see --existing"},
		{args: "users import @users --existing skip", want: "0 new, 0 replaced, 2 skipped"},
		{args: "users export", want: `"'=bob","$foreign$sha256$`},
		{args: "users export @out.json", want: "contains password hashes"},
		{args: "users import @out.json --existing replace", fail: "--disconnect or --keep-connections"},
		{args: "users import @out.json --existing replace --keep-connections", want: "0 new, 2 replaced"},
		{args: "clientid import @users", want: "columns clientid and password", fail: "nothing was imported"},
		{args: "plugins load auth_username --all-nodes", want: "loaded plugin auth_username on emqx@127.0.0.1"},
		{args: "auth test --user ann", want: "login  allow   auth_username"},
		{args: "auth test --user =bob", want: "login  allow   auth_username"},
		{args: "plugins unload auth_username --all-nodes", want: "unloaded plugin"},

		{args: "config set mqtt.allow_anonymous false"},
		{args: "config list mqtt.allow", want: `the runtime value "false" of mqtt.allow_anonymous overrides "true"`},
		{args: "config overrides", want: "mqtt.allow_anonymous  emqx@127.0.0.1  false  cluster  true"},
		{args: "config unset", fail: "give either a key or --plugin"},
		{args: "config unset mqtt.allow_anonymous", want: `emqx@127.0.0.1 now uses "true"`},

		{args: "banned add username eve"},
		{args: "banned add username eve --until 2099-01-02", want: "its longer ban stays in effect"},
		{args: "banned list", want: "never"},
		{args: "banned add username mallory --until 1h"},
		{args: "banned add username mallory --until 2099-01-02", want: "expires at 2099-01-02 00:00:00"},
		{args: "banned add username mallory --until 1h --disconnect", want: "its longer ban stays in effect"},
		{args: "banned add client_id pump1 --disconnect --until 1h", want: "disconnected"},
		{args: "clients list", want: "no clients"},
	} {
		var out bytes.Buffer
		c := Command()
		c.SetArgs(append([]string{"--data-dir", dataDir(n)}, strings.Fields(strings.ReplaceAll(s.args, " @", " "+dir+"/"))...))
		c.SetIn(strings.NewReader("secret2\n"))
		c.SetOut(&out)
		c.SetErr(&out)
		c.SilenceErrors, c.SilenceUsage = true, true
		err := c.ExecuteContext(t.Context())
		if (err != nil) != (s.fail != "") || !strings.Contains(fmt.Sprint(err), s.fail) || !strings.Contains(out.String(), s.want) {
			t.Errorf("%s: got error %v and output\n%s\nwant error %q and output %q", s.args, err, &out, s.fail, s.want)
		}
	}
	if info, err := os.Stat(filepath.Join(dir, "out.json")); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the exported hashes are readable by others: %v, %v", info, err)
	}
}

func TestAuthTestAppliesTheMountpoint(t *testing.T) {
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, `{"result":"allow","mountpoint":"%c/"}`)
	}))
	defer service.Close()
	rules := testkit.WriteFile(t, filepath.Join(t.TempDir(), "acl.conf"), []byte("{allow, all, pubsub, [\"north/t\"]}.\n{deny, all}."))
	n := start(t, "mqtt.acl_file="+rules, "auth.http.auth_req="+service.URL)
	led(t, n)
	testkit.Must(t, n.Plugins().Load(t.Context(), "auth_http"))
	for args, want := range map[string]string{
		"--client north":                    "topics get the prefix north/",
		"--client north --topic t":          "publish is allowed; subscribe is allowed",
		"--client north --topic $share/g/t": "subscribe is allowed",
		"--client south --topic north/t":    "publish is denied; subscribe is denied",
		"--client + --topic t":              "the login is refused",
	} {
		var out bytes.Buffer
		c := Command()
		c.SetArgs(append([]string{"--data-dir", dataDir(n), "auth", "test", "--user", "ann"}, strings.Fields(args)...))
		c.SetIn(strings.NewReader("secret\n"))
		c.SetOut(&out)
		if err := c.ExecuteContext(t.Context()); err != nil || !strings.Contains(out.String(), want) {
			t.Errorf("%s: got %q (%v), want %q", args, &out, err, want)
		}
	}
}
