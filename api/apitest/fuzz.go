package apitest

import (
	"cmp"
	goruntime "runtime"
	"testing"
)

// FuzzFixture returns a function that gives the calls of a fuzz target a fixture. After
// 500 log entries the function makes a new fixture, so that lists stay short, and fails
// the test when memory of the old fixtures is still in use.
func FuzzFixture[F any](f *testing.F, newFixture func(testing.TB) F, clusterOf func(F) *Cluster) func(*testing.T) F {
	fixture := newFixture(f)
	first := uint64(0)
	return func(t *testing.T) F {
		if clusterOf(fixture).Store.Index > 500 {
			fixture = newFixture(t) // f must not be used inside the fuzz target
			first = cmp.Or(first, heapInUse())
			if now := heapInUse(); now > first+first/2 {
				t.Errorf("%d bytes are in use after all these requests, %d were in use after the first 500", now, first)
			}
		}

		clusterOf(fixture).T = t
		return fixture
	}
}

func heapInUse() uint64 {
	goruntime.GC()
	var m goruntime.MemStats
	goruntime.ReadMemStats(&m)
	return m.HeapInuse
}
