package impl

import (
	"strings"
	"testing"
)

// TestWording makes the usual mistakes: the answer names the field, what came and what is wanted.
func TestWording(t *testing.T) {
	b := newBench(t)
	for _, tc := range []struct {
		name, path, body string
		status           int
		want             string
	}{
		{"string for a number", "/api/v3/mqtt/publish", `{"topic":"a","qos":"1"}`, 422, `value of 'qos' must be an integer from 0 to 2, and is the string \"1\"`},
		{"number out of range", "/api/v3/mqtt/publish", `{"topic":"a","qos":3}`, 422, `value of 'qos' must be an integer from 0 to 2, and is the number 3`},
		{"number for a string", "/api/v3/mqtt/publish", `{"topic":5}`, 422, `value of 'topic' must be a string, and is the number 5`},
		{"string for a truth", "/api/v3/mqtt/publish", `{"topic":"a","retain":"yes"}`, 422, `value of 'retain' must be true or false, and is the string \"yes\"`},
		{"wrong word", "/api/v3/banned", `{"who":"x","as":"nick"}`, 422, `['client_id', 'username', 'ip_address'], and is the string \"nick\"`},
		{"missing", "/api/v3/banned", ``, 422, `missing mandatory params: ['who', 'as']`},
		{"comma", "/api/v3/mqtt/publish", `{"topic":"a",}`, 400, `Bad Request: at byte 14 of the body: invalid character '}'`},
		{"form", "/api/v3/mqtt/publish", `topic=a&qos=1`, 400, `Bad Request: at byte 2 of the body`},
		{"v2, string for a number", "/api/v2/mqtt/publish", `{"topic":"a","qos":"1"}`, 200, `"params type error: value of 'qos' must be an integer from 0 to 2, and is the string \"1\"`},
		{"v2, missing", "/api/v2/mqtt/publish", ``, 200, `"params error: missing mandatory params: ['topic']`},
		{"v2, comma", "/api/v2/mqtt/publish", `{"topic":"a",}`, 200, `"Body not json: at byte 14 of the body`},
		{"empty", "/api/v3/auth_username", `{"username":"x","password":""}`, 422, `"value of 'password' must not be empty"`},
		{"secret", "/api/v2/users", `{"username":"x","password":12345,"tags":"t"}`, 200, `value of 'password' must be a string, and is a number`},
	} {
		w := b.ask(Control, "127.0.0.1", "POST", tc.path, tc.body)
		if w.Code != tc.status || !strings.Contains(w.Body.String(), tc.want) {
			t.Errorf("%s: got %d %s, want %d with %s", tc.name, w.Code, w.Body, tc.status, tc.want)
		}
	}
}

func TestWholeNumbers(t *testing.T) {
	b := newBench(t)
	for _, c := range []struct {
		path, body string
		status     int
		want       string
	}{
		{"/api/v3/mqtt/publish", `{"topic":"t","qos":1.0}`, 200, `"code":0`},
		{"/api/v3/mqtt/publish?qos=1.0", `{"topic":"t"}`, 200, `"code":0`},
		{"/api/v2/mqtt/publish", `{"topic":"t","qos":10e-1}`, 200, `"code":0`},
		{"/api/v3/banned", `{"as":"client_id","who":"c","until":4102444800.0}`, 201, `"until":4102444800`},
		{"/api/v3/apps", `{"app_id":"a","expired":4.1024448e9}`, 200, `"secret"`},
		{"/api/lacewing/v1/explain", `{"topic":"t","receiver":"c","qos":1.0}`, 200, `"arrives"`},
		{"/api/v3/mqtt/publish", `{"topic":"t","qos":1.5}`, 422, `'qos'`},
		{"/api/v3/banned", `{"as":"client_id","who":"c","until":1e30}`, 422, `'until'`},
		{"/api/v3/banned", `{"as":"client_id","who":"c","until":9223372036854775808}`, 422, `'until'`},
		{"/api/v3/apps", `{"app_id":"b","expired":9223372036854775808}`, 422, `the number 9223372036854775808 is out of range`},
		{"/api/lacewing/v1/explain", `{"topic":"t","receiver":"c","qos":"1"}`, 400, `qos`},
	} {
		if w := b.ask(Control, near, "POST", c.path, c.body); w.Code != c.status || !strings.Contains(w.Body.String(), c.want) {
			t.Errorf("%s %s: got %d %s, want %d with %s", c.path, c.body, w.Code, w.Body, c.status, c.want)
		}
	}
}
