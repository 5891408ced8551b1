package billing

import (
	"math"
	"testing"
	"time"

	"berth/model"
)

// A node's word about the age of a process is bounded, also after an adoption. Broken time isn't part of
// the lifetime, and idle time is.
func TestClampTimes(t *testing.T) {
	at := time.Unix(100, 0)
	longest := maxClockError.Milliseconds() + 1000
	for _, c := range []struct{ atAdoption, age, broken, idle, want, wantBroken, wantIdle int64 }{
		{0, 7, 0, 0, 7, 0, 0}, {5, 7, 0, 0, 2, 0, 0}, {5, 5, 0, 0, 0, 0, 0}, {5, 3, 0, 0, 0, 0, 0}, {0, -1, 0, 0, 0, 0, 0}, {5, math.MinInt64, 0, 0, 0, 0, 0},
		{0, longest, 0, 0, longest, 0, 0}, {0, longest + 1, 0, 0, longest, 0, 0}, {0, math.MaxInt64, 0, 0, longest, 0, 0}, {5, math.MaxInt64, 0, 0, longest, 0, 0},
		{0, 7, 3, 4, 4, 3, 4}, {0, 7, 3, 5, 4, 3, 4}, {0, 7, 7, 1, 0, 7, 0}, {0, 7, 8, 0, 0, 7, 0}, {5, 7, 3, 0, 0, 2, 0},
		{0, 7, -1, -1, 7, 0, 0}, {0, 7, math.MaxInt64, math.MaxInt64, 0, 7, 0}, {0, 7, math.MinInt64, math.MinInt64, 7, 0, 0},
	} {
		m := &Meter{AgeAtAdoptionMS: c.atAdoption, AssignedAt: at.Add(-time.Second)}
		got, unused := m.ClampTimes(c.age, model.UnusedTime{BrokenMS: c.broken, IdleMS: c.idle}, at)
		if want := (model.UnusedTime{BrokenMS: c.wantBroken, IdleMS: c.wantIdle}); got != c.want || unused != want {
			t.Errorf("%+v: lifetime %d, unused %+v", c, got, unused)
		}
	}
}

// A lease outlasts the reserved time only if the whole max duration is reserved.
func TestLeaseSlack(t *testing.T) {
	for _, c := range []struct {
		m    Meter
		want int64
	}{
		{Meter{MaxDurationMS: 100, GrantedMS: 99}, 0}, {Meter{MaxDurationMS: 100, GrantedMS: 100}, 10_000},
		{Meter{GrantedMS: 100}, 0},
	} {
		if got := c.m.leaseSlackMS(); got != c.want {
			t.Errorf("%d of %d ms reserved: the lease lasts %d ms longer, want %d", c.m.GrantedMS, c.m.MaxDurationMS, got, c.want)
		}
	}
}

// A renewal is due once a quarter of the grant is used, and only if the renewal moves the end
// or is denied.
func TestRenewalIsDue(t *testing.T) {
	boot := func(ms int64) model.BootTimestamp { return model.BootTimestamp{BootID: "b", BoottimeMS: ms} }
	// The grant of 1000 ms answered the heartbeat at 5000.
	m := &Meter{Lease: model.Lease{GrantedMS: 1000, End: boot(6000)}}
	more, denied := renewal{span: span{to: 5000}}, renewal{deniedBy: &budget{budgetKind: jobKind}}
	for _, c := range []struct {
		name     string
		at       model.BootTimestamp
		lifetime int64
		plan     renewal
		want     bool
	}{
		{"just before a quarter", boot(5249), 0, more, false},
		{"a quarter", boot(5250), 0, more, true},
		{"a quarter, denied", boot(5250), 0, denied, true},
		{"same end", boot(5250), 4250, more, false},
		{"end 1ms later", boot(5250), 4249, more, true},
		{"becomes a deadline", boot(5001), 0, renewal{isDeadline: true}, true},
		{"becomes a deadline, answered heartbeat", boot(5000), 0, renewal{isDeadline: true}, false},
		{"other boot", model.BootTimestamp{BootID: "c"}, 0, renewal{}, true},
	} {
		if got := m.isRenewalDue(c.at, c.lifetime, &c.plan); got != c.want {
			t.Errorf("%s: due is %v, want %v", c.name, got, c.want)
		}
	}
}

// A guard confirms a deadline by enforcing exactly this end. A later end counts too, unless the
// later end may come from a log entry that a restore has removed.
func TestConfirmsDeadline(t *testing.T) {
	end := model.BootTimestamp{BootID: "b", BoottimeMS: 6000}
	for _, c := range []struct {
		m     Meter
		endMS int64
		want  bool
	}{
		{Meter{Lease: model.Lease{IsDeadline: true, End: end}}, 5999, false},
		{Meter{Lease: model.Lease{IsDeadline: true, End: end}}, 6000, true},
		{Meter{Lease: model.Lease{IsDeadline: true, End: end}}, 6001, true},
		{Meter{Lease: model.Lease{IsDeadline: true, End: end}, MayHaveLaterDeadline: true}, 6000, true},
		{Meter{Lease: model.Lease{IsDeadline: true, End: end}, MayHaveLaterDeadline: true}, 6001, false},
		{Meter{Lease: model.Lease{End: end}}, 6000, false},
		{Meter{Lease: model.Lease{IsDeadline: true, End: model.BootTimestamp{BootID: "a", BoottimeMS: 6000}}}, 6000, false},
	} {
		if got := c.m.confirmsDeadline(end, &model.RunLifetime{EndMS: c.endMS}); got != c.want {
			t.Errorf("%+v, the guard has %d: %v, want %v", c.m, c.endMS, got, c.want)
		}
	}
}

// Other ranks of a gang count while their reserved time ends in the first half of the grant.
func TestOtherRanksRate(t *testing.T) {
	s := newFakeState()
	s.gangRuns = []string{"self", "early", "half", "late", "ended"}
	for run, granted := range map[string]int64{"self": 100, "early": 199, "half": 200, "late": 300} {
		Meters.Put(s, &Meter{Run: run, Gang: "g", GrantedMS: granted, Rate: 10})
	}
	if got := Read(s, noon).unrenewedRanksRate(Meters.Get(s, "self"), 300); got != 10 {
		t.Errorf("the other members cost %d, want 10", got)
	}
}

// A span begins on the day of the latest reservation or later, whatever the clock says.
func TestSpanDoesNotReopenDay(t *testing.T) {
	midnight := noon.Add(12 * time.Hour)
	tomorrow := model.DayOf(midnight)
	m := &Meter{GrantedMS: 1000, Reservations: []ReservedPeriod{{Day: tomorrow, EndMS: 1000}}}
	for lifetime, want := range map[int64]int64{0: 0, 1000: 0, 1001: 1, 5000: 4000} {
		s := m.spanUntil(9000, lifetime, midnight)
		if day, _ := s.segment(s.from); day != tomorrow {
			t.Errorf("lifetime %d: the span begins on %s, want %s", lifetime, day, tomorrow)
		}
		if moved := s.startedAtMS - (midnight.UnixMilli() - lifetime); moved != want {
			t.Errorf("lifetime %d: the span was moved by %d ms, want %d", lifetime, moved, want)
		}
	}
}

// A reservation is cut at midnight, and charges go to the days of their reservations.
func TestReserveAndChargeAcrossMidnight(t *testing.T) {
	s := newFakeState()
	b := Open(s, s, noon, 1)
	m := &Meter{Run: "r", Workspace: "w1", User: "alice", Rate: testRate}
	const toMidnight = 12 * 3_600_000
	b.reserve(m, m.spanUntil(toMidnight+5, 0, noon))
	today := model.DayOf(noon)
	if len(m.Reservations) != 2 || m.Reservations[0] != (ReservedPeriod{Day: today, EndMS: toMidnight}) ||
		m.Reservations[1] != (ReservedPeriod{Day: today + 1, EndMS: toMidnight + 5}) {
		t.Fatalf("reservations: %+v", m.Reservations)
	}
	b.chargeReserved(m, toMidnight+2)
	b.release(m)
	b.Flush()
	for day, want := range map[model.Day]int64{today: toMidnight, today + 1: 2} {
		if got := Read(s, noon).DailyTotals(WorkspaceLevel, "w1", "", day); got.Spent != want || got.Reserved != 0 {
			t.Errorf("%s: %+v, want %d spent", day, got, want)
		}
	}
}

// MinGrantMS and nextGrantEnd are bounded by failover_after and the max duration.
func TestGrantLengths(t *testing.T) {
	hour, minute := time.Hour.Milliseconds(), time.Minute.Milliseconds()
	for _, c := range []struct {
		m              Meter
		lifetime       int64
		shortest, next int64
	}{
		{Meter{}, 5, minute, hour + 5},
		{Meter{FailoverMS: minute - 1}, 0, minute - 1, minute - 1}, {Meter{FailoverMS: hour + 1}, 0, minute, hour},
		{Meter{MaxDurationMS: minute - 1}, 0, minute - 1, minute - 1}, {Meter{MaxDurationMS: hour}, 1, minute, hour},
		{Meter{GrantedMS: 2 * hour}, 0, minute, 2 * hour},
	} {
		if got := c.m.MinGrantMS(); got != c.shortest {
			t.Errorf("%+v: shortest grant %d, want %d", c.m, got, c.shortest)
		}
		if got := c.m.nextGrantEnd(c.lifetime); got != c.next {
			t.Errorf("%+v: next grant until %d, want %d", c.m, got, c.next)
		}
	}
}

// A lease is a deadline if a budget limits the run or the instance has failover_after.
func TestLeaseIsDeadline(t *testing.T) {
	for _, c := range []struct {
		hasBudget bool
		m         Meter
		want      bool
	}{
		{false, Meter{}, false}, {false, Meter{Rate: 1}, false}, {false, Meter{FailoverMS: 1}, true},
		{true, Meter{}, false}, {true, Meter{Rate: 1}, true},
	} {
		s := newFakeState()
		if c.hasBudget {
			s.setBudget(WorkspaceDaily, 1_000_000)
		}
		c.m.Workspace = "w1"
		if got := Read(s, noon).planRenewal(&c.m, 0).isDeadline; got != c.want {
			t.Errorf("budget: %v, rate %d, failover after %d ms: %v, want %v", c.hasBudget, c.m.Rate, c.m.FailoverMS, got, c.want)
		}
	}
}

// After a denied renewal, the lease keeps its end. Only a run whose process hasn't started gets
// the whole reserved time again.
func TestDeniedRenewal(t *testing.T) {
	for lifetime, wantEnd := range map[int64]int64{0: 100_000 + 120_000, 1: 1_000 + 120_000} {
		s := newFakeState()
		s.setBudget(WorkspaceDaily, 120_000)
		b := Open(s, s, noon, 1)
		heartbeat := model.BootTimestamp{BootID: "b", BoottimeMS: 1_000}
		b.Start(&Meter{Run: "r", Workspace: "w1", User: "alice", Node: "n1", Rate: testRate}, &heartbeat, "b")
		heartbeat.BoottimeMS = 100_000
		b.RenewLeases("n1", heartbeat, []model.RunLifetime{{Run: "r", LivedMS: lifetime}}, func(_, _ *Meter) {})
		m := Meters.Get(s, "r")
		if m.Lease.End.BoottimeMS != wantEnd || m.DenialCode != model.CodeWorkspaceBudget || m.GrantedMS != 120_000 {
			t.Errorf("lifetime %d: the lease ends at %d, want %d (%+v)", lifetime, m.Lease.End.BoottimeMS, wantEnd, m)
		}
	}
}

// TestMayHaveLaterDeadline requires that a renewal keeps the doubt about a later deadline until the node confirms the
// deadline, and never begins a doubt.
func TestMayHaveLaterDeadline(t *testing.T) {
	heartbeat := model.BootTimestamp{BootID: "b", BoottimeMS: 1_000}
	end := model.BootTimestamp{BootID: "b", BoottimeMS: 60_000}
	for _, c := range []struct {
		before      bool
		confirmedMS int64
		want        bool
	}{{false, 0, false}, {false, 60_000, false}, {true, 0, true}, {true, 60_000, false}} {
		s := newFakeState()
		m := &Meter{Run: "r", Workspace: "w1", User: "alice", AssignedAt: noon,
			GrantedMS: 60_000, Lease: model.Lease{IsDeadline: true, End: end}, MayHaveLaterDeadline: c.before}
		after := Open(s, s, noon, 1).renew(m, heartbeat, &model.RunLifetime{Run: "r", EndMS: c.confirmedMS})
		if after.MayHaveLaterDeadline != c.want {
			t.Errorf("%+v: the doubt is %v", c, after.MayHaveLaterDeadline)
		}
	}
}

// After the clock was set back, only money of later days moves to the present day.
func TestRedate(t *testing.T) {
	today := model.DayOf(noon)
	for _, c := range []struct {
		openDay, reservedDay model.Day
		wantDay              model.Day // of the reservation
		posted               bool
	}{
		{today, today, today, false}, {today - 1, today, today, false}, {today, today + 1, today, false}, {today + 1, today + 1, today, true},
	} {
		s := newFakeState()
		m := &Meter{Run: "r", Workspace: "w1", User: "alice", Rate: testRate, ChargedMS: 5, GrantedMS: 9,
			OpenEntry: OpenEntry{Day: c.openDay, Amount: 5, MS: 5}, Reservations: []ReservedPeriod{{Day: c.reservedDay, EndMS: 9}}}
		b := Open(s, s, noon, 1)
		b.Redate(m)
		got := m // a meter that needs no change isn't written
		if row := Meters.Get(s, "r"); row != nil {
			got = row
		}
		if len(got.Reservations) != 1 || got.Reservations[0] != (ReservedPeriod{Day: c.wantDay, EndMS: 9}) || got.hasOpenEntry() == c.posted {
			t.Errorf("entry of day %d, reservation of day %d: %+v", c.openDay-today, c.reservedDay-today, got)
		}
		if written := Meters.Get(s, "r") != nil; written != (c.reservedDay > today) {
			t.Errorf("entry of day %d, reservation of day %d: the meter was written: %v", c.openDay-today, c.reservedDay-today, written)
		}
	}
}

// The first lease ends by a heartbeat only if the heartbeat is of the node's present boot.
func TestFirstLeaseNeedsPresentBoot(t *testing.T) {
	for boot, want := range map[string]string{"now": "now", "earlier": ""} {
		s := newFakeState()
		m := &Meter{Run: "r", Workspace: "w1"}
		Open(s, s, noon, 1).Start(m, &model.BootTimestamp{BootID: boot}, "now")
		if m.Lease.End.BootID != want {
			t.Errorf("heartbeat of boot %s: the lease ends at %+v", boot, m.Lease.End)
		}
	}
}

// A denied renewal changes the state once: with the denial, or when the lease becomes a deadline.
func TestLeasesOfAHeartbeat(t *testing.T) {
	for _, isDeadline := range []bool{false, true} {
		s := newFakeState()
		s.setBudget(WorkspaceDaily, 0)
		Meters.Put(s, &Meter{Run: "own", Workspace: "w1", Node: "n1", Rate: testRate,
			DenialCode: model.CodeWorkspaceBudget, Lease: model.Lease{IsDeadline: isDeadline}})
		Meters.Put(s, &Meter{Run: "foreign", Workspace: "w1", Node: "n2"})
		all := Read(s, noon).Leases(model.Heartbeat{Node: "n1", Stamp: model.BootTimestamp{BootID: "b"}, Runs: []model.RunLifetime{{Run: "own"}, {Run: "foreign"}}})
		if len(all) != 1 || all[0].ChangesState == isDeadline {
			t.Errorf("deadline %v: %+v", isDeadline, all)
		}
	}
}
