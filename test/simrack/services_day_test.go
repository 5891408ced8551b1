package simrack

import (
	"bufio"
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"berth/internal/retry"
	"berth/model"
	"berth/runtime"
	"berth/test/support/tier"
)

// serviceDay is a team's day with one model server. Callers keep sending requests while one thing after another breaks,
// and nobody runs a berth command to help.
type serviceDay struct {
	*Rack
	anna  *User
	inbox inbox

	engine       atomic.Pointer[engine] // of the server that started last
	failedStarts atomic.Int32           // how many of the next starts fail
	deliveredAt  sync.Map               // when the server received each request, by its ID

	faults []faultWindow
}

// engine is the state of one server process.
type engine struct {
	exit   func()
	frozen atomic.Bool // requests hang, but /health still works
	dead   atomic.Bool // everything gets an error
}

// faultWindow is a fault, and the time in which requests may fail because of it.
type faultWindow struct {
	serviceFault
	from, until time.Time
}

type serviceFault struct {
	name string
	// lasts is the longest that berth may take to heal the service.
	lasts time.Duration
	// excuses matches the responses that are true during the fault.
	excuses string
	inject  func(*serviceDay, *Host)
}

const (
	answerLost  = `^502.*received the request|unexpected EOF`
	gatewayGone = `^50[23].*(restarting|shutting down)|EOF|refused|reset|closed`
	nodeGone    = `^503.*(unreachable|reach|queued|restarting|shutting down|connected)|` + answerLost
)

// dayFaults are injected while the service is running on node.
var dayFaults = []serviceFault{
	{"crash", time.Second, answerLost, func(d *serviceDay, _ *Host) { d.engine.Load().exit() }},
	{"frozen worker", 5*time.Minute + time.Second, answerLost, func(d *serviceDay, _ *Host) {
		e := d.engine.Load()
		e.frozen.Store(true)
		time.Sleep(5 * time.Minute) // as long as vLLM takes to notice
		e.exit()
	}},
	{"dead engine", 11 * time.Minute, `^503.*engine is dead|` + answerLost, func(d *serviceDay, _ *Host) {
		d.engine.Load().dead.Store(true)
	}},
	{"crash and two failed starts", time.Second, answerLost, func(d *serviceDay, _ *Host) {
		d.failedStarts.Store(2)
		d.engine.Load().exit()
	}},
	{"restart of the gateway", time.Minute, gatewayGone, func(d *serviceDay, _ *Host) {
		d.Hosts[0].Stop()
		d.Hosts[0].Start()
	}},
	{"restart of the node's berthd", time.Minute, answerLost, func(_ *serviceDay, node *Host) {
		node.Stop()
		node.Start()
	}},
	{"killed gateway", time.Minute, gatewayGone, func(d *serviceDay, _ *Host) {
		d.Kill(d.Hosts[0])
		d.Hosts[0].Start()
	}},
	{"lost node", 8 * time.Minute, nodeGone, func(d *serviceDay, node *Host) {
		d.PowerOff(node)
		time.Sleep(20 * time.Minute)
		node.Start()
	}},
}

func (d *serviceDay) serve(ctx context.Context, spec runtime.Spec) int {
	ctx, exit := context.WithCancel(ctx)
	defer exit()

	retry.Sleep(ctx, serverLoadTime, nil)
	if d.failedStarts.Load() > 0 {
		d.failedStarts.Add(-1)
		return 1
	}

	e := &engine{exit: exit}
	d.engine.Store(e)
	for _, h := range d.Hosts {
		defer h.Networks.Serve(spec.ID, 8000, func(conn net.Conn) { d.respond(ctx, e, conn) })()
	}
	<-ctx.Done()
	return 0
}

func (d *serviceDay) respond(ctx context.Context, e *engine, conn net.Conn) {
	defer conn.Close()
	r, err := http.ReadRequest(bufio.NewReader(conn))
	if err != nil {
		return
	}

	if id := r.URL.Query().Get("id"); id != "" {
		if _, repeated := d.deliveredAt.LoadOrStore(id, time.Now()); repeated {
			d.t.Errorf("request %s arrived twice", id)
		}

		takes, _ := time.ParseDuration(r.URL.Query().Get("takes"))
		if !e.dead.Load() {
			retry.Sleep(ctx, takes, nil)
		}
		if e.frozen.Load() {
			<-ctx.Done()
		}
	}

	switch {
	case ctx.Err() != nil:
	case e.dead.Load():
		fmt.Fprint(conn, "HTTP/1.1 503 Service Unavailable\r\nContent-Length: 14\r\n\r\nengine is dead")
	default:
		fmt.Fprint(conn, "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok")
	}
}

// exchange is one request and its outcome.
type exchange struct {
	id          string
	sent, ended time.Time
	takes       time.Duration // how long the server works on it
	response    string
}

// call sends requests until ctx ends. Each caller takes a break at the same time, so that the service sleeps.
func (d *serviceDay) call(ctx context.Context, caller *User, name int) (exchanges []exchange) {
	for retry.Sleep(ctx, rand.N(time.Minute), nil) {
		if isBreak := time.Now().Minute() >= 40; isBreak {
			continue
		}

		e := exchange{id: fmt.Sprint(name, "-", len(exchanges)), sent: time.Now(), takes: rand.N(20 * time.Second)}
		if rand.N(100) == 0 {
			e.takes = 12 * time.Minute // longer than any of berth's own time limits
		}
		e.response = caller.ask("qwen", fmt.Sprintf("id=%s&takes=%s", e.id, e.takes))
		e.ended = time.Now()
		exchanges = append(exchanges, e)
	}
	return exchanges
}

// provoke injects a fault at ten past each hour.
func (d *serviceDay) provoke(f serviceFault) {
	time.Sleep(time.Until(time.Now().Truncate(time.Hour).Add(70 * time.Minute)))

	run, err := d.anna.LatestRun(d.t.Context(), "qwen")
	d.Must(err)
	_, node := d.anna.AwaitRunning("qwen", run.Attempt)

	d.faults = append(d.faults, faultWindow{serviceFault: f, from: time.Now(), until: time.Now().Add(f.lasts)})
	f.inject(d, node)
}

// check returns "answered", or the name of the fault that explains why the request failed.
func (d *serviceDay) check(e exchange) (outcome string, held time.Duration) {
	held = e.ended.Sub(e.sent)
	if at, delivered := d.deliveredAt.Load(e.id); delivered {
		held = at.(time.Time).Sub(e.sent)
	}
	if held > model.MaxServiceHold {
		d.t.Errorf("request %s was held for %s", e.id, held)
	}

	if strings.HasPrefix(e.response, "200") && strings.HasSuffix(e.response, "ok\n<nil>") {
		return "answered", held
	}

	at := slices.IndexFunc(d.faults, func(i faultWindow) bool { return e.sent.Before(i.until) && !e.ended.Before(i.from) })
	if at < 0 {
		d.t.Errorf("request %s failed from %s to %s, when nothing was wrong:\n%s", e.id, e.sent, e.ended, e.response)
		return "unexplained", held
	}

	cause := d.faults[at]
	if !regexp.MustCompile("(?s)" + cause.excuses).MatchString(e.response) {
		d.t.Errorf("request %s got an error that doesn't fit the fault %q:\n%s", e.id, cause.name, e.response)
	}
	if late := e.ended.Sub(cause.until); late > time.Minute {
		d.t.Errorf("request %s failed %s after the fault %q", e.id, late, cause.name)
	}
	return cause.name, held
}

func TestDayOfAService(t *testing.T) {
	tier.Full(t, "services")
	d := &serviceDay{}
	config := Config{Servers: 1, Workers: 2, GPUs: 1, Programs: map[string]Program{"serve": d.serve}, Notify: d.inbox.receive}

	Run(t, config, func(t *testing.T, r *Rack) {
		d.Rack = r
		root := r.Hosts[0]
		cordon(root, root)
		root.do("admin cluster set --bucket " + BucketURL)
		d.anna = root.AddMember("anna")
		d.anna.do("notify add https://chat.example.org/anna")
		upService(d.anna, "qwen", "--gpus", "1", "--access", "web=members", "--restart", "on-unreachable:5m")

		ctx, endDay := context.WithCancel(t.Context())
		defer endDay()
		results := make([][]exchange, 4)
		var callers sync.WaitGroup
		for i := range results {
			caller := root.AddMember(fmt.Sprint("caller", i))
			callers.Go(func() { results[i] = d.call(ctx, caller, i) })
		}

		for hour := range 24 {
			d.provoke(dayFaults[hour%len(dayFaults)])
		}
		time.Sleep(10 * time.Minute)
		endDay()
		callers.Wait()

		outcomes := map[string]int{}
		var longestHold time.Duration
		var longAnswers int
		for _, e := range slices.Concat(results...) {
			outcome, held := d.check(e)
			outcomes[outcome]++
			longestHold = max(longestHold, held)
			if outcome == "answered" && e.takes > 10*time.Minute {
				longAnswers++
			}
		}
		t.Logf("outcomes: %v; longest hold: %s; answers after 12 minutes: %d", outcomes, longestHold, longAnswers)
		if longAnswers == 0 {
			t.Error("no long request was answered")
		}

		notifications := d.inbox.take()
		for _, want := range []string{`qwen failed: .*exit code 0`, `qwen failed: .*unhealthy`, `refusing requests: .*unreachable`, `backup`} {
			wantResponse(t, notifications, want)
		}
	})
}
