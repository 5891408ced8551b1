package scheduler

import (
	"cmp"

	"berth/model"
)

// Reason says why a run wasn't placed, with a code for programs and a message for people.
type Reason struct {
	Code Code

	// Message gives all the details. It's shown by dry runs and in the placement section of `berth get`.
	Message string

	// Summary is a single line of up to about 100 characters, which is stored with the run and shown in lists. It's
	// empty if Message is short enough. It must not contain numbers that change as other runs start or finish, because
	// every change to the stored text costs a Raft log entry and an event.
	Summary string

	// AdviceFormat is a format string for the end of the message, and takes the instance's name. Runs with equal
	// requests share one Reason, so Message can't include the name. Instead, round.refuse appends the advice per run.
	AdviceFormat string
}

// Code identifies why a run wasn't placed. Codes are part of the API.
type Code string

// These codes are final: no node in the cluster could ever run the request.
const (
	CodeKindAbsent          = Code(model.CodeGPUKindAbsent)
	CodeCountImpossible     = Code(model.CodeGPUCountImpossible)
	CodeResourcesImpossible = Code(model.CodeResourcesImpossible)
	CodeSharingOff          = Code(model.CodeGPUSharingOff)
	CodeShareAbsent         = Code(model.CodeShareAbsent)
	CodeImageIncompatible   = Code(model.CodeImageIncompatible)
	// CodeNoMatchingNode only rejects new runs. A run that is already queued keeps waiting.
	CodeNoMatchingNode = Code(model.CodeNoMatchingNode)
)

// These codes mean that the run stays in the queue.
const (
	CodeWaitingForNode    Code = "waiting_for_node"
	CodeWaitingForVolume  Code = "waiting_for_volume"
	CodeWaitingForShare   Code = "waiting_for_share"
	CodeWaitingForImage   Code = "waiting_for_image"
	CodeWaitingForGPU     Code = model.ReasonWaitingForGPU
	CodeWaitingForCPU     Code = "waiting_for_cpu"
	CodeWaitingForMemory  Code = "waiting_for_memory"
	CodeWaitingForStorage Code = "waiting_for_storage"

	// CodeWaitingForTurn means that runs ahead in the queue go first.
	CodeWaitingForTurn Code = "waiting_for_turn"
	// CodeWaitingForReservation means that the run would overlap a reservation that an admin made for someone else.
	CodeWaitingForReservation = Code(model.ReasonWaitingForReservation)
	// CodeWaitingForOtherPlace means that the run avoids a free node or GPU because its instance has just failed there.
	CodeWaitingForOtherPlace = Code(model.ReasonWaitingForOtherPlace)
	// CodeWaitingForBorrowedGPUs means that other runs are being warned or stopped to make way for this one.
	CodeWaitingForBorrowedGPUs = Code(model.ReasonWaitingForBorrowedGPUs)
	// CodeGangUnreachable means that a group of runs that start together (a gang) only fits on nodes that can't reach
	// each other.
	CodeGangUnreachable = Code(model.ReasonGangUnreachable)
	// CodeWaitingForAcceptance means that the run needs worker hardware that no cluster admin has accepted yet.
	CodeWaitingForAcceptance = Code(model.ReasonWaitingForAcceptance)
)

// Final reports whether none of the cluster's present nodes could run the request, even if it were idle.
func (r *Reason) Final() bool { return model.Code(r.Code).IsImpossible() }

// shortText returns the summary, or the message if there is no summary.
func (r *Reason) shortText() string { return cmp.Or(r.Summary, r.Message) }
