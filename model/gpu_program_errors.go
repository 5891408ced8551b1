package model

import (
	"time"

	"berth/gpu"
)

// ProgramError is the latest error that the GPU driver blamed on one of a run's processes rather than on the hardware.
// Such an error doesn't end the run, because the process might recover.
type ProgramError struct {
	Reason  string    `json:"reason" cbor:"1,keyasint" doc:"machine-readable reason, e.g. xid_31"`
	Message string    `json:"message" cbor:"2,keyasint" doc:"explanation for the run's owner"`
	At      time.Time `json:"at" cbor:"3,keyasint"`
	Events  int       `json:"-" cbor:"4,keyasint"` // number of events emitted for this run's program errors
}

// Reports are rate-limited, because a single process can cause thousands of errors.
const (
	// ProgramErrorInterval is the minimum time between a node's error reports for the same run.
	ProgramErrorInterval = time.Minute
	// MaxProgramErrorEvents is the maximum number of error events per run.
	MaxProgramErrorEvents = 5
	// ProgramErrorFailureGap is the window after an error in which a run's failure is attributed to that error.
	ProgramErrorFailureGap = time.Minute
)

// RunProgramError is a node's report of a GPU error caused by one of a run's processes.
type RunProgramError struct {
	Run     string    `json:"run" cbor:"1,keyasint"`
	Epoch   gpu.Epoch `json:"epoch" cbor:"2,keyasint"`
	Reason  string    `json:"reason" cbor:"3,keyasint"`
	Message string    `json:"message" cbor:"4,keyasint" max:"message"`
}
