package node_test

import (
	"encoding/binary"
	"io"
	"net/http"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestAllAPIsAcceptAByteOrderMark(t *testing.T) {
	t.Parallel()
	n := start(t, nil)
	expect(t, n, 200, "POST", "/api/v3/users", map[string]string{"username": "eve", "password": "a-password"})
	for name, encode := range map[string]func(string) string{
		"UTF-8": func(s string) string { return "\ufeff" + s },
		"UTF-16": func(s string) string {
			out, _ := binary.Append(nil, binary.LittleEndian, utf16.Encode([]rune("\ufeff"+s+"\r\n")))
			return string(out)
		},
	} {
		for _, c := range []struct{ method, path, body, want string }{
			{"POST", "/api/v2/mqtt/publish", `{"topic": "a", "payload": "ü"}`, `"code":0`},
			{"POST", "/api/v3/mqtt/publish", `{"topic": "a", "payload": "ü"}`, ""},
			{"POST", "/api/lacewing/v1/login", `{"username": "admin", "password": "public"}`, "token"},
			{"PUT", "/api/node/users/eve/password", `{"password": "another"}`, ""},
		} {
			r, err := http.NewRequestWithContext(t.Context(), c.method, "http://"+n.Addr("http dashboard")+c.path, strings.NewReader(encode(c.body)))
			testkit.Must(t, err)
			r.SetBasicAuth("admin", "public")
			r.Header.Set("Content-Type", "application/json")
			r.Close = true
			answer, err := http.DefaultClient.Do(r)
			testkit.Must(t, err)
			body, err := io.ReadAll(answer.Body)
			answer.Body.Close()
			if err != nil || answer.StatusCode/100 != 2 || !strings.Contains(string(body), c.want) {
				t.Errorf("%s, %s: got %d %s", name, c.path, answer.StatusCode, body)
			}
		}
	}
}
