package node_test

import (
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestMisspelledNamesAreRejected(t *testing.T) {
	t.Parallel()
	n := start(t, map[string]string{"cluster.listen": "off"})
	request(t, n, "PUT /streams/t", `{"filters": ["t/#"]}`).want(t, 200)
	request(t, n, "POST /publish", `{"topic": "t/1", "qos": 1}`).want(t, 200)
	connect(t, n, "online")
	const sql = `"name": "r", "sql": "SELECT * FROM \"t/#\""`
	for _, c := range []struct{ line, body, want string }{
		{"DELETE /streams/t?keepMessages=true", "", "did you mean 'keep_messages'?"},
		{"DELETE /streams/t?keep-mesages=true", "", "did you mean 'keep_messages'?"},
		{"DELETE /streams/t", `{"keep_messages": true}`, "did you mean 'keep_messages' in the query?"},
		{"DELETE /streams/t", "keep_messages=true", "did you mean 'keep_messages' in the query?"},
		{"DELETE /streams/t?dry_run=true", "", "has no dry run"},
		{"DELETE /streams/t", `{"dryRun": true}`, "has no dry run"},
		{"POST /rules?test=true", `{` + sql + `}`, "has no dry run"},
		{"POST /rules", `{` + sql + `, "validate_only": true}`, "has no dry run"},
		{"POST /device_users/imports?preview=true", "username,password\npump,secret\n", "did you mean 'dry_run' in the query?"},
		{"POST /streams/t/purge?before=1", `{}`, "did you mean 'before' in the body?"},
		{"POST /streams/t/purge?up_to=1", `{}`, "'up_to': without before"},
		{"PUT /streams/t", `{"filters": ["t/#"], "retention": "1d"}`, "'retention'; the fields are filters, max_age"},
		{"POST /clients/actions", `{"action": "ban", "clientIds": ["typo-1"], "state": "online", "expected": 1}`, "did you mean 'client_ids'?"},
		{"POST /clients/actions", `{"action": "ban", "zone": "x", "q": "", "state": "online", "expected": 1}`, "'zone': without client_ids or q"},
		{"POST /api_keys", `{"id": "k", "role": "viewer", "expires_at": "2040-01-01T00:00:00Z"}`, "did you mean 'expires'?"},
		{"POST /api_keys", `{"id": "k", "role": "viewer", "expired_at": "2040-01-01T00:00:00Z"}`, "did you mean 'expires'?"},
		{"POST /api_keys", `{"id": "k", "role": "viewer", "enabled": false}`, "'enabled'"},
		{"POST /admins", `{"username": "ann", "password": "password-1", "role": "admin", "valid_for": "1d"}`, "'valid_for'"},
		{"PUT /admins/admin/role", `{"role": "admin", "valid_for": "1d"}`, "'valid_for'"},
		{"PUT /acl/users", `{"items": [{"username": "ann", "rules": [], "until": "2040-01-01T00:00:00Z"}]}`, "'items[0].until'"},
		{"PUT /acl/users", `{"items": [], "until": "2040-01-01T00:00:00Z"}`, "'until'"},
		{"PUT /acl/all_clients", `{"rules": [], "until": "2040-01-01T00:00:00Z"}`, "'until'"},
		{"PATCH /overrides", `{"set": {"mqtt.allow_anonymous": "true"}, "until": "2040-01-01T00:00:00Z"}`, "'until'"},
		{"PATCH /plugins/auth_jwt/settings", `{"set": {"auth.jwt.audience": "*"}, "until": "2040-01-01T00:00:00Z"}`, "'until'"},
		{"POST /device_users/imports?dryRun=true", "username,password\npump,secret\n", "did you mean 'dry_run'?"},
		{"POST /device_users", `{"user_id": "pump", "password": "x"}`, "did you mean 'name'?"},
		{"POST /rules", `{` + sql + `, "enable": false}`, "did you mean 'enabled'?"},
		{"POST /rules", `{` + sql + `, "Enabled": false}`, "did you mean 'enabled'?"},
		{"POST /rules", `{` + sql + `, "actions": [{"type": "republish", "topic": "x", "retian": "true"}]}`, "'actions[0].retian'; did you mean 'retain'?"},
		{"POST /publish", `{"topic": "t/2", "properties": {"Content-Type": "x"}}`, "'properties.Content-Type'; did you mean 'content_type'?"},
	} {
		t.Run(c.line, func(t *testing.T) { request(t, n, c.line, c.body).want(t, 400, `"code":"unknown_name"`, c.want) })
	}
	for _, query := range []string{"keep_messages=true;", "keep_messages=%zz", "keep_messages", "keep_messages=", "keep_messages=false&keep_messages=true"} {
		t.Run(query, func(t *testing.T) { request(t, n, "DELETE /streams/t?"+query, "").want(t, 400) })
	}
	request(t, n, "GET /streams/t", "").want(t, 200, `"messages":1`, `"source":"api"`)
	for _, list := range []string{"/rules", "/bans", "/api_keys", "/device_users", "/device_users/imports"} {
		request(t, n, "GET "+list, "").want(t, 200, `"items":[]`)
	}
}

func TestOtherUnknownNamesGetAWarning(t *testing.T) {
	t.Parallel()
	n := start(t, map[string]string{"cluster.listen": "off"})
	for _, c := range []struct{ line, body, header, want string }{
		{"PUT /rules/r?trace=1", `{"sql": "SELECT * FROM \"t\"", "owner": "ann"}`, "", "parameter 'trace' was ignored\"|299 lacewing \"unknown field 'owner' was ignored"},
		{"POST /clients/actions", `{"action": "kick", "client_ids": ["x"], "ticket": 7, "expected": 0}`, "", "'ticket' was ignored"},
		{"GET /clients?Limit=1", "", "", "did you mean 'limit'?"},
		{"POST /explain", `{"topic": "t", "publisher": "p", "recevier": "r"}`, "", "did you mean 'receiver'?"},
		{"POST /publish", `{"topic": "t"}`, "If-Match:*", "If-Match was ignored"},
		{"GET /clients?%0D%0A%E2%80%AE=1", "", "", `'\r\n\u202e'`},
		{"GET /nodes?a&b&c&d&e&f&g&h&i&j&k&l", "", "", "'j' was ignored\"|299 lacewing \"further warnings are omitted\"$"},
	} {
		r := request(t, n, c.line, c.body, strings.Fields(c.header)...).want(t, 200)
		if got := strings.Join(r.header["Warning"], "|") + "$"; !strings.Contains(got, c.want) {
			t.Errorf("%s: got the warnings %s, want %s", c.line, got, c.want)
		}
	}
}

func TestWhatGetReturnsCanBeSentBack(t *testing.T) {
	t.Parallel()
	n := start(t, map[string]string{"cluster.listen": "off"})
	sendBack := func(line, body string) {
		t.Helper()
		if r := request(t, n, line, body); r.status/100 != 2 || r.header.Get("Warning") != "" {
			t.Errorf("%s %s: got %d %s, and the warnings %q", line, body, r.status, r.text, r.header["Warning"])
		}
	}
	for _, e := range editables(t) {
		if e.isPermanent {
			e.write(t, n, 1).want(t, 200)
		} else {
			e.write(t, n, 1, "If-None-Match: *").want(t, 200)
		}
		if e.put != "" {
			e.path = e.list
		}
		sendBack("PUT "+e.path, request(t, n, "GET "+e.path, "").want(t, 200).text)
	}
	firstItem := func(list string) string {
		_, items, _ := strings.Cut(request(t, n, "GET "+list, "").want(t, 200).text, `"items":[`)
		item, _, _ := strings.Cut(items, "]")
		return item
	}
	sendBack("POST /bans", `{"type": "username", "value": "ann", "until": "2040-01-01T00:00:00Z"}`)
	sendBack("POST /bans", firstItem("/bans"))
	sendBack("POST /device_users", `{"name": "pump", "password": "x", "superuser": true}`)
	sendBack("PUT /device_users/superuser", firstItem("/device_users"))
	sendBack("POST /bridges", `{"name": "c", "source": "api", "settings": {"address": "`+testkit.Address(t)+`"}}`)
}

func TestRefusalsNameTheCause(t *testing.T) {
	t.Parallel()
	n := start(t, map[string]string{"cluster.listen": "off"})
	request(t, n, "POST /api_keys", `{"id": "a:b", "role": "viewer"}`).want(t, 400, "cannot contain a colon")
	request(t, n, "POST /bridges", `{"name": "copy", "settings": {"address": "`+testkit.Address(t)+`", "password": "******"}}`).want(t, 400, "a new bridge has no stored secret")
}

func TestEditsOfReadOnlyFieldsAreNotIgnored(t *testing.T) {
	t.Parallel()
	n := start(t, map[string]string{"cluster.listen": "off"})
	const stream = `{"name": "year", "filters": ["y/#"], "max_age_seconds": 31536000`
	request(t, n, "POST /streams", stream+`}`).want(t, 400, "write 'max_age' instead")
	request(t, n, "PUT /streams/year", stream+`, "max_age": "7d"}`).want(t, 400, "write 'max_age' instead")
	request(t, n, "POST /streams", stream+`, "max_age": "365d"}`).want(t, 201)
	request(t, n, "PUT /tenants/acme", `{"max_storage": "1GB"}`).want(t, 200)
	request(t, n, "PUT /rules/r", `{"sql": "SELECT * FROM \"a\"", "sources": ["a"]}`).want(t, 200)
	request(t, n, "PUT /acl", `{"text": "{allow, all}.\n"}`).want(t, 200)
	request(t, n, "PUT /bridges/b", `{"name": "c", "settings": {}}`).want(t, 400, "names cannot be changed")

	for _, c := range []struct{ path, derived, newDerived, source, newSource string }{
		{"/streams/year", `_seconds":31536000`, `_seconds":60`, `"365d"`, `"60s"`},
		{"/streams/year", `_bytes":1073741824`, `_bytes":2147483648`, `"1GB"`, `"2GB"`},
		{"/tenants/acme", `"max_storage_bytes":1073741824`, `"max_storage_bytes":0`, `"1GB"`, `"0"`},
		{"/rules/r", `["a"]`, `["b"]`, `\"a\"`, `\"b\"`},
		{"/acl", `{allow, all}."`, `{deny, all}."`, `{allow, all}.\n`, `{deny, all}.\n`},
	} {
		read := request(t, n, "GET "+c.path, "").want(t, 200, c.derived)
		request(t, n, "PUT "+c.path, strings.Replace(read.text, c.derived, c.newDerived, 1)).want(t, 400, "is read-only")
		edited, condition := strings.Replace(read.text, c.source, c.newSource, 1), "If-Match: "+read.header.Get("ETag")
		request(t, n, "PUT "+c.path, edited, condition).want(t, 200)
		request(t, n, "PUT "+c.path, edited, condition).want(t, 412)
		request(t, n, "GET "+c.path, "").want(t, 200, c.newDerived)
	}
	for _, c := range []struct{ line, body, want string }{
		{"PUT /tenants/acme", `{"max_storage": "3GB", "max_storage_bytes": 5}`, "'max_storage_bytes' was ignored"},
		{"PUT /tenants/acme", `{"publish_limit": "2,500"}`, "2 per second, burst 500"},
		{"PUT /acl/users", `{"items": [], "enabled": false}`, "'enabled' was ignored"},
		{"GET /acl/memberships?user=x", "", "'user' was ignored; did you mean 'username'?"},
		{"POST /device_users", `{"name": "pump", "password": "x", "algorithm": "bcrypt"}`, "'algorithm' was ignored"},
	} {
		if r := request(t, n, c.line, c.body); r.status/100 != 2 || !strings.Contains(r.header.Get("Warning"), c.want) {
			t.Errorf("%s %s: got %d %s, and the warnings %q", c.line, c.body, r.status, r.text, r.header["Warning"])
		}
	}
}
