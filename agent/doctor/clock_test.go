package doctor

import (
	"testing"
	"time"
)

var lastRun = time.Date(2027, 6, 1, 0, 0, 0, 0, time.UTC)

func TestImplausibleClocks(t *testing.T) {
	const decade = 3653 * 24 * time.Hour
	used, fresh := t.TempDir(), t.TempDir()
	if err := (Clock{Now: lastRun}).Record(used); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		dir                     string
		offset                  time.Duration
		isWrong, isWrongWithNTP bool
	}{
		{used, -decade, true, true}, {used, decade, true, false},
		{used, -MaxClockLag, false, false}, {used, -MaxClockLag - 1, true, false},
		{used, MaxClockGap, false, false}, {used, MaxClockGap + 1, true, false},
		{fresh, -decade, true, true}, {fresh, 0, false, false}, {fresh, decade, true, false},
	} {
		for hasNTP, want := range map[bool]bool{false: c.isWrong, true: c.isWrongWithNTP} {
			if got := (Clock{Now: lastRun.Add(c.offset), Synchronized: hasNTP}).Problem(c.dir, MaxClockLag); (got.Message != "") != want {
				t.Errorf("%+v, NTP %t: %q", c, hasNTP, got.Message)
			}
		}
	}
	const uptime = 20 * time.Second
	for clock, want := range map[Clock]bool{
		{Now: lastRun.Add(uptime)}: true, {Now: lastRun.Add(uptime), Synchronized: true}: false, {Now: lastRun.Add(time.Hour)}: false,
	} {
		if clock.LooksRestored(used, uptime) != want || clock.LooksRestored(fresh, uptime) {
			t.Errorf("%+v: LooksRestored isn't %t", clock, want)
		}
	}
}
