package simrack

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"berth/gpu"
	"berth/internal/retry"
	"berth/runtime"
	"berth/test/support/tier"
)

// These tests replay what Gradio 6.34, gradio_client 2.7 and websocket-client 1.9 do. TestGradio has the real programs.

const (
	heartbeatInterval = 15 * time.Second
	closeFrame        = "\x88\x00"
	maskedCloseFrame  = "\x88\x80mask"
)

// withStreamingApp starts a rack in which anna has the program "serve". It's a web app on port 8000 with these paths:
//
//   - /heartbeat is a stream that carries only heartbeats.
//   - /progress is a stream that reports progress for nine minutes.
//   - /gradio_api/queue/data is a stream for a call that takes nine minutes, and reports no progress.
//   - /ws is a WebSocket that stays silent.
func withStreamingApp(t *testing.T, test func(t *testing.T, h *Host, anna *User)) {
	var rack *Rack
	serve := func(ctx context.Context, spec runtime.Spec) int {
		retry.Sleep(ctx, serverLoadTime, nil)
		defer rack.Hosts[0].Networks.Serve(spec.ID, 8000, func(conn net.Conn) { serveStreams(ctx, conn) })()
		<-ctx.Done()
		return 0
	}

	Run(t, Config{Servers: 1, GPUs: 1, Programs: map[string]Program{"serve": serve}}, func(t *testing.T, r *Rack) {
		rack = r
		test(t, r.Hosts[0], r.Hosts[0].AddMember("anna"))
	})
}

func serveStreams(ctx context.Context, conn net.Conn) {
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()

	r, err := http.ReadRequest(bufio.NewReader(conn))
	if err != nil {
		return
	}

	stream := func(duration time.Duration, message func(step int) string) {
		fmt.Fprint(conn, "HTTP/1.1 200 OK\r\nContent-Type: text/event-stream; charset=utf-8\r\n\r\n")
		for step := range int(duration / heartbeatInterval) {
			_, err := fmt.Fprintf(conn, "data: %s\n\n", message(step))
			if err != nil || !retry.Sleep(ctx, heartbeatInterval, nil) {
				return
			}
		}
		fmt.Fprint(conn, "data: process_completed\n\n")
	}

	const callTime = 9 * time.Minute
	switch r.URL.Path {
	case "/heartbeat":
		stream(24*time.Hour, func(int) string { return "ALIVE" })
	case "/progress":
		stream(callTime, func(step int) string { return fmt.Sprintf(`{"msg":"progress","index":%d}`, step) })
	case "/gradio_api/queue/data":
		stream(callTime, func(int) string { return `{"msg":"heartbeat","event_id":null}` })
	case "/ws":
		fmt.Fprint(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
		if _, err := io.ReadFull(conn, make([]byte, len(maskedCloseFrame))); err == nil {
			fmt.Fprint(conn, closeFrame)
		}
	default:
		fmt.Fprint(conn, "HTTP/1.1 200 OK\r\nContent-Type: text/html\r\nCache-Control: max-age=86400\r\n\r\n<h1>App</h1>")
	}
}

// tab is a browser tab that shows a web app.
type tab struct {
	user         *User
	host, cookie string
}

// openTab signs in to a web app the way a browser does.
func openTab(t *testing.T, u *User, app string) tab {
	t.Helper()
	find := func(response, pattern string) string {
		t.Helper()
		match := regexp.MustCompile(pattern).FindStringSubmatch(response)
		if match == nil {
			t.Fatalf("want %s, got:\n%s", pattern, response)
		}
		return match[1]
	}
	const cookie = `Set-Cookie: ([^;]+)`

	berth := tab{user: u, host: "localhost"}
	signedIn := u.call("POST /ui/session", `{"key":"`+u.options.Token+`"}`, berth.headers("cors")...)
	berth.cookie = find(signedIn, cookie)

	login := find(berth.navigate("GET /ui/open?app="+app), `Location: http://(\S+)`)
	host, path, _ := strings.Cut(login, "/")
	page := tab{user: u, host: host}
	page.cookie = find(page.navigate("GET /"+path), cookie)
	return page
}

func (b tab) headers(mode string) []string {
	return []string{"Authorization", "", "Cookie", b.cookie, "Sec-Fetch-Site", "same-origin", "Sec-Fetch-Mode", mode}
}

// navigate loads a page, as for a link or a form.
func (b tab) navigate(request string) string {
	request = strings.Replace(request, " ", " "+b.host, 1)
	return b.user.call(request, "", append(b.headers("navigate"), "Accept", "text/html")...)
}

// fetch sends a GET from the page's script.
func (b tab) fetch(path string) string {
	return b.user.call("GET "+b.host+path, "", b.headers("cors")...)
}

// openWebSocket sends a handshake with an Origin header and one more. It returns the status of the response, and the
// connection for the caller to close.
func (u *User) openWebSocket(host, path, header string) (int, net.Conn) {
	t := u.rack.t
	conn, err := u.options.DialSocket(t.Context())
	if err != nil {
		t.Fatal(err)
	}

	fmt.Fprintf(conn, "GET %s HTTP/1.1\r\nHost: %s\r\nOrigin: http://%[2]s\r\n%s\r\n"+
		"Connection: Upgrade\r\nUpgrade: websocket\r\n\r\n", path, host, header)
	res, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	return res.StatusCode, conn
}

// wantWebSocket opens a WebSocket to the service "app" as a script, and checks the status of the response.
func wantWebSocket(t *testing.T, u *User, path string, want int) net.Conn {
	t.Helper()
	status, conn := u.openWebSocket("app.localhost", path, "Authorization: Bearer "+u.options.Token)
	if status != want {
		t.Fatalf("WebSocket to %s: status %d, want %d", path, status, want)
	}
	if status != http.StatusSwitchingProtocols {
		conn.Close()
	}
	return conn
}

// awaitClose waits until the other side has closed conn.
func awaitClose(conn net.Conn) {
	_, _ = io.Copy(io.Discard, conn)
	conn.Close()
}

func TestServiceStaysAwakeDuringACall(t *testing.T) {
	tier.Gate(t)
	withStreamingApp(t, func(t *testing.T, _ *Host, anna *User) {
		upService(anna, "app")
		page := openTab(t, anna, "app")

		var heartbeats sync.WaitGroup
		heartbeats.Go(func() { wantResponse(t, page.fetch("/heartbeat"), `^200.*ALIVE`) })
		for _, path := range []string{"/progress", "/gradio_api/queue/data"} {
			wantResponse(t, page.fetch(path), `^200.*process_completed`)
			wantResponse(t, anna.call("GET /services/app"+path, ""), `^200.*process_completed`)
		}
		anna.AwaitRunning("app", 1)

		awaitSleep(anna, "app")
		heartbeats.Wait()
	})
}

func TestNotebookStaysUpDuringACall(t *testing.T) {
	tier.Gate(t)
	withStreamingApp(t, func(t *testing.T, h *Host, anna *User) {
		anna.Berth("up", "nb", "--image", Image, "-p", "8000", "--gpus", "1", "--idle-timeout", "5m", "--", "serve")
		run, _ := anna.AwaitRunning("nb", 1)
		h.Containers.SetCores(run.ID, 0)
		h.Driver.SetSamples(gpu.Sample{UUID: h.GPUs[0], At: time.Now(), Values: map[gpu.Quantity]float64{gpu.Utilization: 0}})
		time.Sleep(serverLoadTime)

		page := openTab(t, anna, "nb")
		wantResponse(t, page.fetch("/progress"), `^200.*process_completed`)

		// Unlike a service, a notebook doesn't wait for its streams when it restarts.
		var call sync.WaitGroup
		call.Go(func() {
			if got := page.fetch("/progress"); strings.Contains(got, `"index":3`) {
				t.Error("a stream delayed the restart")
			}
		})
		time.Sleep(20 * time.Second)
		anna.Berth("restart", "nb")
		call.Wait()
		run, _ = anna.AwaitRunning("nb", 2)
		h.Containers.SetCores(run.ID, 0)
		time.Sleep(serverLoadTime)

		if got := page.fetch("/heartbeat"); strings.Contains(got, "process_completed") {
			t.Error("heartbeats kept the notebook running for a day")
		}
		anna.Await(`nb anna STOPPED`, "ps", "-a")
	})
}

func TestUnusedGradioClientLetsAServiceSleep(t *testing.T) {
	tier.Gate(t)
	withStreamingApp(t, func(t *testing.T, _ *Host, anna *User) {
		upService(anna, "app")
		const heartbeat = "GET /services/app/heartbeat?session=1"
		if got := anna.call(heartbeat, ""); strings.Contains(got, "process_completed") {
			t.Fatal("heartbeats kept the service awake for a day")
		}

		// The client retries after every 5xx status, for as long as it exists.
		for range 120 {
			wantResponse(t, anna.call(heartbeat, ""), `^503.*automatic reconnects`)
			time.Sleep(time.Minute)
		}
		anna.Await(`app anna SLEEPING`, "ps")

		wantResponse(t, anna.call("GET /services/app/heartbeat?session=2", ""), `^200.*ALIVE`)
	})
}

func TestWebSocketWakesAService(t *testing.T) {
	tier.Gate(t)
	withStreamingApp(t, func(t *testing.T, _ *Host, anna *User) {
		const accepted, refused = http.StatusSwitchingProtocols, http.StatusServiceUnavailable
		upService(anna, "app")
		page := openTab(t, anna, "app")
		awaitSleep(anna, "app")

		status, conn := anna.openWebSocket(page.host, "/ws", "Cookie: "+page.cookie)
		conn.Close()
		if status != refused {
			t.Fatalf("a forgotten tab got the status %d", status)
		}

		// A script wakes the service, but doesn't keep it awake. Its reconnects don't keep out another script.
		awaitClose(wantWebSocket(t, anna, "/ws?client=1", accepted))
		for range 30 {
			wantWebSocket(t, anna, "/ws?client=1", refused)
			time.Sleep(5*time.Minute - time.Second)
		}
		awaitClose(wantWebSocket(t, anna, "/ws?client=2", accepted))

		// Some clients change the query with each attempt.
		for attempt := range 30 {
			wantWebSocket(t, anna, fmt.Sprint("/ws?time=", attempt), refused)
			time.Sleep(89 * time.Second)
		}
		time.Sleep(time.Second)
		awaitClose(wantWebSocket(t, anna, "/ws", accepted))

		// After a pause, even the same URL is a script that's run anew.
		time.Sleep(5 * time.Minute)
		conn = wantWebSocket(t, anna, "/ws", accepted)

		// A script that closes its own WebSocket while the service is going to sleep can open the next one.
		anna.Berth("sleep", "app")
		fmt.Fprint(conn, maskedCloseFrame)
		awaitClose(conn)
		wantWebSocket(t, anna, "/ws", accepted).Close()
	})
}

func TestSleepNow(t *testing.T) {
	tier.Gate(t)
	withStreamingApp(t, func(t *testing.T, h *Host, anna *User) {
		bob := h.AddMember("bob")
		upService(anna, "app", "--gpus", "1", "--access", "web=members")
		page := openTab(t, bob, "app")
		bob.wantRefusals("sleep anna/app", "belongs to")

		var call sync.WaitGroup
		call.Go(func() { wantResponse(t, page.fetch("/progress"), `^200.*process_completed`) })
		time.Sleep(time.Minute)
		wantResponse(t, anna.Berth("sleep", "app"), `app is stopping \(put to sleep by anna`)
		call.Wait()
		anna.Await(`app anna SLEEPING`, "ps")

		wantResponse(t, bob.call("GET /services/app/", ""), `^200`)
		wantResponse(t, anna.Berth("stop", "app"), `Requests won't wake it`)
		anna.wantRefusals("sleep app", "isn't running")
	})
}

func TestBrowserGetsNoJSONFromASleepingService(t *testing.T) {
	tier.Gate(t)
	withStreamingApp(t, func(t *testing.T, _ *Host, anna *User) {
		upService(anna, "app")
		page := openTab(t, anna, "app")
		wantResponse(t, page.navigate("GET /"), `^200.*Cache-Control: no-store`)

		anna.Berth("sleep", "app", "--wait")
		wantResponse(t, page.fetch("/api/runs"), `^503.*text/plain.*reload the page`)
		wantResponse(t, page.navigate("GET /"), `^503.*frame-ancestors 'self'.*http-equiv="refresh".*app is starting`)
		wantResponse(t, page.navigate("POST /form"), `^200.*<h1>App`)

		anna.Berth("stop", "app", "--wait")
		form := page.navigate("POST /form")
		wantResponse(t, form, `^409.*text/html.*app is stopped`)
		if strings.Contains(form, "refresh") {
			t.Errorf("the page would replace a POST with a GET:\n%s", form)
		}

		berth := tab{user: anna, host: "localhost"}
		wantResponse(t, berth.navigate("GET /services/app/"), `^401.*text/html.*for API clients`)
		wantResponse(t, berth.navigate("GET /ui/open?app="), `text/html`)
	})
}
