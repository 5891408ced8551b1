package state

import "testing"

// newPipelineWorld has the finished job prep, and its dependent s in the queue.
func newPipelineWorld(t *testing.T, options string) arrayWorld {
	return newArrayWorld(t, "\nnotify all kind=problem by=ann\ncreate prep kind=job home=/workspace run=p1 on=n1 by=ann\nreport n1 run=p1:succeeded",
		"after=prep "+options)
}

func TestPlacedRunIsRequeuedForNewInputs(t *testing.T) {
	for _, report := range []string{"starting", "failed reason=inputs_failed"} {
		for _, phase := range []string{"running", "succeeded"} {
			w := newPipelineWorld(t, "on=n1/GPU-0")
			w.play("start prep run=p2 on=n1 by=ann\nreport n1 run=p2:" + phase)
			w.want("report n1 run=r:"+report, "run.stopped r:", "run 2 of s created")
			expectEqual(t, "waits", w.store.View().Instance("s").AwaitsDependencies(), phase == "running")
		}
	}
}

func TestRunningArrayPausesForNewInputs(t *testing.T) {
	w := newPipelineWorld(t, "array=0-2%2 restart=on-failure")
	w.start(0, 0)
	w.want("start prep run=p2 on=n1 by=ann", "waiting for prep to succeed")
	w.wantTitles("array s has stale inputs")
	w.end(0, "failed exit=1")
	expectEqual(t, "queued", countRows(w.store.View().PendingRuns()), 0)
	w.want("report n1 run=p2:failed", "instance.never_starts s:")
	w.play("start prep run=p3 on=n1 by=ann\nreport n1 run=p3:succeeded")
	expectEqual(t, "queued", countRows(w.store.View().PendingRuns()), 2)
	w.wantTitles("array s has stale inputs")
}

func TestRunningJobKeepsReplacedInputsUntilRestarted(t *testing.T) {
	w := newPipelineWorld(t, "on=n1/GPU-0")
	w.play("report n1 run=r:running\ncreate prep2 name=prep kind=job home=/workspace run=p2 by=ann")
	w.wantTitles("job s has stale inputs")
	expectEqual(t, "dependency", w.store.View().Instance("s").After[0].ID, "prep")
	w.want("restart s run=r2 by=ann")
	w.want("report n1 run=r:stopped", "waiting_for_dependency")
	expectEqual(t, "dependency", w.store.View().Instance("s").After[0].ID, "prep2")
}
