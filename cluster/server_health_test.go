package cluster

import (
	"testing"
	"time"

	"berth/cluster/autopilot"
)

func TestServerHealth(t *testing.T) {
	start := time.Unix(1000, 0)
	const lastIndex, term = 5000, 7
	healthy := serverReport{LastIndex: lastIndex - maxLag, Term: term}
	for name, c := range map[string]struct {
		second serverReport  // after a healthy report
		after  time.Duration // time between the two reports
		since  time.Time
	}{
		"still healthy":         {healthy, maxSilence, start},
		"silent in between":     {healthy, maxSilence + 1, start.Add(maxSilence + 1)},
		"with a new log":        {serverReport{LastIndex: lastIndex, Term: term, RaftID: "new"}, 1, start.Add(1)},
		"one entry too few":     {serverReport{LastIndex: lastIndex - maxLag - 1, Term: term}, 1, time.Time{}},
		"in an earlier term":    {serverReport{LastIndex: lastIndex, Term: term - 1}, 1, time.Time{}},
		"ahead in another term": {serverReport{LastIndex: lastIndex, Term: term + 1}, 1, time.Time{}},
	} {
		h := &serverHealth{}
		h.update(healthy, lastIndex, term, start)
		h.update(c.second, lastIndex, term, start.Add(c.after))
		if h.healthySince != c.since {
			t.Errorf("%s: healthy since %v, want %v", name, h.healthySince, c.since)
		}
	}

	h := &serverHealth{}
	h.update(healthy, lastIndex, term, start)
	for after, want := range map[time.Duration]autopilot.Server{
		0:              {HealthyFor: 1, MissingEntries: maxLag},
		maxSilence:     {HealthyFor: maxSilence + 1, MissingEntries: maxLag},
		maxSilence + 1: {SilentFor: maxSilence + 1},
	} {
		var got autopilot.Server
		if h.describe(&got, lastIndex, start.Add(after)); got != want {
			t.Errorf("%s after a report: %+v, want %+v", after, got, want)
		}
	}
}
