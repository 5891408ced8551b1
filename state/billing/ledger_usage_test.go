package billing

import (
	"testing"
	"time"

	"berth/model"
)

// The hours of a ledger entry have the charged time and the cost of the entry, and are on its day.
func TestHourlyUsage(t *testing.T) {
	const hour = time.Hour
	midnight := time.Date(2026, 1, 3, 0, 0, 0, 0, time.UTC)
	today := model.DayOf(midnight)
	type part struct {
		at time.Time
		ms int64
	}
	for name, c := range map[string]struct {
		running  time.Time
		day      model.Day
		from, to time.Duration // lifetime
		want     []part
	}{
		"within an hour":           {midnight.Add(hour / 2), today, 0, 1000 * time.Millisecond, []part{{midnight, 1000}}},
		"up to the full hour":      {midnight, today, 0, hour, []part{{midnight, 3_600_000}}},
		"over the full hour":       {midnight.Add(hour / 2), today, 0, hour, []part{{midnight, 1_800_000}, {midnight.Add(hour), 1_800_000}}},
		"the second day":           {midnight.Add(-hour), today, hour, 2*hour + 1000*time.Millisecond, []part{{midnight, 3_600_000}, {midnight.Add(hour), 1000}}},
		"reported after midnight":  {midnight.Add(time.Second), today - 1, 0, time.Minute, []part{{midnight.Add(-hour), 60_000}}},
		"reported before midnight": {midnight.Add(-time.Second), today, 0, time.Minute, []part{{midnight, 60_000}}},
	} {
		e := &model.LedgerEntry{Day: c.day, Rate: 1_000_003, MS: (c.to - c.from).Milliseconds(), ChargedThrough: c.to.Milliseconds()}
		e.Amount = model.Cost(e.Rate, c.to.Milliseconds()) - model.Cost(e.Rate, c.from.Milliseconds())
		run := &model.Run{Times: model.RunTimes{Running: c.running}, Devices: []model.DeviceAllocation{{Milli: 1000}, {Milli: 500}}}
		var got []part
		cost := int64(0)
		for u := range hourlyUsage(e, run) {
			got = append(got, part{u.hour, u.MS})
			cost += u.Spent
			if u.GPUMS != u.MS*3/2 || u.Runs != 1 || u.Spent <= 0 {
				t.Errorf("%s: %+v", name, u)
			}
		}
		if len(got) != len(c.want) || cost != e.Amount {
			t.Errorf("%s: %v cost %d, want %v and %d", name, got, cost, c.want, e.Amount)
			continue
		}
		for i := range got {
			if !got[i].at.Equal(c.want[i].at) || got[i].ms != c.want[i].ms {
				t.Errorf("%s: %v, want %v", name, got, c.want)
			}
		}
	}
}

// If an entry has another amount than its rate gives, the hours still add up to the amount.
func TestHourlyUsageKeepsAmount(t *testing.T) {
	for _, amount := range []int64{999, 1001} {
		e := &model.LedgerEntry{Rate: testRate, MS: 1000, ChargedThrough: 1000, Amount: amount}
		cost := int64(0)
		for u := range hourlyUsage(e, &model.Run{}) {
			cost += u.Spent
		}
		if cost != amount {
			t.Errorf("the hours cost %d, want %d", cost, amount)
		}
	}
}

// Only a ledger entry with broken time says which GPU was broken.
func TestReasonInLedgerEntry(t *testing.T) {
	m := &Meter{Unused: model.UnusedTime{BrokenMS: 5}, BrokenReason: "GPU 0 was lost"}
	for brokenMS, want := range map[int64]string{0: "", 1: "GPU 0 was lost"} {
		m.OpenEntry.Unused.BrokenMS = brokenMS
		if got := m.LedgerEntry().BrokenReason; got != want {
			t.Errorf("%d ms: %q, want %q", brokenMS, got, want)
		}
	}
}
