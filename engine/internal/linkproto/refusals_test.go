package linkproto

import "testing"

func FuzzRefusals(f *testing.F) {
	for _, seed := range []string{"$node/refusal/2/$share/g/a/#", "$node/refusal/0/a", "$node/refusal/x/a", "$node/room/65536", "$node/room/-1", "7"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, name string) {
		if route, answer, ok := ParseRefusal(name); ok {
			if again, _ := Refusal(route, answer); again != name {
				t.Errorf("%q is encoded again as %q", name, again)
			}
		}
		if bytes, ok := ParseRoom(name); ok {
			if again, ok := ParseRoom(Room(bytes)); !ok || again != bytes || bytes < 0 || len(name) <= len(roomPrefix) {
				t.Errorf("%q gives %d, and then %d", name, bytes, again)
			}
		}
	})
}
