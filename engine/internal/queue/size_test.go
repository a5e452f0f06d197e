package queue

import (
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/internal/pagefile"
)

// It matters on 32-bit systems.
func TestSizeBeyondFourGigabytes(t *testing.T) {
	var q Queue
	for range 5 {
		q.PushPage(&Page{Source: &pagefile.Source{File: 1}, Count: 1, Bytes: 1 << 30})
	}
	if q.Bytes() != 5<<30 || q.Paged().Bytes != 5<<30 {
		t.Errorf("the queue has %d bytes, of which %d are in pages", q.Bytes(), q.Paged().Bytes)
	}
}
