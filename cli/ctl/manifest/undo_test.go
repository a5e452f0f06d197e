package manifest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestFailedApplyOpensNothing(t *testing.T) {
	f := newFixture(t, nil)
	failing := "plugins: {stomp: true}\nsettings: {stomp.listener: '" + f.node.Addr("mqtt:tcp external") + "'}\n"
	const (
		strict  = `access_rules: '{allow, all, pubsub, ["a"]}. {deny, all}.'` + "\nall_clients_rules: [{permission: deny, action: all, topic: b}]\n"
		relaxed = "access_rules: '{allow, all}.'\nall_clients_rules: [{permission: allow, action: all, topic: b}]\n"
		tighter = "access_rules: '{deny, all}.'\nall_clients_rules: [{permission: deny, action: all, topic: c}, {permission: deny, action: all, topic: b}]\n"
	)
	wantRules := func(rules string) {
		t.Helper()
		plan, err := f.plan(rules, Options{Prune: true})
		testkit.Must(t, err)
		if len(plan.Changes) > 0 {
			t.Errorf("the cluster differs from\n%s\nin %v", rules, plan.Changes)
		}
	}
	for _, before := range []string{"access_rules: ''\nall_clients_rules: []\n", strict} {
		f.apply(before, Options{Prune: true})
		_, err := f.try(failing+relaxed, Options{})
		wantText(t, fmt.Sprint(err), "undone: update access rules", "undone: update rules for all clients")
		wantRules(before)
	}
	if _, err := f.try(failing+tighter, Options{}); err == nil || strings.Contains(err.Error(), "undone") {
		t.Errorf("got %v, want a failure that keeps the stricter rules", err)
	}
	wantRules(tighter)

	// A new listener may rely on the new rules.
	plan, err := f.plan(relaxed+"settings: {listener.tcp.external.mountpoint: u/}\nstreams: {a: {filters: [a]}}", Options{})
	testkit.Must(t, err)
	f.apply("streams: {a: {filters: [b]}}", Options{})
	wantText(t, fmt.Sprint(plan.apply(t.Context(), freshLock(), func(Change) {})), "stay in effect because later changes may rely on them")
	wantRules(relaxed)
}

func TestOnlyTightens(t *testing.T) {
	for _, c := range []struct { // a capital letter is a rule that denies
		before, after string
		want          bool
	}{
		{"aZ", "XaZ", true}, {"abZ", "bZ", true}, {"aZ", "Z", true}, {"", "X", true},
		{"aZ", "a", false}, {"aZ", "abZ", false}, {"Xa", "aX", false}, {"", "a", false},
	} {
		if got := onlyTightens(strings.Split(c.before, ""), strings.Split(c.after, ""), func(r string) bool { return r < "a" }); got != c.want {
			t.Errorf("%q to %q: got %t, want %t", c.before, c.after, got, c.want)
		}
	}
}

func TestACLFileIsTriedFirst(t *testing.T) {
	f := newFixture(t, nil)
	const file = "settings: {mqtt.acl_file: /missing/acl.conf}"
	f.refuse(file, "/missing/acl.conf cannot be read")
	plan, err := f.plan(file, Options{Preview: true})
	testkit.Must(t, err)
	wantText(t, fmt.Sprint(plan.Warnings()), "mqtt.acl_file: apply would fail now")
}
