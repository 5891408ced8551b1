package traffic

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
)

// history records the operations that the clients have completed, so that Porcupine can check afterward that they were
// linearizable: that some sequential order, consistent with their timing, explains every response.
//
// Each operation acts on one object. The object "slots" is a workspace's limit on concurrent runs, which is modeled as
// a semaphore. All other objects are registers.
type history struct {
	start time.Time

	mu         sync.Mutex
	operations map[string][]porcupine.Operation // keyed by object, each of which must be linearizable
	runs       []string                         // IDs of the runs that the policy API admitted
	refused    map[string]int                   // number of refusals, keyed by reason
	retried    int                              // number of attempts that were retried on another server
}

// now returns the nanoseconds since the history began.
func (h *history) now() int64 { return int64(time.Since(h.start)) }

// add records an operation that has just returned. calledAt is the result of h.now when the operation started.
func (h *history) add(object string, client int, calledAt int64, in, out any) {
	returned := h.now()
	h.mu.Lock()
	defer h.mu.Unlock()

	if h.operations == nil {
		h.operations = map[string][]porcupine.Operation{}
	}

	h.operations[object] = append(h.operations[object], porcupine.Operation{
		ClientId: client,
		Call:     calledAt,
		Return:   returned,
		Input:    in,
		Output:   out,
	})
}

// addAdmittedRun records that the policy API admitted a run.
func (h *history) addAdmittedRun(run string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.runs = append(h.runs, run)
}

// countRefusal records a refusal with the given reason.
func (h *history) countRefusal(refusal string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.refused == nil {
		h.refused = map[string]int{}
	}
	h.refused[refusal]++
}

// countRetry records that an attempt is being retried on another server.
func (h *history) countRetry() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.retried++
}

func (h *history) String() string {
	h.mu.Lock()
	defer h.mu.Unlock()

	total := 0
	for _, operations := range h.operations {
		total += len(operations)
	}
	return fmt.Sprintf("%d operations, %d runs admitted, refused %v, %d attempts taken over by another server",
		total, len(h.runs), h.refused, h.retried)
}

// write is the input of an operation that writes a string to a register. A read's input is nil.
type write string

// register models a string that clients write and read. A read must return the last value written.
var register = porcupine.Model{
	Init: func() any { return "" },
	Step: func(state, input, output any) (bool, any) {
		if text, ok := input.(write); ok {
			return true, string(text)
		}
		return output == state, state
	},
	DescribeOperation: describe,
}

// Inputs to the semaphore model. A client takes one of a workspace's slots, and later gives it back.
const (
	take = "take"
	give = "give"
)

// semaphore models a fixed number of slots. Its state is the number of slots taken. The output of a take says whether
// it was granted, and it may be denied only if all slots are taken.
var semaphore = porcupine.Model{
	Init: func() any { return 0 },
	Step: func(state, input, output any) (bool, any) {
		taken := state.(int)
		switch {
		case input == give:
			return true, taken - 1
		case output == true: // a take that was granted
			return taken < slots, taken + 1
		}
		return taken == slots, taken // a take that was denied
	},
	DescribeOperation: describe,
}

func describe(input, output any) string { return fmt.Sprintf("%v: %v", input, output) }

// checkTimeout limits the search for a valid order of the operations.
const checkTimeout = 2 * time.Minute

// check fails the test if the operations on any object aren't linearizable.
func (h *history) check(t testing.TB) {
	for _, object := range slices.Sorted(maps.Keys(h.operations)) {
		model := register
		if object == "slots" {
			model = semaphore
		}

		operations := h.operations[object]
		result, info := porcupine.CheckOperationsVerbose(model, operations, checkTimeout)
		if result == porcupine.Ok {
			continue
		}

		t.Errorf("%s: there is no order in which its %d operations make sense: %s", object, len(operations), result)
		explain(t, operations, info.PartialLinearizations()[0])
	}
}

// explain logs the end of the longest valid order that Porcupine found, and the first operations that don't fit into
// that order. Each of partialOrders is a list of indexes into operations.
func explain(t testing.TB, operations []porcupine.Operation, partialOrders [][]int) {
	longest := slices.MaxFunc(partialOrders, func(a, b []int) int { return len(a) - len(b) })
	placed := map[int]bool{}
	for _, i := range longest {
		placed[i] = true
	}

	show := func(what string, i int) {
		o := operations[i]
		t.Logf("%s: client %d from %d to %d ms: %s",
			what, o.ClientId, o.Call/1e6, o.Return/1e6, describe(o.Input, o.Output))
	}

	const maxShown = 8
	tail := longest
	if len(tail) > maxShown {
		tail = tail[len(tail)-maxShown:]
	}
	for _, i := range tail {
		show("in order", i)
	}

	var unplaced []int
	for i := range operations {
		if !placed[i] {
			unplaced = append(unplaced, i)
		}
	}

	slices.SortFunc(unplaced, func(a, b int) int { return cmp.Compare(operations[a].Return, operations[b].Return) })
	for _, i := range unplaced[:min(maxShown, len(unplaced))] {
		show("left out", i)
	}
}
