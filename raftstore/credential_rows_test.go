package raftstore

import (
	"reflect"
	"testing"
)

func FuzzCredentialRow(f *testing.F) {
	for _, hash := range []string{"", "a", "abc", "ABCDEF", "00ff", "$foreign$sha256$0$01$0123", "ü0"} {
		f.Add("sha256", hash, []byte("salt"), 4096, true)
		f.Add("", hash, []byte{}, 0, false)
	}
	f.Fuzz(func(t *testing.T, algo, hash string, salt []byte, iterations int, superuser bool) {
		for _, c := range []Credential{{Salt: salt}, {Scram: &Scram{iterations, salt, []byte(hash)}}} {
			c.Kind, c.ID, c.Algo, c.Hash, c.Superuser = "kind", "id", algo, Hash(hash), superuser
			if got := packCredential(c).unpack(c.Kind, c.ID); !reflect.DeepEqual(got, c) {
				t.Errorf("hash %q: got %+v, want %+v", hash, got, c)
			}
		}
	})
}
