package admin

import (
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"log/slog"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// The nodes of two releases must agree on an ETag, so its input must not change with the JSON encoder.
func TestETagIsStable(t *testing.T) {
	store, err := raftstore.Open(raftstore.Options{Dir: t.TempDir(), Logger: slog.New(slog.DiscardHandler)})
	testkit.Must(t, err)
	defer store.Close()
	h := hmac.New(sha256.New, store.View().Derive("ETag"))
	fmt.Fprintln(h, `["\u003cü\u0026\u2028\n",{"a":1,"b":2},null,1e+21,0.5]`)
	got := ETag(store.View(), "<ü&\u2028\n", map[string]int{"b": 2, "a": 1}, []string(nil), 1e21, 0.5)
	if want := fmt.Sprintf(`"%.12x"`, h.Sum(nil)); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
