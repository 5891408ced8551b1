// Package heap limits how much garbage a process with a large heap accumulates.
package heap

import (
	"os"
	goruntime "runtime"
	"runtime/debug"
	"runtime/metrics"
)

// By default, Go collects garbage when the heap has doubled. A berth server's heap is mostly cluster state that changes
// little, so letting it double would waste memory.
const (
	// maxGarbage is how many bytes the heap should grow by between collections.
	maxGarbage = 40 << 20

	// These bound GOGC, as a percentage of the live heap. A lower minimum would cost too much CPU time.
	minPercent = 20
	maxPercent = 100
)

// LimitGarbage makes a process with a large heap collect garbage when the heap has grown by 40 MiB, or by a fifth if
// that is more. It does nothing if GOGC is set in the environment. Call it once.
func LimitGarbage() {
	if os.Getenv("GOGC") == "" {
		afterNextCollection()
	}
}

// afterNextCollection arranges for GOGC to be retuned after the next garbage collection, and each one after that.
func afterNextCollection() {
	// Nothing refers to the new object, so its cleanup runs after the next collection.
	goruntime.AddCleanup(new(*byte), func(struct{}) {
		live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
		metrics.Read(live)
		debug.SetGCPercent(percentFor(live[0].Value.Uint64()))
		afterNextCollection()
	}, struct{}{})
}

// percentFor returns the GOGC value that lets a heap of liveBytes grow by maxGarbage, within the bounds above.
func percentFor(liveBytes uint64) int {
	percent := 100 * maxGarbage / max(1, liveBytes)
	percent = min(max(percent, minPercent), maxPercent)
	return int(percent) // #nosec G115 -- at most maxPercent
}
