package simrack

import (
	"fmt"
	"strings"
	"testing"

	"berth/test/support/tier"
)

// Tables show a part of a long queue, and say so. No running work and nothing that a program reads is left out.
func TestListsOfALongQueue(t *testing.T) {
	tier.Gate(t)
	Run(t, Config{Servers: 1, GPUs: 1}, func(t *testing.T, r *Rack) {
		anna, bob := r.Hosts[0].AddMember("anna"), r.Hosts[0].AddMember("bob")
		submit(anna, "runs", "--gpus", "1", "--", "train", "long")
		anna.AwaitRunning("runs", 1)
		openNotebook(bob, "notebook")
		submit(bob, "oldest", "--gpus", "1", "--", "train")
		for i := range 102 {
			submit(anna, fmt.Sprint("waits-", i), "--gpus", "1", "--", "train")
		}
		for _, c := range []struct {
			line  string
			count int // of the lines about jobs named waits-N
			has   []string
		}{
			{"ps", 100, []string{"runs ", "notebook ", "waits-101 ", "3 older pending jobs not shown"}},
			{"ps -A", 100, []string{"runs ", "3 older pending jobs not shown"}},
			{"ps --mine", 0, []string{"oldest "}},
			{"ps --status PENDING", 102, []string{"oldest "}},
			{"ps -o name", 102, []string{"runs", "oldest"}},
			{"ps --runs", 102, []string{"oldest "}}, // the names of older jobs need further requests
			{"queue", 98, []string{"4 more queued runs not shown"}},
			{"queue -a", 102, nil},
			{"queue -o name", 102, nil},
		} {
			text, count := bob.Berth(strings.Fields(c.line)...), 0
			for line := range strings.Lines(text) {
				if strings.Contains(line, "waits-") && !strings.Contains(line, "position") {
					count++
				}
			}
			for _, part := range c.has {
				if !strings.Contains(text, part) {
					t.Errorf("berth %s lacks %q", c.line, part)
				}
			}
			if count != c.count {
				t.Errorf("berth %s lists %d jobs, want %d:\n%s", c.line, count, c.count, text)
			}
		}
	})
}
