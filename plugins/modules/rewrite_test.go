package modules

import (
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

func TestRewriteRules(t *testing.T) {
	m := &modules{}
	for _, text := range []string{"x/# ^x/y/(.+)$ z/y/$1", "y/+/z/# ^y/(.+)/z/(.+)$ y/z/$2", "x/# ^x/(.+)$ never/$1", "d/+ ^d/(.*)$ $SYS/$1/$x"} {
		r, err := parseRule(text)
		if err != nil {
			t.Fatal(err)
		}
		m.rules = append(m.rules, r)
	}
	for _, c := range []struct {
		topic, want string // want "": as it is
	}{
		{"x/y/2", "z/y/2"}, {"x/1/2", ""}, {"y/a/z/b", "y/z/b"}, {"y/def", ""}, {"other", ""}, {"d/1", "$SYS/1/$x"}, {"x/y/+", "z/y/+"},
	} {
		got, ok := m.rewrite(c.topic, topic.Owner{})
		if ok != (c.want != "") || got != c.want && ok {
			t.Errorf("%s: got %q %v, want %q", c.topic, got, ok, c.want)
		}
	}
}

func TestBadRules(t *testing.T) {
	for _, c := range []struct{ text, want string }{
		{"x/#", "must be a topic filter, a regular expression and a destination"},
		{"x/#/y a b", "invalid topic filter"},
		{"x/# ( b", "invalid regular expression"},
		{"x/# ^x$ z/$1", "its expression has 0 groups"},
		{"x/# ^(x)$ z/$99999999999999999999", "uses $99999999999999999999"},
	} {
		if _, err := parseRule(c.text); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want %q in it", c.text, err, c.want)
		}
	}
}

func TestFill(t *testing.T) {
	for _, c := range []struct {
		filter, id, user string
		want             string // "": no subscription
	}{
		{"$client/%c", "c1", "", "$client/c1"}, {"u/%u/#", "c1", "bob", "u/bob/#"}, {"u/%u", "c1", "", ""}, {"a%c/b", "c1", "", "a%c/b"},
		{"$client/%c", "#", "", ""}, {"$client/%c", "a/b", "", "$client/a/b"}, {"%u/%c", "%u", "%c", "%c/%u"},
		{"$share/%c/t", "g", "", "$share/g/t"}, {"$share/%c/t", "a/b", "", ""}, {"%c/%u/#", "$share", "g", ""}, {"$share/g/%c/#", "$SYS", "", ""},
		{"$local/%c/#", "$SYS", "", ""}, {"$local/%c/#", "c1", "", "$local/c1/#"},
	} {
		group, filter, _, _ := topic.ParseShare(c.filter)
		s := engine.Subscription{Filter: filter, Share: group}
		ok := fill(&s, &engine.ClientInfo{ClientID: c.id, Username: c.user, HasUsername: c.user != ""})
		if got := s.Name(); ok != (c.want != "") || ok && got != c.want {
			t.Errorf("%s for %q: got %q %v, want %q", c.filter, c.id, got, ok, c.want)
		}
	}
}

func TestRewriteNames(t *testing.T) {
	r, err := parseRule("x/# ^x/(.+)$ dev/%c/%u/$1")
	if err != nil {
		t.Fatal(err)
	}
	m := &modules{rules: []rule{r}}
	for _, c := range []struct {
		topic string
		o     topic.Owner
		want  string
		ok    bool
	}{
		{"x/a", topic.Owner{ClientID: "c1", Username: "bob"}, "dev/c1/bob/a", true},
		{"x/%c", topic.Owner{ClientID: "$1", Username: "%c"}, "dev/$1/%c/%c", true},
		{"x/a", topic.Owner{ClientID: "#", Username: "bob"}, "", true},
		{"x/a", topic.Owner{ClientID: "c1"}, "", true},
		{"x/a", topic.Owner{}, "", false},
	} {
		if got, ok := m.rewrite(c.topic, c.o); got != c.want || ok != c.ok {
			t.Errorf("%s for %v: got %q %v, want %q %v", c.topic, c.o, got, ok, c.want, c.ok)
		}
	}
}

func TestPresenceTopic(t *testing.T) {
	for id, want := range map[string]string{"a/b": "a/b", "pump#3": "pump%233", "+": "%2B", "ä\r\uffff": "ä%0D%EF%BF%BF"} {
		if got := (presence{node: "n@h"}).topic(id, "connected"); got != "$SYS/brokers/n@h/clients/"+want+"/connected" {
			t.Errorf("%s: got %q", id, got)
		}
	}
}
