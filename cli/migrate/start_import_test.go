package migrate

import (
	"crypto/md5"
	"crypto/pbkdf2"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestImportUsersFollowsTheAuthenticator(t *testing.T) {
	t.Parallel()
	derived, err := pbkdf2.Key(sha256.New, "secret", []byte("salt"), 9, 20)
	testkit.Must(t, err)
	for algorithm, hash := range map[string]string{
		"name = sha256, salt_position = suffix":                           fmt.Sprintf("%x", sha256.Sum256([]byte("secretsalt"))),
		"name = md5, salt_position = disable":                             fmt.Sprintf("%x", md5.Sum([]byte("secret"))),
		"name = pbkdf2, mac_fun = sha256, iterations = 9, dk_length = 20": hex.EncodeToString(derived),
		"name = plain, salt_position = suffix":                            "secretsalt",
	} {
		c := newContainer(t, keys{mainFile: nodeSection + strings.Replace(builtIn, "}]", ", password_hash_algorithm {"+algorithm+"}}]", 1)})
		c.restart()
		for _, call := range []struct {
			query, hash string
			status      int
		}{{"type=hash", hash, http.StatusOK}, {"type=plain", hash, http.StatusBadRequest}, {"type=hash", "xyz", http.StatusBadRequest}} {
			url := "http://" + c.node.Addr("http dashboard") + "/api/v5/authentication/password_based:built_in_database/import_users?" + call.query
			q, err := http.NewRequestWithContext(t.Context(), "POST", url, strings.NewReader(`[{"user_id": "pump", "salt": "salt", "password_hash": "`+call.hash+`"}]`))
			testkit.Must(t, err)
			q.SetBasicAuth("admin", "public")
			q.Header.Set("Content-Type", "application/json")
			q.Close = true
			a, err := http.DefaultClient.Do(q)
			testkit.Must(t, err)
			if a.Body.Close(); a.StatusCode != call.status {
				t.Errorf("%s, %+v: got the status %d", algorithm, call, a.StatusCode)
			}
			c.wantLogin("pump", "secret", "")
		}
	}
}
