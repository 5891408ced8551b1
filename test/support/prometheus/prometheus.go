// Package prometheus lets a test run PromQL queries on berth's metrics. The test records scrapes, possibly in simulated
// time, and then loads the recording into a real Prometheus from Debian.
package prometheus

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"berth/test/support/debian"
	"berth/test/support/installed"
	"berth/test/support/need"
	"berth/test/support/ports"
)

// ScrapeInterval is how often a test must scrape each target.
const ScrapeInterval = 30 * time.Second

// Recording collects the scrapes of the job "berth". It's safe for concurrent use.
type Recording struct {
	mu   sync.Mutex
	text bytes.Buffer // in the OpenMetrics format
}

// Add records one scrape of the target named instance. Of the metrics in body, it keeps only berth's own and the
// process start time. An empty body means that the scrape failed.
func (r *Recording) Add(instance string, at time.Time, body string) {
	r.mu.Lock()
	defer r.mu.Unlock()

	target := fmt.Sprintf(`job="berth",instance=%q`, instance)
	timestamp := float64(at.UnixMilli()) / 1000
	up := 0
	if body != "" {
		up = 1
	}
	fmt.Fprintf(&r.text, "up{%s} %d %.3f\n", target, up, timestamp)

	for line := range strings.Lines(body) {
		if !strings.HasPrefix(line, "berth_") && !strings.HasPrefix(line, "process_start_time_seconds ") {
			continue
		}

		// Add the target's labels to any that the sample already has.
		line = strings.TrimSpace(line)
		if name, rest, ok := strings.Cut(line, "{"); ok {
			fmt.Fprintf(&r.text, "%s{%s,%s %.3f\n", name, target, rest, timestamp)
		} else {
			name, value, _ := strings.Cut(line, " ")
			fmt.Fprintf(&r.text, "%s{%s} %s %.3f\n", name, target, value, timestamp)
		}
	}
}

// Server is a running Prometheus.
type Server struct {
	url string
}

// Start loads a recording into a Prometheus that runs until the test ends. The first call downloads Prometheus to
// buildDir. Run go test with -artifacts to keep the database for inspection.
func Start(t *testing.T, buildDir string, recording *Recording) *Server {
	t.Helper()
	bin := install(t, buildDir)

	scrapes := filepath.Join(t.TempDir(), "scrapes.txt")
	if err := os.WriteFile(scrapes, append(recording.text.Bytes(), "# EOF\n"...), 0o600); err != nil {
		t.Fatal(err)
	}

	data := filepath.Join(t.ArtifactDir(), "prometheus")
	backfill := exec.Command(filepath.Join(bin, "promtool"), "tsdb", "create-blocks-from", "openmetrics", scrapes, data)
	if out, err := backfill.CombinedOutput(); err != nil {
		t.Fatalf("backfill: %v\n%s", err, out)
	}

	// A live Prometheus marks a series as stale as soon as it is missing from a scrape. Backfilled data has no such
	// markers, but a lookback delta of one scrape interval has the same effect.
	address := ports.Reserve(t)
	cmd := exec.CommandContext(t.Context(), filepath.Join(bin, "prometheus"),
		"--config.file="+os.DevNull,
		"--storage.tsdb.path="+data,
		"--storage.tsdb.retention.time=100y",
		"--query.lookback-delta="+ScrapeInterval.String(),
		"--web.listen-address="+address,
		"--log.level=error")
	cmd.Stderr = os.Stderr
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() }) // t.Context is canceled before cleanup, which kills the process

	server := &Server{url: "http://" + address}
	server.awaitReady(t)
	return server
}

// install downloads and unpacks Prometheus if necessary, and returns the directory with prometheus and promtool.
func install(t *testing.T, buildDir string) string {
	t.Helper()
	need.Programs(t, "apt-get", "dpkg-deb")

	packages := []string{"prometheus"}
	dir, err := installed.Once(filepath.Join(buildDir, "debian"), packages, func(dir string) error {
		debs, err := debian.Download(t.Context(), t.TempDir(), "main", packages)
		if err != nil {
			return err
		}
		return exec.Command("dpkg-deb", "--extract", debs[0], dir).Run()
	})
	if err != nil {
		t.Fatalf("install Prometheus: %v", err)
	}
	return filepath.Join(dir, "usr", "bin")
}

func (s *Server) awaitReady(t *testing.T) {
	t.Helper()
	timeout := time.After(3 * time.Minute)
	for {
		response, err := http.Get(s.url + "/-/ready")
		if err == nil {
			_ = response.Body.Close()
			if response.StatusCode == http.StatusOK {
				return
			}
		}

		select {
		case <-timeout:
			t.Fatal("Prometheus didn't become ready")
		case <-time.After(100 * time.Millisecond):
		}
	}
}

// Sample is the value of one series.
type Sample struct {
	Labels map[string]string
	Value  float64
}

// Query evaluates a PromQL expression at a point in time.
func (s *Server) Query(t *testing.T, query string, at time.Time) []Sample {
	t.Helper()
	form := url.Values{"query": {query}, "time": {at.Format(time.RFC3339Nano)}}
	response, err := http.PostForm(s.url+"/api/v1/query", form)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()

	var body struct {
		Error string
		Data  struct {
			Result []struct {
				Metric map[string]string
				Value  [2]any // a timestamp, and the value as a string
			}
		}
	}
	if err := json.NewDecoder(response.Body).Decode(&body); err != nil {
		t.Fatal(err)
	}
	if body.Error != "" {
		t.Fatalf("%s: %s", query, body.Error)
	}

	var samples []Sample
	for _, series := range body.Data.Result {
		value, err := strconv.ParseFloat(fmt.Sprint(series.Value[1]), 64)
		if err != nil {
			t.Fatal(err)
		}
		samples = append(samples, Sample{Labels: series.Metric, Value: value})
	}
	return samples
}
