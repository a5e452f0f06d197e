package fair

import (
	"math/rand/v2"
	"slices"
	"testing"
)

func queues(sizes ...int64) (g Group) {
	for _, n := range sizes {
		g.Holders = append(g.Holders, Holder{Size: n})
	}
	return g
}

func history(size, held int64) Group {
	return Group{Holders: []Holder{{Size: size}}, History: true, Held: held}
}

func TestKeep(t *testing.T) {
	limited := queues(300, 50)
	limited.Quota = 200
	for name, tc := range map[string]struct {
		groups []Group
		want   []int64
	}{
		"everything fits":           {[]Group{queues(500, 100), queues(360)}, []int64{Unlimited, Unlimited}},
		"the largest holder":        {[]Group{queues(700, 300, 100)}, []int64{560}},
		"the two largest":           {[]Group{queues(700, 600, 100)}, []int64{430}},
		"the largest group":         {[]Group{queues(300), queues(200, 200, 200, 200)}, []int64{Unlimited, 165}},
		"a quota":                   {[]Group{limited, queues(10)}, []int64{150, Unlimited}},
		"a quota that is all fixed": {[]Group{{Holders: []Holder{{200, 200}, {40, 0}}, Quota: 200}}, []int64{25}},
		"fixed bytes":               {[]Group{{Holders: []Holder{{700, 700}, {400, 0}}}}, []int64{260}},
		"only fixed bytes fit":      {[]Group{{Holders: []Holder{{2000, 2000}}}, queues(500)}, []int64{Unlimited, 120}},
		"a growing history":         {[]Group{queues(700), history(600, 200)}, []int64{Unlimited, 230}},
		"a history in a full disk":  {[]Group{queues(960), history(100, 0)}, []int64{Unlimited, 30}},
		"a growing queue":           {[]Group{queues(400), history(900, 900)}, []int64{Unlimited, 590}},
	} {
		if got := Keep(960, tc.groups); !slices.Equal(got, tc.want) {
			t.Errorf("%s: got %v, want %v", name, got, tc.want)
		}
	}
}

// Keep agrees with taking one byte at a time from the largest holder of the largest group, up to rounding.
func TestKeepTakesFromTheLargest(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for range 2000 {
		groups, model, total := make([]Group, 1+r.IntN(4)), [][]int64{}, int64(0)
		for i := range groups {
			sizes := make([]int64, 1+r.IntN(4))
			for k := range sizes {
				sizes[k] = r.Int64N(100)
				total += sizes[k]
			}
			groups[i], model = queues(sizes...), append(model, sizes)
		}
		capacity := r.Int64N(600)
		for ; total > capacity; total-- {
			g := slices.MaxFunc(model, func(a, b []int64) int { return int(queuesSize(a) - queuesSize(b)) })
			g[slices.Index(g, slices.Max(g))]--
		}
		var kept int64
		for i, level := range Keep(capacity, groups) {
			for k, h := range groups[i].Holders {
				if kept += h.at(level); h.at(level) > model[i][k] || h.at(level) < model[i][k]-2 {
					t.Fatalf("capacity %d, groups %v: holder %d of group %d keeps %d, want %d", capacity, groups, k, i, h.at(level), model[i][k])
				}
			}
		}
		if kept > capacity {
			t.Fatalf("capacity %d, groups %v: %d are kept", capacity, groups, kept)
		}
	}
}

func queuesSize(sizes []int64) (sum int64) {
	for _, n := range sizes {
		sum += n
	}
	return sum
}

// However many holders grow until they are stopped, and in whatever order, they fit, and a small one can still grow.
func TestStopLeavesRoom(t *testing.T) {
	const capacity, step = 1 << 20, 1 << 10
	r := rand.New(rand.NewPCG(3, 4))
	for range 30 {
		groups := make([]Group, 1+r.IntN(3))
		for i := range groups {
			groups[i].Holders = make([]Holder, 2+r.IntN(8))
		}
		var total, first int64
		for n := range 20 {
			i := r.IntN(len(groups))
			h := &groups[i].Holders[1+r.IntN(len(groups[i].Holders)-1)]
			for h.Size < Stop(capacity, groups)[i] {
				h.Size, h.Fixed, total = h.Size+step, h.Fixed+step, total+step
			}
			if n == 0 {
				first = total
			}
		}
		if stop := Stop(capacity, groups); total > capacity || first < capacity*6/10 || first > capacity*8/10 || slices.Min(stop) < step {
			t.Fatalf("the first has %d and all have %d bytes, with the levels %v", first, total, stop)
		}
	}
}

func TestAdmits(t *testing.T) {
	fill := func(capacity int64, total, group *int64, grouped bool) (n int64) {
		for Admits(capacity, *total, *group, n) {
			if n, *total = n+1, *total+1; grouped {
				*group++
			}
		}
		return n
	}
	for capacity := int64(1); capacity < 8; capacity++ {
		if n := fill(capacity, new(int64), new(int64), false); n != capacity {
			t.Errorf("a pool of %d admits %d", capacity, n)
		}
	}
	var total, group int64
	if n := fill(10_000, &total, &group, true); n < 6000 || n > 7000 {
		t.Errorf("the first holder of a group gets %d of 10000", n)
	}
	for range 1000 {
		fill(10_000, &total, &group, true)
	}
	if n := fill(10_000, &total, new(int64), true); group > 8750 || n < 30 {
		t.Errorf("one group has %d of 10000, and leaves %d to a holder of another", group, n)
	}
}

func TestRoom(t *testing.T) {
	for want, others := range map[int64][]Holder{900: nil, 800: {{100, 0}}, 400: {{100, 0}, {800, 0}}, 100: {{800, 800}}, 0: {{1000, 1000}}} {
		if got := Room(900, others); got != want {
			t.Errorf("beside %v: got %d, want %d", others, got, want)
		}
	}
}
