package autopilot

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// parseServers reads servers like "a* b c- d! e?". Each is a letter with marks: * leads,
// - has been silent for an hour, ~ for a second, ! has no vote, ? has no vote and is new,
// + isn't in Raft's configuration, x was removed from the cluster, @ has a new address, = was replaced by a
// server with another id, < is to become a worker.
func parseServers(text string) (all []Server) {
	for _, word := range strings.Fields(text) {
		s := Server{ID: word[:1], Address: word[:1], RaftAddress: word[:1], IsVoter: true, HealthyFor: time.Hour}
		for _, mark := range word[1:] {
			switch mark {
			case '*':
				s.IsLeader = true
			case '-':
				s.HealthyFor, s.SilentFor = 0, time.Hour
			case '~':
				s.HealthyFor, s.SilentFor = 0, time.Second
			case '!':
				s.IsVoter = false
			case '?':
				s.IsVoter, s.HealthyFor = false, time.Second
			case '+':
				s.IsVoter, s.RaftAddress = false, ""
			case 'x':
				s.Address = ""
			case '@':
				s.Address = "elsewhere"
			case '<':
				s.IsLeaving = true
			case '=':
				s.HealthyFor, s.SilentFor, s.IsReplaced = 0, math.MaxInt64, true
			}
		}
		all = append(all, s)
	}
	return all
}

func TestNextChange(t *testing.T) {
	for text, want := range map[string]string{
		"a*":                  "",
		"a* b+":               "add as non-voter b",
		"a* b!":               "", // two voters tolerate no more failures than one
		"a* b! c?":            "",
		"a* b! c!":            "promote to voter b",
		"a* b c!":             "promote to voter c",
		"a* b c":              "",
		"a* b c d! e!":        "promote to voter d",
		"a* b c d!":           "",
		"a* b c d e f!":       "",
		"a* b c-":             "", // it may come back
		"a* b c- d!":          "demote to non-voter c",
		"a* b c~ d!":          "",
		"a* b d! c!-":         "promote to voter d",
		"a* b c- d- e":        "demote to non-voter c",
		"a* b c d-":           "demote to non-voter d",
		"a* b":                "demote to non-voter b",
		"a* b c d":            "demote to non-voter d",
		"a* b cx":             "remove server c",
		"a* bx c-":            "", // c has to come back first
		"a* b cx-":            "remove server c",
		"a* b!x":              "remove server b",
		"a* b c<":             "remove server c",
		"a* b< c-":            "", // c has to come back first
		"a* b c< d+~":         "", // berthd of d starts again as a server
		"a* b c< d+":          "add as non-voter d",
		"a* b c< d?":          "",
		"a* b c< d!":          "promote to voter d",
		"a* b c< d":           "remove server c",
		"a* b c< d!-":         "remove server c",
		"a* b c<- d?":         "remove server c",
		"a* b d!-":            "demote to non-voter b",
		"a* b+<":              "",
		"a*<":                 "",
		"a*< b?":              "",
		"a*< b!":              "promote to voter b",
		"a*< b":               "transfer leadership b",
		"a*< b~ c":            "transfer leadership c",
		"a*< b< c":            "remove server b",
		"a*@":                 "update address a",
		"a* b c=@ d+":         "update address c", // d needs the address
		"a* b c= d+":          "add as non-voter d",
		"a* b c= d?":          "", // each entry still has two copies
		"a* b c= d!":          "demote to non-voter c",
		"a* b c=! d!":         "remove server c",
		"a* b= c= d! e!":      "", // no majority: a can't commit anything
		"a* b c- d- e- f! g!": "", // there is no majority to agree on anything
	} {
		got := NextChange(parseServers(text), 10*time.Second)
		if s := strings.TrimSpace(fmt.Sprintf("%s %s", got.Kind, got.ID)); s != want {
			t.Errorf("%s: %q, want %q", text, s, want)
		}
	}
}

// From any set of servers with a quorum: no change loses the quorum, the changes come to an
// end, and then the number of voters is odd.
func TestVotersSettle(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		n := rapid.IntRange(1, 8).Draw(t, "servers")
		all := []Server{{ID: "0", Address: "0", RaftAddress: "0", IsVoter: true, IsLeader: true, HealthyFor: time.Hour}}
		for i := 1; i < n; i++ {
			id := fmt.Sprint(i)
			s := Server{ID: id, Address: id, RaftAddress: id, HealthyFor: time.Hour, IsVoter: rapid.Bool().Draw(t, "voter")}
			switch rapid.IntRange(0, 5).Draw(t, "kind") {
			case 0:
				s.HealthyFor, s.SilentFor = 0, time.Hour
			case 1:
				s.Address = ""
			case 2:
				s.RaftAddress, s.IsVoter = "", false
			case 4:
				s.IsLeaving = true
			case 3:
				s.HealthyFor, s.SilentFor, s.IsReplaced = 0, math.MaxInt64, true
			}
			all = append(all, s)
		}
		if faultTolerance(all, isVoter) < 0 {
			t.Skip("no majority")
		}
		before, removed := faultTolerance(all, isVoter), false
		for step := 0; ; step++ {
			c := NextChange(all, 10*time.Second)
			if c.Kind == NoChange {
				break
			}
			if step > 40 {
				t.Fatalf("it doesn't settle: %+v, next %+v", all, c)
			}
			wasReplaced := slices.ContainsFunc(all, func(s Server) bool { return s.ID == c.ID && s.IsReplaced })
			all, removed = applyChange(all, c), removed || c.Kind == Remove && !wasReplaced // an operator has removed the server
			if faultTolerance(all, isVoter) < 0 {
				t.Fatalf("%s %s has cost the majority: %+v", c.Kind, c.ID, all)
			}
		}
		if after := faultTolerance(all, isVoter); after < min(before, 2) && !removed {
			t.Errorf("%d may be lost in the end, %d before: %+v", after, before, all)
		}
		if countVoters(all)%2 == 0 {
			t.Errorf("%d voters: %+v", countVoters(all), all)
		}
	})
}

// Servers swap their addresses, or take the address of a silent server. Raft refuses a configuration with an address twice.
func TestAddressesSettle(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		all := parseServers("a* b c d!- e+")
		for i := range all {
			all[i].Address = rapid.SampledFrom([]string{"a", "b", "c", "d", "new"}).Draw(t, "address")
		}
		for step, c := 0, NextChange(all, time.Second); c.Kind != NoChange; step, c = step+1, NextChange(all, time.Second) {
			if step > 20 || slices.ContainsFunc(all, func(s Server) bool { return s.ID != c.ID && s.RaftAddress == c.Address }) {
				t.Fatalf("step %d: %+v in %+v", step, c, all)
			}
			all = applyChange(all, c)
		}
		if slices.ContainsFunc(all, func(s Server) bool { return HostPort(s.RaftAddress) != s.Address }) {
			t.Errorf("an old address is left: %+v", all)
		}
	})
}

func applyChange(all []Server, c Change) (next []Server) {
	for _, s := range all {
		if s.ID == c.ID {
			switch c.Kind {
			case Remove:
				continue
			case AddNonvoter, UpdateAddress:
				s.RaftAddress = c.Address
			case Promote:
				s.IsVoter = true
			case Demote:
				s.IsVoter = false
			}
		}
		next = append(next, s)
	}
	return next
}

func TestVoterLimits(t *testing.T) {
	const stable = 10 * time.Second
	voter := func(id string, silentFor time.Duration) Server {
		return Server{ID: id, Address: id, RaftAddress: id, IsVoter: true, SilentFor: silentFor}
	}
	candidate := func(id string, healthyFor time.Duration) Server {
		return Server{ID: id, Address: id, RaftAddress: id, HealthyFor: healthyFor}
	}
	leader := voter("a", 0)
	leader.IsLeader = true
	for name, c := range map[string]struct {
		all  []Server
		want Change
	}{
		"a silent voter keeps its vote": {[]Server{leader, voter("b", 0), voter("c", deadAfter-1), candidate("d", time.Hour)}, Change{}},
		"a dead voter loses its vote":   {[]Server{leader, voter("b", 0), voter("c", deadAfter), candidate("d", time.Hour)}, Change{Demote, "c", "c"}},
		"a new server waits":            {[]Server{leader, voter("b", 0), candidate("c", stable-1)}, Change{}},
		"a stable server gets a vote":   {[]Server{leader, voter("b", 0), candidate("c", stable)}, Change{Promote, "c", "c"}},
	} {
		if got := NextChange(c.all, stable); got != c.want {
			t.Errorf("%s: %+v, want %+v", name, got, c.want)
		}
	}
	five := []Server{leader, voter("b", 0), voter("c", 0), voter("d", 0), voter("e", 0)}
	for _, c := range []struct {
		all  []Server
		s    Server
		want string
	}{
		{five, leader, ""},
		{five, voter("f", 0), ""},
		{five, candidate("f", 0), "catching up"},
		{five, candidate("f", stable-1), "a voter after 10s"},
		{five, candidate("f", stable), "standby"},
		{five[:4], candidate("f", stable), "voters odd"},
		{five, Server{SilentFor: 1}, "no response"},
		{five, Server{}, "joining"},
	} {
		if got := WhyNoVote(&c.s, c.all, stable); (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%+v of %d voters: %q, want %q", c.s, len(c.all), got, c.want)
		}
	}
}
