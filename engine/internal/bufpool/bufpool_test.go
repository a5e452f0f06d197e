package bufpool

import (
	"bytes"
	"testing"
)

func TestAppend(t *testing.T) {
	for _, size := range []int{1, 2048, 2049, 100_000, 2 << 20, 3 << 20} {
		whole := bytes.Repeat([]byte("0123456789"), size/10+1)[:size]
		var got []byte
		for p := whole; len(p) > 0; {
			n := min(len(p), 1+len(whole)/7)
			got = Append(got, p[:n], size)
			p = p[n:]
			if cap(got) > max(4*len(got), 2048) {
				t.Fatalf("%d bytes of %d take %d", len(got), size, cap(got))
			}
		}
		if !bytes.Equal(got, whole) {
			t.Errorf("%d bytes are others than those appended", size)
		}
		Put(got)
		if p := Get(size); len(p) != 0 || cap(p) < size {
			t.Errorf("got %d of %d bytes, want room for %d", len(p), cap(p), size)
		}
	}
}
