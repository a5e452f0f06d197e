package upgrade

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestUnportableTopicInTheHistoryNeedsAChoice(t *testing.T) {
	const alert = `[{"name":"unportable_topic","message":"The client \"pump\" has used the topic \"a\\r\". To reject such topics, turn on zone.plant.strict_topics."}]`
	table, err := config.NewTable(config.Core())
	testkit.Must(t, err)
	for name, c := range map[string]struct{ history, set, want string }{
		"an empty history":    {"", "", ""},
		"another alert":       {`[{"name":"store_failed"}]`, "", ""},
		"the alert":           {alert, "", "--set zone.plant.strict_topics=auto"},
		"a shortened alert":   {`[{"name":"unportable_topic"}]`, "", "--set zone.external.strict_topics=auto"},
		"another zone's key":  {alert, "zone.external.strict_topics=off", `"pump"`},
		"the new default":     {alert, "zone.plant.strict_topics=auto", ""},
		"the earlier default": {alert, "zone.plant.strict_topics=off", ""},
	} {
		cfg, err := config.Load(table, config.LoadOptions{Set: strings.Fields(c.set)})
		testkit.Must(t, err)
		dir := t.TempDir()
		testkit.WriteFile(t, filepath.Join(dir, "history.alerts"), []byte(c.history))
		err = checkUnportableTopics(Access{Path: dir, Config: cfg})
		if (err == nil) != (c.want == "") || !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%s: got %v, want %q", name, err, c.want)
		}
	}
}
