package model

import (
	"math"
	"testing"
)

func TestCost(t *testing.T) {
	for _, c := range []struct{ rate, ms, want int64 }{
		{0, 5, 0}, {5, 0, 0}, {-1, 5, 0}, {5, -1, 0}, {1, msPerHour - 1, 0}, {1, msPerHour, 1}, {MaxRate, math.MaxInt64, math.MaxInt64},
		{msPerHour << 32, 1 << 32, math.MaxInt64}, // the quotient is the first that needs more than 64 bits
	} {
		if got := Cost(c.rate, c.ms); got != c.want {
			t.Errorf("Cost(%d, %d) = %d, want %d", c.rate, c.ms, got, c.want)
		}
	}
	for _, c := range []struct{ rate, amount, want int64 }{
		{0, -1, math.MaxInt64}, {1, -1, 0}, {1, 0, msPerHour - 1}, {msPerHour, 7, 7}, {1, MaxMoney, math.MaxInt64},
	} {
		if got := MaxAffordableMS(c.rate, c.amount); got != c.want {
			t.Errorf("MaxAffordableMS(%d, %d) = %d, want %d", c.rate, c.amount, got, c.want)
		}
	}
	for ms, want := range map[int64]Day{-msPerDay: -1, -1: -1, 0: 0, msPerDay - 1: 0, msPerDay: 1} {
		if got := DayOfMS(ms); got != want {
			t.Errorf("DayOfMS(%d) = %d, want %d", ms, got, want)
		}
	}
}

func TestAmountsAsText(t *testing.T) {
	for text, want := range map[string]int64{"2": 2_000_000, "2.5USD": 2_500_000,
		"2.5 USD": 2_500_000, "2 EUR": 0, "2USD USD": 0, "2.": 0, ".5": 0, "2.x": 0, "+2": 0} {
		if got, err := ParseUSD("usd", text); got != want || (err != nil) != (want == 0) {
			t.Errorf("ParseUSD(%q) = %d, %v; want %d", text, got, err, want)
		}
	}
}
