package origin

import (
	"bytes"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// The result is also the stored form.
func TestEncoding(t *testing.T) {
	o := Origin{time.UnixMilli(1700000000123), "id", "a,b%\n", "zoë\uFFFF", []string{"plant"}}
	rest := packet.Properties(nil).AddContentType("text")
	got := o.Append(nil, rest)
	const want = "\x0b\xff\xff\xff\x7f\x26\x00\x07lw-from\x00\x301700000000123,id,a%2Cb%25%0A,zoë%EF%BF%BF,plant\x03\x00\x04text"
	if string(got) != want {
		t.Fatalf("got %q, want %q", got, want)
	}
	if got.Valid() || !Unmarked(got).Valid() || !IsClaimed(got) || !bytes.Equal(Rest(got), rest) || string(got.ContentType()) != "text" {
		t.Errorf("%q is misread, or could come from a publisher", got)
	}
	if read, _ := Checked(got); read.ClientID != o.ClientID || read.Username != o.Username || !read.Time.Equal(o.Time) {
		t.Errorf("got %+v, want %+v", read, o)
	}
}

func TestLimits(t *testing.T) {
	long := strings.Repeat("\n", maxName)
	o := Origin{time.Time{}, strings.Repeat("i", maxID), long, long, append(slices.Repeat([]string{long}, 20), "last")}
	if read, ok := Checked(o.Append(nil, nil)); !ok || len(read.Sites) != maxSites || read.Sites[maxSites-1] != "last" {
		t.Errorf("got %d sites, %t", len(read.Sites), ok)
	}
	o = Origin{ID: NewID(), ClientID: "\xff", Username: long + "x"}
	if read, ok := Checked(o.Append(nil, nil)); !ok || read.ClientID+read.Username != "" {
		t.Errorf("got %+v, %t; want no names", read, ok)
	}
	for _, value := range []string{"", "1,id,c", "-1,id,c,u", "1,,c,u", "1,i d,c,u", "1,id,%,u", "1,id,%4,u", "1,id,c,%00", "1,id,c,%FF", "1,id,c,u" + strings.Repeat(",s", 9)} {
		if _, ok := parse(value); ok {
			t.Errorf("%q is accepted", value)
		}
	}
}

func FuzzClaim(f *testing.F) {
	f.Add("1700000000123,id,a%2Cb,u,site")
	f.Add("1,id,%0a,")
	f.Fuzz(func(t *testing.T, value string) {
		claim, ok := parse(value)
		if !ok {
			return
		}
		p := claim.Append(nil, nil)
		read, ok := Checked(p)
		if !ok || read.ID != claim.ID || read.ClientID != claim.ClientID || read.Username != claim.Username || !slices.Equal(read.Sites, claim.Sites) {
			t.Errorf("got %+v, want %+v", read, claim)
		}
		if !Unmarked(p).Valid() || len(Remove(Unmarked(p))) > 0 {
			t.Errorf("%q is not one valid property", p)
		}
	})
}
