package training

import (
	"slices"
	"strings"
)

// testSaveOnSIGTERM stops scripts in which one rank saves slowly, and the others exit before it's done.
func testSaveOnSIGTERM(l *lab) {
	withAccelerate := slices.Concat(l.torchFlags, []string{"--env", "PYTHONPATH=."})
	for _, launch := range []struct {
		job, command string
		flags        []string
		containers   []string // the suffixes of the containers' names
		processes    int      // in each container
	}{
		{"torchrun-2", "-- torchrun --standalone --nproc_per_node 2 train.py", l.torchFlags, []string{""}, 2},
		{"torchrun-1", "-- torchrun --standalone --nproc_per_node 2 train.py", nil, []string{""}, 2},
		{"gang", "--gang 2 -- torchrun train.py", l.torchFlags, []string{"-0", "-1"}, 2},
		{"accelerate", "-- accelerate launch train.py", withAccelerate, []string{""}, 2},
		{"accelerate-alone", "-- accelerate launch train.py", l.torchFlags, []string{""}, 1},
		{"lightning", "-- python train_lightning.py", l.torchFlags, []string{""}, 2},
		{"fabric", "-- python train_fabric.py", l.torchFlags, []string{""}, 2},
	} {
		l.within(launch.job, func(l *lab) {
			job := "save-" + launch.job
			dir := l.newUpload("testdata/sigterm", "testdata/accelerate")
			l.submit(job, dir, "berth run -d NAME --gpus 2 --stop-grace 5m --upload . "+launch.command, launch.flags...)

			isReady := func(output string) bool { return strings.Count(output, "ready to be stopped") == launch.processes }
			for _, suffix := range launch.containers {
				if run, output := l.waitFor(job+suffix, isReady); run.Phase.IsTerminal() {
					l.Fatalf("%s is %s (%s); its output:\n%s", job+suffix, run.Phase, run.Message, output)
				}
			}

			l.berth("stop", job)
			for _, suffix := range launch.containers {
				output := l.waitForCleanStop(job + suffix)
				l.wantText(output, "checkpoint saved")
				if saves := strings.Count(output, "saving\n"); saves != 1 {
					l.Errorf("the handler ran %d times:\n%s", saves, output)
				}
			}
		})
	}
}

// waitForCleanStop waits until a job has ended, checks that berth didn't have to kill it, and returns its output.
func (l *lab) waitForCleanStop(job string) string {
	l.Helper()
	run, output := l.waitFor(job, func(string) bool { return false })

	const killed = 137
	if run.ExitCode == nil || *run.ExitCode == killed {
		l.Errorf("%s didn't exit by itself: %s", job, run.Message)
	}
	return output
}
