package scheduler

import (
	"fmt"
	"time"

	"berth/internal/words"
	"berth/model"
	"berth/state"
)

// A volume holds a run's files and is stored on one node (Request.Node). To start anywhere else, the run has to move
// the volume. Nodes are either servers or workers, and some volumes and backups aren't allowed on servers.

// volumeInput says where the state allows a run's volume to go. With the zero value, a run that has a Request.Node is
// bound to that node. volume_move.go decides whether a move is worth the time it takes.
type volumeInput struct {
	// canMove is true if the volume can move to another node now.
	canMove bool
	// transferTime is how long it takes to move or restore the volume if the run starts anywhere but on Request.Node.
	transferTime time.Duration
	// needsWorker is true if servers refuse the volume or backup.
	needsWorker bool
	// prefersWorker is true if the run can start on a server, but only with a new, empty volume.
	prefersWorker bool
	// retryAt is when a failed move may be tried again, or zero if no failure is holding up a move.
	retryAt time.Time
	// whyBound is the closing sentence of the detailed message for a run that is waiting for Request.Node.
	whyBound string
	// whyNoServer explains needsWorker. If it's empty, state.ServerRefusesDisk is used.
	whyNoServer string
	// fitsOnOtherNode is true if the run is waiting for Request.Node although it would fit elsewhere. Nothing is
	// preempted for such a run.
	fitsOnOtherNode bool
}

// Transfer times assume a 1 Gbit/s link, plus time to check the file system.
const (
	transferTimePerMiB = 10 * time.Millisecond
	minTransferTime    = 30 * time.Second
)

// TransferTime returns how long it's expected to take to move or restore a volume of the given size.
func TransferTime(mib int64) time.Duration {
	return minTransferTime + time.Duration(mib)*transferTimePerMiB
}

// withVolume returns r with the constraints of inst's volume, or of the backup that inst starts from.
func (r Request) withVolume(view state.View, inst *model.Instance, now time.Time) Request {
	v := view.Volume(inst.Volume)
	if v == nil {
		if backup := view.Backup(inst.FromBackup); backup != nil {
			r.Resources.StorageMiB = max(r.Resources.StorageMiB, backup.SizeMiB)
			r.volume = volumeInput{
				transferTime: TransferTime(backup.DataMiB),
				needsWorker:  !state.CanGoToServers(view, inst),
				whyNoServer:  state.WhyServersRefuse(view, inst),
			}
		}
		return r
	}

	r.Node = v.Node
	r.ExistingVolumeMiB = v.PromisedMiB()
	r.Resources.StorageMiB = max(r.Resources.StorageMiB, v.SizeMiB)

	failure := v.MoveFailure
	switch {
	case state.CanMove(view, v, now):
		r.volume = volumeInput{
			canMove:      true,
			transferTime: TransferTime(v.PromisedMiB()),
			needsWorker:  !state.CanGoToServers(view, inst),
		}
	case failure != nil && state.CanMove(view, v, failure.RetryAt()): // only a recent failure prevents the move
		r.volume = volumeInput{
			retryAt: failure.RetryAt(),
			whyBound: fmt.Sprintf(
				"The volume move failed (%s) and will be retried at %s. To retry now: berth volume move %s",
				failure.Message, words.Time(failure.RetryAt()), v.Name),
		}
	default:
		r.volume.whyBound = "Wait for that node, or " + state.AdviseRestore(view, v)
	}
	return r
}

// isBound reports whether the run can only start on the node that stores its volume.
func (r *Request) isBound() bool { return r.Node != "" && !r.volume.canMove }

// boundToNode returns a copy of r that must stay on its volume's node, if it has a volume.
func (r Request) boundToNode() Request {
	if r.volume.canMove {
		r.volume = volumeInput{}
	}
	return r
}

// withoutNode returns a copy of r that treats its volume's node like any other.
func (r Request) withoutNode() Request {
	r.Node = ""
	r.ExistingVolumeMiB = 0
	r.volume.canMove = false
	return r
}

// withFailover returns a copy of r for a job that can start on any node. The job takes its volume along if it can, and
// otherwise starts with a new one.
func (r Request) withFailover() Request {
	r.volume = volumeInput{
		transferTime:  r.volume.transferTime,
		prefersWorker: r.volume.needsWorker || r.volume.prefersWorker,
	}
	return r.withoutNode()
}

// volumeAllows reports whether the run's volume is on node n or may go there.
func (d *demand) volumeAllows(n *nodeState) bool {
	if d.request.Node == n.info.ID {
		return true
	}
	if d.request.isBound() {
		return false
	}
	return n.info.IsWorker || !d.request.volume.needsWorker
}

// timeToMove returns the expected duration of the transfer that a placed run is waiting for, or 0 if there is none.
func timeToMove(view state.View, run *model.Run) time.Duration {
	if v := view.Volume(run.Volume); v != nil && v.Incoming != nil {
		return TransferTime(v.Incoming.DataMiB)
	}
	return 0
}
