package linkproto

import (
	"slices"
	"testing"
)

func FuzzParseUsage(f *testing.F) {
	for _, seed := range []string{"$node/usage/acme/1/0/42", "$node/usage/acme", "$node/usage//1", "$node/usage/acme/-1", "$node/room/1"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, name string) {
		tenant, values, ok := ParseUsage(name)
		if !ok {
			return
		}
		again, same, ok := ParseUsage(Usage(tenant, values))
		if !ok || again != tenant || !slices.Equal(same, values) || len(values) > 0 && slices.Min(values) < 0 {
			t.Errorf("%q: got %q %v, and then %q %v", name, tenant, values, again, same)
		}
	})
}
