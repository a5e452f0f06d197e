package ctl

import (
	"slices"
	"strings"
	"testing"
)

func TestSplitSettings(t *testing.T) {
	for _, want := range [][]string{
		{"a.b=1", "a.c=2", "a.password"},
		{"bridge.x.forwards=a/#,b/#,c", "bridge.x.address=h:1"},
		{"auth.mysql.auth_query=select password, salt from u where name = '%u'"},
		{"a.b=1", "typo=2"},
	} {
		if got := splitSettings(strings.Join(want, ",")); !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
