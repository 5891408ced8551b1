package simrack

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"berth/cluster/notify/send"
	"berth/gpu"
	"berth/internal/retry"
	"berth/runtime"
	"berth/test/support/tier"
)

const serverLoadTime = 20 * time.Second

// modelServers is a rack with the program "serve": an HTTP server on port 8000 that echoes requests. It takes
// serverLoadTime to start, and drops its connections when it's stopped. Query parameters control the response.
type modelServers struct {
	*Rack
	seen sync.Map // by the query parameter id
	// failedStarts is how many of the next starts fail while the server loads.
	failedStarts atomic.Int32
	// hung makes the servers leave new requests unanswered, including health checks.
	hung atomic.Bool
}

func withModelServers(t *testing.T, c Config, test func(*testing.T, *modelServers)) {
	m := &modelServers{}
	c.Programs = map[string]Program{"serve": m.serve}
	Run(t, c, func(t *testing.T, r *Rack) {
		m.Rack = r
		test(t, m)
	})
}

func (m *modelServers) serve(ctx context.Context, spec runtime.Spec) int {
	ctx, crash := context.WithCancel(ctx)
	defer crash()
	retry.Sleep(ctx, serverLoadTime, nil)
	if m.failedStarts.Load() > 0 {
		m.failedStarts.Add(-1)
		return 1
	}

	for _, h := range m.Hosts {
		defer h.Networks.Serve(spec.ID, 8000, func(conn net.Conn) { m.respond(ctx, conn, crash) })()
	}
	<-ctx.Done()
	return 0 // like vLLM, even if its engine died
}

func (m *modelServers) respond(ctx context.Context, conn net.Conn, crash func()) {
	defer conn.Close()
	r, err := http.ReadRequest(bufio.NewReader(conn))
	if err != nil {
		return
	}
	if m.hung.Load() {
		<-ctx.Done()
		return
	}

	echo, _ := httputil.DumpRequest(r, true)
	q := r.URL.Query()
	if _, isRepeat := m.seen.LoadOrStore(q.Get("id"), true); isRepeat && q.Has("id") {
		m.t.Errorf("request %s arrived twice", q.Get("id"))
	}
	if q.Has("crash") {
		crash()
	}
	takes, _ := time.ParseDuration(q.Get("takes"))
	if retry.Sleep(ctx, takes, nil); ctx.Err() == nil {
		fmt.Fprintf(conn, "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: %d\r\n%s\r\n\r\n%s", len(echo), cmp.Or(q.Get("header"), "Server: test"), echo)
	}
}

func upService(u *User, name string, flags ...string) string {
	return u.Berth(slices.Concat([]string{"up", name, "--serve", "8000", "--models", "lab/" + name, "--image", Image, "--idle-timeout", "5m"}, flags, []string{"--", "serve"})...)
}

// call returns the whole response to a request such as "GET /path" or "GET host/path". headers are names and values.
func (u *User) call(request, body string, headers ...string) string {
	method, target, _ := strings.Cut(request, " ")
	if strings.HasPrefix(target, "/") {
		target = "localhost" + target
	}
	r, _ := http.NewRequestWithContext(u.rack.t.Context(), method, "http://"+target, strings.NewReader(body))
	r.Header.Set("Authorization", "Bearer "+u.options.Token)
	for pair := range slices.Chunk(headers, 2) {
		r.Header.Set(pair[0], pair[1])
	}
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) { return u.options.DialSocket(ctx) }
	res, err := (&http.Transport{DialContext: dial, DisableKeepAlives: true}).RoundTrip(r)
	if err != nil {
		return err.Error()
	}
	defer res.Body.Close()
	text, err := httputil.DumpResponse(res, true)
	return fmt.Sprintf("%s\n%v", bytes.TrimPrefix(text, []byte("HTTP/1.1 ")), err)
}

func (u *User) ask(name, query string) string {
	return u.call("POST /models/v1/chat/completions?"+query, `{"model": "lab/`+name+`"}`)
}

func wantResponse(t *testing.T, got, pattern string) {
	t.Helper()
	if !regexp.MustCompile("(?s)" + pattern).MatchString(got) {
		t.Errorf("want %s, got:\n%.2000s", pattern, got)
	}
}

func awaitSleep(u *User, name string) {
	u.rack.t.Helper()
	time.Sleep(5 * time.Minute)
	u.Await(name+` \w+ SLEEPING`, "ps")
}

func TestServiceSleepsAndWakes(t *testing.T) {
	tier.Gate(t)
	notify := func(_ context.Context, m send.Message) error {
		if text := fmt.Sprintf("%+v", m); strings.Contains(text, "qwen") {
			t.Errorf("sleep sent a notification: %s", text)
		}
		return nil
	}
	withModelServers(t, Config{Servers: 1, GPUs: 1, Notify: notify}, func(t *testing.T, m *modelServers) {
		h := m.Hosts[0]
		anna, bob := h.AddMember("anna"), h.AddMember("bob")
		anna.Berth("notify", "add", "https://chat.example.org/anna")
		wantResponse(t, upService(anna, "qwen", "--gpus", "1", "--access", "web=members"), `qwen is running.*/services/qwen.*/models/v1`)
		submit(bob, "sweep", "--gpus", "1", "--priority", "-10", "--preemptible", "--", "train")
		run, _ := anna.AwaitRunning("qwen", 1)
		h.Containers.SetCores(run.ID, 1)

		// A busy GPU and an open request are work.
		h.Driver.SetSamples(gpu.Sample{UUID: h.GPUs[0], Values: map[gpu.Quantity]float64{gpu.Utilization: 0.9}})
		time.Sleep(6 * time.Minute)
		h.Driver.SetSamples(gpu.Sample{UUID: h.GPUs[0], At: time.Now(), Values: map[gpu.Quantity]float64{gpu.Utilization: 0}})
		wantResponse(t, bob.ask("qwen", "takes=6m"), `^200`)
		anna.AwaitRunning("qwen", 1)

		// Polls and a spinning core aren't.
		for waited := time.Duration(0); waited < 6*time.Minute; waited += 15 * time.Second {
			status := map[bool]string{true: `^200`, false: `^(200|503)`}[waited < 5*time.Minute]
			if waited > 5*time.Minute+15*time.Second {
				status = `^503.*sleeping`
			}
			wantResponse(t, bob.call("GET /services/qwen/metrics", ""), status)
			wantResponse(t, bob.call("GET qwen.localhost/state", "", "Sec-Fetch-Site", "same-origin", "Sec-Fetch-Mode", "cors"), status)
			wantResponse(t, bob.call("GET qwen.localhost/v1/models", ""), `^200`)
			wantResponse(t, bob.call("GET qwen.localhost/api/tags", ""), `^200`)
			wantResponse(t, bob.call("POST /services/qwen/mcp", `{"jsonrpc":"2.0","id":1,"method":"ping"}`), status)
			wantResponse(t, bob.call("GET /models/v1/models", ""), `^200.*"id":"lab/qwen"`)
			time.Sleep(15 * time.Second)
		}
		anna.Await(`SLEEPING.*the last start took 20`, "get", "qwen")
		bob.AwaitRunning("sweep", 1)

		var burst sync.WaitGroup
		for i := range 500 {
			burst.Go(func() {
				wantResponse(t, bob.ask("qwen", fmt.Sprint("takes=5s&id=", i)), `^200.*POST /v1/chat/completions`)
			})
		}
		burst.Wait()
		if run, _ = anna.AwaitRunning("qwen", 2); run.User != "anna" {
			t.Errorf("%s pays for anna's service", run.User)
		}
		anna.Await(`woken by a request from bob`, "events")
		wantResponse(t, h.call("GET /metrics", ""),
			`hold_seconds_bucket{le="10"} 0\n.*hold_seconds_count 500\n.*result="delivered"} 501\n.*result="refused"} \d+\n#.*berth_service_wakes_total 1\n`)
		awaitSleep(anna, "qwen")
		bob.AwaitRunning("sweep", 2)

		anna.Berth("stop", "qwen")
		wantResponse(t, bob.ask("qwen", ""), `^409.*X-Should-Retry: false.*"message":"service qwen is stopped`)
		anna.Await(`STOPPED.*requested by anna`, "get", "qwen")
	})
}

func TestServiceThatCannotStart(t *testing.T) {
	tier.Gate(t)
	withModelServers(t, Config{Servers: 1, GPUs: 1}, func(t *testing.T, m *modelServers) {
		root := m.Hosts[0]
		anna, bob := root.AddMember("anna"), root.AddMember("bob")
		wantRefusal := func(pattern string) {
			t.Helper()
			began := time.Now()
			wantResponse(t, bob.ask("qwen", ""), `X-Should-Retry: false.*"error":.*"message":"[^"]*`+pattern)
			if waited := time.Since(began); waited > 2*time.Second {
				t.Errorf("the refusal took %s", waited)
			}
		}
		root.Berth("admin", "price", "set", "gpu", "a100", "60") // $1 a minute
		root.Berth("workspace", "set", "default", "--daily-budget", "12")
		upService(anna, "qwen", "--gpus", "1", "--access", "web=members")
		for range 15 {
			bob.ask("qwen", "")
			time.Sleep(time.Minute)
		}
		wantRefusal(`can't start service qwen: .*budget`)
		if inst, err := anna.client.Instances.Get(t.Context(), "qwen"); err != nil || inst.Cost > 12e6 || !inst.IsSleeping() {
			t.Errorf("want a sleeping service that cost at most $12: %+v, %v", inst, err)
		}

		root.Berth("workspace", "set", "default", "--daily-budget", "5000")
		submit(bob, "train", "--gpus", "1", "--", "train")
		bob.AwaitRunning("train", 1)
		wantRefusal(`queued .*start time is unknown`)
		bob.Berth("stop", "train")
		wantResponse(t, bob.ask("qwen", ""), `^200`)

		var open sync.WaitGroup // a restart finishes open requests and holds new ones
		open.Go(func() { wantResponse(t, bob.ask("qwen", "takes=30s"), `^200`) })
		time.Sleep(time.Second)
		anna.Berth("restart", "qwen")
		wantResponse(t, bob.ask("qwen", ""), `^200`)
		open.Wait()
	})
}

func TestServiceAccess(t *testing.T) {
	tier.Gate(t)
	withModelServers(t, Config{Servers: 1}, func(t *testing.T, m *modelServers) {
		h := m.Hosts[0]
		anna, bob := h.AddMember("anna"), h.AddMember("bob")
		upService(anna, "qwen", "--access", "web=members", "-p", "8888")
		upService(anna, "private")
		anna.Berth("up", "nb", "--image", Image, "-p", "8000", "--access", "web=members", "--", "serve")
		h.Berth("member", "set", "bob", "--role", "admin")
		key := bob.Berth("key", "create", "--services-only")
		editor, reader := h.newUser(apiPort, key), h.newUser(apiPort, bob.Berth("key", "create", "--read-only"))
		const form = "--x\r\nContent-Disposition: form-data; name=\"file\"\r\n\r\nRIFF\r\n--x\r\nContent-Disposition: form-data; name=\"model\"\r\n\r\nlab/qwen\r\n--x--\r\n"
		withHeader := func(header string) string {
			return editor.call("GET /w/default/services/qwen/?header="+url.QueryEscape(header), "")
		}
		for _, c := range []struct{ got, want string }{
			{editor.call("PUT /services/qwen/a%2Fb//c?x=1;2", "data", "Api-Key", key), `^200.*Policy: sandbox.*PUT /a%2Fb//c\?x=1;2 .*data`},
			{editor.call("GET /services/qwen", "", "Authorization", "Basic "+base64.StdEncoding.EncodeToString([]byte("bob:"+key))), `^200`},
			{editor.call("GET qwen.localhost/", "", "X-Api-Key", key, "Authorization", "Bearer own"), `^200.*Bearer own`},
			{editor.call("POST /models/v1/audio/transcriptions", form, "Content-Type", "multipart/form-data; boundary=x"), `^200.*boundary=x.*RIFF`},
			{editor.call("GET /models/v1/models/lab/qwen", ""), `^200.*"owned_by":"anna"`},
			{editor.call("POST /models/v1/embeddings", strings.Repeat(" ", 32<<20+1)), `^413.*"message":"request body too large`},
			{editor.call("POST /models/v1/embeddings", "{}"), `^400`},
			{editor.ask("private", ""), `^404.*available to you: lab/qwen\)`},
			{editor.call("GET /services/nb/", ""), `^404`},
			{editor.call("GET nb.localhost/", ""), `^404`},
			{editor.call("GET private.localhost/", ""), `^404`},
			{editor.call("GET 8888--qwen.localhost/", ""), `^404`},
			{editor.call("GET /berth/v1/instances", ""), `^403.*can only call services`},
			{editor.call("GET /services/../berth/v1/instances", ""), `^404`},
			{editor.call("GET /models/v1/models", "", "Authorization", ""), `^401.*"message"`},
			{reader.call("GET /services/qwen/", ""), `^403`},
			{bob.ask("private", ""), `^404`},
			{bob.call("GET private.localhost/", ""), `^200`},
			{reader.call("GET qwen.localhost/", ""), `^404`},
			{editor.call("POST /v1/chat/completions", "{}"), `^404.*"message":.*/models/v1`},
			{editor.call("POST /models/v1/embeddings", "x", "Content-Encoding", "gzip"), `^415`},
			{editor.call("OPTIONS /models/v1/embeddings", "", "Authorization", "", "Access-Control-Request-Method", "POST"), `^204.*Allow-Origin: \*`},
			{withHeader("Set-Cookie: a=b"), `^200`},
			{withHeader("Location: /%2e%2e/%2e%2e/berth/v1/keys"), `Location: /w/default/services/qwen/berth/v1/keys\r`},
			{withHeader("Location: http://localhost:8000/docs/"), `Location: /w/default/services/qwen/docs/\r`},
			{withHeader("Location: //example.org/"), `^502`},
			{editor.call("GET qwen.localhost/?header=Location://example.org", "", "X-Api-Key", key), `^502`},
		} {
			if wantResponse(t, c.got, c.want); strings.Contains(c.got, key) || strings.Contains(c.got, "Set-Cookie:") || strings.Contains(c.got, "Basic") {
				t.Errorf("a key or a cookie got through:\n%s", c.got)
			}
		}
		for command, want := range map[string]string{
			"set qwen --access web=public":              "can't be public",
			"set qwen --access port:8888=public":        "can't be public",
			"set private --models lab/a,lab/qwen":       "already served by qwen",
			"set nb --models a":                         "only a service",
			"run --serve 80 --image " + Image + " -- x": "a job can't be a service",
			"up dev -p 8000 --image " + Image:           "Port 8000 isn't listening yet",
		} {
			got, _ := anna.TryBerth(t.Context(), strings.Fields(command)...)
			wantResponse(t, got, want)
		}
	})
}

func TestServiceCannotBeAbusedByAColleague(t *testing.T) {
	tier.Gate(t)
	withModelServers(t, Config{Servers: 1}, func(t *testing.T, m *modelServers) {
		root := m.Hosts[0]
		anna, eve := root.AddMember("anna"), root.AddMember("eve")
		upService(anna, "qwen", "--access", "web=members")
		upService(eve, "evil", "--access", "web=members")
		anna.do("rm qwen")
		eve.wantRefusals("set evil --models lab/qwen", "reserved until")
		eve.do("set evil --name qwen")
		wantResponse(t, anna.call("GET /services/qwen/", ""), `^404`)
		wantResponse(t, anna.call("GET qwen.localhost/", ""), `^404`)

		upService(anna, "qwen", "--access", "web=members")
		wantResponse(t, eve.ask("qwen", ""), `^200`)
		root.do("workspace block eve")
		wantResponse(t, eve.ask("qwen", ""), `^404`)
		wantResponse(t, eve.call("GET qwen.localhost/", ""), `^404`)
		anna.do("set qwen --models other")
		root.do("set eve/qwen --models lab/qwen")
	})
}

func TestServiceSleepsDespiteASilentSubscription(t *testing.T) {
	tier.Gate(t)
	withModelServers(t, Config{Servers: 1}, func(t *testing.T, m *modelServers) {
		anna := m.Hosts[0].AddMember("anna")
		upService(anna, "mcp")
		wantResponse(t, anna.call("GET /services/mcp/sse?takes=7m", "", "Accept", "text/event-stream"), `^502`)
		wantResponse(t, anna.call("GET /services/mcp/sse", "", "Accept", "text/event-stream", "Last-Event-Id", "1"), `^503`)
		wantResponse(t, anna.call("GET /services/mcp/sse", "", "Accept", "text/event-stream"), `^200`)
	})
}

func TestInsideCannotExhaustItsWorker(t *testing.T) {
	tier.Gate(t)
	withModelServers(t, Config{Servers: 1, Workers: 1}, func(t *testing.T, m *modelServers) {
		anna, eve := m.Hosts[0].AddMember("anna"), m.Hosts[0].AddMember("eve")
		upService(eve, "slow", "--on", m.Hosts[0].Name)
		dev, hog := upWithAPI(anna, "dev", "--on", m.Hosts[1].Name), upWithAPI(eve, "hog", "--on", m.Hosts[1].Name)
		var requests sync.WaitGroup
		for range 512 {
			requests.Go(func() { wantResponse(t, hog.ask("slow", "takes=5s"), `^200`) })
		}
		time.Sleep(2 * time.Second)
		wantResponse(t, dev.call("GET /berth/v1/me", ""), `^200`)
		requests.Wait()
	})
}

func TestPollsDoNotKeepANotebookAwake(t *testing.T) {
	tier.Gate(t)
	withModelServers(t, Config{Servers: 1, GPUs: 1}, func(t *testing.T, m *modelServers) {
		h := m.Hosts[0]
		anna := h.AddMember("anna")
		anna.Berth("up", "nb", "--image", Image, "-p", "8000", "--gpus", "1", "--idle-timeout", "5m", "--", "serve")
		run, _ := anna.AwaitRunning("nb", 1)
		h.Containers.SetCores(run.ID, 0)
		h.Driver.SetSamples(gpu.Sample{UUID: h.GPUs[0], At: time.Now(), Values: map[gpu.Quantity]float64{gpu.Utilization: 0}})
		cookie := strings.Repeat("x", 600)
		for _, method := range []string{"PUT", "GET"} {
			anna.AwaitRunning("nb", 1)
			for range 14 {
				time.Sleep(30 * time.Second)
				anna.call(method+" nb.localhost/api/kernels", "", "Sec-Fetch-Site", "same-origin", "Cookie", cookie)
				if conn, err := anna.client.Forward(t.Context(), "nb", 8000); err == nil {
					fmt.Fprintf(conn, "GET /metrics HTTP/1.1\r\nHost: nb\r\nCookie: %s\r\n\r\n", cookie)
					_, _ = io.ReadAll(conn)
					conn.Close()
				}
			}
		}
		wantResponse(t, anna.call("GET nb.localhost/", ""), `^409.*"message":"instance nb is stopped`)
	})
}

// Two models share one GPU. Each round sends requests close to the moment when one of them stops.
func TestNoRequestIsLostOrRepeated(t *testing.T) {
	tier.Full(t, "hosts")
	withModelServers(t, Config{Servers: 3, Workers: 1, GPUs: 1}, func(t *testing.T, m *modelServers) {
		leader := m.Leader()
		anna := Without(m.Servers(), leader)[0].AddMember("anna")
		names := []string{"a", "b"}
		for _, name := range names {
			upService(anna, name, "--gpus", "1", "--preemptible", "--on", m.Workers()[0].Name)
		}
		var id atomic.Int64
		for round := range 10 {
			var requests sync.WaitGroup
			for range 100 {
				requests.Go(func() {
					time.Sleep(rand.N(20 * time.Second))
					wantResponse(t, anna.ask(names[round/2%2], fmt.Sprintf("id=%d&takes=%s", id.Add(1), rand.N(10*time.Second))), `^200`)
				})
			}
			if round == 5 {
				m.Kill(leader)
			}
			requests.Wait()
			if round%2 == 0 { // the next round begins just as the stop is ordered
				time.Sleep(5*time.Minute - time.Second)
				anna.Await(names[round/2%2]+` anna (SLEEPING|RUNNING stopping)`, "ps")
			}
		}
		anna.AwaitRunning("a", 7)
	})
}

// Whoever installs berth is a cluster admin, but not a member of any workspace.
func TestServicesKeyOfAClusterAdmin(t *testing.T) {
	tier.Gate(t)
	withModelServers(t, Config{Servers: 1}, func(t *testing.T, m *modelServers) {
		h := m.Hosts[0]
		anna, bob := h.AddMember("anna"), h.AddMember("bob")
		upService(h.User, "own")
		upService(anna, "shared", "--access", "web=members")
		upService(anna, "private")
		h.Berth("workspace", "create", "other")
		editor := h.newUser(apiPort, h.Berth("key", "create", "--services-only"))
		awaitSleep(h.User, "own")
		wantResponse(t, editor.ask("own", ""), `^200`)
		wantResponse(t, editor.ask("shared", ""), `^200`)
		wantResponse(t, editor.ask("private", ""), `^404`)
		wantResponse(t, editor.call("GET /w/other/models/v1/models", ""), `^404`)

		others := []string{
			bob.Berth("key", "create", "--services-only"), h.Berth("key", "create", "--services-only", "--all"),
			h.Berth("key", "create", "--services-only", "--user", "eve"), h.Berth("key", "create"),
		}
		h.Berth("member", "rm", "bob")
		for _, key := range others {
			wantResponse(t, h.newUser(apiPort, key).call("GET /w/default/services/shared/", ""), `^40[14]`)
		}
	})
}

func TestServiceOutlivesClusterEvents(t *testing.T) {
	tier.Gate(t)
	withModelServers(t, Config{Servers: 1, Workers: 1}, func(t *testing.T, m *modelServers) {
		root, worker := m.Hosts[0], m.Hosts[1]
		anna, bob := root.AddMember("anna"), root.AddMember("bob")
		upService(anna, "qwen", "--gpus", "1", "--on", worker.Name, "--access", "web=members", "--max-duration", "1m")
		time.Sleep(time.Minute)
		anna.Await(`qwen anna SLEEPING`, "ps")

		m.PowerOff(worker)
		time.Sleep(time.Minute)
		wantResponse(t, bob.ask("qwen", ""), `^503.*X-Should-Retry: false.*is queued`)
		worker.Start()
		anna.AwaitRunning("qwen", 2)
		time.Sleep(time.Minute)

		anna.do("set qwen --max-duration none")
		wantResponse(t, bob.ask("qwen", ""), `^200`)
		root.do("admin reservation create 4 --from +2m --for 10s --name class")
		time.Sleep(3 * time.Minute)
		anna.Await(`qwen anna SLEEPING`, "ps")

		root.do("member rm anna")
		wantResponse(t, bob.ask("qwen", ""), `^404`)
		root.Await(`qwen \S+ STOPPED`, "ps", "-a")
	})
}
