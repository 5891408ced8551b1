package nodeapi

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"berth/gpu"
	"berth/model"
	"berth/test/support/tier"
)

// A node may send a burst, and then only as fast as the log can take from all nodes. Other
// nodes don't wait.
func TestReportRate(t *testing.T) {
	tier.Invariant(t)
	synctest.Test(t, func(t *testing.T) {
		var l RequestLimiter
		send := func(node string, bytes int) time.Duration {
			began := time.Now()
			l.limit(node, http.NotFoundHandler()).ServeHTTP(httptest.NewRecorder(), httptest.NewRequest("POST", "/", strings.NewReader(strings.Repeat("x", bytes))))
			return time.Since(began)
		}
		for _, c := range []struct {
			node  string
			bytes int
			want  time.Duration
		}{
			{"n1", maxReportBytes, 0}, {"n1", 2 * reportBytesPerSecond, 2 * time.Second}, {"n1", 1, time.Second * minReportBytes / reportBytesPerSecond},
			{"n2", maxReportBytes, 0},
		} {
			if took := send(c.node, c.bytes); took != c.want {
				t.Errorf("%d bytes of %s waited %s, not %s", c.bytes, c.node, took, c.want)
			}
		}
	})
}

// A report that is too large or about another node causes no entry in the log, and operators
// see why the node isn't ready.
func TestRefusedReports(t *testing.T) {
	c := newCluster(t, 1)
	s, before := c.server(testNode), c.View().Index()
	wantCode(t, s.Report(t.Context(), model.Report{Node: "node-2"}), model.CodeDenied)
	wantCode(t, s.Heartbeat(t.Context(), model.Heartbeat{Node: testNode, Stamp: model.BootTimestamp{BootID: strings.Repeat("x", 1000)}}), model.CodeInvalid)
	if c.View().Index() != before || len(c.heartbeats) > 0 {
		t.Error("a refused message has reached the cluster")
	}
	for range 3 {
		wantCode(t, s.Report(t.Context(), model.Report{Node: testNode, Expired: []string{strings.Repeat("x", 1<<20)}}), model.CodeInvalid)
	}
	if n := c.View().Node(testNode); n.Ready || n.Reason != reasonReportRefused || !strings.Contains(n.Message, "expired") || c.View().Index() != before+1 {
		t.Errorf("at index %d, before %d: %+v", c.View().Index(), before, n)
	}
}

// A node learns nothing about the runs of other nodes.
func TestGoAheadOfAnotherNode(t *testing.T) {
	c := newCluster(t, 1)
	c.start(testNode, createInstance("inst-0", nil), admin)
	c.report("run-inst-0", model.PhaseFailed, model.DeviceRelease{Device: "GPU-0", Run: "run-inst-0", Epoch: gpu.Epoch{}})
	answer, err := c.server("node-2").GoAhead(t.Context(), "run-inst-0", model.BootTimestamp{BootID: "boot-1"})
	if err != nil || answer.Start || answer.Reason != "run isn't assigned to this node" {
		t.Errorf("%+v, %v", answer, err)
	}
}

// A node can't make a server read large requests, nor hold many large answers.
func TestRequestLimits(t *testing.T) {
	tier.Invariant(t)
	c, mux := newCluster(t, 1), http.NewServeMux()
	var reports RequestLimiter
	Handler{Reports: &reports}.Register(mux, c.server(testNode))
	for path, most := range map[string]int{pathAssignments: MaxQuestionBytes,
		pathGoAhead: MaxQuestionBytes, pathHeartbeat: maxHeartbeatBytes, pathReport: maxReportBytes} {
		w := httptest.NewRecorder()
		mux.ServeHTTP(w, httptest.NewRequest(http.MethodPost, path, strings.NewReader(strings.Repeat(" ", most+1))))
		if want := fmt.Sprintf("exceeds %d bytes", most); !strings.Contains(w.Body.String(), want) {
			t.Errorf("%s: one byte more than %d gives %s", path, most, w.Body)
		}
	}

	synctest.Test(t, func(t *testing.T) {
		running, end := 0, make(chan struct{})
		c, mux := newCluster(t, 1), http.NewServeMux()
		Handler{Reports: &RequestLimiter{}, WhileCurrent: func(ctx context.Context) (context.Context, context.CancelFunc) {
			running++
			<-end
			return context.WithCancel(ctx)
		}}.Register(mux, c.server(testNode))
		var all sync.WaitGroup
		for range maxAssignments + 1 {
			all.Go(func() {
				mux.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, pathAssignments, strings.NewReader("{}")))
			})
			synctest.Wait()
		}
		if running != maxAssignments {
			t.Errorf("%d requests for assignments are handled at a time, want %d", running, maxAssignments)
		}
		close(end)
		all.Wait()
	})
}

// A report without a length counts as the largest report, and an empty report as the smallest.
func TestReportWithoutLength(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l RequestLimiter
		began := time.Now()
		for _, length := range []int64{-1, 0} {
			r := httptest.NewRequest(http.MethodPost, "/", nil)
			r.ContentLength = length
			l.limit("n1", http.NotFoundHandler()).ServeHTTP(httptest.NewRecorder(), r)
		}
		if took, want := time.Since(began), time.Second*minReportBytes/reportBytesPerSecond; took != want {
			t.Errorf("the reports waited %s, not %s", took, want)
		}
	})
}
