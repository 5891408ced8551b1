package pid1

import "testing"

func withLocalRank(rank string, p process) process {
	p.readEnvironment("LOCAL_RANK=" + rank + "\x00")
	return p
}

func TestStopLightning(t *testing.T) {
	t.Run("rank 0 exits before rank 1 has saved", func(t *testing.T) {
		processes := []process{program(1), withLocalRank("1", program(10)), withLocalRank("1", program(11))}
		checkStop(t, processes, []stopStep{
			{want: "10 TERM"},
			{gotTerm: []int{11}, exited: []int{10}, want: ""},
			{exited: []int{11}, want: "12 TERM"}, // a data loader's worker that was left behind
		})
	})

	t.Run("Fabric's rank 0 exits without forwarding the signal", func(t *testing.T) {
		processes := []process{program(1), withLocalRank("1", program(10)), withLocalRank("1", program(11))}
		checkStop(t, processes, []stopStep{
			{want: "10 TERM"},
			{want: ""},
			{exited: []int{10}, want: "11 TERM"},
			{want: ""},
			{exited: []int{11}, want: "12 TERM"},
		})
	})

	t.Run("another launcher exits without forwarding the signal", func(t *testing.T) {
		processes := []process{program(1), withLocalRank("0", program(10)), withLocalRank("1", program(10))}
		checkStop(t, processes, []stopStep{
			{want: "10 TERM"},
			{exited: []int{10}, want: "11 TERM, 12 TERM"},
		})
	})

	t.Run("a custom stop signal isn't forwarded", func(t *testing.T) {
		checkStop(t, []process{onUSR1(1), withLocalRank("1", onUSR1(10))}, []stopStep{
			{want: "10 USR1"},
			{exited: []int{10}, want: "11 USR1"},
		})
	})
}
