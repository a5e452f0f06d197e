package access

import (
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
)

func TestAlertsNameTheChoiceOfTheTranslation(t *testing.T) {
	member := func(name string, isTranslated bool) admin.Of[nodeState] {
		state := nodeState{Guards: &guards{IsTranslated: isTranslated}}
		state.Rules.Digest = name
		return admin.Of[nodeState]{Node: name, Value: state}
	}
	for name, tc := range map[string]struct {
		other bool
		want  bool
	}{"untranslated": {false, true}, "translated": {true, false}} {
		states := []admin.Of[nodeState]{member("a", true), member("b", tc.other)}
		for _, found := range []string{compareAccessSettings(states), compareRules(states)} {
			if strings.Contains(found, config.EMQX5Key) != tc.want {
				t.Errorf("%s: got %q, want the key: %t", name, found, tc.want)
			}
		}
	}
}
