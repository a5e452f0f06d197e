package tokenbucket

import (
	"testing"
	"time"
)

func TestBucket(t *testing.T) {
	const second = int64(time.Second)
	l := Limit{Rate: 10, Burst: 5}
	var k Bucket
	now := 1000 * second
	if !k.Take(now, l, 5) || k.Take(now, l, 1) {
		t.Error("a new bucket has not its burst")
	}
	if wait := k.Wait(l, 1); wait != time.Second/10 {
		t.Errorf("the next token comes in %v", wait)
	}
	if now += second / 10; !k.Take(now, l, 1) {
		t.Error("it has not come")
	}
	if debt := k.Spend(now, l, 20); debt != 2*second {
		t.Errorf("a debt of 20 tokens lasts for %v", time.Duration(debt))
	}
	if now += 100 * second; k.Take(now, l, 6) || !k.Take(now, l, 5) {
		t.Error("more than the burst has come together")
	}
	if debt := k.Spend(now, Limit{}, 1e9); debt != 0 {
		t.Errorf("no limit, and a debt for %v", time.Duration(debt))
	}
}
