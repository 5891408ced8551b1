package state

import (
	"time"

	"berth/internal/words"
	"berth/model"
)

// CordonNode stops (On is true) or resumes the placement of new runs on a node. Active runs aren't affected.
//
// Uncordoning also lifts a fence, which is an operator's declaration that the node is off. It also clears
// Node.FailedPaths, the list of nodes that multi-node jobs couldn't reach from this one.
type CordonNode struct {
	Node string `cbor:"1,keyasint"`
	On   bool   `cbor:"2,keyasint,omitempty"`
}

func (c *CordonNode) apply(t *entryTx) error {
	old, err := t.nodes.require(c.Node)
	if err != nil {
		return err
	}
	if !c.On && old.Draining {
		return model.Errorf(model.CodeConflict, "node %s is draining", old.Name).
			Advise("To cancel the drain: `berth admin node undrain %s`", old.Name)
	}

	suspended := old.CordonReason != "" // cordoned automatically, because runs kept failing there
	liftsOtherBlocks := !c.On && (!old.FencedAt.IsZero() || len(old.FailedPaths) > 0)
	hasEffect := old.Cordoned != c.On || suspended || liftsOtherBlocks
	if !hasEffect {
		return nil
	}

	// The operator's command ends the suspension, but the GPUs must still pass a test, which can start right away.
	if suspended {
		const noDelay = 0
		t.devices.requireTests(old.ID, noDelay)
	}

	n := *old
	resumeNode(&n) // lifts any suspension and forgets the node's failures
	n.Cordoned = c.On
	kind := "node.cordoned"
	message := "cordoned by "
	if !c.On {
		n.FencedAt = time.Time{}
		n.IsLost = false
		kind = "node.uncordoned"
		message = "uncordoned by "
	}

	t.nodes.put(&n)
	t.addEventOf(kind, &n, "", "node "+n.Name+" "+message+t.env.Principal)
	return nil
}

// DrainNode empties a node. New runs go elsewhere. Active runs get some time to finish, after which they are stopped
// and, if possible, restarted on other nodes. Off cancels the drain.
type DrainNode struct {
	Node    string `cbor:"1,keyasint"`
	Off     bool   `cbor:"2,keyasint,omitempty"`
	Seconds int64  `cbor:"3,keyasint,omitempty"` // how long runs get to finish; zero stops them now
	Volumes bool   `cbor:"4,keyasint,omitempty"` // also move all volumes to other nodes
}

func (c *DrainNode) apply(t *entryTx) error {
	old, err := t.nodes.require(c.Node)
	if err != nil {
		return err
	}
	if c.Off && old.IsDrainedForRepair {
		return model.Errorf(model.CodeConflict, "node %s is drained for a GPU repair", old.Name).
			Advise("Find the GPU with `berth admin device ls --node %s`, then run `berth admin device repair GPU --cancel`",
				old.Name)
	}

	n := *old
	n.IsDrainedForRepair = false // the operator takes over the drain, so it won't end when a GPU repair does
	if c.Off {
		if old.Draining {
			n.Draining = false
			n.DrainsVolumes = false
			n.DrainDeadline = time.Time{}
			n.DrainDeadlinePassed = false
			t.nodes.put(&n)
			t.addEventOf("node.undrained", &n, "", "node "+n.Name+" undrained by "+t.env.Principal)
		}
		return nil
	}

	maxSeconds := int64(model.MaxDrainTimeout.Seconds())
	if c.Seconds < 0 || c.Seconds > maxSeconds {
		problem := words.OutOfRange("deadline_seconds", c.Seconds, 0, maxSeconds)
		return model.InvalidField("deadline_seconds", "%s", problem)
	}

	n.Draining = true
	n.DrainsVolumes = c.Volumes || old.DrainsVolumes // draining again doesn't cancel an earlier request to move them
	n.DrainDeadline = t.at.Add(time.Duration(c.Seconds) * time.Second)
	n.DrainDeadlinePassed = false
	t.nodes.put(&n)

	until := "now"
	if c.Seconds > 0 {
		until = "at " + words.Time(n.DrainDeadline)
	}
	t.addEventOf("node.draining", &n, "",
		"draining node "+n.Name+" (requested by "+t.env.Principal+"); runs will be stopped "+until)

	if c.Seconds == 0 {
		t.nodes.enforceDrainDeadline(&n)
	}
	return nil
}

// nodeDrainDueAt returns when a Tick must stop the runs on a draining node, or the zero time if no deadline is pending.
func nodeDrainDueAt(n *model.Node) time.Time {
	if !n.Draining || n.DrainDeadlinePassed {
		return time.Time{}
	}
	return n.DrainDeadline
}

// enforceDrainDeadline stops the remaining runs on a draining node. Their instances keep the desired state "running",
// so instanceRules.afterRunEnded restarts them on other nodes.
func (t nodeRules) enforceDrainDeadline(old *model.Node) {
	n := *old
	n.DrainDeadlinePassed = true
	t.put(&n)

	for run := range runs.Scan(t, "node", n.ID) {
		if run.Phase.IsActive() {
			t.runs.stop(run, model.ReasonNodeDrained, "drain deadline reached on node "+n.Name)
		}
	}
}
