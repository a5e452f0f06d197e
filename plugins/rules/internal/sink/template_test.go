package sink

import (
	"strings"
	"testing"
)

func TestTemplatesAreEscapedAsMeant(t *testing.T) {
	plain := func(body string) Settings {
		return valid("http", "header.1", "Content-Type: Text/Plain; charset=utf-8", "body", body)
	}
	slashes := func(path string) Settings { return valid("http", "path", path, KeepSlashes, "on") }
	row := rowOf(t, `{"id":"a\"<b","n":71,"topic":"a/x y/?z#","up":"a/../../admin","root":"/","line":"p\n","null":null}`)
	for _, c := range []struct {
		settings Settings
		want     string // in the request or the error
	}{
		{plain("[${id}] is at ${n} degrees"), `[a"<b] is at 71 degrees`},
		{plain("<${id}> is hot"), `<a"<b> is hot`},
		{plain(`{${id}: ${n}, "s": "${id}"}`), `{"a\"<b": 71, "s": "a\"<b"}`},
		{plain(`[${id}, -${n}]`), `["a\"<b", -71]`},
		{plain("{\"index\":{}}\n{\"id\":${id}}\n"), `{"id":"a\"<b"}`},
		{plain("<id>${id}</id>"), "<id>a&#34;&lt;b</id>"},
		{valid("http", "body", "[${id}] is hot"), `["a\"<b"] is hot`},
		{valid("http", "path", "in/${topic}"), "/in/a%2Fx%20y%2F%3Fz%23\n"},
		{slashes("in/${topic}?t=${topic}"), "/in/a/x%20y/%3Fz%23?t=a%2Fx%20y%2F%3Fz%23\n"},
		{slashes("in/${up}"), `a segment "." or ".."`},
		{slashes("in/${root}"), "is empty"},
		{valid("mqtt", "topic", "out/${none}/t"), "${none} in the topic has no value"},
		{valid("mqtt", "topic", "out/${null}/t"), "${null} in the topic has no value"},
		{valid("mqtt", "topic", "out/${none}/t", "qos", "${none}", LikeEMQX, "on"), "out//t"},
		{valid("mqtt", "topic", "out/${line}"), "contains U+000A"},
		{valid("mqtt", "topic", "out/${line}", LikeEMQX, "on"), "PUBLISH out/p\n"},
		{valid("mqtt", "payload", "a${none}b", LikeEMQX, "on"), "ab"},
	} {
		got, err := Preview(c.settings, row)
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%v: got %q, want %q in it", c.settings, got, c.want)
		}
	}
}

func TestPlaceholdersInQoSAndRetain(t *testing.T) {
	row := rowOf(t, `{"qos":2,"flags":{"retain":true},"word":"high"}`)
	for _, c := range []struct{ qos, retain, want string }{
		{"${qos}", "${flags.retain}", "QoS 2, retain true"},
		{"${none}", "${none}", "QoS 0, retain false"},
		{"0", "yes", "QoS 0, retain true"},
		{"${word}", "off", `qos must be 0, 1 or 2, not "high"`},
		{"1", "${word}", "retain must be on, off"},
		{"3", "off", "or a single placeholder"},
		{"1${qos}", "off", "or a single placeholder"},
	} {
		got, err := Preview(valid("mqtt", "qos", c.qos, "retain", c.retain), row)
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

func TestRequestsOfEMQXWithoutABody(t *testing.T) {
	for _, method := range []string{"get", "delete", "put"} {
		for _, likeEMQX := range []string{"on", "off"} {
			got, err := Preview(valid("http", "method", method, "body", "text", LikeEMQX, likeEMQX), rowOf(t, "{}"))
			if want := method == "put" || likeEMQX == "off"; err != nil || strings.HasSuffix(strings.TrimSpace(got), "text") != want {
				t.Errorf("%s with %s=%s: got %q, %v", method, LikeEMQX, likeEMQX, got, err)
			}
		}
	}
}
