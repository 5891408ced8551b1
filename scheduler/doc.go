// Package scheduler decides which node and which GPUs a run gets. Its decisions are
// suggestions: the log entry that places a run checks them again ([berth/state/fit]).
// docs/internals/scheduling.md explains the rules.
//
// Loop calls Planner.Suggest, which makes one round over the queue (round.go). Four things hold resources back:
//   - a reservation of GPUs for a period, which an admin makes (calendar.go)
//   - a reserved place, for a waiting run that fits nowhere (reservedplace.go)
//   - a kept place, for the restart of an ended run (keptplace.go)
//   - a part of a GPU limit, which is kept for a large waiting run (limitroom.go)
package scheduler
