package runio

import (
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"berth/model"
)

const (
	getEvents = "GET /events?id=1 HTTP/1.1\r\n\r\n"
	upgraded  = "HTTP/1.1 101 Switching Protocols\r\n\r\n"
)

// streamOf returns the headers of a response that lasts until the connection is closed.
func streamOf(mediaType string) string {
	return "HTTP/1.1 200 OK\r\nContent-Type: " + mediaType + "\r\n\r\n"
}

func clientFrame(opcode byte, message string) string {
	data := []byte{0x80 | opcode, 0x80 | byte(len(message)), 1, 2, 3, 4}
	for i := range len(message) {
		data = append(data, message[i]^data[2+i%4])
	}
	return string(data)
}

func serverFrame(opcode byte, message string) string {
	if len(message) < 126 {
		return string([]byte{0x80 | opcode, byte(len(message))}) + message
	}
	return string([]byte{0x80 | opcode, 126, byte(len(message) >> 8), byte(len(message))}) + message
}

// exchange is a request and the start of its response, after which both sides send something every 15 seconds. In what
// the server sends, "#" stands for a number that changes each time.
type exchange struct {
	use               model.PortUse
	request, response string
	client, server    string
}

// isBusy reports whether the connection still counts as an open request after a few minutes.
func (e exchange) isBusy(t *testing.T) bool {
	t.Helper()
	ours, server := net.Pipe()
	busy := make(chan bool, 1) // full while the connection counts
	w := &work{begin: func() (func(), error) {
		busy <- true
		return func() { <-busy }, nil
	}}
	s := &countedStream{Conn: ours, use: e.use, traffic: &traffic{}, work: w, release: func() {}}
	if e.use.IsRequest() {
		_ = w.start()
	}
	go func() { _, _ = io.Copy(io.Discard, server) }()
	go func() { _, _ = io.Copy(io.Discard, s) }()

	_, _ = io.WriteString(s, e.request)
	_, _ = io.WriteString(server, e.response)
	for i := range 12 {
		time.Sleep(15 * time.Second)
		_, _ = io.WriteString(s, e.client)

		// Messages don't always arrive in one piece.
		message := []byte(strings.ReplaceAll(e.server, "#", fmt.Sprintf("%x", i)))
		for piece := range slices.Chunk(message, 1+len(message)/8) {
			_, _ = server.Write(piece)
		}
	}
	synctest.Wait()
	wasBusy := len(busy) > 0

	s.Close()
	if len(busy) > 0 {
		t.Error("a closed connection still counts")
	}
	return wasBusy
}

func TestMessagesCountAndHeartbeatsDoNot(t *testing.T) {
	const request, poll, stream = model.PortRequest, model.PortPoll, model.PortStream
	events, lines := streamOf("text/event-stream; charset=utf-8"), streamOf("application/x-ndjson")
	chunked := streamOf("text/event-stream\r\nTransfer-Encoding: chunked")
	const gradioHeartbeat = `data: {"msg":"heartbeat","event_id":null}` + "\n\n"

	busy := map[string]exchange{
		"events":            {request, getEvents, events, "", "event: token\ndata: word #\n\n"},
		"events for a tab":  {poll, getEvents, events, "", ": ping\n\nevent: ping\ndata: x\n\ndata: step #\r\n\r\n"},
		"forwarded events":  {stream, getEvents, events, "", "data: step #\n\n"},
		"chunked events":    {poll, getEvents, chunked, "", "2\r\nda\r\nc\r\nta: step #\n\n\r\n"},
		"JSON lines":        {poll, getEvents, lines, "", `{"step":"#"}` + "\n"},
		"a very long line":  {poll, getEvents, lines, "", strings.Repeat("x", 16<<10+1) + "\n"},
		"compressed events": {poll, getEvents, streamOf("text/event-stream\r\nContent-Encoding: br"), "", "x"},
		"a slow response":   {request, getEvents, "", "", ""},
		"a slow download":   {request, getEvents, streamOf("text/plain"), "", ""},
		"a streamed POST":   {request, "POST /chat HTTP/1.1\r\n\r\n", events, "GET this", ": ping\n\n"},
		"a quiet Gradio call": {
			poll, "GET /gradio_api/queue/data?session_hash=a HTTP/1.1\r\n\r\n", events, "", gradioHeartbeat,
		},
		"a quiet Gradio call with curl": {
			request, "GET /gradio_api/call/run/1 HTTP/1.1\r\n\r\n", events, "", "event: heartbeat\ndata: null\n\n",
		},
		"a tab's messages":      {poll, getEvents, upgraded, clientFrame(1, `{"text":"ping me"}`), ""},
		"a script's messages":   {request, getEvents, upgraded, clientFrame(1, "你好"), ""},
		"progress for a script": {request, getEvents, upgraded, "", serverFrame(1, "step #")},
		"previews for a script": {request, getEvents, upgraded, "", serverFrame(2, strings.Repeat("x", 300)+"#")},
	}
	idle := map[string]exchange{
		"silence":           {request, getEvents, events, "", ""},
		"comments":          {request, getEvents, events, "", ": ping - #\n\n"},
		"gradio_client":     {request, getEvents, chunked, "", "d\r\ndata: ALIVE\n\n\r\n"},
		"named heartbeats":  {request, getEvents, events, "", "event: ping\ndata: time #\n\n"},
		"repeated status":   {request, getEvents, events, "", "id: #\ndata: all\ndata: well\n\n"},
		"MCP pings":         {request, getEvents, events, "", `data: {"id":"#","method":"ping"}` + "\n\n"},
		"answers to pings":  {request, getEvents, events, "", `data: {"id":"#","result":{}}` + "\n\n"},
		"JSON heartbeats":   {request, getEvents, lines, "", `{"type":"heartbeat","at":"#"}` + "\n\n"},
		"a polled file":     {poll, getEvents, streamOf("application/x-ndjson\r\nContent-Length: 999"), "", "line #\n"},
		"a polled snapshot": {poll, getEvents, lines + "first\n", getEvents, lines + "line #\n"},
		"a client's pings":  {request, getEvents, upgraded, clientFrame(1, `{"type": "ping"}`), ""},
		"Socket.IO":         {request, getEvents, upgraded, clientFrame(1, "3"), serverFrame(1, "2")},
		"control frames":    {request, getEvents, upgraded, clientFrame(10, "hello"), serverFrame(9, "time #")},
		"compressed pings":  {request, getEvents, upgraded, "", serverFrame(0x41, "noise #")},
		"status for a tab":  {poll, getEvents, upgraded, "", serverFrame(1, "load #")},
		"a notebook":        {stream, getEvents, upgraded, clientFrame(1, "hello"), serverFrame(1, "load #")},
	}

	for want, exchanges := range map[bool]map[string]exchange{true: busy, false: idle} {
		for name, e := range exchanges {
			synctest.Test(t, func(t *testing.T) {
				if got := e.isBusy(t); got != want {
					t.Errorf("%s: busy is %t, want %t", name, got, want)
				}
			})
		}
	}
}
