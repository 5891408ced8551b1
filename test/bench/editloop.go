package main

import (
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"berth/model"
)

const editedFile = "0/7.py"

// tasks is the repository's berth.yaml. Its tasks print how many edits they see. A backup starts within two seconds, so
// "linger" lasts long enough for one.
const tasks = `tasks:
  check: grep -c edit ` + editedFile + `
  linger: sleep 4; grep -c edit ` + editedFile + `
  train: stamp; grep -c edit ` + editedFile + `; sleep 0.5; stamp
  hold: exec sleep 3600
`

// editTime is how long a user takes to edit a file after starting a job.
var editTime = sized(3*time.Second, 0)

// editLoop is a repository that's edited before each run. Its jobs run on a node with one free GPU, so that an array's
// tasks take turns.
type editLoop struct {
	b      *bench
	server node   // receives the client's commands
	runner node   // runs the jobs, and may be the server
	dir    string // the repository
	edits  int
	held   string // the job that besideRunningJob keeps running, if any

	mirror      string // rsync's copy of the repository, on the runner
	destination string // how rsync reaches the mirror
}

// measureEditLoop measures the edit loop on a single node that has nothing else to do.
func measureEditLoop(b *bench) {
	n := b.startNode(1)
	loop := b.newEditLoop(n, n)

	b.interleave(1, loop.timeRerun, loop.timeRsync) // the first runs send everything
	syscall.Sync()
	times := b.interleave(11, loop.timeRerun, loop.timeRsync)
	b.record("rerun", times[0], times[1])

	var gaps, plain samples
	for range sized(3, 1) {
		gaps = append(gaps, loop.measureGaps()...)
		plain = append(plain, b.interleave(5, n.timeCtrRun)[0]...)
	}
	b.record("idle-gpu", gaps, plain)
}

// measureWorker measures the edit loop on a worker, while the previous version of the code is still running there. The
// worker is also the only node that can store the server's backups.
func measureWorker(b *bench) {
	b.needVolumes(2)
	_, nodes := b.startCluster(2, 2) // the running job takes one of the GPUs
	server, worker := nodes[0], nodes[1]
	server.run("admin node cordon", server.Name)
	loop := b.newEditLoop(server, worker)
	worker.startRsyncDaemon()
	loop.destination = worker.Address() + "::data/" + filepath.Base(loop.mirror)

	b.interleave(1, loop.timeRerun, loop.timeRsync) // the first runs send everything
	traffic := b.interleave(3, loop.countBerthBytes, loop.countRsyncBytes)
	b.record("worker-bytes", traffic[0], traffic[1])

	loop.besideRunningJob(func() {
		timeRun := func() float64 {
			defer loop.awaitRelease()
			return server.timeTrivialJob()
		}
		times := b.interleave(21, timeRun, worker.timeCtrRun)
		b.record("worker-run", times[0], times[1])
	})

	var reruns, rsyncs samples
	for range sized(7, 1) {
		loop.besideRunningJob(func() {
			times := b.interleave(1, loop.timeRerun, loop.timeRsync)
			reruns = append(reruns, times[0]...)
			rsyncs = append(rsyncs, times[1]...)
		})
	}
	b.record("worker-rerun", reruns, rsyncs)

	var gaps, plain samples
	for range sized(3, 1) {
		loop.besideRunningJob(func() {
			gaps = append(gaps, loop.measureGaps()...)
			plain = append(plain, b.interleave(5, worker.timeCtrRun)[0]...)
		})
	}
	b.record("worker-idle-gpu", gaps, plain)
}

// newEditLoop creates a repository with files of 5.5 KiB that compress about as well as source code.
func (b *bench) newEditLoop(server, runner node) *editLoop {
	runner.prepareCtr()
	mirror := filepath.Join(b.dir, "mirror")
	l := &editLoop{
		b:           b,
		server:      server,
		runner:      runner,
		dir:         filepath.Join(b.dir, "repository"),
		mirror:      mirror,
		destination: mirror,
	}

	random := rand.New(rand.NewPCG(1, 2))
	for i := range sized(5000, 50) {
		var text []byte
		for len(text) < 5632 {
			text = fmt.Appendf(text, "value_%d = compute(%d)\n", random.IntN(1000), random.IntN(100_000))
		}
		writeFile(fmt.Sprintf("%s/%d/%d.py", l.dir, i/100, i), string(text))
	}
	writeFile(filepath.Join(l.dir, "berth.yaml"), tasks)

	b.output(b.command("git", "-C", l.dir, "init"))
	b.output(b.command("git", "-C", l.dir, "add", "."))
	return l
}

// edit adds a line to one file, and returns what a task must print afterward.
func (l *editLoop) edit() string {
	file := filepath.Join(l.dir, editedFile)
	writeFile(file, readFile(file)+"edit\n")
	l.edits++
	return strconv.Itoa(l.edits)
}

// task returns the command that runs a task of the repository. line is its name, followed by any flags.
func (l *editLoop) task(line string) *exec.Cmd {
	return l.berth("run --trust" + jobFlags + line)
}

// berth returns a command of the client, which runs in the repository. Job names belong to that directory.
func (l *editLoop) berth(line string) *exec.Cmd {
	cmd := l.server.berth(line)
	cmd.Dir = l.dir
	return cmd
}

// besideRunningJob calls measure while another job is running the repository's current version.
func (l *editLoop) besideRunningJob(measure func()) {
	// Under a new name, the repository has nothing in common with earlier uploads. So the node's only copy of it is the
	// one in use, which is the worst case.
	renamed := filepath.Join(l.b.dir, fmt.Sprint("repository-", l.edits))
	check(os.Rename(l.dir, renamed))
	l.dir = renamed
	l.edit()

	l.held = l.b.output(l.task("hold -d -o name"))
	isRunning := func() bool {
		return must(l.server.Client().Instances.Get(l.b.ctx, l.held)).Status == model.StatusRunning
	}
	l.b.await("the job to start", isRunning)
	time.Sleep(editTime)
	syscall.Sync()

	measure()

	expect("the job is still running", isRunning(), true)
	l.b.output(l.berth("rm --yes " + l.held))
	l.held = ""
	l.awaitRelease()
}

// awaitRelease waits until the runner has cleaned up after all jobs but the held one.
func (l *editLoop) awaitRelease() {
	l.b.await("the node to release its runs", func() bool {
		runs := must(l.server.Client().Nodes.Get(l.b.ctx, l.runner.Name)).Runs
		return !slices.ContainsFunc(runs, func(run model.NodeRun) bool { return run.Name != l.held })
	})
}

func (l *editLoop) timeRerun() float64 {
	defer l.awaitRelease()
	return l.b.timeOutput(l.task("check"), l.edit())
}

// rsync returns the command that updates the mirror.
func (l *editLoop) rsync() *exec.Cmd {
	args := []string{"rsync", "-a", "--delete", "--exclude=.git", l.dir + "/", l.destination}
	if l.server == l.runner {
		return l.b.command(args[0], args[1:]...)
	}
	return l.server.NetworkCommand(l.b.ctx, args...)
}

// checkMirror returns the command that does what the task "check" does, in the mirror and without berth.
func (l *editLoop) checkMirror() *exec.Cmd {
	flags := "--rm --cwd /code --mount type=bind,dst=/code,options=rbind,src=" + l.mirror
	return l.runner.ctrRun(flags, "grep -c edit "+editedFile)
}

func (l *editLoop) timeRsync() float64 {
	want := l.edit()
	return l.b.timeOutput(l.rsync(), "") + l.b.timeOutput(l.checkMirror(), want)
}

// countBerthBytes returns the runner's traffic from an edit until it has cleaned up after the job.
func (l *editLoop) countBerthBytes() float64 {
	want := l.edit()
	before := l.runner.traffic()
	expect("edits seen by the job", l.b.output(l.task("linger")), want)
	l.awaitRelease()
	return l.runner.traffic() - before
}

func (l *editLoop) countRsyncBytes() float64 {
	want := l.edit()
	before := l.runner.traffic()
	l.b.output(l.rsync())
	expect("edits in the mirror", l.b.output(l.checkMirror()), want)
	return l.runner.traffic() - before
}

// measureGaps edits the repository and runs an array. It returns the times from the end of each task's command to the
// start of the next one's.
func (l *editLoop) measureGaps() samples {
	want := l.edit()
	count := sized(6, 2)
	name := l.b.output(l.task(fmt.Sprintf("train -d -o name --array 0-%d", count-1)))
	l.b.output(l.berth("wait " + name))
	l.awaitRelease()

	var gaps samples
	var previousEnd int64
	for i := range count {
		var start, end int64 // in Unix nanoseconds
		var seen string
		output := l.b.output(l.berth(fmt.Sprintf("logs %s_%d", name, i)))
		must(fmt.Sscan(output, &start, &seen, &end))
		expect("edits seen by the task", seen, want)
		expect("the tasks ran in order", start > previousEnd, true)

		if i > 0 {
			gaps = append(gaps, time.Duration(start-previousEnd).Seconds())
		}
		previousEnd = end
	}
	return gaps
}

// traffic returns how many bytes the node's network interface has received and sent, including all headers.
func (n node) traffic() float64 {
	// These are the positions of the byte counters, among the numbers that follow an interface's name.
	const received, sent = 0, 8

	table := n.b.output(n.NetworkCommand(n.b.ctx, "cat", "/proc/net/dev"))
	_, rest, found := strings.Cut(table, " eth0:")
	expect("the node has an interface eth0", found, true)

	counters := strings.Fields(rest)
	return must(strconv.ParseFloat(counters[received], 64)) + must(strconv.ParseFloat(counters[sent], 64))
}
