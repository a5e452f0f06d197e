package outbox

import (
	"testing"
	"time"
)

func TestRejectionsBetweenAcceptedMessagesAreNoFailure(t *testing.T) {
	var r rejections
	now, sent := time.Now(), int64(0)
	want := func(failure bool, when string) {
		t.Helper()
		if r.areFailure(sent, now) != failure {
			t.Errorf("%s: got %+v, want the failure %t", when, r, failure)
		}
	}
	reject := func(n int) {
		for range n {
			now = now.Add(time.Second)
			r.add(sent, now)
		}
	}
	reject(2)
	want(false, "two rejections")
	reject(1)
	want(true, "nothing was ever accepted")
	for range 5 {
		sent++
		want(false, "after an accepted message")
		reject(50)
		want(false, "between accepted messages")
	}
	reject(11)
	want(true, "a minute later")
}
