package state

import "berth/model"

// SleepService puts a service to sleep without waiting for its idle timeout. Open requests finish first, and the next
// request wakes it. A service that's already asleep is left alone.
type SleepService struct {
	ID string `cbor:"1,keyasint"`
}

func (c *SleepService) apply(t *entryTx) error {
	inst, err := t.instances.require(c.ID)
	if err != nil {
		return err
	}

	t.result.Object = inst.ID
	t.result.Run = inst.Run

	switch {
	case !inst.Spec.IsService():
		return model.Errorf(model.CodeConflict, "can't put %s to sleep: it isn't a service", inst.Name).
			Advise("To stop it: `berth stop %s`", inst.Name)
	case inst.IsSleeping():
		return nil
	case !inst.Spec.Stoppable:
		return model.Errorf(model.CodeConflict, "can't put %s to sleep: its template sets stoppable = false", inst.Name)
	case inst.NextRun != "":
		return model.Errorf(model.CodeConflict, "can't put %s to sleep: it's restarting", inst.Name).
			Advise("Try again in a moment")
	case inst.Desired != model.DesiredRunning || !t.isLive(inst):
		return model.Errorf(model.CodeConflict, "can't put %s to sleep: it isn't running", inst.Name).
			Advise("To let requests wake it again: `berth start %s`", inst.Name)
	}

	// Use the same reason as an idle timeout, so that the node lets open requests finish and nobody is notified.
	t.runs.stop(t.latestRun(inst), model.ReasonIdle, "put to sleep by "+t.env.Principal)
	return nil
}
