package simrack

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"berth/cluster/notify/send"
	"berth/runtime"
	"berth/test/support/tier"
)

// inbox collects the notifications that a cluster sends.
type inbox struct {
	mu    sync.Mutex
	lines []string
}

func (i *inbox) receive(_ context.Context, m send.Message) error {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.lines = append(i.lines, m.Title+": "+m.Text)
	return nil
}

// take waits for notifications that are on their way, and returns all that have arrived since the last call.
func (i *inbox) take() string {
	time.Sleep(20 * time.Second)

	i.mu.Lock()
	defer i.mu.Unlock()
	text := strings.Join(i.lines, "\n")
	i.lines = nil
	return text
}

// sharedService is anna's service qwen, which has one GPU. bob calls it.
type sharedService struct {
	*modelServers
	anna, bob *User
	inbox     inbox // anna's
}

// withSharedService runs the service on the last host of a rack.
func withSharedService(t *testing.T, c Config, flags string, test func(*testing.T, *sharedService)) {
	s := &sharedService{}
	c.GPUs = 1
	c.Notify = s.inbox.receive
	withModelServers(t, c, func(t *testing.T, m *modelServers) {
		s.modelServers = m
		s.anna = m.Hosts[0].AddMember("anna")
		s.bob = m.Hosts[0].AddMember("bob")
		s.anna.do("notify add https://chat.example.org/anna")

		node := m.Hosts[len(m.Hosts)-1].Name
		upService(s.anna, "qwen", strings.Fields("--gpus 1 --access web=members --on "+node+" "+flags)...)
		s.inbox.take()
		test(t, s)
	})
}

// crash makes the server exit with code 0 in the middle of a request.
func (s *sharedService) crash() {
	s.t.Helper()
	wantResponse(s.t, s.bob.ask("qwen", "crash"), `^502.*X-Should-Retry: false`)
}

// wantAnswer sends a request, and checks the response and that it took between atLeast and atMost.
func (s *sharedService) wantAnswer(pattern string, atLeast, atMost time.Duration) {
	s.t.Helper()
	started := time.Now()
	wantResponse(s.t, s.bob.ask("qwen", ""), pattern)
	if took := time.Since(started).Round(time.Second); took < atLeast || took > atMost {
		s.t.Errorf("the response took %s, want %s to %s", took, atLeast, atMost)
	}
}

// wantDown checks that a member's berth status and the metrics name the service.
func (s *sharedService) wantDown(reason, text string) {
	s.t.Helper()
	s.bob.Await(`service anna/qwen is `+text, "status")
	wantResponse(s.t, scrapeMetrics(s.Hosts[0]), `berth_service_down\{owner="anna",reason="`+reason+`",service="qwen",`)
}

func (s *sharedService) wantNotDown() {
	s.t.Helper()
	status, _ := s.bob.TryBerth(s.t.Context(), "status")
	if strings.Contains(status, "qwen is") || strings.Contains(scrapeMetrics(s.Hosts[0]), "berth_service_down{") {
		s.t.Errorf("the service counts as down:\n%s", status)
	}
}

func TestCrashedServiceWakes(t *testing.T) {
	tier.Gate(t)
	withSharedService(t, Config{Servers: 1}, "", func(t *testing.T, s *sharedService) {
		s.crash()
		s.anna.Await(`SLEEPING.*crashed: exit code 0 .*the next request starts it again`, "get", "qwen")
		wantResponse(t, s.inbox.take(), `^[^\n]*service qwen failed: .*exit code 0\..*The next request starts it again[^\n]*$`)
		s.wantNotDown()
		s.wantAnswer(`^200`, serverLoadTime, serverLoadTime+2*time.Second) // the backoff is over by now

		// The backoff doubles, and callers wait it out. However often they crash the service, they can't turn it off.
		for _, backoff := range []time.Duration{10 * time.Second, 20 * time.Second, 40 * time.Second, 80 * time.Second} {
			s.crash()
			s.wantAnswer(`^200`, backoff+serverLoadTime, backoff+serverLoadTime+3*time.Second)
		}
		wantResponse(t, s.inbox.take(), `^$`)

		s.crash()
		s.wantAnswer(`^503.*Retry-After.*service qwen keeps crashing, and restarts in`, 0, 3*time.Second)
		s.wantDown("crash_loop", `crashing repeatedly`)
		wantResponse(t, s.inbox.take(), `service qwen is refusing requests: .*crashing repeatedly.*berth logs anna/qwen`)
		time.Sleep(time.Minute)
		s.wantAnswer(`^200`, 0, 2*time.Minute)
		s.wantNotDown()

		// A run that lasts starts the count over.
		wantResponse(t, s.bob.ask("qwen", "takes=10m"), `^200`)
		s.crash()
		s.wantAnswer(`^200`, 5*time.Second+serverLoadTime, 8*time.Second+serverLoadTime)
	})
}

func TestServiceStaysOffAfterThreeFailedStarts(t *testing.T) {
	tier.Gate(t)
	withSharedService(t, Config{Servers: 1}, "", func(t *testing.T, s *sharedService) {
		awaitSleep(s.anna, "qwen")
		s.failedStarts.Store(2)
		s.wantAnswer(`^200`, 3*serverLoadTime+100*time.Second, 3*time.Minute)

		awaitSleep(s.anna, "qwen")
		s.inbox.take()
		s.failedStarts.Store(3)
		s.wantAnswer(`^409.*X-Should-Retry: false.*off after a failure.*anna`, 3*serverLoadTime+100*time.Second, 3*time.Minute)
		s.wantAnswer(`^409`, 0, time.Second)
		s.wantDown("failed", `off after a failure`)
		s.anna.Await(`FAILED.*3 starts in a row failed`, "get", "qwen")
		wantResponse(t, s.inbox.take(), `^[^\n]*starts it again[^\n]*\n[^\n]*refuses requests until you start it again[^\n]*$`)

		s.anna.do("start qwen --wait")
		s.wantAnswer(`^200`, 0, time.Second)
		s.wantNotDown()
	})
}

func TestServiceThatNeverWorkedStaysOff(t *testing.T) {
	tier.Gate(t)
	withModelServers(t, Config{Servers: 1}, func(t *testing.T, m *modelServers) {
		anna := m.Hosts[0].AddMember("anna")
		out, err := anna.TryBerth(t.Context(), "up", "typo", "--serve", "8000", "--image", Image, "--", "sleep", "1")
		if err == nil {
			t.Errorf("berth up succeeded:\n%s", out)
		}
		anna.Await(`FAILED.*exit code 0 .*a service must keep running`, "get", "typo")
	})
}

func TestServiceFollowsItsRestartPolicy(t *testing.T) {
	tier.Gate(t)
	withSharedService(t, Config{Servers: 1}, "--restart on-failure:2", func(t *testing.T, s *sharedService) {
		s.crash()
		time.Sleep(30 * time.Second)
		s.anna.AwaitRunning("qwen", 2) // without a request

		s.crash()
		s.wantAnswer(`^200`, 10*time.Second+serverLoadTime, 13*time.Second+serverLoadTime)
		s.crash()
		s.wantAnswer(`^409.*off after a failure`, 0, 2*time.Second)

		s.anna.do("set qwen --restart never")
		s.anna.do("start qwen --wait")
		s.crash()
		s.wantAnswer(`^409.*off after a failure`, 0, 2*time.Second)
	})
}

func TestOwnerHearsOfAHungServer(t *testing.T) {
	tier.Gate(t)
	withSharedService(t, Config{Servers: 1}, "--idle-timeout 0", func(t *testing.T, s *sharedService) {
		// A long request is no problem while the health path answers.
		wantResponse(t, s.bob.ask("qwen", "takes=15m"), `^200`)
		wantResponse(t, s.inbox.take(), `^$`)

		s.hung.Store(true)
		time.Sleep(7 * time.Minute)
		s.wantDown("unresponsive", `not responding`)
		time.Sleep(30 * time.Minute)
		wantResponse(t, s.inbox.take(), `^[^\n]*service qwen isn't responding: .*berth restart qwen$`)
		s.anna.AwaitRunning("qwen", 1)

		s.hung.Store(false)
		time.Sleep(3 * time.Minute)
		s.wantNotDown()
	})
}

// Ollama survives when its model runner runs out of memory, which then happens with every request.
func TestRepeatedOOMKillsAreAnnouncedOnce(t *testing.T) {
	tier.Gate(t)
	withSharedService(t, Config{Servers: 1}, "--idle-timeout 0", func(t *testing.T, s *sharedService) {
		run, node := s.anna.AwaitRunning("qwen", 1)
		for kills := range int64(10) {
			node.Containers.SetPressure(run.ID, runtime.ResourcePressure{OOMKills: kills + 1})
			time.Sleep(time.Minute)
		}
		s.anna.Await(`10 killed so far`, "get", "qwen")
		wantResponse(t, s.inbox.take(), `^[^\n]*ran out of memory[^\n]*$`)
	})
}

func TestOwnerHearsOfRefusals(t *testing.T) {
	tier.Gate(t)
	withSharedService(t, Config{Servers: 1}, "", func(t *testing.T, s *sharedService) {
		root := s.Hosts[0]
		awaitSleep(s.anna, "qwen")
		submit(s.bob, "train", "--gpus", "1", "--", "train")
		s.bob.AwaitRunning("train", 1)
		for range 3 {
			s.wantAnswer(`^503.*queued`, 0, 2*time.Second)
		}
		s.wantDown("queued", `queued \(waiting for GPU\)`)
		wantResponse(t, s.inbox.take(), `^[^\n]*qwen is refusing requests: .*queued.*--priority.*--idle-timeout 0$`)

		s.bob.do("stop train")
		s.anna.AwaitRunning("qwen", 2)
		s.wantNotDown()

		awaitSleep(s.anna, "qwen")
		time.Sleep(5 * time.Minute)
		root.do("admin price set gpu a100 600")
		root.do("workspace set default --daily-budget 1")
		s.wantDown("start_denied", `unable to wake: .*budget`)
		s.wantAnswer(`^409.*budget`, 0, time.Second)
		wantResponse(t, s.inbox.take(), `qwen is refusing requests: .*unable to wake: .*budget`)

		s.anna.do("stop qwen")
		s.wantNotDown()
	})
}

func TestServiceWakingOnALostNode(t *testing.T) {
	tier.Gate(t)
	withSharedService(t, Config{Servers: 1, Workers: 1}, "", func(t *testing.T, s *sharedService) {
		const refusal = `^503.*service qwen is on node host-2, which is unreachable`
		awaitSleep(s.anna, "qwen")

		var waking sync.WaitGroup
		waking.Go(func() { s.wantAnswer(refusal, 0, 90*time.Second) })
		time.Sleep(serverLoadTime / 2)
		s.PowerOff(s.Hosts[1])
		waking.Wait()

		s.wantAnswer(refusal, 0, 31*time.Second)
		s.wantDown("node_unreachable", `on node host-2, which is unreachable`)
		wantResponse(t, s.inbox.take(), `qwen is refusing requests: .*host-2`)

		s.Hosts[1].Start()
		s.wantAnswer(`^200`, 0, time.Minute)
	})
}
