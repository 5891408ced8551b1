package main

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strconv"
	"syscall"
)

// The tasks print how many edits they see.
const (
	editedFile = "0/7.py"
	tasks      = "tasks:\n  check: grep -c edit " + editedFile + "\n  train: stamp; grep -c edit " + editedFile + "; sleep 0.5; stamp\n"
)

// measureEditLoop edits one file of a repository before each run. The node has one GPU, so an array's tasks take turns.
func measureEditLoop(b *bench) {
	n := b.startNode(1)
	n.prepareCtr()
	writeRepository(b)
	edits, file, mirror := 0, filepath.Join(b.project(), editedFile), filepath.Join(b.dir, "mirror")
	edit := func() string {
		writeFile(file, readFile(file)+"edit\n")
		edits++
		return strconv.Itoa(edits)
	}
	withBerth := func() float64 {
		defer n.awaitRelease()
		return b.timeOutput(n.berth("run check --trust"+jobFlags), edit())
	}
	withRsync := func() float64 {
		want := edit()
		return b.timeOutput(b.command("rsync", "-a", "--delete", "--exclude=.git", b.project()+"/", mirror), "") +
			b.timeOutput(n.ctrRun("--rm --cwd /code --mount type=bind,dst=/code,options=rbind,src="+mirror, "grep -c edit "+editedFile), want)
	}
	b.interleave(1, withBerth, withRsync) // the first runs send everything
	syscall.Sync()
	times := b.interleave(11, withBerth, withRsync)
	b.record("rerun", times[0], times[1])

	var gaps, plain samples
	for range sized(3, 1) {
		gaps = append(gaps, measureGaps(n, edit())...)
		plain = append(plain, b.interleave(5, n.timeCtrRun)[0]...)
	}
	b.record("idle-gpu", gaps, plain)
}

// measureGaps returns the times from the end of each task's command to the start of the next one's.
func measureGaps(n node, edits string) (gaps samples) {
	count := sized(6, 2)
	name := n.run(fmt.Sprintf("run -d train -o name --trust --array 0-%d %s", count-1, jobFlags))
	n.run("wait", name)
	n.awaitRelease()
	var previousEnd int64
	for i := range count {
		var start, end int64
		var seen string
		must(fmt.Sscan(n.run(fmt.Sprintf("logs %s_%d", name, i)), &start, &seen, &end))
		expect("edits seen by the task", seen, edits)
		expect("the tasks ran in order", start > previousEnd, true)
		if i > 0 {
			gaps = append(gaps, float64(start-previousEnd)/1e9)
		}
		previousEnd = end
	}
	return gaps
}

// writeRepository writes files of 5.5 KiB that compress about as well as source code.
func writeRepository(b *bench) {
	random := rand.New(rand.NewPCG(1, 2))
	for i := range sized(5000, 50) {
		var text []byte
		for len(text) < 5632 {
			text = fmt.Appendf(text, "value_%d = compute(%d)\n", random.IntN(1000), random.IntN(100_000))
		}
		writeFile(fmt.Sprintf("%s/%d/%d.py", b.project(), i/100, i), string(text))
	}
	writeFile(filepath.Join(b.project(), "berth.yaml"), tasks)
	b.output(b.command("git", "-C", b.project(), "init"))
	b.output(b.command("git", "-C", b.project(), "add", "."))
}
