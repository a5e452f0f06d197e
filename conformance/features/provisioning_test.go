package features

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"io"
	"mime/multipart"
	"net/http"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

const builtInPath = "v5/authentication/password_based:built_in_database"

func TestProvisionerCannotTouchSuperusersOrCommonRules(t *testing.T) {
	b := start(t, "plugins.loaded=dashboard,auth_username")
	b.wantResponse("POST", "lacewing/v1/admins", `{"username": "service", "password": "public", "role": "provisioner"}`, "status 204")
	b.wantResponse("POST", "lacewing/v1/device_users", `{"name": "root", "password": "1", "superuser": true}`, "status 204")
	b.wantResponse("POST", "lacewing/v1/device_users", `{"name": "pump", "password": "1"}`, "status 204")
	state := func() string {
		return b.callAs("admin", "GET", "lacewing/v1/device_users/export", "") + b.callAs("admin", "GET", "lacewing/v1/acl/all_clients", "")
	}
	before := state()
	const rules = `"rules": [{"permission": "allow", "action": "all", "topic": "#"}]`
	for _, c := range [][3]string{
		{"POST", "lacewing/v1/device_users", `{"name": "new", "password": "2", "superuser": true}`},
		{"PUT", "lacewing/v1/device_users", `{"name": "pump", "password": "2", "superuser": true}`},
		{"PUT", "lacewing/v1/device_users", `{"name": "root", "password": "2"}`},
		{"PUT", "lacewing/v1/device_users", `{"name": "root", "password": "2", "superuser": false}`},
		{"PUT", "lacewing/v1/device_users?create=true", `{"name": "new", "password": "2", "superuser": true}`},
		{"PUT", "lacewing/v1/device_users?create=true", `{"name": "root", "password": "1"}`},
		{"PUT", "lacewing/v1/device_users/superuser", `{"name": "pump", "superuser": true}`},
		{"DELETE", "lacewing/v1/device_users?name=root", ""},
		{"POST", "lacewing/v1/device_users/delete", `{"names": ["pump", "root"]}`},
		{"POST", "lacewing/v1/device_users/imports", "username,password,is_superuser\nnew,2,true\n"},
		{"POST", "lacewing/v1/device_users/imports?existing=replace", "username,password\nroot,2\n"},
		{"GET", "lacewing/v1/device_users/export", ""},
		{"POST", "lacewing/v1/clients/actions", `{"action": "end_session", "q": "*", "expected": 1}`},
		{"PUT", "lacewing/v1/acl/all_clients", "{" + rules + "}"},
		{"POST", "v5/authorization/sources/built_in_database/rules/all", "{" + rules + "}"},
		{"POST", builtInPath + "/users", `{"user_id": "new", "password": "2", "is_superuser": true}`},
		{"PUT", builtInPath + "/users/root", `{"password": "2"}`},
		{"DELETE", builtInPath + "/users/root", ""},
		{"POST", builtInPath + "/import_users?type=plain", `[{"user_id": "root", "password": "2"}]`},
		{"PUT", "v4/auth_username/root", `{"password": "2"}`},
		{"DELETE", "v4/auth_username/root", ""},
		{"GET", "v3/auth_username/pump", ""},
		{"PUT", "v3/auth_username/root", `{"password": "2"}`},
		{"DELETE", "v3/auth_username/root", ""},
	} {
		if got := b.callAs("service", c[0], c[1], c[2]); !strings.HasPrefix(got, "status 403") {
			t.Errorf("%q: got %s", c, got)
		}
	}
	for _, c := range [][3]string{ // the empty username names the list for all clients
		{"PUT", "lacewing/v1/acl/users", `{"items": [{"username": "", ` + rules + `}]}`},
		{"POST", "v5/authorization/sources/built_in_database/rules/users", `[{"username": "", ` + rules + `}]`},
	} {
		if got := b.callAs("service", c[0], c[1], c[2]); !strings.HasPrefix(got, "status 40") {
			t.Errorf("%q: got %s", c, got)
		}
	}
	if after := state(); after != before {
		t.Errorf("the requests have changed %s to %s", before, after)
	}
}

func (b *broker) dialAs(p packet.Connect) (*testclient.Client, error) {
	p.CleanStart, p.HasUsername, p.HasPassword = true, p.Username != "", p.Password != nil
	c, err := testclient.Dial(b.Address(), p)
	if err == nil {
		b.t.Cleanup(func() { c.Close() })
	}
	return c, err
}

func TestBulkDeletionOfDeviceUsers(t *testing.T) {
	b := start(t, "plugins.loaded=dashboard,auth_username")
	b.wantResponse("POST", builtInPath+"/import_users?type=plain", "user_id,password\na,1\nb,1\nc,1\n", `"success":3`)
	b.wantResponse("PUT", "lacewing/v1/acl/users", `{"items": [{"username": "a", "rules": []}, {"username": "c", "rules": []}]}`, "status 200")
	_, err := b.dialAs(packet.Connect{ClientID: "a", Username: "a", Password: []byte("1")})
	testkit.Must(t, err)

	b.wantResponse("POST", "lacewing/v1/device_users/delete", `{"names": ["a", "b", "b", "unknown"]}`, `"deleted":2`)
	b.wantResponse("GET", "lacewing/v1/clients/a", "", "status 404")
	b.wantResponse("GET", "lacewing/v1/device_users", "", `"total":1`, `"name":"c"`)
	b.wantResponse("GET", "lacewing/v1/acl/users", "", `"total":1`, `"username":"c"`)
	if got := b.callAs("admin", "GET", "lacewing/v1/audit?action=delete_device_users", ""); strings.Count(got, `"action"`) != 1 {
		t.Errorf("want one audit entry, got %s", got)
	}
}

func TestImportOfAFormThroughV5(t *testing.T) {
	b := start(t, "plugins.loaded=dashboard,auth_username", "mqtt.allow_anonymous=false")
	upload := func(field, file string) string {
		var body bytes.Buffer
		form := multipart.NewWriter(&body)
		part, err := form.CreateFormFile(field, "users.csv")
		testkit.Must(t, err)
		fmt.Fprint(part, file)
		testkit.Must(t, form.Close())
		r, err := http.NewRequestWithContext(t.Context(), "POST", "http://"+b.Addr("http dashboard")+"/api/"+builtInPath+"/import_users", &body)
		testkit.Must(t, err)
		r.SetBasicAuth("admin", "public")
		r.Header.Set("Content-Type", form.FormDataContentType())
		r.Close = true
		resp, err := http.DefaultClient.Do(r)
		testkit.Must(t, err)
		defer resp.Body.Close()
		text, err := io.ReadAll(resp.Body)
		testkit.Must(t, err)
		return string(text)
	}
	file := fmt.Sprintf("user_id,password_hash,salt,is_superuser\npump,%x,salt,false\n", sha256.Sum256([]byte("saltsecret")))
	for _, c := range [][3]string{
		{"other", file, "the field filename"}, {"filename", file + "valve,,,\n", "line 3"}, {"filename", file, `"success":1`}, {"filename", file, `"override":1`},
	} {
		if got := upload(c[0], c[1]); !strings.Contains(got, c[2]) {
			t.Errorf("got %s, want %s", got, c[2])
		}
	}
	_, err := b.dialAs(packet.Connect{ClientID: "pump", Username: "pump", Password: []byte("secret")})
	testkit.Must(t, err)
}

func TestBanFilters(t *testing.T) {
	b := start(t)
	for _, ban := range [][2]string{{"clientid", "Pump-1"}, {"clientid", "valve"}, {"username", "pump-2"}, {"username", "valve"}, {"peerhost_net", "192.0.2.7/24"}} {
		b.wantResponse("POST", "v5/banned", fmt.Sprintf(`{"as": %q, "who": %q}`, ban[0], ban[1]), fmt.Sprintf(`"as":%q`, ban[0]))
	}
	for query, total := range map[string]int{
		"": 5, "type=username": 2, "type=username&value=absent": 0, "value=valve": 2, "type=client_id&value=valve": 1, "value=192.0.2.0/24": 1, "q=PUMP": 2,
	} {
		if got := b.callAs("admin", "GET", "lacewing/v1/bans?"+query, ""); !strings.Contains(got, fmt.Sprintf(`"total":%d`, total)) || strings.Count(got, `"value"`) != total {
			t.Errorf("%s: got %s, want %d bans", query, got, total)
		}
	}
	cursor := base64.RawURLEncoding.EncodeToString([]byte("client_id Pump-1"))
	b.wantResponse("GET", "lacewing/v1/bans?q=pump&limit=1", "", "Pump-1", cursor)
	b.wantResponse("GET", "lacewing/v1/bans?q=pump&limit=1&cursor="+cursor, "", "pump-2", `"total":2`)
}

func TestOnlyBansOfV5DropWills(t *testing.T) {
	b := start(t)
	reader := connect(t, b.Address(), "reader", "wills")
	for _, id := range []string{"by-id", "by-name", "other-api"} {
		_, err := b.dialAs(packet.Connect{ClientID: id, Username: id, Will: &packet.Will{Topic: "wills", QoS: 1, Payload: []byte(id)}})
		testkit.Must(t, err)
	}
	b.wantResponse("POST", "v5/banned", `{"as": "clientid", "who": "by-id"}`, "status 200")
	b.wantResponse("GET", "v5/clients/by-id", "", "status 404")
	b.wantResponse("POST", "v5/banned", `{"as": "username", "who": "by-name"}`, "status 200")
	b.wantResponse("DELETE", "v5/clients/by-name", "", "status 204")
	b.wantResponse("POST", "lacewing/v1/bans", `{"type": "client_id", "value": "other-api", "disconnect": true}`, "status 200")
	reader.Want("wills", 1, "other-api")
}
