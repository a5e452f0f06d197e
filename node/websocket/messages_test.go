package websocket

import "testing"

func TestMessagesInFragments(t *testing.T) {
	var c messageCodec
	for _, step := range []struct {
		write string
		taken int
		want  string
	}{
		{"text", 4, "\x81\x04"},
		{"\xff", 1, "\x82\x01"},
		{"€", 1, "\x01\x01"},
		{"€"[1:], 1, "\x00\x01"},
		{"€"[2:], 1, "\x80\x01"},
		{"\n", 1, "\x81\x01"},
	} {
		c.begin([]byte(step.write))
		if got := string(c.Encode([]byte("before"), step.taken)); got != "before"+step.want {
			t.Errorf("%q: got %q, want the header %q", step.write, got, step.want)
		}
	}
}
