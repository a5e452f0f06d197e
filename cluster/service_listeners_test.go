package cluster

import (
	"slices"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/gate"
)

func TestFindOpenOnMost(t *testing.T) {
	serving := func(a, b bool) Service {
		return Service{State: gate.Serving, Listeners: map[string]bool{"a": a, "b": b}}
	}
	whole := serving(true, true)
	for name, c := range map[string]struct {
		closed []string
		others []Service
		want   []string
	}{
		"open on all others":     {[]string{"a"}, []Service{whole, whole}, []string{"a"}},
		"open on half of them":   {[]string{"a"}, []Service{whole, serving(false, true)}, nil},
		"only this node has it":  {[]string{"c"}, []Service{whole, whole}, nil},
		"alone":                  {[]string{"a"}, nil, nil},
		"each lacks another one": {[]string{"a"}, []Service{serving(true, false)}, nil},
		"all lack a further one": {[]string{"a", "b"}, []Service{serving(true, false)}, []string{"a"}},
		"the other is draining":  {[]string{"a"}, []Service{{State: gate.Draining, Listeners: whole.Listeners}}, nil},
		"the others run 0.8.0":   {[]string{"a"}, []Service{{State: gate.Serving}, {State: gate.Serving}}, []string{"a"}},
	} {
		if got := findOpenOnMost(c.closed, c.others); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}
