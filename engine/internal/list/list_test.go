package list

import (
	"math/rand/v2"
	"slices"
	"testing"
)

type item struct {
	id int
	at Node[*item]
}

func TestList(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	var l List[*item]
	var model []*item
	for i := range 10_000 {
		if n := len(model); n < 5 || n < 50 && r.IntN(2) == 0 {
			x := &item{id: i}
			l.Push(&x.at, x)
			model = append(model, x)
		} else {
			k := r.IntN(n)
			l.Remove(&model[k].at)
			l.Remove(&model[k].at) // it is out already
			model = slices.Delete(model, k, k+1)
		}
		if l.First() != model[0] {
			t.Fatalf("the first is %d, want %d", l.First().id, model[0].id)
		}
	}
	for _, x := range model[:3] {
		if l.First() != x {
			t.Fatalf("got %d, want %d", l.First().id, x.id)
		}
		l.Remove(&x.at)
	}
	l.Clear()
	if !l.Empty() || l.First() != nil {
		t.Error("something is left")
	}
}
