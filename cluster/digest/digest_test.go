package digest

import (
	"fmt"
	"log/slog"
	"testing"
	"time"

	"berth/model"
	"berth/state"
)

func TestFindDifference(t *testing.T) {
	at := func(sums ...string) (all []Digest) { // after the entries 1, 2, …; "": none
		for i, sum := range sums {
			if sum != "" {
				all = append(all, Digest{uint64(i + 1), sum}) // #nosec G115 -- small
			}
		}
		return all
	}
	for name, c := range map[string]struct {
		digests map[string][]Digest
		servers int
		want    string
	}{
		"equal":                        {map[string][]Digest{"a": at("x", "y"), "b": at("x", "y"), "c": at("", "y")}, 3, "{0  []}"},
		"no common index":              {map[string][]Digest{"a": at("x"), "b": at("", "y")}, 2, "{0  []}"},
		"one differs":                  {map[string][]Digest{"a": at("x", "y"), "b": at("x", "z"), "c": at("x", "y")}, 3, "{2 y [b]}"},
		"one of two is no majority":    {map[string][]Digest{"a": at("x"), "b": at("y")}, 2, "{1  [a b]}"},
		"two of four are no majority":  {map[string][]Digest{"a": at("x"), "b": at("x"), "c": at("y")}, 4, "{1  [a b c]}"},
		"two of five are no majority":  {map[string][]Digest{"a": at("x"), "b": at("x"), "c": at("y")}, 5, "{1  [a b c]}"},
		"an older one has a majority":  {map[string][]Digest{"a": at("x", "y"), "b": at("z", "u"), "c": at("x")}, 3, "{1 x [b]}"},
		"all differ":                   {map[string][]Digest{"a": at("x"), "b": at("y"), "c": at("z")}, 3, "{1  [a b c]}"},
		"two wrong ones in two ways":   {map[string][]Digest{"a": at("x"), "b": at("y"), "c": at("z"), "d": at("x"), "e": at("x")}, 5, "{1 x [b c]}"},
		"the newest of several counts": {map[string][]Digest{"a": at("x", "x", "x"), "b": at("x", "y", "y"), "c": at("x", "x", "x")}, 3, "{3 x [b]}"},
	} {
		if got := fmt.Sprint(FindDifference(c.digests, c.servers)); got != c.want {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}
}

func TestIsDue(t *testing.T) {
	d := NewDigester(10*time.Second, nil)
	at := func(seconds float64) time.Time {
		return time.Unix(1000, 0).Add(time.Duration(seconds * float64(time.Second)))
	}
	if d.IsDue(at(0)) {
		t.Error("a disabled digester has a digest due")
	}
	d.Enable()
	for _, c := range []struct {
		seconds float64
		want    bool
	}{{1, true}, {1, false}, {9.999, false}, {10, true}, {10.001, false}, {35, true}, {39.999, false}, {40, true}} {
		if got := d.IsDue(at(c.seconds)); got != c.want {
			t.Errorf("after %v s: %v, want %v", c.seconds, got, c.want)
		}
	}
}

func TestIntervalFor(t *testing.T) {
	for took, want := range map[time.Duration]time.Duration{
		0: 64 * time.Second, time.Second: 64 * time.Second, time.Second + 1: 128 * time.Second, 2*time.Second + 1: 256 * time.Second,
	} {
		if got := intervalFor(64*time.Second, took); got != want {
			t.Errorf("a digest that takes %s: every %s, want %s", took, got, want)
		}
	}
}

func TestLatest(t *testing.T) {
	d := NewDigester(time.Hour, slog.New(slog.DiscardHandler))
	store := state.New()
	for range maxDigests + 1 {
		d.Start(store)
		d.Wait()
	}
	if n := len(d.Latest()); n != maxDigests {
		t.Errorf("%d digests are kept, want %d", n, maxDigests)
	}
	d.Stop()
}

// BenchmarkIsDue measures what the digests add to the work of one entry; applying an entry
// takes tens of µs.
func BenchmarkIsDue(b *testing.B) {
	store := state.New()
	entry, err := state.Encode(&state.InitCluster{ID: "cluster-1", Name: "test", Workspace: "ws-default"}, state.Caller{Role: model.RoleSystem}, time.Now())
	if err != nil {
		b.Fatal(err)
	}
	if _, err := store.Apply(1, entry); err != nil {
		b.Fatal(err)
	}
	d := NewDigester(time.Hour, nil)
	d.Enable()
	defer d.Stop()
	for b.Loop() {
		d.IsDue(store.View().At())
	}
}

// Of several differences, FindDifference prefers a difference with a majority, and then the newest.
func TestPreferredDifference(t *testing.T) {
	digests := map[string][]Digest{
		"a": {{1, "x"}, {2, "x"}, {3, "x"}, {4, "x"}}, "b": {{1, "x"}, {2, "x"}, {3, "y"}, {4, "y"}}, "c": {{1, "y"}, {2, "y"}},
	}
	for range 100 { // the order of a map is random
		if d := FindDifference(digests, 3); d.Index != 2 {
			t.Fatalf("with a majority: %+v", d)
		}
		if d := FindDifference(digests, 5); d.Index != 4 {
			t.Fatalf("without a majority: %+v", d)
		}
	}
}
