package scheduler

import (
	"fmt"
	"time"

	"berth/internal/words"
	"berth/model"
	"berth/state"
)

// volumeInput says where the state lets the volume of a run go. In the zero value, a run with Request.Node is bound to
// that node. volume_move.go decides whether a move is worth its time.
type volumeInput struct {
	mayMove       bool
	transferTime  time.Duration // of the move or the restore that comes before a start on another node than Request.Node
	needsWorker   bool          // servers refuse the volume or the backup
	prefersWorker bool          // on a server, the run would get an empty volume
	retryAt       time.Time     // a move has failed, and the next may begin at this time; zero: no failure prevents a move
	whyBound      string        // sentence that ends the detailed message of a run that waits for Request.Node
	whyNoServer   string        // see needsWorker; empty: state.ServerRefusesDisk
	hasFreeNode   bool          // the run waits for Request.Node although it fits elsewhere, so no run is stopped for it
}

// The expected time of a transfer is that of a link with 1 Gbit/s, plus the check of the file system.
const (
	transferTimePerMiB = 10 * time.Millisecond
	minTransferTime    = 30 * time.Second
)

// TransferTime returns the expected time of a move or a restore.
func TransferTime(mib int64) time.Duration {
	return minTransferTime + time.Duration(mib)*transferTimePerMiB
}

// withVolume adds the volume of an instance to a request, or the backup that the instance starts from.
func (r Request) withVolume(view state.View, inst *model.Instance, now time.Time) Request {
	v := view.Volume(inst.Volume)
	if v == nil {
		if c := view.Backup(inst.FromBackup); c != nil {
			r.Resources.StorageMiB = max(r.Resources.StorageMiB, c.SizeMiB)
			r.volume = volumeInput{
				transferTime: TransferTime(c.DataMiB),
				needsWorker:  !state.MayGoToServers(view, inst),
				whyNoServer:  state.WhyServersRefuse(view, inst),
			}
		}
		return r
	}

	r.Node, r.ExistingVolumeMiB, r.Resources.StorageMiB = v.Node, v.PromisedMiB(), max(r.Resources.StorageMiB, v.SizeMiB)
	switch f := v.MoveFailure; {
	case state.MayMove(view, v, now):
		r.volume = volumeInput{
			mayMove:      true,
			transferTime: TransferTime(v.PromisedMiB()),
			needsWorker:  !state.MayGoToServers(view, inst),
		}
	case f != nil && state.MayMove(view, v, f.RetryAt()):
		r.volume = volumeInput{
			retryAt: f.RetryAt(),
			whyBound: fmt.Sprintf(
				"The volume move failed (%s) and will be retried at %s. To retry now: berth volume move %s", f.Message, words.Time(f.RetryAt()), v.Name),
		}
	default:
		r.volume.whyBound = "Wait for that node, or " + state.AdviseRestore(view, v)
	}
	return r
}

// isBound reports whether the run can start only on the node of its volume.
func (r *Request) isBound() bool { return r.Node != "" && !r.volume.mayMove }

// boundToNode returns the request for a run that stays on the node of its volume, if it has a volume.
func (r Request) boundToNode() Request {
	if r.volume.mayMove {
		r.volume = volumeInput{}
	}
	return r
}

// withoutNode returns the request for a run to which the node of its volume is a node like others.
func (r Request) withoutNode() Request {
	r.Node = ""
	r.ExistingVolumeMiB = 0
	r.volume.mayMove = false
	return r
}

// withFailover returns the request for a job that takes its volume along where it can, and gets a new volume elsewhere.
func (r Request) withFailover() Request {
	r.volume = volumeInput{
		transferTime:  r.volume.transferTime,
		prefersWorker: r.volume.needsWorker || r.volume.prefersWorker,
	}
	return r.withoutNode()
}

// acceptsNode reports whether the run can have its volume on the node.
func (d *demand) acceptsNode(n *nodeState) bool {
	return d.request.Node == n.info.ID || !d.request.isBound() && (n.info.IsWorker || !d.request.volume.needsWorker)
}

// timeToMove returns the expected time of the transfer that a placed run waits for; 0: there is none.
func timeToMove(view state.View, run *model.Run) time.Duration {
	if v := view.Volume(run.Volume); v != nil && v.Incoming != nil {
		return TransferTime(v.Incoming.DataMiB)
	}
	return 0
}
