package raftstore

import (
	"maps"
	"testing"

	"github.com/lacewing-mqtt/lacewing/raftstore/internal/tree"
)

func TestRestoreReassignsNodeRows(t *testing.T) {
	var rows tree.Map[string]
	for _, scope := range []string{Cluster, "id1", "id2", "id3"} {
		rows = tree.Put(rows, pairKey(scope, "key"), "of "+scope)
	}
	members := []Member{{ID: "id1", Name: "renamed"}, {ID: "new2", Name: "b"}, {ID: "new4", Name: "d"}}
	for name, c := range map[string]struct {
		nodes map[string]string
		want  map[string]string
	}{
		"with members": {
			map[string]string{"id1": "a", "id2": "b", "id3": "c"},
			map[string]string{Cluster: "of " + Cluster, "id1": "of id1", "new2": "of id2", "new4": "of id3"},
		},
		"earlier release": {nil, map[string]string{Cluster: "of " + Cluster, "id1": "of id1", "id2": "of id2", "new2": "of id3"}},
	} {
		got := map[string]string{}
		tree.Walk(reassigned(rows, &backupRecord{Node: "id3", Members: c.nodes}, "new2", members), 0, func(k, v string) bool {
			scope, _ := splitKey(k)
			got[scope] = v
			return true
		})
		if !maps.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}
