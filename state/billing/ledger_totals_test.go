package billing

import (
	"testing"

	"berth/model"
)

func TestTotalsOfSeveralUsers(t *testing.T) {
	s := newFakeState()
	b, day := Open(s, s, noon, 1), model.DayOf(noon)
	b.addMoney(&Meter{Workspace: "w1", User: "alice"}, day, 0, 0, 5)
	if got := b.DailyTotals(UserLevel, "w1", "bob", day); got.Spent != 0 {
		t.Errorf("bob has the totals %+v", got)
	}
}
