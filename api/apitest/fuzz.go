package apitest

import (
	goruntime "runtime"
	"testing"
)

// maxFuzzEntries is how many Raft log entries a fuzz fixture can accumulate before it's replaced.
const maxFuzzEntries = 500

// FuzzFixture returns a function that a fuzz target calls for each input to get its fixture, such as a test server.
// newFixture builds a fixture, and clusterOf returns the Cluster inside one.
//
// Inputs share a fixture until it has more than maxFuzzEntries log entries, and then it's replaced so that lists stay
// short. The test fails if the heap grows by more than half after the first replacement, which means that old fixtures
// are leaking.
func FuzzFixture[F any](f *testing.F, newFixture func(testing.TB) F, clusterOf func(F) *Cluster) func(*testing.T) F {
	fixture := newFixture(f)
	var baseline uint64 // heap size after the first replacement, or 0 until then

	return func(t *testing.T) F {
		if clusterOf(fixture).Store.Index > maxFuzzEntries {
			fixture = newFixture(t) // f must not be used inside the fuzz target

			if baseline == 0 {
				baseline = heapInUse()
			}
			if inUse := heapInUse(); inUse > baseline+baseline/2 {
				t.Errorf("%d bytes are in use after all these requests, %d were in use after the first 500",
					inUse, baseline)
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
