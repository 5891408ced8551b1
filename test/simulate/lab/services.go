package lab

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"time"

	"berth/model"
	"berth/state"
)

// This file simulates services: model servers that answer requests. Depending on the mode, berth puts an idle service
// to sleep to free its GPU. The next request wakes the service, and berth's proxy holds the request until it's ready.

// ServiceModes lists the valid values of Config.Services. For a given seed, every mode has the same requests and the
// same jobs, so the results are comparable.
var ServiceModes = map[string]struct {
	idleTimeout time.Duration // 0 means that the service never sleeps
	priority    int
}{
	"awake":    {},
	"sleeping": {idleTimeout: 30 * time.Minute},
	"priority": {idleTimeout: 30 * time.Minute, priority: 10},
}

// serviceUses has the traffic pattern of each service. Requests come in sessions, such as a chat or a batch of
// evaluations.
var serviceUses = []struct {
	sessionsPerDay    float64       // on a working day
	from, until       time.Duration // time of day at which sessions begin
	shortest, longest time.Duration // length of a session
}{
	{20, 8 * time.Hour, 19 * time.Hour, tick, 45 * time.Minute}, // a coding assistant
	{8, 9 * time.Hour, 22 * time.Hour, tick, 25 * time.Minute},  // a chat model
	{2, 0, day, 30 * time.Minute, 2 * time.Hour},                // a judge for evaluations
	{1, 10 * time.Hour, 17 * time.Hour, tick, 20 * time.Minute}, // a paper's demo
}

const (
	// requestInterval is shorter than gpu.ShortestIdleTime, so berth considers the GPU busy for a whole session.
	requestInterval = 30 * time.Second
	modelLoadTime   = 2 * time.Minute
	maxHold         = 270 * time.Second // how long the proxy holds a request
)

// ServiceUse adds up the GPU time and the requests of all services.
type ServiceUse struct {
	HeldGPUHours float64 `json:"held_gpu_hours"`
	UsedGPUHours float64 `json:"used_gpu_hours"`
	Wakes        int     `json:"wakes"`
	Requests     int     `json:"requests"`
	Waited       int     `json:"waited"`  // had to wait for the service to start
	Refused      int     `json:"refused"` // not answered within maxHold
}

func (u ServiceUse) usedPercent() float64 { return 100 * u.UsedGPUHours / max(1, u.HeldGPUHours) }

func (u ServiceUse) percentOfRequests(n int) float64 {
	return 100 * float64(n) / float64(max(1, u.Requests))
}

// service is a job that answers requests.
type service struct {
	*job
	requests  []time.Time // send times of the held and future requests, in order
	usedUntil time.Time   // when the latest answered request stops using the GPU
}

// addServices submits the services, if there are any, and plans all their requests.
func (l *lab) addServices() {
	if l.Services == "" {
		return
	}

	// Draw from a second random stream, so that services don't change the other work. plans exists only for that.
	plans := &lab{random: rand.New(rand.NewPCG(l.Seed, 1))} // #nosec G404 -- repeatable on purpose
	for _, use := range serviceUses {
		const greedy = false
		owner := l.join(openWorkspace, greedy)
		s := &service{job: newNotebook(owner, 0)}
		s.kind = "service"
		s.isService = true
		s.priority = ServiceModes[l.Services].priority

		for d := range l.Days {
			// Draw a Poisson-distributed number of sessions: one for each random gap that fits within meanSessions.
			meanSessions := activityOn(d) * use.sessionsPerDay
			for gaps := plans.random.ExpFloat64(); gaps < meanSessions; gaps += plans.random.ExpFloat64() {
				timeOfDay := plans.between(use.from, use.until)
				length := plans.between(use.shortest, use.longest)
				start := firstDay.AddDate(0, 0, d).Add(timeOfDay)
				end := start.Add(length)
				for at := start; at.Before(end) && l.end.Sub(at) > tick; at = at.Add(requestInterval) {
					s.requests = append(s.requests, at)
				}
			}
		}

		slices.SortFunc(s.requests, time.Time.Compare)
		l.result.ServiceUse.Requests += len(s.requests)
		l.services = append(l.services, s)
		l.submit(s.job)
		l.at(l.end, func() { l.delete(s.job) })
	}
}

// serverOf returns a service's running container and the time when it finishes loading the model. Both results are zero
// if the service isn't running.
func (l *lab) serverOf(s *service) (c *container, readyAt time.Time) {
	for c := range l.containers() {
		if c.task.job == s.job && !c.startedAt.IsZero() && c.run.Desired == model.RunDesiredRunning {
			return c, c.startedAt.Add(modelLoadTime)
		}
	}
	return nil, readyAt
}

// idleAt returns when a service becomes idle without further requests, or the zero time if it isn't running.
func (l *lab) idleAt(s *service) time.Time {
	if c, readyAt := l.serverOf(s); c != nil {
		return latest(readyAt, s.usedUntil).Add(model.ServiceIdleAfter)
	}
	return time.Time{}
}

func (s *service) hasRequestBy(t time.Time) bool {
	return len(s.requests) > 0 && !s.requests[0].After(t)
}

func latest(times ...time.Time) time.Time { return slices.MaxFunc(times, time.Time.Compare) }

// tendServices reports idle services as a node's agent would, and wakes sleeping ones as the proxy would. Owners
// restart a failed service as soon as it's needed.
func (l *lab) tendServices() {
	for _, s := range l.services {
		inst := l.View().Instance(s.id)
		needed := s.hasRequestBy(l.now)
		c, _ := l.serverOf(s)
		switch {
		case c != nil:
			idle := !needed && !l.idleAt(s).After(l.now)
			if idle != c.run.IsIdle() {
				changes := []model.RunIdle{{Run: c.run.ID, Epoch: c.run.Epoch, IsIdle: idle}}
				l.report(l.node(c.run.Node), &model.Report{Idle: &changes})
			}
		case needed && inst.IsSleeping():
			l.must(s.owner.caller(), &state.WakeService{ID: s.id})
			l.noteSubmitted(s.job)
			l.result.ServiceUse.Wakes++
		case needed && inst.Status == model.StatusFailed:
			l.ask(s.job, "start", &state.StartInstance{ID: s.id, Run: l.newID()})
		case needed && inst.Status == model.StatusStopped:
			l.violate("a service stays off", l.View().Run(inst.Run),
				"it hasn't failed, and its owner hasn't stopped it")
		}
	}
}

// serveRequests answers or refuses the requests that are due before until. It assumes that no container starts or
// stops before then.
func (l *lab) serveRequests(until time.Time) {
	u := &l.result.ServiceUse
	for _, s := range l.services {
		_, readyAt := l.serverOf(s)
		for ; len(s.requests) > 0; s.requests = s.requests[1:] {
			sentAt := s.requests[0]
			// If the service isn't running, readyAt is zero, and the request waits at least until the period ends.
			servedAt := latest(sentAt, cmp.Or(readyAt, until))
			if servedAt.Sub(sentAt) > maxHold {
				u.Refused++
				continue
			}
			if !servedAt.Before(until) {
				break // this request and the later ones stay for the next call
			}

			if servedAt.After(sentAt) {
				u.Waited++
			}

			// A request uses the GPU for requestInterval. Don't count the time that overlaps the previous request.
			end := servedAt.Add(requestInterval)
			u.UsedGPUHours += end.Sub(latest(servedAt, s.usedUntil)).Hours()
			s.usedUntil = end
		}
	}
}
