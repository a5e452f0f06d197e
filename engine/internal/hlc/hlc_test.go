package hlc

import "testing"

// Timestamps only grow, whatever the clock does; those of others from the future are followed for their topic alone.
func TestClock(t *testing.T) {
	c := Clock{Node: 7}
	const minute = int64(60e9)
	now := 1000 * minute
	a := c.Next(now, Timestamp{})
	if b := c.Next(now-10*minute, Timestamp{}); b.Compare(a) <= 0 {
		t.Errorf("%v after %v, when the clock went back", b, a)
	}
	near := Timestamp{TimeOf(now + minute/2), 9}
	if c.Observe(now, near) {
		t.Error("half a minute is too far ahead")
	}
	if b := c.Next(now, Timestamp{}); b.Compare(near) <= 0 {
		t.Errorf("%v after one has heard of %v", b, near)
	}
	far := Timestamp{TimeOf(now + 100*minute), 9}
	if !c.Observe(now, far) {
		t.Error("100 minutes are not too far ahead")
	}
	if b := c.Next(now, far); b.Compare(far) <= 0 {
		t.Errorf("%v on a topic that has %v", b, far)
	}
	if b := c.Next(now, Timestamp{}); b.Compare(far) >= 0 {
		t.Errorf("%v on another topic: the clock has followed %v", b, far)
	}
	if s, ok := Parse(string(far.Append(nil))); !ok || s != far {
		t.Errorf("got %v, %v, want %v", s, ok, far)
	}
	for _, text := range []string{"", "-", "1", "1-", "-1", "0-1", "1-1-1", "zzzzzzzzzzzzzzzz-1", "3w5e11264sgsf-1"} {
		if s, ok := Parse(text); ok {
			t.Errorf("%q is taken for %v", text, s)
		}
	}
}
