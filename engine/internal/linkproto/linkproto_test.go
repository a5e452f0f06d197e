package linkproto

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/internal/digest"
)

// The names are told between nodes of different versions and lie in the store, so they never change.
func TestTransfer(t *testing.T) {
	for text, want := range map[string]Transfer{
		"$to/ab/q/0/0/0//":                 {Token: "ab", Kind: Queued},
		"$to/ab/s/1f/2/1/1,200/$share/g/t": {Token: "ab", Kind: Sent, Seq: 31, QoS: 2, Retain: true, IDs: []uint32{1, 200}, Name: "$share/g/t"},
		"$to/ab/d/0/0/0//n1":               {Token: "ab", Kind: NodeDone, Name: "n1"},
	} {
		if got, ok := ParseTransfer(text); !ok || !reflect.DeepEqual(got, want) || got.String() != text {
			t.Errorf("%s: got %+v, %v, which is %s", text, got, ok, got.String())
		}
		if k, _ := ParseControl(text); k != ToSession || !IsTransferOf(text, "ab") || IsTransferOf(text, "a") {
			t.Errorf("%s is not taken for what it is", text)
		}
	}
	for _, text := range []string{
		"", "$to/", "$to/ab", "$to//q/0/0/0//", "$to/ab/x/0/0/0//", "$to/ab/s/0/1/0//", "$to/ab/q/0/3/0//", "$to/ab/q/0/0/2//", "$to/ab/q/0/0/0/x/", "$cut/ab",
	} {
		if got, ok := ParseTransfer(text); ok {
			t.Errorf("%q is taken for %+v", text, got)
		}
	}
}

func TestControl(t *testing.T) {
	for name, want := range map[string]Control{"$cut/ab": Marker, "$end/ab": Ended, "$due/zz/1": Delayed, "$will/ab": TakeWill, "$share/g/t": NoControl, "$queue/t": NoControl, "": NoControl} {
		if k, text := ParseControl(name); k != want || k != NoControl && k.Name(text) != name {
			t.Errorf("%q: got %d with %q", name, k, text)
		}
	}
	if name := DelayedName(1_800_000_000_000_000_000, 2); name != "$due/dobiqwe988w0/2" {
		t.Errorf("a delayed message is %s", name)
	}
	if due, qos, ok := ParseDelayed("dobiqwe988w0/2"); due != 1_800_000_000_000_000_000 || qos != 2 || !ok {
		t.Errorf("it is read as %d, %d, %v", due, qos, ok)
	}
	for _, text := range []string{"", "a", "a/3", "-/1", "a/1/"} {
		if _, _, ok := ParseDelayed(text); ok {
			t.Errorf("%q is taken for a time", text)
		}
	}
}

func TestQuestions(t *testing.T) {
	if got := RoutesEqual(digest.Set{Count: 3, Sum: 0xab}); got != "$node/equal/3/ab" {
		t.Errorf("got %s", got)
	}
	for name, want := range map[string][4]any{
		"$node/cut/n1/ab": {"n1", "ab", true, true}, "$node/cut/n1/a/b": {"n1", "a/b", true, false}, "$node/cut/n1": {"n1", "", true, false}, RoutesEnd: {"", "", false, false},
	} {
		from, token, is, ok := ParseCutRequest(name)
		if got := [4]any{from, token, is, ok}; is != want[2] || is && ok != want[3] || is && ok && got != want {
			t.Errorf("%s: got %v", name, got)
		}
	}
	if got := CutRequest("n1", "ab"); got != "$node/cut/n1/ab" {
		t.Errorf("got %s", got)
	}
}

func TestTokenLists(t *testing.T) {
	tokens := []string{"single"}
	for i := range MaxTokens + 1 {
		tokens = append(tokens, BatchToken("ab", i))
	}
	lists := JoinTokens(tokens)
	if len(lists) != 3 || lists[0] != "single" || !strings.HasPrefix(lists[1], "ab.0,ab.1,") || lists[2] != "ab.100" {
		t.Fatalf("got %q", lists)
	}
	if got := SplitTokens(lists[1]); !slices.Equal(got, tokens[1:1+MaxTokens]) {
		t.Errorf("the list is read as %q", got)
	}
	if _, token, _, ok := ParseCutRequest(CutRequest("n1", lists[1])); !ok || token != lists[1] {
		t.Errorf("a cut request for the list is read as %q, %v", token, ok)
	}
}

func FuzzParseInFlight(f *testing.F) {
	for _, name := range []string{"$node/inflight/0", "$node/inflight/a0", "$node/inflight/", "$node/inflight/x", GuestIdle} {
		f.Add(name)
	}
	f.Fuzz(func(t *testing.T, name string) {
		ids, ok := ParseInFlight(name)
		if name == "$node/inflight/a0" && (!ok || ids.Uint64() != 1<<7|1<<5) {
			t.Errorf("%q is read as %v, %v", name, ids, ok)
		}
		if !ok {
			return
		}
		if again, ok := ParseInFlight(InFlight(ids)); !ok || again.Cmp(ids) != 0 {
			t.Errorf("%q is read as %v, and then as %v, %v", name, ids, again, ok)
		}
	})
}

func FuzzParseBucketEqual(f *testing.F) {
	for _, name := range []string{BucketEqual(255, 0xab), "$node/bucket/-1/0", "$node/bucket/1", "$node/bucket/1/x", GuestIdle} {
		f.Add(name)
	}
	f.Fuzz(func(t *testing.T, name string) {
		bucket, sum, ok := ParseBucketEqual(name)
		if name == "$node/bucket/255/ab" && (!ok || bucket != 255 || sum != 0xab) {
			t.Errorf("%q is read as %d, %x, %v", name, bucket, sum, ok)
		}
		if b, s, again := ParseBucketEqual(BucketEqual(bucket, sum)); ok && (bucket < 0 || !again || b != bucket || s != sum) {
			t.Errorf("%q is read as %d, %x, and then as %d, %x, %v", name, bucket, sum, b, s, again)
		}
	})
}

func FuzzParseRoutesBegin(f *testing.F) {
	for _, name := range []string{RoutesBegin, "$node/begin/8/a0", "$node/begin/7/1", "$node/begin/0/1", "$node/begin/8/-1", "$node/begin/8", RoutesEnd} {
		f.Add(name)
	}
	f.Fuzz(func(t *testing.T, name string) {
		x, ok := ParseRoutesBegin(name)
		if (name == RoutesBegin || name == "$node/begin/8/a0") && (!ok || RoutesBeginOf(x) != name) {
			t.Errorf("%q is read as %+v, %v", name, x, ok)
		}
		if !ok {
			return
		}
		if again, ok := ParseRoutesBegin(RoutesBeginOf(x)); !ok || again.Parts != x.Parts || again.Has(name) != x.Has(name) || x.Parts&(x.Parts-1) != 0 {
			t.Errorf("%q is read as %+v, and then as %+v, %v", name, x, again, ok)
		}
	})
}
