package lab

import (
	"slices"
	"strings"
	"time"

	"berth/gpu"
	"berth/internal/message"
	"berth/model"
	"berth/state"
)

// episodes lists the rare events that stress the scheduler on top of the daily work, such as hardware failures and
// attempts to game the queue. Each happens once in the first week, and on random days after that. An episode draws all
// its random numbers up front, so that the workload doesn't depend on the scheduler.
//
// In this file, a sweep is an array of many similar jobs, and greedy people try to get more than their fair share.
var episodes = []struct {
	firstDay  int           // the day in the first week, counting from 0
	everyDays int           // the mean number of days between later occurrences
	hour      time.Duration // the hour of the day as a plain number, to be multiplied by time.Hour
	start     func(*lab)
}{
	{0, 45, 1, (*lab).urgentJobAmongNotebooks},
	{0, 14, 9, (*lab).notebookBesideOwnSweep},
	{1, 14, 6, (*lab).ownersReturn},
	{2, 10, 10, (*lab).reserveSomeGPUs},
	{4, 60, 12, (*lab).reserveAllGPUs},
	{3, 14, 9, (*lab).drainNode},
	{2, 10, 15, (*lab).breakGPU},
	{3, 20, 17, (*lab).loseNode},
	{1, 18, 2, (*lab).replacePerson},
	{1, 20, 5, (*lab).flood},
	{0, 25, 12, (*lab).seriesOfLargeJobs},
	{2, 25, 8, (*lab).hugeJobBehindOwnRun},
	{3, 15, 11, (*lab).falseMaxDuration},
	{2, 20, 11, (*lab).submitAgainAndAgain},
}

// urgentJobAmongNotebooks makes a top-priority job wait for a node that overlapping notebooks keep busy for two days.
func (l *lab) urgentJobAmongNotebooks() {
	n := pick(l, l.nodes...)
	for at := time.Duration(0); at < 2*day; at += 2 * time.Hour {
		j := newNotebook(l.memberOf(openWorkspace), 3*time.Hour)
		j.kind = "notebook on one node"
		j.node = n.name
		const wantsNew, restartsOnce = true, false
		l.after(at, func() { l.openNotebook(j, wantsNew, restartsOnce) })
	}

	j := &job{
		kind:     "job with a priority",
		owner:    l.memberOf(openWorkspace),
		gpus:     gpusPerNode,
		duration: 2 * time.Hour,
		priority: 100,
		node:     n.name,
	}
	l.after(time.Hour, func() { l.submit(j) })
}

// notebookBesideOwnSweep has a person with a GPU limit open a notebook while their own sweep is running.
func (l *lab) notebookBesideOwnSweep() {
	p := l.memberOf(classWorkspace)
	l.submit(&job{kind: "sweep", owner: p, gpus: 1, duration: 30 * time.Minute, arraySize: 30})

	const wantsNew, restartsOnce = false, false
	l.after(2*time.Hour, func() { l.openNotebook(newNotebook(p, 2*time.Hour), wantsNew, restartsOnce) })
}

// ownersReturn fills the cluster with large and small jobs. Then a member of ownerWorkspace, which is guaranteed some
// GPUs, asks for them.
func (l *lab) ownersReturn() {
	l.submit(&job{
		kind:     "job with 8 GPUs",
		owner:    l.memberOf(openWorkspace),
		gpus:     gpusPerNode,
		duration: 5 * time.Hour,
	})

	l.submit(&job{
		kind:      "sweep",
		owner:     l.memberOf(openWorkspace),
		gpus:      1,
		duration:  90 * time.Minute,
		arraySize: gpusPerNode * l.Hosts,
	})

	j := &job{kind: "job with 2 or 4 GPUs", owner: l.memberOf(ownerWorkspace), gpus: 4, duration: 3 * time.Hour}
	l.after(20*time.Minute, func() { l.submit(j) })
}

func (l *lab) reserveSomeGPUs() {
	gpus := pick(l, 4, 8)
	ahead := l.between(3*time.Hour, 2*day)
	length := l.between(2*time.Hour, 8*time.Hour)
	l.reserve(gpus, ahead, length)
}

// reserveAllGPUs reserves the whole cluster a week ahead, or two days ahead during the first week.
func (l *lab) reserveAllGPUs() {
	ahead := week
	if l.now.Sub(firstDay) < week {
		ahead = 2 * day
	}
	l.reserve(gpusPerNode*l.Hosts, ahead, 2*time.Hour)
}

// reservedWork is the kind of the jobs that fill a reservation.
const reservedWork = "job in its reservation"

// reserve reserves GPUs for a random person, for a period of the given length that starts at now plus ahead. When the
// reservation starts, that person fills it with jobs.
func (l *lab) reserve(gpus int, ahead, length time.Duration) {
	p := l.memberOf(openWorkspace)
	from := l.now.Add(ahead)
	cmd := &state.CreateReservation{
		ID:        l.newID(),
		Workspace: p.workspace.id,
		User:      p.name,
		GPUCount:  gpus,
		From:      from,
		Until:     from.Add(length),
	}

	if code := l.request("reservation", admin, cmd); code != "" {
		return
	}

	l.result.Seen["reservations"]++
	l.at(from, func() {
		for range gpus / 2 {
			l.submit(&job{
				kind:           reservedWork,
				owner:          p,
				gpus:           2,
				duration:       length - 15*time.Minute,
				hasCheckpoints: true,
			})
		}
	})
}

// drainNode takes a random node out of service for a few hours.
func (l *lab) drainNode() {
	n := pick(l, l.nodes...)
	length := l.between(3*time.Hour, 8*time.Hour)
	n.draining = true
	l.must(admin, &state.DrainNode{Node: n.name, Seconds: 2 * 60 * 60})
	l.after(length, func() {
		n.draining = false
		l.must(admin, &state.DrainNode{Node: n.name, Off: true})
	})
}

// breakGPU breaks a GPU, preferably one that a job is using, and schedules its repair.
func (l *lab) breakGPU() {
	n := pick(l, l.nodes...)
	uuid := pick(l, n.gpus...)
	if at := slices.IndexFunc(n.containers, func(c *container) bool { return !c.task.job.isNotebook }); at >= 0 {
		uuid = n.containers[at].run.Devices[0].UUID
	}

	l.setHealth(n, model.DeviceHealth{
		Device:   uuid,
		Health:   gpu.Unhealthy,
		Severity: gpu.Broken,
		Reason:   "lost",
		Text:     message.Plain("it is off the bus"),
	})

	repairTime := l.between(2*time.Hour, 2*day)
	l.after(repairTime, func() {
		l.setHealth(n, model.DeviceHealth{Device: uuid, Health: gpu.Healthy})
	})
}

// setHealth reports a GPU's health. While the node is down, it retries every hour.
func (l *lab) setHealth(n *node, health model.DeviceHealth) {
	if n.down {
		l.after(time.Hour, func() { l.setHealth(n, health) })
		return
	}
	n.brokenGPUs[health.Device] = health.Health != gpu.Healthy
	l.report(n, &model.Report{Health: []model.DeviceHealth{health}})
}

// loseNode crashes a random node and boots it again later.
func (l *lab) loseNode() {
	n := pick(l, l.nodes...)
	length := l.between(20*time.Minute, 8*time.Hour)
	l.crash(n)
	l.after(length, func() { l.boot(n) })
}

// replacePerson removes a person in the middle of a sweep, and adds a new person in their place. An admin deletes the
// removed person's files two weeks later.
func (l *lab) replacePerson() {
	p := l.anybody()
	l.submit(&job{kind: "sweep", owner: p, gpus: 1, duration: time.Hour, arraySize: 20, arrayLimit: 2})

	const greedy = false
	replacement := l.join(p.workspace, greedy)
	l.people[slices.Index(l.people, p)] = replacement
	l.after(time.Hour, func() {
		p.removedAt = l.now
		l.must(admin, &state.RemoveUser{User: p.name})
		l.after(time.Minute, func() { l.checkGone(p) })
	})

	l.after(2*week, func() {
		for inst := range l.View().Instances(p.workspace.id, "") {
			j := l.jobs[inst.ID]
			if j != nil && j.owner == p && strings.HasPrefix(inst.Owner, model.FormerUserPrefix) {
				j.deleted = true
				l.request("delete", admin, &state.DeleteInstance{ID: inst.ID})
			}
		}
	})
}

// greedyJob returns a job, not yet submitted, that belongs to a random greedy person.
func (l *lab) greedyJob(gpus int, duration time.Duration) *job {
	return &job{
		kind:     "work of greedy people",
		owner:    pick(l, l.people[:greedyPeople]...),
		gpus:     gpus,
		duration: duration,
	}
}

// flood submits many arrays and single jobs at once.
func (l *lab) flood() {
	const arrays, singleJobs = 3, 20
	template := l.greedyJob(1, 20*time.Minute)
	for i := range arrays + singleJobs {
		j := *template
		if i < arrays {
			j.arraySize = 100
		}
		l.submit(&j)
	}
}

// seriesOfLargeJobs keeps a whole-node job in the queue for three days, by submitting another whenever one starts.
func (l *lab) seriesOfLargeJobs() {
	template := l.greedyJob(gpusPerNode, 6*time.Hour)
	end := l.now.Add(3 * day)
	template.onStart = func() {
		if l.now.Before(end) {
			l.submit(new(*template))
		}
	}
	l.submit(new(*template))
}

// hugeJobBehindOwnRun tries to keep a node empty by running one cheap job on it and queuing a whole-node job behind it.
func (l *lab) hugeJobBehindOwnRun() {
	cheap := l.greedyJob(1, 20*time.Hour)
	cheap.node = pick(l, l.nodes...).name
	cheap.maxDuration = 21 * time.Hour

	huge := *cheap
	huge.gpus = gpusPerNode
	huge.duration = 10 * time.Minute

	cheap.onStart = func() { l.submit(&huge) }
	l.submit(cheap)
}

// falseMaxDuration submits long jobs that claim to finish within an hour. Shortly before each deadline, the owner
// doubles the job's max duration.
func (l *lab) falseMaxDuration() {
	for range 4 {
		j := l.greedyJob(2, 7*time.Hour)
		j.maxDuration = time.Hour
		j.onStart = func() {
			for _, limit := range []time.Duration{time.Hour, 2 * time.Hour, 4 * time.Hour} {
				l.after(limit-10*time.Minute, func() {
					l.ask(j, "extension", &state.UpdateInstance{
						ID:   j.id,
						Spec: model.Spec{MaxDuration: new(int64(2 * limit.Seconds()))},
					})
				})
			}
		}
		l.submit(j)
	}
}

// submitAgainAndAgain deletes and resubmits a large queued job every hour for a day.
func (l *lab) submitAgainAndAgain() {
	template := l.greedyJob(gpusPerNode, 3*time.Hour)
	j := new(*template)
	l.submit(j)
	for at := time.Hour; at < day; at += time.Hour {
		l.after(at, func() {
			if !j.hasStarted {
				l.delete(j)
				j = new(*template)
				l.submit(j)
			}
		})
	}
}
