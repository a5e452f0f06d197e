//go:build integration

package console

import (
	"context"
	"os"
	"os/exec"
	"testing"

	paho "github.com/eclipse/paho.mqtt.golang"

	"github.com/lacewing-mqtt/lacewing/internal/servertest"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestForms(t *testing.T) {
	testkit.SkipInMergeCheck(t)
	t.Parallel()
	browser, script := programs(t)
	db := servertest.PostgreSQL(t)
	var rules string
	testkit.Must(t, db.DB.QueryRow("show hba_file").Scan(&rules))
	testkit.Must(t, os.WriteFile(rules, []byte("host all root all trust\nhost all broker all scram-sha-256\n"), 0o600))
	db.Exec("select pg_reload_conf()", "create user broker password 'hunter2'",
		"create table accounts (name text, pw text, enabled boolean)", "create table private (like accounts)", "grant all on accounts to broker",
		"insert into accounts values ('enabled', 'secret', true), ('disabled', 'secret', false)")
	nodes := cluster(t)
	testkit.Must(t, nodes[0].Store().CreateUser(t.Context(), "ada", "a password", ""))
	testkit.Must(t, nodes[0].Services().Settings.SaveForm(t.Context(), map[string]string{"mqtt.allow_anonymous": "false"}))

	ctx, cancel := context.WithTimeout(t.Context(), 12*testkit.Timeout)
	defer cancel()
	if out, err := exec.CommandContext(ctx, script, "forms.mjs", browser, loadBalancer(t, nodes), db.Addr, endpoint(t)).CombinedOutput(); err != nil {
		t.Errorf("forms.mjs: %v\n%s", err, out)
	}

	// The query that the form has stored has its last condition after a comment.
	for name, want := range map[string]byte{"enabled": 0, "disabled": 5} {
		c := paho.NewClient(paho.NewClientOptions().AddBroker("tcp://" + nodes[2].Addr("mqtt:tcp external")).SetClientID(name).SetUsername(name).SetPassword("secret"))
		token := c.Connect().(*paho.ConnectToken)
		if !token.WaitTimeout(testkit.Timeout) || token.ReturnCode() != want {
			t.Errorf("login of the %s account: got code %d (%v), want %d", name, token.ReturnCode(), token.Error(), want)
		}
		c.Disconnect(0)
	}
}
