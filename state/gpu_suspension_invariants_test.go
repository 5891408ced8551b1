package state

import (
	"fmt"
)

// suspensionsHold checks I23: a GPU or a node loses its new runs because of failed runs only if enough people are behind
// these runs, and only if three quarters of the GPUs, or of the nodes, stay in use.
func suspensionsHold(before, after View, _ Command) error {
	check := func(p runPlace, suspended, total int) error {
		people := map[string]bool{}
		for _, f := range p.failures() {
			if run := after.Run(f.Run); run != nil && f.OtherWorked {
				people[personBehind(after.txn, run)] = true
			}
		}
		if len(people) < countPeople(after.txn) || suspended > max(1, total/4) {
			return fmt.Errorf("I23: runs of %d people suspend %v, as one of %d among %d", len(people), p, suspended, total)
		}
		return nil
	}
	for old, d := range changes(before, after, devices) {
		if d == nil || d.RunsFailSince.IsZero() || old != nil && !old.RunsFailSince.IsZero() {
			continue
		}
		suspended, total := 0, 0
		for other := range after.Devices() {
			total++
			if !other.RunsFailSince.IsZero() {
				suspended++
			}
		}
		if err := check(runPlace{d, after.Node(d.Node)}, suspended, total); err != nil {
			return err
		}
	}
	for old, n := range changes(before, after, nodes) {
		if n == nil || n.CordonReason == "" || old != nil && old.CordonReason != "" {
			continue
		}
		if err := check(runPlace{nil, n}, countSuspended(after), len(collect(after.Nodes()))); err != nil {
			return err
		}
	}
	return nil
}

func countSuspended(v View) (suspended int) {
	for n := range v.Nodes() {
		if n.CordonReason != "" {
			suspended++
		}
	}
	return suspended
}
