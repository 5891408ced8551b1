package gpu

import (
	"time"

	"berth/internal/message"
)

// A device or node can be broken even though its driver reports no fault. berth detects this by tracking the runs
// (executions of a container) that fail there soon after starting.

// QuickFailureTime is how long a run must survive to count as working. A program that can't use its GPU fails sooner
// than this, even if it first has to load its libraries from a slow disk.
const QuickFailureTime = 2 * time.Minute

// RunFailures lists the runs that failed soon after starting on one device or node, oldest first. The list is cleared
// when a run works there.
type RunFailures []RunFailure

// RunFailure is a run that failed soon after starting. RetryWorked and OtherWorked are evidence that the device or
// node caused the failure, rather than the user's program.
type RunFailure struct {
	Run string `cbor:"1,keyasint"`
	// RetryWorked reports that the run's automatic retry worked elsewhere.
	RetryWorked bool `cbor:"2,keyasint,omitempty"`
	// OtherWorked reports that another run by the same user, with the same image, worked elsewhere.
	OtherWorked bool `cbor:"3,keyasint,omitempty"`
}

// suspiciousFailures is the number of failures in a row after which new runs prefer other devices or nodes.
const suspiciousFailures = 3

// AreSuspicious reports whether so many runs in a row have failed that new runs prefer other devices or nodes.
func (f RunFailures) AreSuspicious() bool { return len(f) >= suspiciousFailures }

// ReasonRunsFail is the fault reason for a device or node that's suspended because runs fail there but work elsewhere,
// even though the node reports no fault. A suspended device or node takes no new runs.
const ReasonRunsFail = "runs_fail"

// RunsFailCause is the first sentence of every message for ReasonRunsFail.
const RunsFailCause = "several runs failed here shortly after starting but worked elsewhere"

// RunsFailText returns the message for ReasonRunsFail. repair says what to fix, and command is what the operator runs
// afterward to allow runs again.
func RunsFailText(repair, command string) message.Text {
	return message.New(RunsFailCause).
		Advise("Check a failed run's logs, %s, and then run `%s`", repair, command)
}
