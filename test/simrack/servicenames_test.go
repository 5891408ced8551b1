package simrack

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httputil"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"berth/runtime"
	"berth/test/support/tier"
)

// labeledServers is a rack with the program "serve LABEL", which answers with its label. It listens right away, but
// until serverLoadTime has passed, /ready and all requests fail. It has no /health.
type labeledServers struct {
	*Rack
	broken atomic.Bool // makes /ready fail
}

// serverModels is what a labeled server lists. The first entry has the fields that vLLM sends.
const serverModels = `{"object": "list", "data": [
	{"id": "qwen", "object": "model", "created": 1, "owned_by": "vllm", "root": "%s", "parent": null,
		"max_model_len": 40960, "permission": [{"id": "modelperm-1"}]},
	{"id": "extra", "meta": {"n_ctx": 512}}]}`

func withLabeledServers(t *testing.T, c Config, test func(*testing.T, *labeledServers)) {
	s := &labeledServers{}
	c.Programs = map[string]Program{"serve": s.serve}
	Run(t, c, func(t *testing.T, r *Rack) {
		s.Rack = r
		test(t, s)
	})
}

func (s *labeledServers) serve(ctx context.Context, spec runtime.Spec) int {
	label := spec.Args[len(spec.Args)-1]
	loadedAt := time.Now().Add(serverLoadTime)

	respond := func(conn net.Conn) {
		defer conn.Close()
		r, err := http.ReadRequest(bufio.NewReader(conn))
		if err != nil {
			return
		}
		_, _ = httputil.DumpRequest(r, true) // reads the body

		status := http.StatusOK
		body := "served by " + label
		switch {
		case r.URL.Path == "/health":
			status = http.StatusNotFound
		case r.URL.Path == "/v1/models":
			body = fmt.Sprintf(serverModels, label)
		case time.Now().Before(loadedAt) || s.broken.Load():
			status = http.StatusServiceUnavailable
		}
		fmt.Fprintf(conn, "HTTP/1.1 %d x\r\nContent-Length: %d\r\n\r\n%s", status, len(body), body)
	}

	for _, h := range s.Hosts {
		defer h.Networks.Serve(spec.ID, 8000, respond)()
	}
	<-ctx.Done()
	return 0
}

const serviceFlags = " --serve 8000 --idle-timeout 5m --image " + Image

// upLabeled starts a service for the model qwen. line has the service's name and more flags.
func upLabeled(u *User, label, line string) string {
	u.rack.t.Helper()
	return u.do("up " + line + serviceFlags + " --models qwen --health-path /ready -- serve " + label)
}

func (u *User) askQwen() string { return u.call("POST /models/v1/completions", `{"model": "qwen"}`) }

// wantServedBy checks where a user's requests for the model qwen and for the service llm go.
func wantServedBy(u *User, label string) {
	u.rack.t.Helper()
	wantResponse(u.rack.t, u.askQwen(), `^200.*served by `+label+`\n`)
	wantResponse(u.rack.t, u.call("GET /services/llm/", ""), `^200.*served by `+label+`\n`)
}

func wantNotServed(u *User, pattern string) {
	u.rack.t.Helper()
	wantResponse(u.rack.t, u.askQwen(), `^404.*`+pattern)
	wantResponse(u.rack.t, u.call("GET /services/llm/", ""), `^404.*`+pattern)
}

func TestPrivateServicesDoNotCompeteForNames(t *testing.T) {
	tier.Gate(t)
	withLabeledServers(t, Config{Servers: 1}, func(t *testing.T, s *labeledServers) {
		h := s.Hosts[0]
		anna, bob, carl := h.AddMember("anna"), h.AddMember("bob"), h.AddMember("carl")
		upLabeled(anna, "anna", "llm")
		wantResponse(t, upLabeled(bob, "bob", "llm"), `/services/llm\n`)
		wantServedBy(anna, "anna")
		wantServedBy(bob, "bob")
		wantNotServed(carl, "not found")

		// One owner can't have a model twice, not even by a transfer.
		anna.wantRefusals("up second --models qwen"+serviceFlags, "already served by llm")
		upLabeled(carl, "carl", "third")
		carl.do("stop third --wait")
		h.wantRefusals("transfer carl/third --to anna --yes", "already served by llm")
		carl.do("rm third")

		// A private service goes before a shared one, and hides it in the list.
		dana := h.AddMember("dana")
		wantResponse(t, bob.do("set llm --access web=members"), "whole API")
		wantServedBy(dana, "bob")
		wantServedBy(anna, "anna")
		list := anna.call("GET /models/v1/models", "")
		if strings.Count(list, `"id":"qwen"`) != 1 || strings.Contains(list, "bob") {
			t.Errorf("want only anna's model:\n%s", list)
		}

		// The clients of a deleted private service don't move on to a colleague's. New clients can call it.
		anna.do("rm llm")
		wantNotServed(anna, "won't redirect your requests to bob's")
		time.Sleep(time.Second)
		wantServedBy(h.newUser(apiPort, anna.do("key create --services-only")), "bob")

		url := regexp.MustCompile(`/services/\S+`).FindString(anna.do("get bob/llm"))
		wantResponse(t, anna.call("GET "+url, ""), `^200.*served by bob`)
	})
}

func TestSharedServiceNamesCannotBeTakenOver(t *testing.T) {
	tier.Gate(t)
	withLabeledServers(t, Config{Servers: 1}, func(t *testing.T, s *labeledServers) {
		h := s.Hosts[0]
		anna, bob, eve := h.AddMember("anna"), h.AddMember("bob"), h.AddMember("eve")
		if out := upLabeled(eve, "eve", "llm"); strings.Contains(out, "whole API") {
			t.Errorf("a private service is described as shared:\n%s", out)
		}
		wantResponse(t, upLabeled(anna, "anna", "llm --access web=bob"), `/services/llm\n.*whole API`)
		wantServedBy(bob, "anna")

		eve.wantRefusals(
			"set llm --access web=members", "already shared by llm",
			"set llm --access web=bob", "already shared by llm",
		)

		// Without the model, eve can share her service, but only at a URL with its ID.
		shareWithoutModel := func() {
			eve.do("set llm --models other --access web=members")
			url := regexp.MustCompile(`/services/\S+`).FindString(eve.do("get llm"))
			wantResponse(t, bob.call("GET "+url, ""), `^200.*served by eve`)
		}
		shareWithoutModel()
		wantServedBy(bob, "anna")

		for _, release := range []string{"set llm --access web=owner", "rm llm"} {
			anna.do(release)
			wantNotServed(bob, "not found")

			eve.do("set llm --models qwen --access web=owner")
			eve.wantRefusals("set llm --access web=members", "reserved until")
			shareWithoutModel()
			wantNotServed(bob, "not found")
		}

		upLabeled(anna, "again", "llm --access web=members")
		wantServedBy(bob, "again")

		// A new member with the name of a removed one doesn't inherit her names.
		service, err := anna.client.Instances.Get(t.Context(), "llm")
		s.Must(err)
		h.do("member rm anna")
		h.AddMember("anna").wantRefusals("up llm --models qwen --access web=members"+serviceFlags, "reserved until")

		// Whoever is given her service can share it again.
		carl := h.AddMember("carl")
		h.Await(`llm former:anna STOPPED`, "ps", "-a")
		h.do("transfer " + service.ID + " --to carl --yes")
		carl.do("set llm --access web=members")
		carl.do("start llm --wait")
		wantServedBy(bob, "again")
	})
}

func TestServiceModelListHasTheServersDetails(t *testing.T) {
	tier.Gate(t)
	withLabeledServers(t, Config{Servers: 3, Workers: 1}, func(t *testing.T, s *labeledServers) {
		anna := s.Hosts[0].AddMember("anna")
		upLabeled(anna, "weights", "llm --on "+s.Workers()[0].Name)
		awaitSleep(anna, "llm")

		const entry = `\{"created":\d{9,},"id":"qwen","max_model_len":40960,"object":"model","owned_by":"anna",` +
			`"parent":null,"root":"weights"\}`
		for _, h := range s.Servers() {
			caller := h.newUser(apiPort, anna.options.Token)
			wantResponse(t, caller.call("GET /models/v1/models", ""), `"data":\[`+entry+`\]`)
			wantResponse(t, caller.call("GET /models/v1/models/qwen", ""), entry)
			wantResponse(t, caller.call("GET /services/llm/v1/models", ""), `"data":\[`+entry+`\]`)
		}
		anna.Await(`llm anna SLEEPING`, "ps")

		wantServedBy(anna, "weights")
		time.Sleep(time.Second)
		anna.do("set llm --models qwen,extra,extra")
		time.Sleep(time.Minute)
		const extra = `\{[^{]*"id":"extra","meta":\{"n_ctx":512\}[^{]*`
		wantResponse(t, anna.call("GET /models/v1/models", ""), entry+`,`+extra+`\]`)
	})
}

func TestServiceHealthPath(t *testing.T) {
	tier.Gate(t)
	withLabeledServers(t, Config{Servers: 1}, func(t *testing.T, s *labeledServers) {
		anna := s.Hosts[0].AddMember("anna")
		anna.do("up llm --models qwen" + serviceFlags + " -- serve anna")
		wantResponse(t, anna.askQwen(), `^503`)

		anna.wantRefusals(
			"set llm --health-path ready", "must be a URL path",
			"up dev --health-path /ready --image "+Image, "only a service",
		)
		wantResponse(t, anna.do("set llm --health-path /ready"), "at next start: health-path default → /ready")
		awaitSleep(anna, "llm")

		// A poll of the path doesn't wake the service. The first real request succeeds.
		wantResponse(t, anna.call("GET /services/llm/ready", ""), `^503`)
		anna.Await(`llm anna SLEEPING`, "ps")
		wantServedBy(anna, "anna")

		run, _ := anna.AwaitRunning("llm", 2)
		s.broken.Store(true)
		time.Sleep(4 * time.Minute)
		anna.Await(`"phase": "failed", "reason": "unhealthy", "message": "[^"]*GET /ready returns HTTP status 503`,
			"get", run.ID, "-o", "json")

		out, _ := anna.TryBerth(t.Context(),
			strings.Fields("up typo --health-path /health --timeout 10s"+serviceFlags+" -- serve typo")...)
		wantResponse(t, out, `returns HTTP status 404. Check --health-path`)
	})
}

func TestSyncSaysThatAServiceRunsOldCode(t *testing.T) {
	tier.Gate(t)
	withLabeledServers(t, Config{Servers: 1}, func(t *testing.T, s *labeledServers) {
		const file = `{image: "` + Image + `", upload: ., serve: 8000, health-path: /ready, idle-timeout: 5m, ` +
			`tasks: {test: sleep 1}}`
		anna := newCheckout(s.Hosts[0].AddMember("anna"), "echo '"+file+"' >berth.yaml; touch app.py old.py")
		s.env.Dir = anna.dir

		wantNote := func(want bool, edit, line string) {
			t.Helper()
			anna.shell(edit)
			out := anna.do(line)
			note := "train is still running the old code. To load the new code: berth restart train"
			if slices.Contains(strings.Split(out, "\n"), note) != want {
				t.Errorf("%s; berth %s: want the note: %t, got:\n%s", edit, line, want, out)
			}
		}
		wantNote(false, ":", "up --trust -- serve x")
		wantNote(false, ":", "up")
		wantNote(false, ":", "sync")
		wantNote(true, "echo 1 >app.py", "up")
		wantNote(true, "rm old.py", "sync")
		wantNote(false, "echo 2 >app.py", "up --recreate")

		awaitSleep(anna.User, "train")
		wantNote(false, "echo 3 >app.py", "sync")
		wantNote(false, "echo 4 >app.py", "up")

		// A task doesn't inherit the service's options.
		anna.do("run -d test")
	})
}
