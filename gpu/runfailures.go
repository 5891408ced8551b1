package gpu

import (
	"time"

	"berth/internal/message"
)

// QuickFailureTime is how long a run must live to count as working. A program that can't use its GPU fails earlier, even
// if the program first loads its libraries from a slow disk.
const QuickFailureTime = 2 * time.Minute

// RunFailures lists the runs that have failed soon after their start on one device or one node, oldest first. The list
// is cleared when a run works on that device or node.
type RunFailures []RunFailure

// RunFailure is a run that has failed soon after its start. RetryWorked and OtherWorked are evidence that the
// device or the node caused the failure, and not the user's program.
type RunFailure struct {
	Run string `cbor:"1,keyasint"`
	// RetryWorked reports that the automatic retry of the failed run has worked elsewhere.
	RetryWorked bool `cbor:"2,keyasint,omitempty"`
	// OtherWorked reports that another run of the same user with the same image has worked elsewhere.
	OtherWorked bool `cbor:"3,keyasint,omitempty"`
}

// suspiciousFailures is the number of failures in a row after which new runs prefer other devices or nodes.
const suspiciousFailures = 3

// AreSuspicious reports whether so many runs in a row have failed that new runs prefer other devices or nodes.
func (f RunFailures) AreSuspicious() bool { return len(f) >= suspiciousFailures }

// ReasonRunsFail is the reason why a device or a node gets no new runs although the driver and the agent report no
// fault: runs fail there that work elsewhere.
const ReasonRunsFail = "runs_fail"

// RunsFailCause is the cause in the messages for ReasonRunsFail.
const RunsFailCause = "several runs failed here shortly after starting but worked elsewhere"

// RunsFailText returns a message for ReasonRunsFail. The command lets runs start again after the repair.
func RunsFailText(repair, command string) message.Text {
	return message.New(RunsFailCause).
		Advise("Check a failed run's logs, %s, and then run `%s`", repair, command)
}
