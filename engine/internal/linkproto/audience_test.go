package linkproto

import "testing"

func FuzzAudience(f *testing.F) {
	f.Add("fleet/+/#", uint16(4096))
	f.Add(audiencePrefix+"-1/x", uint16(0))
	f.Fuzz(func(t *testing.T, filter string, size uint16) {
		if _, n, ok := ParseAudience(filter); ok && n < 0 {
			t.Errorf("%q has the size %d", filter, n)
		}
		for _, name := range AppendAudience(nil, filter, int(size)) {
			if got, n, ok := ParseAudience(name); !ok || got != filter || n != int(size) {
				t.Errorf("%q: got %q, %d and %t", name, got, n, ok)
			}
		}
	})
}
