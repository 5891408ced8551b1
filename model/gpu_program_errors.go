package model

import (
	"time"

	"berth/gpu"
)

// ProgramError is the latest error that the driver of a GPU has reported about a program of a run. The run may go on,
// because the program may handle the error.
type ProgramError struct {
	Reason  string    `json:"reason" cbor:"1,keyasint" doc:"machine-readable reason, e.g. xid_31"`
	Message string    `json:"message" cbor:"2,keyasint" doc:"explanation for the run's owner"`
	At      time.Time `json:"at" cbor:"3,keyasint"`
	Events  int       `json:"-" cbor:"4,keyasint"` // number of events of the run about errors of programs
}

// Limits for reporting a ProgramError, because a program can cause thousands of errors.
const (
	ProgramErrorInterval   = time.Minute // a node reports at most one error per run in this time
	MaxProgramErrorEvents  = 5           // events of one run
	ProgramErrorFailureGap = time.Minute // a run that fails so soon after an error has probably failed because of the error
)

// RunProgramError reports an error of a program of a run.
type RunProgramError struct {
	Run     string    `json:"run" cbor:"1,keyasint"`
	Epoch   gpu.Epoch `json:"epoch" cbor:"2,keyasint"`
	Reason  string    `json:"reason" cbor:"3,keyasint"`
	Message string    `json:"message" cbor:"4,keyasint" max:"message"`
}
