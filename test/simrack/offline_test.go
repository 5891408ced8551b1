package simrack

import (
	"context"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"berth/model"
	"berth/runtime"
	"berth/runtime/runtimetest"
	"berth/test/support/tier"
)

// site is a server and a remote worker that gets all runs. Their programs keep their own clocks, to check the ledger against.
type site struct {
	*Rack
	*User
	worker *Host

	mu        sync.Mutex
	processes map[string][]*interval // by run
}

type interval struct{ from, to time.Time }

func runSite(t *testing.T, test func(*testing.T, *site)) {
	tier.Invariant(t)
	s := &site{processes: map[string][]*interval{}}
	Run(t, Config{Servers: 1, Workers: 1, GPUs: 4, Programs: map[string]Program{"work": s.work}}, func(t *testing.T, r *Rack) {
		s.Rack, s.User, s.worker = r, r.Hosts[0].User, r.Hosts[1]
		s.Berth("admin", "node", "cordon", r.Hosts[0].Name)
		s.Berth("admin", "price", "set", "gpu", "a100", "3")
		s.Berth("admin", "price", "set", "cpu", "0.60")
		test(t, s)
	})
}

// work is the program "work DURATION EXIT-CODE". Only rank 0 of a gang exits with an error; the others hang.
func (s *site) work(ctx context.Context, spec runtime.Spec) int {
	length, _ := time.ParseDuration(spec.Args[1])
	code, _ := strconv.Atoi(spec.Args[2])
	if code != 0 && strings.HasSuffix(spec.Hostname, "-1") {
		length = 1000 * time.Hour
	}
	clock := &interval{from: time.Now()}
	s.mu.Lock()
	s.processes[spec.ID] = append(s.processes[spec.ID], clock)
	s.mu.Unlock()
	select {
	case <-time.After(length):
	case <-ctx.Done():
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	clock.to = time.Now()
	return code
}

// start submits jobs, each as "NAME FLAGS... -- COMMAND...", and waits until count containers are running.
func (s *site) start(count int, jobs ...string) {
	for _, job := range jobs {
		words := strings.Fields(job)
		submit(s.User, words[0], words[1:]...)
	}
	s.Within(time.Minute, func(context.Context) error { return s.checkContainers(count) })
	time.Sleep(2 * model.HeartbeatInterval)
}

func (s *site) checkContainers(want int) error {
	if got := len(s.worker.Containers.Running()); got != want {
		return fmt.Errorf("%d containers are running, want %d", got, want)
	}
	return nil
}

func (s *site) reconnect() {
	s.Net.Heal()
	s.Within(2*time.Minute, s.Hosts[0].checkReady(s.worker))
}

// wantRun waits for an instance's latest run to reach a phase, and checks how many processes it has had.
func (s *site) wantRun(name string, attempt int, phase model.Phase, processes int) {
	s.t.Helper()
	s.Within(time.Minute, func(ctx context.Context) error {
		run, err := s.LatestRun(ctx, name)
		if err != nil {
			return err
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		if got := len(s.processes[run.ID]); run.Attempt != attempt || run.Phase != phase || got != processes {
			return fmt.Errorf("%s: run %d is %s after %d processes (%s), want run %d %s after %d",
				name, run.Attempt, run.Phase, got, run.Message, attempt, phase, processes)
		}
		return nil
	})
}

// checkLedger stops everything, and compares each run's charges with its processes' clocks.
func (s *site) checkLedger(tolerance time.Duration) {
	s.t.Helper()
	s.Berth("admin", "cluster", "kill-switch", "on", "--yes")
	s.Within(time.Minute, func(ctx context.Context) error {
		for id, ran := range s.runTimes() {
			run, err := s.Client().Runs.Get(ctx, id)
			if err != nil {
				return err
			}
			charged := time.Duration(run.ChargedMS) * time.Millisecond
			if !run.Phase.IsTerminal() || charged > ran || charged < ran-tolerance || run.Cost != model.Cost(run.Rate, run.ChargedMS) {
				return fmt.Errorf("run %s (%s: %s) ran for %s, and was charged %d for %s", id, run.Phase, run.Message, ran, run.Cost, charged)
			}
		}
		return nil
	})
}

func (s *site) runTimes() map[string]time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := map[string]time.Duration{}
	for id, clocks := range s.processes {
		for _, c := range clocks {
			all[id] += c.to.Sub(c.from)
		}
	}
	return all
}

func TestDayOffline(t *testing.T) {
	tier.Full(t, "hosts")
	for _, budget := range []string{"none", "5000"} {
		t.Run("budget "+budget, func(t *testing.T) {
			runSite(t, func(t *testing.T, s *site) { s.spendDayOffline(budget) })
		})
	}
}

func (s *site) spendDayOffline(budget string) {
	s.Berth("workspace", "set", "default", "--daily-budget", budget)
	s.Berth("up", "box", "--image", Image, "--gpus", "0", "--", "work", "99h", "0")
	s.start(12,
		"paid --gpus 1 --max-duration 6h -- work 5h 0",
		"long --gpus 1 --max-duration 3d --restart on-loss -- work 70h 0",
		"open -- work 3h 0",
		"server --max-duration 30d --restart always -- work 5h 1",
		"flaky --max-duration 12h --restart on-failure:2 -- work 2h 1",
		"gang --gang 2 --gpus 1 --max-duration 12h -- work 10h 0",
		"sweep --array 0-1 --max-duration 8h -- work 7h 0",
		"mobile --max-duration 12h --restart on-unreachable:3h -- work 10h 0",
		"unwanted --max-duration 12h -- work 10h 0")
	submit(s.User, "eval", "--after", "paid", "--", "work", "1s", "0")
	time.Sleep(20 * time.Minute)
	s.CutOff(s.worker)
	time.Sleep(23 * time.Hour)
	s.Berth("stop", "unwanted")
	s.Must(s.checkContainers(map[string]int{"none": 3, "5000": 2}[budget]))
	time.Sleep(time.Hour)
	s.reconnect()
	for _, name := range []string{"paid", "eval", "gang-0", "gang-1", "sweep_0", "sweep_1"} {
		s.wantRun(name, 1, model.PhaseSucceeded, 1)
	}
	s.wantRun("flaky", 1, model.PhaseFailed, 3)
	s.wantRun("mobile", 2, model.PhaseRunning, 1)
	if budget == "none" {
		s.wantRun("open", 1, model.PhaseSucceeded, 1)
		s.wantRun("box", 1, model.PhaseRunning, 1)
		s.wantRun("long", 1, model.PhaseRunning, 1)
		s.wantRun("server", 1, model.PhaseRunning, 5)
	} else {
		s.wantRun("open", 1, model.PhaseLost, 1)
		for _, name := range []string{"box", "long", "server"} {
			s.wantRun(name, 2, model.PhaseRunning, 1)
		}
	}
	s.checkLedger(10 * time.Millisecond)
}

// The worker is cut off for longer than a grant. berthd is down for most of that time, which is cheaper to simulate.
func TestPaidWorkOutlastsOutage(t *testing.T) {
	tier.Gate(t)
	runSite(t, func(t *testing.T, s *site) {
		s.Berth("workspace", "set", "default", "--daily-budget", "5000")
		s.Berth("admin", "cluster", "set", "--offline-limit", "8h")
		s.start(6, "paid --max-duration 6h -- work 5h 0", "gang --gang 2 --gpus 1 --max-duration 6h -- work 5h 0",
			"long --max-duration 2d -- work 40h 0", "open --restart on-loss -- work 3h 0", "unwanted --max-duration 2d -- work 40h 0")
		s.CutOff(s.worker)
		s.Await("unreachable", "admin", "node", "ls")
		s.Kill(s.Hosts...)
		time.Sleep(7 * time.Hour)
		s.Hosts[0].Start()
		s.Await("", "stop", "unwanted")
		s.wantRun("unwanted", 1, model.PhaseLost, 1)
		preview, err := s.TryBerth(t.Context(), "admin", "cluster", "kill-switch", "on")
		for _, name := range []string{"long", "unwanted"} {
			if !regexp.MustCompile(name + ` by root on \S+ with deadline \S+ 08:0`).MatchString(preview) {
				t.Errorf("the kill switch doesn't list the deadline of %s: %v", name, err)
			}
			if text, _ := s.TryBerth(t.Context(), "start", name, "--fresh-volume"); !strings.Contains(text, "two copies could run") {
				t.Errorf("%s starts elsewhere without confirmation: %s", name, text)
			}
		}
		s.Await("outcome isn't known yet", "get", "paid")
		s.Await("once node .* is back: restart", "set", "long", "--restart", "on-loss")
		s.worker.Start()
		s.reconnect()
		s.wantRun("paid", 1, model.PhaseSucceeded, 1)
		s.wantRun("gang-1", 1, model.PhaseSucceeded, 1)
		s.wantRun("long", 1, model.PhaseRunning, 1)
		s.wantRun("open", 2, model.PhaseRunning, 1)
		s.checkLedger(10 * time.Millisecond)
	})
}

func TestLoweredBudgetShortensLease(t *testing.T) {
	tier.Gate(t)
	runSite(t, func(_ *testing.T, s *site) {
		s.Berth("workspace", "set", "default", "--daily-budget", "5000")
		s.start(1, "paid --gpus 1 --max-duration 6h -- work 5h 0")
		s.Berth("workspace", "set", "default", "--daily-budget", "1")
		time.Sleep(16 * time.Minute)
		s.Kill(s.Hosts...)
		time.Sleep(45 * time.Minute)
		s.Must(s.checkContainers(0))
	})
}

func TestLocalRestarts(t *testing.T) {
	tier.Gate(t)
	runSite(t, func(t *testing.T, s *site) {
		s.start(6, "server --gpus 1 --restart always -- work 70s 0", "flaky --restart on-failure:2 -- work 20s 1",
			"mobile --restart always,on-unreachable:90s --stop-grace 1s -- work 60s 1", "once -- work 20s 1", "gang --gang 2 --gpus 1 -- work 40s 1")
		s.CutOff(s.worker)
		s.Kill(s.worker)
		s.worker.Start()
		time.Sleep(165 * time.Second)
		s.Must(s.checkContainers(1))
		s.reconnect()
		s.Await("restarted 2 times while the node was offline", "get", "server")
		s.Await(`restart limit reached \(2\)`, "get", "flaky")
		s.wantRun("flaky", 1, model.PhaseFailed, 3)
		s.wantRun("once", 1, model.PhaseFailed, 1)
		s.wantRun("gang-1", 1, model.PhaseStopped, 1)
		s.wantRun("mobile", 2, model.PhaseRunning, 1)
		time.Sleep(time.Minute)
		s.wantRun("server", 2, model.PhaseRunning, 1) // online, restarts are up to the cluster again
		s.checkLedger(10 * time.Millisecond)
	})
}

func TestPowerCutWhileOffline(t *testing.T) {
	tier.Gate(t)
	runSite(t, func(_ *testing.T, s *site) {
		s.start(3, "flaky --restart on-failure:2 -- work 50s 1", "done --restart on-loss -- work 50s 0", "busy --restart on-loss -- work 1h 0")
		s.CutOff(s.worker)
		time.Sleep(2 * time.Minute)
		s.PowerOff(s.worker)
		s.worker.Start()
		s.reconnect()
		s.wantRun("done", 1, model.PhaseSucceeded, 1)
		s.wantRun("flaky", 1, model.PhaseLost, 3)
		s.wantRun("busy", 2, model.PhaseRunning, 1)
		s.checkLedger(35 * time.Second) // the node saves run times every 30s
	})
}

func TestJobPlacedDuringReboot(t *testing.T) {
	runSite(t, func(_ *testing.T, s *site) {
		s.PowerOff(s.worker)
		s.start(0, "train -- work 1s 0")
		s.worker.Start()
		s.wantRun("train", 2, model.PhaseSucceeded, 1)
	})
}

func TestServerWithoutQuorumRestartsLocally(t *testing.T) {
	tier.Gate(t)
	Run(t, Config{Servers: 3}, func(t *testing.T, r *Rack) {
		submit(r.Hosts[0].User, "server", "--restart", "always", "--", "sleep", "50")
		_, host := r.Hosts[0].AwaitRunning("server", 1)
		time.Sleep(model.HeartbeatInterval)
		r.Kill(r.Hosts...)
		host.Start()
		time.Sleep(80 * time.Second)
		if started := host.Containers.Started(); len(started) != 2 {
			t.Errorf("started %d containers, want 2", len(started))
		}
	})
}

func TestUnstartedRunsGoElsewhere(t *testing.T) {
	tier.Gate(t)
	const image = "registry.example.org/lab/train:1"
	runSite(t, func(t *testing.T, s *site) {
		for _, h := range s.Hosts {
			h.Containers.Offer(runtimetest.Remote{Reference: image, Build: "1"})
		}
		finishPull := s.worker.Containers.Block("Unpack")
		s.start(0, "pulling --image "+image+" --gpus 1 -- work 1h 0")
		s.CutOff(s.worker)
		finishPull()
		s.start(0, "late --gpus 1 -- work 1h 0", "gang --gang 2 --gpus 1 -- work 1h 0")
		s.Berth("admin", "node", "uncordon", s.Hosts[0].Name)
		time.Sleep(time.Minute)
		for _, name := range []string{"pulling", "late", "gang-0", "gang-1"} {
			s.wantRun(name, 2, model.PhaseRunning, 1)
		}
		s.reconnect()
		s.start(1, "next --gpus 4 -- work 1h 0")
		if started := s.worker.Containers.Started(); len(started) != 1 {
			t.Errorf("the worker started %d containers, want only next", len(started))
		}
	})
}

func TestDependentWaitsOutOutage(t *testing.T) {
	tier.Gate(t)
	runSite(t, func(_ *testing.T, s *site) {
		s.Berth("admin", "cluster", "set", "--backup-interval", "off")
		s.start(0, "train -- work 1s 0")
		s.wantRun("train", 1, model.PhaseSucceeded, 1)
		s.CutOff(s.worker)
		s.Await("unreachable", "admin", "node", "ls")
		s.Berth("admin", "node", "uncordon", s.Hosts[0].Name)
		submit(s.User, "eval", "--after", "train", "--", "work", "1s", "0")
		time.Sleep(8 * time.Minute)
		s.Await("results of train are on unreachable node", "get", "eval")
		s.reconnect()
		s.wantRun("eval", 2, model.PhaseSucceeded, 1)
	})
}
