// Package polling recognizes HTTP requests that programs send on a timer and that do no work, such as health checks.
// They neither wake a service nor keep an instance from being idle.
package polling

import (
	"bufio"
	"bytes"
	"net/http"
	"path"
	"regexp"
	"slices"
	"strings"
)

// paths are the usual health and metrics endpoints, including those of Triton, Ollama, llama.cpp, SGLang and LiteLLM.
var paths = strings.Fields(`/health /healthz /healthcheck /livez /ready /readyz /ping /metrics /favicon.ico /v1/health
	/api/health /v2/health/live /v2/health/ready /api/ps /api/version /slots /_stcore/health /health_generate
	/health/live /health/liveness /health/liveliness /health/ready /health/readiness /v1/health/live /v1/health/ready`)

// monitors are prefixes of the User-Agent headers of monitoring tools, which may be pointed at any path.
var monitors = strings.Fields(`Prometheus/ Blackbox vm_promscrape Uptime-Kuma/ Gatus/ kube-probe/ check_http/ Zabbix Telegraf/`)

// IsPoll reports whether r only checks on a server. extraPaths also count as polls, such as a readiness probe's path.
func IsPoll(r *http.Request, more ...string) bool {
	if r.Method != http.MethodGet && r.Method != http.MethodHead || strings.EqualFold(r.Header.Get("Upgrade"), "websocket") {
		return false
	}
	if r.Header.Get("Sec-Fetch-Site") != "" { // only browsers send this; Node's fetch sends Sec-Fetch-Mode too
		return r.Header.Get("Sec-Fetch-Mode") != "navigate"
	}
	at := path.Clean(r.URL.Path)
	return slices.Contains(paths, at) || slices.Contains(more, at) ||
		slices.ContainsFunc(monitors, func(name string) bool { return strings.HasPrefix(r.UserAgent(), name) })
}

// IsRawPoll reports whether one write to a TCP connection is a complete poll.
func IsRawPoll(data []byte) bool {
	if !bytes.HasSuffix(data, []byte("\r\n\r\n")) {
		return false
	}
	r, err := http.ReadRequest(bufio.NewReader(bytes.NewReader(data)))
	return err == nil && IsPoll(r)
}

// MaxHeartbeat is the size of the largest message that can be a heartbeat, in bytes.
const MaxHeartbeat = 125

// heartbeat matches the keepalive messages of Socket.IO, MCP, GraphQL and most handwritten protocols.
var heartbeat = regexp.MustCompile(`(?i)^[\s"]*(\d?|p[io]ng|heartbeat|keep.?alive)[\s"]*$|"(method|type|event|action|op)"\s*:\s*"(p[io]ng|heartbeat|keep.?alive)"`)

// isHeartbeat reports whether a message only keeps a session alive.
func isHeartbeat(message []byte) bool {
	return len(message) <= MaxHeartbeat && heartbeat.Match(message)
}

// IsRPCPing reports whether a request body is a JSON-RPC ping, as MCP clients send.
func IsRPCPing(body []byte) bool {
	return isHeartbeat(body) && bytes.Contains(body, []byte(`"jsonrpc"`))
}

// IsWebSocketMessage reports whether a client's write begins with a text or binary frame that isn't a heartbeat
// (RFC 6455, section 5.2).
func IsWebSocketMessage(data []byte) bool {
	const header, masked = 6, 0x80
	if len(data) < header || data[0]&0x0f != 1 && data[0]&0x0f != 2 || data[1]&masked == 0 {
		return false
	}
	if len(data) != header+int(data[1]&^masked) {
		return true
	}

	message := bytes.Clone(data[header:])
	for i := range message {
		message[i] ^= data[2+i%4]
	}
	return !isHeartbeat(message)
}

// HasEvent reports whether part of a server-sent event stream contains anything besides comments and heartbeats.
func HasEvent(data []byte) bool {
	for line := range bytes.Lines(data) {
		if message, ok := bytes.CutPrefix(line, []byte("data:")); ok && !isHeartbeat(message) {
			return true
		}
	}
	return false
}
