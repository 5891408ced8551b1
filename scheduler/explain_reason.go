package scheduler

import "berth/model"

// Reason says why a run isn't placed: a code for programs, a message for people.
type Reason struct {
	Code Code
	// Message has all the details. Dry runs and the placement section of `berth get` show it.
	Message string
	// Summary is the one line, about 100 characters at most, that the state stores and lists show; empty: Message is
	// short enough. The summary has no numbers that change when other runs start or end, because each
	// change of the stored text is a log entry and an event.
	Summary string
	// AdviceFormat is the end of the message, as a format for the name of the instance. Runs with equal requests share
	// one Reason, so Message can't contain that name. round.refuse appends the advice for each run.
	AdviceFormat string
}

// Code names the reason why a run isn't placed. Codes are part of the API.
type Code string

// The first six codes are final: no registered node can ever run the request. With the other
// codes, the run waits.
const (
	CodeKindAbsent               = Code(model.CodeGPUKindAbsent)
	CodeCountImpossible          = Code(model.CodeGPUCountImpossible)
	CodeResourcesImpossible      = Code(model.CodeResourcesImpossible)
	CodeSharingOff               = Code(model.CodeGPUSharingOff)
	CodeShareAbsent              = Code(model.CodeShareAbsent)
	CodeNoMatchingNode           = Code(model.CodeNoMatchingNode) // but a run that is already in the queue keeps waiting
	CodeWaitingForNode      Code = "waiting_for_node"
	CodeWaitingForVolume    Code = "waiting_for_volume"
	CodeWaitingForShare     Code = "waiting_for_share"
	CodeWaitingForImage     Code = "waiting_for_image"
	CodeWaitingForGPU       Code = "waiting_for_gpu"
	CodeWaitingForCPU       Code = "waiting_for_cpu"
	CodeWaitingForMemory    Code = "waiting_for_memory"
	CodeWaitingForStorage   Code = "waiting_for_storage"
	CodeWaitingForTurn      Code = "waiting_for_turn" // runs earlier in the queue come first
	// CodeWaitingForReservation: the run would overlap a reservation that an admin has made for somebody else.
	CodeWaitingForReservation = Code(model.ReasonWaitingForReservation)
	// CodeWaitingForOtherPlace: the previous run has just failed on the free node or GPU.
	CodeWaitingForOtherPlace = Code(model.ReasonWaitingForOtherPlace)
	// CodeWaitingForBorrowedGPUs: runs on borrowed GPUs are warned or stopped to make room for the run.
	CodeWaitingForBorrowedGPUs = Code(model.ReasonWaitingForBorrowedGPUs)
	// CodeGangUnreachable: the gang fits only on nodes that can't exchange its packets.
	CodeGangUnreachable = Code(model.ReasonGangUnreachable)
	// CodeWaitingForAcceptance: the run needs hardware of a worker that no cluster admin has accepted yet.
	CodeWaitingForAcceptance = Code(model.ReasonWaitingForAcceptance)
)

// Final reports whether the run fails, because no registered node can ever run it.
func (r *Reason) Final() bool { return model.Code(r.Code).IsImpossible() }
