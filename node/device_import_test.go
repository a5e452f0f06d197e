package node_test

import (
	"crypto/sha256"
	"fmt"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestImportedDigestsLogIn(t *testing.T) {
	t.Parallel()
	n := start(t, nil)
	plugin(t, n, "auth_username", "load")
	sum := func(text string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(text))) }
	const emqx5 = "user_id,password_hash,salt,is_superuser\nNAME,"
	for i, c := range []struct{ query, file, refusal string }{
		{"", emqx5 + sum("secretpepper") + ",pepper,false", "does not name its algorithm"},
		{"?algorithm=sha256", emqx5 + sum("secretpepper") + ",pepper,false", "choose its position"},
		{"?algorithm=sha256&salt_position=suffix", emqx5 + sum("secretpepper") + ",pepper,false", ""},
		{"?algorithm=sha256&salt_position=prefix", emqx5 + sum("peppersecret") + ",pepper,false", ""},
		{"?algorithm=sha256&salt_position=disable", emqx5 + sum("secret") + ",pepper,false", ""},
		{"?algorithm=plain", emqx5 + "secret,,false", ""},
		{"", "user,hash,salt,algorithm,salt_position\nNAME," + sum("secretpepper") + ",pepper,SHA-256,Suffix", ""},
		{"", "user,hash,salt,algorithm\nNAME," + sum("secret") + ",NULL,sha256", ""},
		{"", "user,hash,salt,algorithm\nNAME," + sum("secret") + `,\N,sha256`, ""},
		{"", "id,username,password,salt\n1,NAME," + sum("secret") + ",", "looks like a hash"},
		{"?algorithm=sha256", "id,username,password,salt\n1,NAME," + sum("secret") + ",", ""},
	} {
		name := fmt.Sprint("pump", i)
		status, body := upload(t, n, c.query, strings.NewReader(strings.Replace(c.file, "NAME", name, 1)))
		if (status == 202) != (c.refusal == "") || !strings.Contains(body, c.refusal) {
			t.Errorf("%s %q: got %d %s, want %q", c.query, c.file, status, body, c.refusal)
		}
		if status != 202 {
			continue
		}
		_, id, _ := strings.Cut(body, `"id":"`)
		id, _, _ = strings.Cut(id, `"`)
		testkit.Eventually(t, "the import is done", func() bool {
			return wantResponse(t, n, 200, "GET", "/device_users/imports/"+id, nil).(object)["state"] == "done"
		})
		if _, err := dial(t, n, name, credentials(name, "secret")); err != nil {
			t.Errorf("%s %q: the device cannot log in: %v", c.query, c.file, err)
		}
	}
}

func TestAuditNamesImportedUsers(t *testing.T) {
	t.Parallel()
	n := start(t, nil)
	upload(t, n, "", strings.NewReader("username,password\nann,secret\nbob,secret\n"))
	awaitText(t, n, "audit?target=bob", "target:auth_username ann bob")
}
