package testkit

import (
	"cmp"
	"math/rand/v2"
	"os"
	"strconv"
	"sync"
	"testing"
)

// RandomSeed returns the seed for a test's random choices, and logs it. The seed is 1 unless the variable RAPID_SEED, which also
// seeds the property tests, has another number. With RAPID_SEED=0, each call draws a new seed.
func RandomSeed(t testing.TB) uint64 {
	t.Helper()
	seed, err := strconv.ParseUint(cmp.Or(os.Getenv("RAPID_SEED"), "1"), 10, 64)
	if err != nil {
		t.Fatalf("invalid RAPID_SEED: %v", err)
	}
	if seed == 0 {
		seed = 1 + uint64(rand.Uint32())
	}
	t.Logf("RAPID_SEED=%d", seed)
	return seed
}

// Random returns a seeded generator that several goroutines may share.
func Random(seed uint64) *rand.Rand { return rand.New(&sharedSource{source: rand.NewPCG(seed, 0)}) }

type sharedSource struct {
	mu     sync.Mutex
	source rand.Source
}

func (s *sharedSource) Uint64() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.source.Uint64()
}
