package cost

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"berth/api"
	"berth/api/apitest"
	"berth/model"
	"berth/state"
	"berth/state/memdb"
)

// newLongQueue returns a lab whose only GPU is in use, with waiting jobs.
func newLongQueue(t *testing.T, waiting int) *lab {
	l := newLab(t)
	for range 1 + waiting {
		l.submit(1)
	}
	l.settle()
	return l
}

// settle runs rounds until one changes nothing.
func (l *lab) settle() {
	for before := uint64(0); before != l.View().Index(); l.round() {
		before = l.View().Index()
	}
}

func TestAStartDoesntReadALongQueue(t *testing.T) {
	short, long := newLongQueue(t, 100), newLongQueue(t, 1000)
	if first, later := memdb.CountReads(func() { short.runJob(0) }), memdb.CountReads(func() { long.runJob(0) }); later > first {
		t.Errorf("a job reads %d rows beside 100 waiting jobs, and %d rows beside 1000", first, later)
	}
}

func TestFirstScreenDoesntReadALongQueue(t *testing.T) {
	short, long := newLongQueue(t, 600), newLongQueue(t, 2000)
	for _, path := range []string{"queue", "instances?current=true&max_waiting=100"} {
		if first, later := memdb.CountReads(func() { short.get(path) }), memdb.CountReads(func() { long.get(path) }); later > first*11/10 {
			t.Errorf("%s reads %d rows with 600 waiting jobs, and %d rows with 2000", path, first, later)
		}
	}
	position := 0
	for cursor := ""; position == 0 || cursor != ""; {
		page := apitest.Decode[api.Page[model.QueueEntry]](t, long.request("queue?limit=500&cursor="+cursor), http.StatusOK)
		for _, e := range page.Items {
			if position++; e.Position != position || e.Name != fmt.Sprint("job-", position+1) {
				t.Fatalf("row %d of the queue is %s at position %d", position, e.Name, e.Position)
			}
		}
		cursor = page.NextCursor
	}
	if position != 2000 {
		t.Errorf("the pages have %d rows", position)
	}
}

// The rounds read only the front of a long queue, but decide like rounds that read all.
func TestLongQueueKeepsItsOrder(t *testing.T) {
	const gpus = 40 // more than the runs of one group at the front
	l := newLongQueue(t, 0)
	l.As(model.RoleClusterAdmin, apitest.Admin, &state.UpdateWorkspace{ID: l.View().DefaultWorkspace().ID,
		Limits: model.LimitChanges{MaxConcurrentRuns: model.Some(int64(1000))}})
	var ids []string
	for range 600 {
		ids = append(ids, l.submit(1))
	}
	job := l.newJob(1)
	job.Priority = -1
	low := l.As(model.RoleClusterAdmin, apitest.Admin, job).Run
	l.settle()
	l.addGPUs(gpus)
	l.settle()
	for i, id := range append(ids, low) {
		run, last := l.View().Run(id), l.View().Run(ids[len(ids)-1])
		if placed := run.Node != ""; placed != (i < gpus) {
			t.Fatalf("job %d is %s: %s", i, run.Phase, run.Message)
		}
		if i == len(ids)/2 && run.Message != last.Message {
			t.Errorf("equal jobs wait for different reasons: %q and %q", run.Message, last.Message)
		}
	}
}

func TestANewReasonReachesTheEndOfALongQueue(t *testing.T) {
	l := newLongQueue(t, 600)
	last := l.submit(1)
	l.settle()
	l.As(model.RoleClusterAdmin, apitest.Admin, &state.UpdateWorkspace{ID: l.View().DefaultWorkspace().ID,
		Limits: model.LimitChanges{MaxConcurrentRuns: model.Some(int64(1))}})
	l.round()
	l.round()
	if run := l.View().Run(last); run.Reason != string(model.CodeConcurrency) {
		t.Errorf("the last job still waits for this reason: %s", run.Message)
	}
}

// Runs that look equal to the front can differ, for example in their volumes.
func TestEachMinuteARoundReadsTheWholeQueue(t *testing.T) {
	const waiting = 600
	l := newLongQueue(t, waiting)
	for _, seconds := range []time.Duration{30, 31, 30} {
		l.At = l.At.Add(seconds * time.Second)
		if rows := memdb.CountReads(l.round); (rows > 5*waiting) != (seconds == 31) {
			t.Errorf("after %d more seconds, a round reads %d rows", seconds, rows)
		}
	}
}

func (l *lab) addGPUs(count int) {
	inventory := apitest.Inventory()
	for i := range count {
		more := inventory.Devices[0]
		more.UUID, more.Index = fmt.Sprintf("GPU-00000000-0000-0000-0000-%012d", 100+i), i+1
		inventory.Devices = append(inventory.Devices, more)
	}
	l.Report(model.Report{Devices: inventory})
}
