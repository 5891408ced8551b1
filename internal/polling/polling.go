// Package polling recognizes HTTP requests that programs send on a timer and that do no work, such as health checks.
// Such polls don't count as activity, so they don't wake a service or keep an instance from being idle. Neither do the
// heartbeats in a stream, which this package also recognizes.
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
var monitors = strings.Fields(
	`Prometheus/ Blackbox vm_promscrape Uptime-Kuma/ Gatus/ kube-probe/ check_http/ Zabbix Telegraf/`)

// IsPoll reports whether r merely checks a server's status. Requests for extraPaths, such as a readiness probe's path,
// also count as polls.
func IsPoll(r *http.Request, extraPaths ...string) bool {
	if r.Method != http.MethodGet && r.Method != http.MethodHead {
		return false
	}
	if strings.EqualFold(r.Header.Get("Upgrade"), "websocket") {
		return false
	}

	// Treat every request from a browser as a poll, except for page navigation. Sec-Fetch-Site identifies a browser.
	// Sec-Fetch-Mode alone doesn't, because fetch in Node.js sends it too.
	if r.Header.Get("Sec-Fetch-Site") != "" {
		return r.Header.Get("Sec-Fetch-Mode") != "navigate"
	}

	cleanPath := path.Clean(r.URL.Path)
	if slices.Contains(paths, cleanPath) || slices.Contains(extraPaths, cleanPath) {
		return true
	}
	return slices.ContainsFunc(monitors, func(name string) bool { return strings.HasPrefix(r.UserAgent(), name) })
}

// IsRawPoll reports whether data, a single write to a TCP connection, is a complete HTTP request that IsPoll accepts.
func IsRawPoll(data []byte) bool {
	if !bytes.HasSuffix(data, []byte("\r\n\r\n")) {
		return false
	}
	r, err := http.ReadRequest(bufio.NewReader(bytes.NewReader(data)))
	return err == nil && IsPoll(r)
}

// MaxHeartbeat is the size of the largest message that can be a heartbeat, in bytes.
const MaxHeartbeat = 125

// heartbeatWord matches the usual names for a heartbeat.
const heartbeatWord = `(p[io]ng|heartbeat|(keep.?)?alive)`

// heartbeat matches the keepalive messages of Socket.IO, MCP, GraphQL, Gradio and most handwritten protocols.
var heartbeat = regexp.MustCompile(`(?i)` +
	`^[\s"]*(\d?|` + heartbeatWord + `)[\s"]*$` + // nothing, a digit or the bare word
	`|"(method|type|event|action|op|msg)"\s*:\s*"` + heartbeatWord + `"` + // a JSON message of that type
	`|"result"\s*:\s*\{\s*\}`) // the answer to a JSON-RPC ping

// isHeartbeat reports whether a message only keeps a session alive.
func isHeartbeat(message []byte) bool {
	return len(message) <= MaxHeartbeat && heartbeat.Match(message)
}

// IsRPCPing reports whether a request body is a JSON-RPC ping, as MCP clients send.
func IsRPCPing(body []byte) bool {
	return isHeartbeat(body) && bytes.Contains(body, []byte(`"jsonrpc"`))
}
