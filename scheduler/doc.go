// Package scheduler chooses a node and GPUs for each run, which is one execution of a notebook, job or service. Its
// choices are only suggestions, which the cluster's replicated state rechecks when it applies them ([berth/state/fit]).
// See docs/internals/scheduling.md for the rules.
//
// Loop calls Planner.Suggest, which makes one pass over the queue, called a round (round.go). A round works on its own
// copies of the nodes. It gives each run either a place, meaning a node and devices, or a reason to wait.
//
// Four things hold resources back:
//   - an admin's GPU reservation for a time window (calendar.go)
//   - a place reserved for a queued run that doesn't fit anywhere yet (hold_reserved_place.go)
//   - a place kept for a run that's about to restart (hold_kept_place.go)
//   - the unused part of a GPU limit, kept for a large queued run (hold_headroom.go)
package scheduler
