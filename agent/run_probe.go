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
	"berth/internal/resume"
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
	probeTimeout   = 5 * time.Second // per request
	maxProbeHeader = 64 << 10        // maximum size of the response headers, in bytes
)

// A container that writes minDownload bytes to its files within downloadInterval is taken to be downloading something
// that it needs to become ready, such as a model's weights. Its probe's timeout then starts over.
const (
	downloadInterval = time.Minute
	minDownload      = int64(downloadInterval/resume.MaxTimePerMiB) << 20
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
	spec := *in.assignment.Spec.EffectiveProbe()
	timeout := time.Duration(cmp.Or(spec.Timeout, model.DefaultProbeTimeout)) * time.Second
	waiting := fmt.Sprintf("container started; waiting for %s (timeout %s)",
		describeProbe(spec), words.Duration(timeout))
	r.reportReason(in, model.PhaseStarting, reasonAwaitingProbe, waiting)

	// The timeout counts from when the current process started. If the node has restarted the run, StartedMS has been
	// moved back by the time that the earlier processes ran (EarlierMS), so undo that.
	lifecycle := &in.progress.lifecycle
	startedAt := milliseconds(lifecycle.StartedMS + lifecycle.Restarts.EarlierMS)
	elapsed := max(0, a.cfg.Boottime()-startedAt)
	left := max(0, timeout-elapsed)

	probe := r.newProber(in)
	probe.stopsIfPathRejected = !in.progress.healthPathRefused

	// The outer function runs in the background. The function that it returns then runs on the runner's goroutine.
	r.startTask(ctx, &r.probeTask, noTimeout, func(ctx context.Context) func(input) {
		status, err := probe.untilReady(ctx, a.cfg.Boottime()+left, timeout)
		if err == nil {
			a.cfg.Crash(crashAfterProbe)
			return func(in input) {
				r.recordPassedChecks(in, status)
				r.reportPhase(in, model.PhaseRunning, reasonRunning, model.MessageReady+r.progress.runningNotes)
			}
		}

		// The path may have a typo, so say that now. Don't fail the run, because some servers return 404 while they
		// load. The runner then starts another probe, which doesn't stop early.
		if probe.stopsIfPathRejected && isPathRejected(status) {
			return func(in input) {
				r.progress.healthPathRefused = true
				r.queueReport(in.assignment, model.PhaseStarting, reasonAwaitingProbe,
					fmt.Sprintf("%s, but it returns %v. %s", waiting, err, healthPathAdvice))
			}
		}

		return func(in input) {
			// Fail the run by setting its final report.
			message := fmt.Sprintf("timed out after %s waiting for %s (last error: %v)",
				words.Duration(timeout), describeProbe(spec), err)
			if isPathRejected(status) {
				message += ". " + healthPathAdvice
			}
			message = redact.Text(message, r.secrets)
			r.progress.end = newEndReport(in.assignment, model.PhaseFailed, reasonNotReady, message)
		}
	})
}

const healthPathAdvice = "Check --health-path"

func isSuccess(status int) bool {
	return status >= http.StatusOK && status < http.StatusMultipleChoices
}

// isPathRejected reports whether an HTTP status says that the server is up, but has no answer at this path.
func isPathRejected(status int) bool {
	return status >= http.StatusMultipleChoices && status < http.StatusInternalServerError
}

func describeProbe(p model.Probe) string {
	if p.HTTPPath == "" {
		return "port " + p.Port + " to accept connections"
	}
	return fmt.Sprintf("port %s to respond to GET %s", p.Port, p.HTTPPath)
}

// prober sends the agent's own requests to a run's container. They bypass package runio, so they never count as use.
type prober struct {
	runtime    runtime.Runtime
	networks   runtime.Networks
	boottime   func() time.Duration
	assignment *model.Assignment
	secrets    map[string]model.Secret
	// stopsIfPathRejected makes untilReady return early if the server answers with a 3xx or 4xx status.
	stopsIfPathRejected bool

	written int64 // runtime.Usage.Written at the last call to isDownloading
}

func (r *runner) newProber(in input) *prober {
	cfg := &r.agent.cfg
	return &prober{
		runtime:    cfg.Runtime,
		networks:   cfg.Networks,
		boottime:   cfg.Boottime,
		assignment: in.assignment,
		secrets:    r.secrets,
	}
}

// untilReady probes the container until it's ready or the deadline has passed, and always at least once. While the
// container is downloading, the deadline moves to timeout from now. untilReady returns the result of the last attempt.
func (p *prober) untilReady(ctx context.Context, deadline, timeout time.Duration) (status int, err error) {
	start := p.boottime()
	nextMeasurement := start + downloadInterval
	for {
		status, err := p.once(ctx)
		if err == nil || ctx.Err() != nil {
			return status, err
		}

		now := p.boottime()
		if now >= min(nextMeasurement, deadline) {
			nextMeasurement = now + downloadInterval
			if p.isDownloading(ctx) {
				deadline = now + timeout
			}
		}

		if now >= deadline {
			return status, err
		}
		if p.stopsIfPathRejected && isPathRejected(status) {
			return status, err
		}
		retry.Sleep(ctx, min(probeInterval(now-start), deadline-now), nil)
	}
}

// isDownloading reports whether the container has written at least minDownload bytes since the last call.
func (p *prober) isDownloading(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()

	usage, err := p.runtime.Usage(ctx, p.assignment.Run)
	if err != nil {
		return false
	}

	added := usage.Written - p.written
	p.written = usage.Written
	return added >= minDownload
}

// once returns an error unless the container is ready. status is 0 if there was no HTTP response.
func (p *prober) once(ctx context.Context) (status int, err error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()

	status, err = p.check(ctx)
	if err != nil {
		return 0, err
	}

	// If the user set the health path, it must succeed. Otherwise berth has guessed the path, so even a 404 shows that
	// the server is up.
	failed := status >= http.StatusInternalServerError
	if p.assignment.Spec.HealthPath != "" {
		failed = !isSuccess(status)
	}
	if failed {
		return status, fmt.Errorf("HTTP status %d", status)
	}
	return status, nil
}

// check returns the HTTP status of the probe's path. If the probe has no path, it only connects, and returns 0.
func (p *prober) check(ctx context.Context) (status int, err error) {
	path := p.assignment.Spec.EffectiveProbe().HTTPPath
	if path != "" {
		status, _, err := p.get(ctx, probeURL(p.assignment, p.secrets), maxProbeHeader)
		return status, err
	}

	conn, err := p.dial(ctx, "", "")
	if err != nil {
		return 0, err
	}
	conn.Close()
	return 0, nil
}

// dial connects to the probe's port on the container's loopback address.
func (p *prober) dial(ctx context.Context, _, _ string) (net.Conn, error) {
	number := p.assignment.Spec.Probe.Port
	port, err := strconv.Atoi(number)
	if err != nil {
		return nil, fmt.Errorf("invalid port %q", number)
	}
	return p.networks.Dial(ctx, p.assignment.Run, port)
}

// get sends a GET to the probe's port. It returns up to maxBody bytes of the body, or fewer if the body breaks off.
func (p *prober) get(ctx context.Context, address string, maxBody int64) (status int, body []byte, err error) {
	client := http.Client{
		Transport: &http.Transport{
			DialContext:            p.dial,
			DisableKeepAlives:      true,
			MaxResponseHeaderBytes: maxProbeHeader,
			TLSClientConfig:        &tls.Config{InsecureSkipVerify: true}, // #nosec G402 -- the container's loopback
		},
		// A redirect shows that the server is up, so don't follow it.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}

	request, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return 0, nil, errors.New("invalid readiness probe path")
	}

	response, err := client.Do(request)
	if err != nil {
		return 0, nil, errors.Unwrap(err) // strip the url.Error, because the URL may contain a secret
	}
	defer response.Body.Close()

	// Read even a body that nobody needs, so that the server can finish sending a short page.
	body, _ = io.ReadAll(io.LimitReader(response.Body, maxBody))
	return response.StatusCode, body, nil
}

// probeOrigin returns the scheme and address of the probe's port.
func probeOrigin(a *model.Assignment) string {
	number := a.Spec.Probe.Port
	scheme := "http"
	for _, port := range a.Spec.Ports {
		if port.Number == number && port.Protocol == "HTTPS" {
			scheme = "https"
		}
	}
	return scheme + "://127.0.0.1:" + number
}

// probeURL returns the URL for an HTTP probe, with any references to secrets in its path expanded.
func probeURL(a *model.Assignment, secrets map[string]model.Secret) string {
	escaped := map[string]model.Secret{}
	for name, secret := range secrets {
		// Unlike "+", "%20" means a space in both a path and a query.
		value := url.QueryEscape(secret.Reveal())
		escaped[name] = model.NewSecret(strings.ReplaceAll(value, "+", "%20"))
	}
	return probeOrigin(a) + containerspec.ExpandSecrets(a.Spec.EffectiveProbe().HTTPPath, escaped)
}
