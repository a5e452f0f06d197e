package store

import (
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
)

func TestJoinedEndsShareAGroup(t *testing.T) {
	j := &journal{now: func() int64 { return 0 }}
	var numbers []uint64
	for n := range uint64(100) {
		j.PutMessage(n+1, &engine.Message{Topic: "t"}, true)
		numbers = append(numbers, n+1)
	}
	j.EndRetained(strings.Repeat("t", groupTarget-len(j.cur.buf)-100))
	if len(j.completed) != 0 {
		t.Fatal("the group is full too early")
	}
	end := j.EndPublications(numbers, 7, 1, 0)
	if groups := j.take(nil); len(groups) != 1 || groups[0].records != 201 || groups[0].end() != end || len(j.open) != 0 {
		t.Errorf("%d groups, the first with %d records; %d open publications", len(groups), groups[0].records, len(j.open))
	}
}
