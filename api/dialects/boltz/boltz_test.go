package boltz

import (
	"slices"
	"strings"
	"testing"

	"berth/api"
	"berth/model"
)

func TestMoneyBoundaries(t *testing.T) {
	for micro, want := range map[int64]int64{0: 0, 1: 1, 1000: 1, 1001: 2} {
		if got := milliUSD(micro).Amount; got != want {
			t.Errorf("%d micro-USD are %d milli-USD, want %d", micro, got, want)
		}
	}
	const most = model.MaxMoney / microPerMilli
	for amount, nominal := range map[int64]int64{most: 0, most + 1: most + 1, 1<<52 - 1: 1<<52 - 1, 1 << 52: 1<<53 - 1, 1<<53 - 1: 1<<53 - 1} {
		c := (&Limit{Limit: Money{Amount: amount}}).command("")
		if limit := c.Limits.SpendingLimit; c.NominalLimit != nominal || !limit.Set || (limit.Value == nil) != (nominal != 0) {
			t.Errorf("a limit of %d: %+v", amount, c)
		}
	}
}

func TestRowsBetween(t *testing.T) {
	rows := []string{"a", "b", "c", "d"}
	for _, c := range []struct {
		after, before string
		limit         int
		want          string
		hasMore       bool
	}{
		{"", "", 4, "abcd", false}, {"", "", 3, "abc", true},
		{"a", "", 3, "bcd", false}, {"a", "", 2, "bc", true},
		{"", "d", 3, "abc", false}, {"", "d", 2, "bc", true},
		{"a", "d", 2, "bc", false}, {"a", "d", 1, "b", true}, {"d", "", 1, "", false}, {"", "a", 1, "", false},
	} {
		found, hasMore := rowsBetween(slices.Values(rows), &Cursor{c.limit, c.after, c.before}, func(id string) string { return id })
		if got := strings.Join(found, ""); got != c.want || hasMore != c.hasMore {
			t.Errorf("after %q, before %q, limit %d: %q, %t; want %q, %t", c.after, c.before, c.limit, got, hasMore, c.want, c.hasMore)
		}
	}
}

func TestServerErrorBoundary(t *testing.T) {
	for status, want := range map[int]string{499: "bad_request", 500: "internal_error"} {
		if got := errorResponse(&api.Problem{Status: status}).Body.(*Error).Code; got != want {
			t.Errorf("status %d has code %s, want %s", status, got, want)
		}
	}
}

func TestRangeBoundaries(t *testing.T) {
	for _, c := range []struct {
		start, end string
		valid      bool
	}{
		{"1970-01-01T00:00:00Z", "1970-02-01T00:00:00Z", true}, {"1970-01-01T00:00:00Z", "1970-02-01T00:00:01Z", false},
		{"1969-12-31T23:59:59Z", "1970-01-02T00:00:00Z", false},
	} {
		if _, err := (&usageInput{StartingAt: c.start, EndingAt: c.end, Window: "HOUR"}).timeRange(); (err == nil) != c.valid {
			t.Errorf("%s to %s: %v", c.start, c.end, err)
		}
	}
}
