package node_test

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/config"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
)

// describeSettings returns the settings of a broker that are not templates.
func describeSettings(t *testing.T, b *nodetest.Broker) map[string]api.DescribedSetting {
	t.Helper()
	a, err := apiclient.Fetch[api.DescribedSettings](b.API.Lacewing.DescribeSettings(t.Context(), b.Name()))
	testkit.Must(t, err)
	rows := map[string]api.DescribedSetting{}
	for _, r := range a.Value.Items {
		if r.Key != r.Pattern {
			rows[r.Key] = r
		}
	}
	return rows
}

func changeSettings(t *testing.T, b *nodetest.Broker, change api.OverridesChange) error {
	return apiclient.Do(b.API.Lacewing.ChangeOverrides(t.Context(), change))
}

// Each key gets the value that it already has, because that is the one that an API is tempted to skip.
func TestEveryKeyIsSetReadRestartedAndReset(t *testing.T) {
	t.Parallel()
	b := nodetest.New(t, map[string]string{"cluster.listen": "off"})
	testkit.Must(t, b.Start())
	before, cfg := describeSettings(t, b), b.Config()
	atRuntime, inFile := map[string]string{}, map[string]string{}
	for key, row := range before {
		k, _, _ := node.Table().Lookup(key)
		switch value := cmp.Or(cfg.Raw(key), row.Value); {
		case row.Stated != nil, cfg.Raw(key) == "", k.Type == config.SecretT: // it has no default to repeat
		case k.Hot || k.Plugin != "":
			atRuntime[key] = value
		default:
			inFile[key] = value
		}
	}
	if len(atRuntime) < 300 || len(inFile) < 30 {
		t.Fatalf("got only %d runtime keys and %d others", len(atRuntime), len(inFile))
	}
	wantStated := func(step string, values map[string]string) {
		t.Helper()
		now := describeSettings(t, b)
		for key, value := range values {
			if row := now[key]; row.Stated == nil || *row.Stated != value || row.Origin == "default" || row.Auto != before[key].Auto {
				t.Errorf("%s: got %+v, want the stated value %q", step, row, value)
			}
		}
	}
	testkit.Must(t, changeSettings(t, b, api.OverridesChange{Set: atRuntime}))
	wantStated("after the change", atRuntime)

	own := maps.Clone(b.Settings)
	maps.Copy(b.Settings, inFile)
	b.Restart()
	wantStated("after a restart", atRuntime)
	wantStated("from the configuration", inFile)

	testkit.Must(t, changeSettings(t, b, api.OverridesChange{Unset: slices.Collect(maps.Keys(atRuntime))}))
	b.Settings = own
	b.Restart()
	for key, row := range describeSettings(t, b) {
		if was := before[key]; (row.Stated == nil) != (was.Stated == nil) || row.Value != was.Value || row.Origin != was.Origin {
			t.Errorf("after the reset: got %+v, want %+v", row, was)
		}
	}
}

func TestSettingsShowWhatIsStatedAndWhatResults(t *testing.T) {
	t.Parallel()
	b := nodetest.New(t, map[string]string{"cluster.listen": "off"})
	testkit.Must(t, b.Start())
	want := func(lines ...string) {
		t.Helper()
		rows := describeSettings(t, b)
		for _, line := range lines {
			key, _, _ := strings.Cut(line, " ")
			r, got := rows[key], []string{key}
			if r.Stated != nil {
				got = append(got, "stated="+*r.Stated)
			}
			if r.Auto {
				got = append(got, "auto")
			}
			if r.Follows != "" {
				got = append(got, "follows="+r.Follows)
			}
			if got := strings.Join(append(got, cmp.Or(r.Result, r.Value)), " "); got != line {
				t.Errorf("got %q, want %q", got, line)
			}
		}
	}
	const zone, queue = "zone.external.", "web.hook.queue.max_total_size"
	want(zone+"max_mqueue_len auto store_limited", "mqtt.session.max_queue_bytes auto store_limited", zone+"max_inflight adaptive",
		zone+"max_packet_size follows=mqtt.max_packet_size 1048576", "mqtt.acl_nomatch auto per_client", queue+" auto store_limited",
		"store.queue_memory auto "+strconv.FormatInt(b.Engine().Backlog().Stats().Memory, 10))
	if limit, err := strconv.ParseInt(describeSettings(t, b)["store.max_bytes"].Result, 10, 64); err != nil || limit < 1<<30 {
		t.Errorf("got the store limit %d and %v, want at least 1GB", limit, err)
	}

	old := b.Config()
	set := map[string]string{zone + "max_mqueue_len": "1000", zone + "max_inflight": "32", zone + "max_packet_size": "1MB", "mqtt.max_packet_size": "1MB"}
	testkit.Must(t, changeSettings(t, b, api.OverridesChange{Set: set}))
	testkit.Must(t, apiclient.Do(b.API.Lacewing.ChangePluginSettings(t.Context(), "web_hook", api.PluginSettingsChange{Set: map[string]string{queue: "256MB"}, StoreAll: true})))
	want(zone+"max_mqueue_len stated=1000 1000", zone+"max_inflight stated=32 32", zone+"max_packet_size stated=1MB 1048576", queue+" stated=256MB 268435456")
	if !slices.ContainsFunc(config.Diff(old, b.Config()), func(c config.Change) bool { return c.Key == queue }) {
		t.Errorf("the plugin is not told that %s is no longer auto", queue)
	}

	testkit.Must(t, changeSettings(t, b, api.OverridesChange{Set: map[string]string{"mqtt.max_packet_size": "8KB", zone + "max_mqueue_len": "auto"}}))
	want(zone+"max_packet_size stated=1MB 1048576", zone+"max_mqueue_len stated=auto auto store_limited")
}
