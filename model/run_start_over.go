package model

import "berth/gpu"

// A restarted job starts over if its metrics begin again at their first step, instead of continuing from a checkpoint.

// RunStartOver is a node's report that a run has started its job's training over.
type RunStartOver struct {
	Run   string    `json:"run" cbor:"1,keyasint"`
	Epoch gpu.Epoch `json:"epoch" cbor:"2,keyasint"`
	// After is how far the training had come, such as "step 700".
	After string `json:"after" cbor:"3,keyasint"`
}

// ResumeAdvice says where to learn how to keep training from starting over.
const ResumeAdvice = "To resume from a checkpoint instead, see docs/users/restarts.md#resume-after-a-restart"

// DescribeStartOver returns a phrase such as "training started over after step 700".
func DescribeStartOver(after string) string { return "training started over after " + after }
