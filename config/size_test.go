package config

import (
	"math"
	"testing"
)

// It matters on 32-bit systems.
func TestLargeSizeDoesNotWrap(t *testing.T) {
	table, err := NewTable(Core())
	if err != nil {
		t.Fatal(err)
	}
	const key = "mqtt.session.max_queue_bytes"
	cfg, err := Load(table, LoadOptions{Set: []string{key + "=3GB"}})
	if err != nil {
		t.Fatal(err)
	}
	if cfg.Bytes(key) != 3<<30 || cfg.Size(key) != min(3<<30, math.MaxInt) {
		t.Errorf("got %d and %d", cfg.Bytes(key), cfg.Size(key))
	}
}
