package config_test

import (
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/config"
)

func TestInvalidInstanceIsNotItsOwnNearestKey(t *testing.T) {
	_, err := config.Load(coreTable(t), config.LoadOptions{Set: []string{"zone.a:b.max_inflight=1"}})
	if want := "did you mean zone.$name.max_inflight?"; err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want %q", err, want)
	}
}
