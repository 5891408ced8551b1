// Package polling recognizes HTTP requests that programs send on a timer and that do no work, such as health checks.
// They neither wake a service nor keep an instance from being idle.
package polling

import (
	"bufio"
	"bytes"
	"net/http"
	"path"
	"slices"
	"strings"
)

// paths are the usual health and metrics endpoints, including those of Triton, Ollama, llama.cpp and Streamlit.
var paths = strings.Fields(`/health /healthz /healthcheck /livez /ready /readyz /ping /metrics /favicon.ico /v1/health
	/api/health /v2/health/live /v2/health/ready /api/ps /slots /_stcore/health`)

// monitors are prefixes of the User-Agent headers of monitoring tools, which may be pointed at any path.
var monitors = strings.Fields(`Prometheus/ Blackbox vm_promscrape Uptime-Kuma/ Gatus/ kube-probe/ check_http/ Zabbix Telegraf/`)

// IsPoll reports whether r only checks on a server. more are further paths that count, such as a readiness probe's.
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
