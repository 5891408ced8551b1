package samples

import (
	"encoding/json"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"berth/gpu"
	"berth/model"
)

type values = map[gpu.Quantity]float64

// wait sleeps until n intervals have begun.
func wait(s *Store, n int) {
	for range n {
		time.Sleep(s.UntilNext())
	}
}

func text(t *testing.T, v any) string {
	t.Helper()
	out, err := json.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	return string(out)
}

// A missed measurement and a missing quantity are unknown, not 0. GPUs are shown at the times of the run.
func TestHistory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New()
		start := time.Now().Unix()
		s.Add("gpu", values{gpu.Utilization: 0.9, gpu.SMClock: 1}) // before the run
		wait(s, 1)
		s.Add("run", values{model.RunMemoryUsed: 100})
		s.Add("gpu", values{gpu.Utilization: 0})
		time.Sleep(time.Second) // the same interval
		s.Add("run", values{model.RunMemoryUsed: 101})
		wait(s, 2)
		s.Add("run", values{model.RunMemoryUsed: 102, model.RunCPU: 1.5})
		want := fmt.Sprintf(`{"times":[%d,%d,%d],"values":{"cpu":[null,null,1.5],`+
			`"memory_used":[101,null,102]},"gpus":[{"uuid":"gpu","values":{"utilization":[0,null,null]}}]}`,
			start+10, start+20, start+30)
		if got := text(t, s.History("run", "gpu", "unknown")); got != want {
			t.Errorf("history %s, want %s", got, want)
		}
		if got := text(t, s.History("unknown")); got != `{"times":[],"values":{}}` {
			t.Errorf("history of an unknown run: %s", got)
		}
		s.Remove("run")
		if got := s.History("run"); len(got.Times) != 0 {
			t.Errorf("history of a removed run: %s", text(t, got))
		}
	})
}

// The history ends after an hour, and a GPU that was removed from the host is forgotten.
func TestAge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New()
		s.Add("gone", values{gpu.Power: 1})
		for i := range 2 * historyLength {
			s.Add("gpu", values{gpu.Power: float64(i)})
			wait(s, 1)
		}
		s.Add("gpu", values{})
		h := s.History("gpu")
		power := h.Values[gpu.Power]
		if len(h.Times) != 360 || len(power) != 360 || *power[0] != float32(historyLength+1) || *power[358] != float32(2*historyLength-1) || power[359] != nil {
			t.Errorf("%d times: %s", len(h.Times), text(t, h))
		}
		if newest := h.Times[359]; newest != time.Now().Unix() || h.Times[0] != newest-3590 {
			t.Errorf("times from %d to %d", h.Times[0], newest)
		}
		s.Add("new", values{})
		if s.series["gone"] != nil || s.series["gpu"] == nil {
			t.Errorf("stored: %v", s.series)
		}
	})
}

func TestLatest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New()
		s.Add("run", values{model.RunCPU: 2})
		at := time.Now()
		time.Sleep(maxAge)
		if got, from := s.Latest("run"); !cmp.Equal(got, values{model.RunCPU: 2}) || !from.Equal(at) {
			t.Errorf("after 30s: %v from %s", got, from)
		}
		time.Sleep(time.Nanosecond)
		if got, _ := s.Latest("run"); got != nil {
			t.Errorf("after more than 30s: %v", got)
		}
	})
}
