package manifest

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// applyWith applies a file, and calls during after its first change.
func (f *fixture) applyWith(text string, during func()) error {
	file, err := Parse("f", []byte(text))
	testkit.Must(f.t, err)
	_, err = file.Apply(f.t.Context(), f.client, Options{Prune: true}, func(Change) {
		if during != nil {
			during()
		}
		during = nil
	})
	return err
}

func TestSecondApplyStops(t *testing.T) {
	f := newFixture(t, nil)
	const first, second = `rules: {a: {sql: SELECT * FROM "a"}, b: {sql: SELECT * FROM "b"}}`, `rules: {c: {sql: SELECT * FROM "c"}}`
	testkit.Must(t, f.applyWith(first, func() {
		_, err := f.try(second, Options{Prune: true})
		wantText(t, fmt.Sprint(err), "another apply is running", "lacewing ctl apply f on ", "nothing was changed")
	}))
	if out := f.apply(first, Options{Prune: true}); out != "" {
		t.Errorf("the first run was not whole:\n%s", out)
	}
	if _, err := f.try("rules: {c: {sql: invalid}}", Options{}); err == nil {
		t.Error("an invalid file was applied")
	}
	wantText(t, f.apply(second, Options{Prune: true}), "create rule c") // a failed run releases the lock too
}

func TestApplyDoesNotOverwriteOtherChanges(t *testing.T) {
	f, server := newFixture(t, nil), testkit.Address(t)
	run := 0
	// N stands for a number that tells the versions of an object apart.
	for _, section := range []string{
		`rules: {a: {sql: SELECT N AS n FROM "a"}}`,
		`sinks: {a: {type: http, settings: {url: "http://` + server + `/N"}}}`,
		`bridges: {a: {settings: {address: "` + server + `", start_type: manual, forwards: N}}}`,
		`streams: {a: {filters: [N]}}`,
		`all_clients_rules: [{permission: deny, action: all, topic: N}]`,
		`access_rules: '{deny, all, pubsub, ["N"]}.'`,
	} {
		name, _, _ := strings.Cut(section, ":")
		version := func(n int) string { return strings.ReplaceAll(section, "N", fmt.Sprint(n)) }
		deletion := name + ": " + map[string]string{"all_clients_rules": "[]", "access_rules": "''"}[name]
		if strings.HasSuffix(deletion, " ") {
			deletion += "{}"
		}
		for _, file := range []string{version(0), version(0), deletion} { // creates, updates and deletes
			run++
			stale, err := f.plan(file, Options{Prune: true})
			testkit.Must(t, err)
			f.apply(version(run), Options{})
			wantText(t, fmt.Sprint(name, stale.apply(t.Context(), freshLock(), func(Change) {})), "somebody else has changed it")
			if out := f.apply(version(run), Options{}); out != "" {
				t.Errorf("%s was overwritten:\n%s", name, out)
			}
		}
	}
}

func TestApplyStopsWithoutItsLock(t *testing.T) {
	f := newFixture(t, nil)
	l, err := takeLock(t.Context(), f.client, "f")
	testkit.Must(t, err)
	old := time.Now().Add(-lease)
	l.renewed.Store(&old)
	testkit.Must(t, l.check(t.Context())) // it renews the lock

	testkit.Must(t, apiclient.Do(f.client.Lacewing.ReleaseLock(t.Context(), lockName, &api.ReleaseLockParams{Id: l.id})))
	l.renewed.Store(&old)
	plan, err := f.plan("streams: {a: {filters: [a]}}", Options{})
	testkit.Must(t, err)
	err = errors.Join(plan.apply(t.Context(), l, func(Change) {}), l.release(t.Context()))
	wantText(t, fmt.Sprint(err), "cannot keep its lock", "0 of 1 changes")
}

// freshLock returns a lock that needs no renewal, and that keeps nobody out.
func freshLock() *lock {
	l := &lock{}
	l.renewed.Store(new(time.Now()))
	return l
}
