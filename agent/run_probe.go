package agent

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"berth/agent/containerspec"
	"berth/internal/retry"
	"berth/internal/words"
	"berth/model"
	"berth/model/redact"
	"berth/runtime"
)

// A readiness probe checks whether the server in a container is up, by connecting to a port or sending an HTTP request.
// A run that has a probe is only reported as running once the probe succeeds, and fails if the probe times out.

// Limits for the readiness probe.
const (
	probeTimeout   = 5 * time.Second  // per request
	maxProbeHeader = 64 << 10         // maximum size of the response headers, in bytes
	probeSlack     = 30 * time.Second // extra time for the last request to finish
)

// probeInterval returns the delay before the next request. It starts short, so that a fast server is reported as ready
// right away, and grows for a slow one.
func probeInterval(waited time.Duration) time.Duration {
	switch {
	case waited < 2*time.Second:
		return 10 * time.Millisecond
	case waited < 20*time.Second:
		return 50 * time.Millisecond
	case waited < time.Minute:
		return 250 * time.Millisecond
	}
	return time.Second
}

// startProbe starts a task that probes the container until it's ready or the probe times out.
func (r *runner) startProbe(ctx context.Context, in input) {
	a := r.agent
	spec := *in.assignment.Spec.Probe
	timeout := time.Duration(cmp.Or(spec.Timeout, model.DefaultProbeTimeout)) * time.Second
	r.reportReason(in, model.PhaseStarting, reasonAwaitingProbe, fmt.Sprintf(
		"container started; waiting for %s (timeout %s)", describeProbe(spec), words.Duration(timeout)))

	// The timeout counts from when the current process started. If the node has restarted the run, StartedMS has been
	// moved back by the time that the earlier processes ran (EarlierMS), so undo that.
	lifecycle := &in.progress.lifecycle
	startedAt := milliseconds(lifecycle.StartedMS + lifecycle.Restarts.EarlierMS)
	elapsed := max(0, a.cfg.Boottime()-startedAt)
	left := max(0, timeout-elapsed)

	probe := prober{networks: a.cfg.Networks, boottime: a.cfg.Boottime, assignment: in.assignment, secrets: r.secrets}

	// The outer function runs in the background. It returns one of two functions, for failure or success, which then
	// runs on the runner's goroutine.
	r.startTask(ctx, &r.probeTask, left+probeSlack, func(ctx context.Context) func(input) {
		if err := probe.untilReady(ctx, a.cfg.Boottime()+left); err != nil {
			return func(in input) {
				// Fail the run by setting its final report.
				message := fmt.Sprintf("timed out after %s waiting for %s (last error: %v)",
					words.Duration(timeout), describeProbe(spec), err)
				message = redact.Text(message, r.secrets)
				r.progress.end = newEndReport(in.assignment, model.PhaseFailed, reasonNotReady, message)
			}
		}

		a.cfg.Crash(crashAfterProbe)
		return func(in input) {
			r.reportPhase(in, model.PhaseRunning, reasonRunning, model.MessageReady+r.progress.runningNotes)
		}
	})
}

func describeProbe(p model.Probe) string {
	if p.HTTPPath == "" {
		return "port " + p.Port + " to accept connections"
	}
	return fmt.Sprintf("port %s to respond to GET %s", p.Port, p.HTTPPath)
}

// prober checks whether a run's container is ready.
type prober struct {
	networks   runtime.Networks
	boottime   func() time.Duration
	assignment *model.Assignment
	secrets    map[string]model.Secret
}

// untilReady probes the container until it's ready or the deadline has passed, and always at least once. It returns
// the result of the last attempt.
func (p *prober) untilReady(ctx context.Context, deadline time.Duration) error {
	start := p.boottime()
	for {
		err := p.once(ctx)
		now := p.boottime()
		if err == nil || ctx.Err() != nil || now >= deadline {
			return err
		}
		retry.Sleep(ctx, min(probeInterval(now-start), deadline-now), nil)
	}
}

// once sends one request to the container's loopback address.
func (p *prober) once(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()

	probe := p.assignment.Spec.Probe
	port, err := strconv.Atoi(probe.Port)
	if err != nil {
		return fmt.Errorf("invalid port %q", probe.Port)
	}

	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return p.networks.Dial(ctx, p.assignment.Run, port)
	}

	// Without a path, it's enough that the port accepts connections.
	if probe.HTTPPath == "" {
		conn, err := dial(ctx, "", "")
		if err != nil {
			return err
		}
		conn.Close()
		return nil
	}

	client := http.Client{
		Transport: &http.Transport{
			DialContext:            dial,
			DisableKeepAlives:      true,
			MaxResponseHeaderBytes: maxProbeHeader,
			TLSClientConfig:        &tls.Config{InsecureSkipVerify: true}, // #nosec G402 -- loopback of the container; only the status is read
		},
		// A redirect shows that the server is up, so don't follow it.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}

	request, err := http.NewRequestWithContext(ctx, http.MethodGet, probeURL(p.assignment, p.secrets), nil)
	if err != nil {
		return errors.New("invalid readiness probe path")
	}

	response, err := client.Do(request)
	if err != nil {
		return errors.Unwrap(err) // strip the url.Error, because the URL may contain a secret
	}

	// Read some of the body before closing it, so that the server can finish sending a short page.
	_, _ = io.CopyN(io.Discard, response.Body, maxProbeHeader)
	response.Body.Close()
	if response.StatusCode >= http.StatusInternalServerError {
		return fmt.Errorf("HTTP status %d", response.StatusCode)
	}
	return nil
}

// probeURL returns the URL for an HTTP probe, with any references to secrets in its path expanded.
func probeURL(a *model.Assignment, secrets map[string]model.Secret) string {
	p := a.Spec.Probe
	scheme := "http"
	for _, port := range a.Spec.Ports {
		if port.Number == p.Port && port.Protocol == "HTTPS" {
			scheme = "https"
		}
	}

	escaped := map[string]model.Secret{}
	for name, secret := range secrets {
		// Unlike "+", "%20" means a space in both a path and a query.
		value := url.QueryEscape(secret.Reveal())
		escaped[name] = model.NewSecret(strings.ReplaceAll(value, "+", "%20"))
	}
	return scheme + "://127.0.0.1:" + p.Port + containerspec.ExpandSecrets(p.HTTPPath, escaped)
}
