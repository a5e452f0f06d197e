package store

import (
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
)

// The samples must never change, because stores and backups contain such records.
func TestSubscriptionRecordsKeepTheirFormat(t *testing.T) {
	all := engine.Subscription{Filter: "#", QoS: 1, RetainHandling: 2}
	for sample, want := range map[string]engine.StoredSubscription{
		"\x03\x07\x21\x00\x01#\x00":                    {Subscription: all}, // as release 0.11.0 writes it
		"\x03\x07\xa1\x00\x01#\x00\x07a/#\x00b/+":      {Subscription: all, Parts: engine.NewParts([]string{"b/+", "a/#"})},
		"\x03\x07\x31\x00\x01#\x00\x02\x03a/#":         {Subscription: all, GroupGrants: "a/#"},
		"\x03\x07\xb1\x00\x01#\x00\x03a\x00b\x02\x01b": {Subscription: all, Parts: engine.NewParts([]string{"b", "a"}), GroupGrants: "b"},
	} {
		var r record
		if n, err := r.decode([]byte(sample)); err != nil || n != len(sample) || r.subscription != want {
			t.Errorf("%q: got %+v with %d bytes and %v, want %+v", sample, r.subscription, n, err, want)
		}
		if got := string(appendSubscription(nil, 7, &want)); got != sample {
			t.Errorf("%+v: got %q, want %q", want, got, sample)
		}
	}
	for _, parts := range []string{"\x00", "\x03#/a", "\x04a\x00\x00b"} {
		if _, err := new(record).decode([]byte("\x03\x07\xa1\x00\x01#\x00" + parts)); err == nil {
			t.Errorf("the parts %q are accepted", parts)
		}
	}
}
