package raftstore

import (
	"bytes"
	"encoding/json"
	"fmt"
	"reflect"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/raftstore/internal/tree"
)

func FuzzUnmarshalCredentials(f *testing.F) {
	usual := []Credential{{ID: "a"}, {Salt: []byte{}}, {"kind", "id", "sha256", []byte("salt"), "00ff", &Scram{4096, []byte("a"), []byte("b")}, true, 7, true}}
	command, err := json.Marshal(putCredentials{usual, ReplaceExisting, 20, true, RevokeLogins, 1})
	testkit.Must(f, err)
	f.Add(string(command))
	f.Add(`{"ID":"a","id":"\ud800","Kind":"` + "\xff" + `","salt":"YQ\n==","unknown":1,"scram":null}`)
	for i := range command {
		f.Add(string(command[:i]) + "0" + string(command[i:]))
	}
	for _, c := range append(usual, Credential{ID: `ü<"\`}) {
		text, err := json.Marshal(c)
		testkit.Must(f, err)
		f.Add(string(text))
	}
	f.Fuzz(func(t *testing.T, text string) {
		for _, c := range []struct{ got, want any }{{new(Credential), new(Credential)}, {new(putCredentials), new(putCredentials)}} {
			err, wantErr := unmarshal([]byte(text), c.got), json.Unmarshal([]byte(text), c.want)
			if (err == nil) != (wantErr == nil) || err == nil && !reflect.DeepEqual(c.got, c.want) {
				t.Errorf("%s: got %+v, %v; want %+v, %v", text, c.got, err, c.want, wantErr)
			}
		}
	})
}

// BenchmarkReadCredentials reads a snapshot with 100,000 imported users.
func BenchmarkReadCredentials(b *testing.B) {
	c, err := ForeignCredential("auth_username", "a", Foreign{Algo: "sha256", Salt: newSalt(), Sum: append(newSalt(), newSalt()...)})
	testkit.Must(b, err)
	s, batch := &state{}, new(tree.Batch)
	for i := range 100_000 {
		c.ID = fmt.Sprintf("device-%07d", i)
		s.storeCredentialIn(batch, c)
	}
	var stream bytes.Buffer
	out := newStreamWriter(&stream)
	s.write(out)
	testkit.Must(b, out.end())
	b.ReportAllocs()
	for b.Loop() {
		_, _, err := readStream(bytes.NewReader(stream.Bytes()))
		testkit.Must(b, err)
	}
}
