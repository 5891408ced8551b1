package polling

import (
	"bufio"
	"bytes"
	"hash/maphash"
	"io"
	"mime"
	"net/http"
	"regexp"
	"slices"
)

const serverSentEvents = "text/event-stream"

// streamTypes are the media types of responses that carry one message per line, for as long as the client listens.
var streamTypes = []string{
	serverSentEvents, "application/x-ndjson", "application/ndjson", "application/jsonl", "application/stream+json",
}

// IsStream reports whether a response with these headers is an open-ended stream of messages.
func IsStream(header http.Header) bool {
	return slices.Contains(streamTypes, mediaType(header)) && header.Get("Content-Length") == ""
}

func mediaType(header http.Header) string {
	name, _, _ := mime.ParseMediaType(header.Get("Content-Type")) // empty if it's malformed
	return name
}

// callResultPath matches the streams on which Gradio returns the result of a call.
var callResultPath = regexp.MustCompile(`/queue/data$|/gradio_api/call/`)

// IsCallResult reports whether the stream at a path ends as soon as a call has finished, so that even its heartbeats
// mean that the server is working.
//
// The response can't tell. During a Gradio call that reports no progress, it carries a few events and then only
// heartbeats, exactly like the subscription of an MCP client that nobody is using.
func IsCallResult(path string) bool { return callResultPath.MatchString(path) }

// maxLine is the length of the longest line that WatchStream compares to others. A longer line always counts.
const maxLine = 16 << 10

// WatchStream reads a response for which IsStream is true until it ends. It calls onMessage for each message that is
// neither a heartbeat nor a repeat of a recent message. If the response is compressed, everything in it counts.
func WatchStream(res *http.Response, onMessage func()) {
	if encoding := res.Header.Get("Content-Encoding"); encoding != "" && encoding != "identity" {
		WatchBytes(res.Body, onMessage)
		return
	}

	hasEvents := mediaType(res.Header) == serverSentEvents
	lines := bufio.NewReaderSize(res.Body, maxLine)
	var (
		events eventParser
		recent recentMessages
	)
	for {
		message, tooLong, err := lines.ReadLine()
		if err != nil {
			return
		}
		if tooLong {
			onMessage()
			continue
		}

		if hasEvents {
			message = events.dataOf(message)
		}
		if !isHeartbeat(message) && recent.add(maphash.Bytes(seed, message)) {
			onMessage()
		}
	}
}

// WatchBytes reads r until it ends, and calls onData whenever anything arrives.
func WatchBytes(r io.Reader, onData func()) {
	buffer := make([]byte, maxLine)
	for {
		n, err := r.Read(buffer)
		if n > 0 {
			onData()
		}
		if err != nil {
			return
		}
	}
}

// eventParser follows the lines of a stream of server-sent events.
type eventParser struct {
	inHeartbeat bool // the current event has a name such as "ping", so its data doesn't matter
}

// dataOf returns the data in the next line. It returns nil for comments, other fields and the data of heartbeats.
func (p *eventParser) dataOf(line []byte) []byte {
	field, value, _ := bytes.Cut(line, []byte(":"))
	switch {
	case len(line) == 0: // the event has ended
		p.inHeartbeat = false
	case string(field) == "event":
		p.inHeartbeat = len(bytes.TrimSpace(value)) > 0 && isHeartbeat(value)
	case string(field) == "data" && !p.inHeartbeat:
		return value
	}
	return nil
}

var seed = maphash.MakeSeed()

// recentMessages holds the hashes of a stream's last few messages. A server that keeps sending the same status has
// nothing new to say, even if that status takes several messages. The zero value is ready to use.
type recentMessages struct {
	hashes [8]uint64
	next   int
}

// add records the hash of a message, and reports whether it's new.
func (r *recentMessages) add(hash uint64) bool {
	if slices.Contains(r.hashes[:], hash) {
		return false
	}
	r.hashes[r.next] = hash
	r.next = (r.next + 1) % len(r.hashes)
	return true
}
