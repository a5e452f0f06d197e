package features

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
)

func TestLifeOfAStream(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t)
	run(t, b, "records s/#, t (max age: 30d, max size: 1GB)", "streams", "add", "plant", "s/#", "t", "--max-age", "30d")
	for want, args := range map[string][]string{
		"stream plant already exists":    {"add", "plant", "x"},
		"overlap":                        {"add", "other", "+/1"},
		"must not start with $":          {"add", "other", "$SYS/#"},
		"not a valid topic filter":       {"add", "other", "a/#/b"},
		"the name must have":             {"add", "a.b", "x"},
		`max_age "30" has no unit`:       {"add", "other", "x", "--max-age", "30"},
		`max_size "-1" is not a size`:    {"set", "plant", "--max-size", "-1"},
		"stream other does not exist":    {"set", "other", "--max-size", "1MB"},
		"stream missing does not exist":  {"delete", "missing"},
		"stream unknown does not exist":  {"purge", "unknown"},
		"no stream records all of +/1":   {"read", "+/1"},
		"use '#' --stream plant":         {"read", "plant"},
		"s/#, t, add --stream plant":     {"read", "#"},
		"since must be earlier than":     {"read", "t", "--since", "now", "--until", "1h"},
		`--since: "soon" is not a valid`: {"read", "t", "--since", "soon"},
	} {
		run(t, b, want, append([]string{"streams"}, args...)...)
	}
	p := nodetest.Connect(t, b.Address(), "p")
	p.Say("s/1", 1, "a", "b")
	p.Say("u", 1, "unrecorded")
	run(t, b, "stream plant records the message", "explain", "s/1", "--from", "p")
	if check(t, b, "no subscriber", "explain", "s/1", "--from", "p") == nil {
		t.Error("explain calls a recorded topic unsubscribed")
	}
	run(t, b, "records s/#, u (max age: 30d, max size: no limit)", "streams", "set", "plant", "--filter", "s/#", "--filter", "u", "--max-size", "0")
	p.Say("u", 2, "c")
	p.Say("t", 1, "unrecorded")

	b.Restart()
	nodetest.Connect(t, b.Address(), "reader", "$replay/all/s/+").Want("s/1", 2, "a", "b")
	run(t, b, "messages 3", "streams", "show", "plant")
	run(t, b, "readers 1", "streams", "show", "plant")
	run(t, b, "gets the message from stream plant", "explain", "s/1", "--to", "reader")
	run(t, b, "matches no replay subscription", "acl", "all-clients", "set", "deny subscribe $replay/s/#", "deny subscribe secret/#")
	run(t, b, "subscribe is denied", "auth", "test", "--client", "x", "--topic", "$replay/all/secret/1")
	read(t, b, "a b c", "#", "--stream", "plant")
	run(t, b, "removed 0 messages", "streams", "purge", "plant", "--before", "0")
	run(t, b, "removed 1 message from", "streams", "purge", "plant", "--before", "2")
	read(t, b, "b", "s/#")
	run(t, b, "removed messages up to offset 1 ", "streams", "read", "s/#", "--offset", "1")
	run(t, b, "removed messages up to offset 1 ", "streams", "export", "s/#", "-", "--offset", "1")
	run(t, b, "is a directory", "streams", "export", "s/#", t.TempDir())

	backup := filepath.Join(t.TempDir(), "backup")
	run(t, b, "0 sessions, 1 stream with", "backup", "--full", backup)
	run(t, b, "deleted stream plant", "streams", "delete", "plant")
	run(t, b, "no streams", "streams", "list")
	run(t, b, "restored", "restore", "--replace", backup)
	nodetest.Connect(t, b.Address(), "p").Say("s/1", 1, "d")
	nodetest.Connect(t, b.Address(), "reader", "$replay/all/s/+").Want("s/1", 2, "b", "d")
	run(t, b, "removed 3 messages", "streams", "purge", "plant")
}

func TestStreamsInTheConfiguration(t *testing.T) {
	t.Parallel()
	for want, settings := range map[string][]string{
		"stream.a.filters is not set": {"stream.a.max_age=1h"},
		"overlap":                     {"stream.a.filters=x/#", "stream.b.filters=y, +/1"},
	} {
		if err := nodetest.Prepare(t, settings...).Start(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", settings, err, want)
		}
	}

	b := nodetest.Start(t, "stream.file.filters=f/#")
	nodetest.Connect(t, b.Address(), "p").Say("f/1", 1, "first")
	read(t, b, "first", "f/#")
	run(t, b, "read-only", "streams", "set", "file", "--max-age", "1h")
	run(t, b, "read-only", "streams", "delete", "file")
	run(t, b, "overlap", "streams", "add", "api", "f/1")
	run(t, b, "created", "streams", "add", "api", "a/#")

	// The file takes precedence, and a stream that has left it keeps its messages.
	delete(b.Settings, "stream.file.filters")
	b.Restart("stream.next.filters=a/1")
	run(t, b, "overlap", "streams", "show", "api")
	await(t, b, "state stopped problem - source none", "streams", "show", "file")
	read(t, b, "first", "#", "--stream", "file")
	await(t, b, "stream_conflict", "alarms")
	run(t, b, "deleted stream file", "streams", "delete", "file")
}

func TestApplyStreams(t *testing.T) {
	t.Parallel()
	b, file := nodetest.Start(t), filepath.Join(t.TempDir(), "lacewing.yaml")
	apply := func(want, streams string, flags ...string) {
		t.Helper()
		testkit.Must(t, os.WriteFile(file, []byte("version: 1\nstreams: "+streams), 0o600))
		run(t, b, want, append([]string{"apply", file}, flags...)...)
	}
	apply("overlap", `{a: {filters: [x]}, b: {filters: ["#"]}}`)
	run(t, b, "no streams", "streams", "list")
	apply("stream a", `{a: {filters: ["x/#"], max_age: 0}}`)
	run(t, b, `streams: a: filters: - x/# max_age: "0" max_size: 1GB`, "export")
	nodetest.Connect(t, b.Address(), "p").Say("x/1", 1, "kept")

	apply("stream b", `{b: {filters: ["x/#"]}}`, "--prune")
	run(t, b, "source none", "streams", "show", "a")
	apply("stream a", `{a: {filters: ["x/#"]}}`, "--prune")
	read(t, b, "kept", "x/#")
}

func TestReplayCanBeDenied(t *testing.T) {
	t.Parallel()
	b, file := nodetest.Start(t, "stream.file.filters=f/#", "stream.file.replay=off"), filepath.Join(t.TempDir(), "lacewing.yaml")
	want := func(allowed bool, filter string) {
		t.Helper()
		if err := nodetest.Connect(t, b.Address(), "reader").Subscribe(filter, 1); (err == nil) != allowed {
			t.Errorf("%s: got %v", filter, err)
		}
	}
	want(false, "$replay/all/f/#")
	run(t, b, "clients cannot replay it", "streams", "add", "s", "s/#", "--replay=false")
	run(t, b, "clients cannot replay it", "streams", "set", "s", "--max-age", "1d")
	run(t, b, "replay off", "streams", "show", "s")
	run(t, b, "records t/# (", "streams", "add", "t", "t/#", "--replay", "off")
	want(false, "$replay/all/t/#")
	run(t, b, "must be on or off", "streams", "set", "t", "--replay", "never")
	run(t, b, "updated", "streams", "set", "t", "--replay", "on")
	want(true, "$replay/all/t/#")
	run(t, b, "replay: false", "export")
	nodetest.Connect(t, b.Address(), "p").Say("s/1", 1, "kept")
	want(false, "$replay/all/s/#")
	read(t, b, "kept", "s/#")
	testkit.Must(t, os.WriteFile(file, []byte(`{version: 1, streams: {s: {filters: ["s/#"], replay: true}}}`), 0o600))
	run(t, b, "stream s", "apply", file)
	want(true, "$replay/all/s/#")

	run(t, b, "", "acl", "all-clients", "set", "deny subscribe $replay/+/s/door")
	want(false, "$replay/all/s/#")
	want(true, "$replay/all/s/1")
	want(true, "s/door")
	run(t, b, "subscribe is denied", "auth", "test", "--client", "x", "--topic", "$replay/all/s/door")
	run(t, b, "subscribe is allowed", "auth", "test", "--client", "x", "--topic", "$replay/all/s/1")
}

func TestAmbiguousUnitsAreRefused(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t)
	run(t, b, "created", "streams", "add", "s", "s/#", "--max-age", "6m", "--max-size", "500B")
	run(t, b, "updated", "streams", "set", "s", "--max-age", "1H30M", "--max-size", "1073741824")
	run(t, b, `max_age "6M" is ambiguous`, "streams", "set", "s", "--max-age", "6M")
	run(t, b, `max_size "10" has no unit`, "streams", "set", "s", "--max-size", "10")
	run(t, b, `"6M" is ambiguous`, "streams", "read", "s/#", "--since", "6M")
	if nodetest.Connect(t, b.Address(), "reader").Subscribe("$replay/since=6M/s/#", 1) == nil {
		t.Error("since=6M was accepted")
	}
	if err := nodetest.Prepare(t, "stream.a.filters=a", "stream.a.max_age=6M").Start(); err == nil || !strings.Contains(err.Error(), "ambiguous") {
		t.Errorf("in the configuration: got %v", err)
	}
}

func TestWarningsAboutDefinitions(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t, "store.max_bytes=100MB")
	run(t, b, "created", "streams", "add", "a", "a/#", "--max-size", "20MB")
	if check(t, b, "warning", "streams", "show", "a") == nil {
		t.Error("a stream that fits has a warning")
	}
	run(t, b, "add up to 40 MB, which can take twice as much on disk and may not fit into the", "streams", "add", "b", "b/#", "--max-size", "20MB")
	run(t, b, "add up to 40 MB", "streams", "show", "a")
	run(t, b, "has no size limit", "streams", "set", "b", "--max-size", "0")
	run(t, b, "contains a comma", "streams", "set", "a", "--filter", "a/1,a/2")
	run(t, b, "trailing space", "streams", "set", "a", "--filter", "a/1 ")
}
